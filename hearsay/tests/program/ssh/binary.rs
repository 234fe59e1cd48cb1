//! Tests `hearsay put` of binary and large files to a host that is reached by SSH.

use std::fs;

use super::{SshHost, assert_fails};

#[test]
fn any_file_arrives_as_it_is() {
    let host = SshHost::new();
    let from = host.path("from");
    let to = host.path("to");
    let put = |flags: &[&str]| host.run("put", &[&[from.as_str(), &to], flags].concat());
    let bytes = |count: u32| (0..count).map(|i| (i ^ i >> 9).to_le_bytes()[0]).collect::<Vec<u8>>();

    fs::write(&from, bytes(300)).unwrap();
    assert!(put(&["--dry-run"]).stdout.contains("a new file of 300 bytes"));

    // The last content is a long text, which neither the shell nor `ssh` may take for commands.
    for content in [bytes(300), vec![0], bytes(3_000_001), b"exit 7\n~.\n".repeat(20_000)] {
        fs::write(&from, &content).unwrap();
        let ended = put(&["--mode", "600"]);
        assert!(ended.code == Some(0) && ended.stdout.contains("mode 600)"), "{ended:?}");
        assert!(fs::read(&to).unwrap() == content);
    }
    assert!(put(&[]).stdout.contains("unchanged") && put(&["--dry-run"]).stdout.contains("no change"));

    fs::write(&from, bytes(300)).unwrap();
    assert!(
        put(&["--dry-run"])
            .stdout
            .contains("the content differs: 200000 bytes become 300 bytes")
    );
    assert_fails(&put(&["--check", "false"]), "is as before");

    // This `df` reports a disk that is nearly full.
    host.add_stand_in("df", "#!/bin/sh\nprintf 'head\\ndisk 9000 8999 1 99%% /\\n'\n");
    assert_fails(
        &put(&[]),
        "cannot write 300 bytes to /var/tmp of root@db1: make room there",
    );
    fs::remove_file(host.path("bin/df")).unwrap();

    // This `head` passes on only the first 100 bytes of the file.
    host.add_stand_in("head", "#!/bin/sh\nPATH=${PATH#*:} exec head -c 100\n");
    assert_fails(&put(&[]), "only a part of the file has reached root@db1");
    assert_eq!(fs::metadata(&to).unwrap().len(), 200_000);

    fs::create_dir(host.path("folder")).unwrap();
    assert_fails(
        &host.run("put", &[&host.path("folder"), &host.path("copy")]),
        "there is only SSH to db1",
    );
}
