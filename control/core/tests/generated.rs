//! The committed code of the gRPC messages is what the files in `proto/` say.

use std::fs;
use std::path::Path;

#[test]
fn generated_code_is_up_to_date() {
    check("session.proto", "hearsay.control.v1.rs", "generated.rs");
    check("transfer.proto", "hearsay.transfer.v1.rs", "generated_transfer.rs");
}

fn check(proto: &str, generated: &str, committed: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = tempfile::tempdir().unwrap();
    let messages = protox::compile([root.join("proto").join(proto)], [root.join("proto")]).unwrap();
    tonic_prost_build::configure()
        .build_transport(false)
        .out_dir(folder.path())
        .compile_fds(messages)
        .unwrap();

    let new = fs::read_to_string(folder.path().join(generated)).unwrap();
    let committed = root.join("src/session").join(committed);
    if fs::read_to_string(&committed).unwrap_or_default() != new {
        fs::write(&committed, new).unwrap();
        panic!(
            "proto/{proto} had changed. {} is new now: commit it",
            committed.display()
        );
    }
}
