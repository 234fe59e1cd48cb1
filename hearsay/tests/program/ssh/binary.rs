//! Tests `hearsay put` of binary and large files to a host that is reached by SSH.

use std::fs;

use super::{World, assert_fails};

#[test]
fn any_file_arrives_as_it_is() {
    let world = World::new();
    let from = world.path("from");
    let to = world.path("to");
    let put = |flags: &[&str]| world.run("put", &[&[from.as_str(), &to], flags].concat());
    let bytes = |count: u32| (0..count).map(|i| (i ^ i >> 9).to_le_bytes()[0]).collect::<Vec<u8>>();

    fs::write(&from, bytes(300)).unwrap();
    assert!(put(&["--dry-run"]).out.contains("a new file of 300 bytes"));

    // The last content is a long text, which neither the shell nor `ssh` may take for commands.
    for content in [bytes(300), vec![0], bytes(3_000_001), b"exit 7\n~.\n".repeat(20_000)] {
        fs::write(&from, &content).unwrap();
        let ended = put(&["--mode", "600"]);
        assert!(ended.code == Some(0) && ended.out.contains("mode 600)"), "{ended:?}");
        assert!(fs::read(&to).unwrap() == content);
    }
    assert!(put(&[]).out.contains("unchanged") && put(&["--dry-run"]).out.contains("no change"));

    fs::write(&from, bytes(300)).unwrap();
    assert!(
        put(&["--dry-run"])
            .out
            .contains("the content differs: 200000 bytes become 300 bytes")
    );
    assert_fails(&put(&["--check", "false"]), "is as before");

    // This `df` reports a disk that is nearly full.
    world.program("df", "#!/bin/sh\nprintf 'head\\ndisk 9000 8999 1 99%% /\\n'\n");
    assert_fails(
        &put(&[]),
        "cannot write 300 bytes to /var/tmp of root@db1: make room there",
    );
    fs::remove_file(world.path("bin/df")).unwrap();

    // This `head` passes on only the first 100 bytes of the file.
    world.program("head", "#!/bin/sh\nPATH=${PATH#*:} exec head -c 100\n");
    assert_fails(&put(&[]), "only a part of the file has reached root@db1");
    assert_eq!(fs::metadata(&to).unwrap().len(), 200_000);

    fs::create_dir(world.path("folder")).unwrap();
    assert_fails(
        &world.run("put", &[&world.path("folder"), &world.path("copy")]),
        "there is only SSH to db1",
    );
}
