//! The committed code of the gRPC messages is what `proto/home.proto` says.

use std::fs;
use std::path::Path;

#[test]
fn generated_code_is_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = tempfile::tempdir().unwrap();
    let messages = protox::compile([root.join("proto/home.proto")], [root.join("proto")]).unwrap();
    let builder = tonic_prost_build::configure().build_transport(false).btree_map(".");
    builder.out_dir(folder.path()).compile_fds(messages).unwrap();

    let new = fs::read_to_string(folder.path().join("hearsay.home.v1.rs")).unwrap();
    let committed = root.join("src/api/generated.rs");
    if fs::read_to_string(&committed).unwrap_or_default() != new {
        fs::write(&committed, new).unwrap();
        panic!(
            "proto/home.proto had changed. {} is new now: commit it",
            committed.display()
        );
    }
}
