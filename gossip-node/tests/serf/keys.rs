//! Tests the key commands of Serf's RPC, which install, use, remove and list encryption keys across the whole cluster.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use gossip_node::keyring_file;
use gossip_node::serf::{Access, serve};
use tempfile::TempDir;

use crate::{ANY_LOCAL_PORT, RpcClient, SerfCluster, map};

/// A key of 16 bytes in Serf's format, which is Base64. The next two keys have 24 and 32 bytes.
const KEY16: &str = "AAECAwQFBgcICQoLDA0ODw==";
const KEY24: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYX";
const KEY32: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// `KEY32` as a line of Hearsay's own key file format.
const KEY32_LINE: &str = "1 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n";

/// Writes a key file that only its owner can access.
fn write_key_file(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
}

/// Creates a key file for each text. Returns their temporary folder and their paths.
fn create_key_files<const N: usize>(texts: [&str; N]) -> (TempDir, [PathBuf; N]) {
    let folder = TempDir::new().unwrap();
    let paths = std::array::from_fn(|index| folder.path().join(index.to_string()));
    paths
        .iter()
        .zip(texts)
        .for_each(|(path, text)| write_key_file(path, text));
    (folder, paths)
}

/// Starts a cluster with one agent for each key file.
fn start_cluster(paths: &[PathBuf]) -> SerfCluster {
    SerfCluster::start_with(paths.len(), |number, config| {
        config.keyring = Some(paths[number - 1].clone());
    })
}

impl RpcClient {
    /// Runs `install-key`, `use-key` or `remove-key`. Returns the error followed by the members' messages, or an empty
    /// string on success.
    fn change_key(&mut self, action: &str, key: &str) -> String {
        let error = self.request(&format!("{action}-key"), Some(map([("Key", key.into())])));
        let contents = self.read_value();
        if error.is_empty() {
            error
        } else {
            format!("{error} {}", contents["Messages"])
        }
    }

    /// Replaces the key `old` by `new` in the whole cluster. Each step runs twice, to check that it can be repeated.
    fn rotate_key(&mut self, old: &str, new: &str) {
        for (action, key) in [("install", new), ("use", new), ("remove", old)] {
            assert_eq!(
                [self.change_key(action, key), self.change_key(action, key)],
                ["", ""],
                "{action}"
            );
        }
    }

    /// Lists the cluster's keys, each as `key holders/members`.
    fn list_keys(&mut self) -> Vec<String> {
        assert_eq!(self.request("list-keys", None), "");
        let contents = self.read_value();
        let keys = contents["Keys"].as_map().unwrap().iter();
        keys.map(|(key, count)| format!("{} {count}/{}", key.as_str().unwrap(), contents["NumNodes"]))
            .collect()
    }
}

#[test]
fn a_rotation_survives_a_restart_in_both_formats() {
    for text in [format!("\u{feff}{KEY32_LINE}"), format!("[{KEY32:?}]")] {
        // Two agents share one file, and the third reaches its file through a symbolic link.
        let (folder, [shared, linked]) = create_key_files([&text, &text]);
        let paths = [shared.clone(), shared, folder.path().join("link")];
        symlink(linked, &paths[2]).unwrap();

        for (old, new) in [(KEY32, KEY16), (KEY16, KEY24), (KEY24, KEY32)] {
            let cluster = start_cluster(&paths);
            assert_eq!(cluster.client(2).list_keys(), [format!("{old} 3/3")]);
            cluster.client(1).rotate_key(old, new);
        }

        assert!(paths[2].is_symlink());
        assert_eq!(
            fs::read_to_string(&paths[2]).unwrap().starts_with('['),
            text.starts_with('[')
        );
    }
}

#[test]
fn keys_with_the_same_id_work_side_by_side() {
    let (_folder, paths) = create_key_files(["", ""]);
    // Search for two keys that get the same id.
    let mut by_id = BTreeMap::new();
    let collision = (1..).map(|number| format!("{number:032}")).find_map(|key| {
        write_key_file(&paths[0], &format!("[{key:?}]"));
        let id = keyring_file::read(&paths[0]).unwrap().ids().next();
        Some((by_id.insert(id, key.clone())?, key))
    });
    let (one, two) = collision.unwrap();

    write_key_file(&paths[0], &format!("{:?}", [&one, &two]));
    write_key_file(&paths[1], &format!("{:?}", [&two, &one]));
    let cluster = start_cluster(&paths);

    cluster.client(1).rotate_key(&one, &two);
    cluster.client(1).rotate_key(&two, &one);
    assert_eq!(cluster.client(2).list_keys(), [format!("{one} 2/2")]);
}

#[test]
fn a_member_that_cannot_follow_is_named_and_nothing_changes() {
    let both_keys = format!("{:?}", [KEY32, KEY16]);
    let one_key = format!("{:?}", [KEY32]);
    let (_folder, paths) = create_key_files([&both_keys, &one_key]);
    let cluster = start_cluster(&paths);
    let mut client = cluster.client(1);

    let mut assert_refused = |action, key, reason| {
        let error = client.change_key(action, key);
        assert!(
            error.contains("n2); no key was changed") && error.contains(reason) && !error.contains(key),
            "{error}"
        );
        assert_eq!(fs::read_to_string(&paths[0]).unwrap(), both_keys);
    };

    assert_refused("use", KEY16, "install it first");
    assert_refused("remove", KEY32, "its primary key");
    write_key_file(&paths[1], &both_keys);
    assert_refused("install", KEY24, "reload that agent");
    write_key_file(&paths[1], &one_key);
    fs::set_permissions(&paths[1], Permissions::from_mode(0o400)).unwrap();
    assert_refused("install", KEY24, "read-only");
    assert_eq!(client.list_keys(), [format!("{KEY16} 1/2"), format!("{KEY32} 2/2")]);
}

#[test]
fn of_two_conflicting_changes_at_most_one_succeeds() {
    let (_folder, paths) = create_key_files([KEY32_LINE; 3]);
    let cluster = start_cluster(&paths);
    let mut one = cluster.client(1);
    let mut two = cluster.client(2);
    assert_eq!(one.change_key("install", KEY16), "");

    let use_thread = std::thread::spawn(move || one.change_key("use", KEY16));
    assert_ne!([two.change_key("remove", KEY16), use_thread.join().unwrap()], ["", ""]);

    let [a, b, c] = paths.map(|path| keyring_file::read(&path).unwrap());
    assert!(a == b && b == c);
}

#[test]
fn secrets_need_authentication_and_encryption() {
    // The line `plain accepted` makes n2 accept unencrypted datagrams.
    let (_folder, paths) = create_key_files([
        KEY32_LINE,
        &format!("{KEY32_LINE}2 {}\nplain accepted\n", "5a".repeat(32)),
    ]);
    let cluster = start_cluster(&paths);
    let mut access = Access::default();
    access.keys_without_token = false;
    let tokenless_server = cluster
        .runtime
        .block_on(serve(&cluster.agents[0].0, ANY_LOCAL_PORT, access))
        .unwrap();

    for (mut client, reason) in [
        (
            RpcClient::connect_with_handshake(tokenless_server.address()),
            "authentication",
        ),
        (cluster.client(2), "unencrypted"),
    ] {
        assert_eq!(client.list_keys(), ["key 1 2/2", "key 2 1/2"]);
        assert!(client.change_key("install", KEY16).contains(reason));
    }

    assert!(cluster.client(1).change_key("install", KEY16).contains("unencrypted"));
    assert!(cluster.client(1).request("list-keys", None).contains("(n2)"));
}

#[test]
fn a_changed_encrypt_key_is_saved_in_the_data_folder() {
    let folder = TempDir::new().unwrap();
    let start = |key, has_data: bool| {
        SerfCluster::start_with(1, |_, config| {
            config.serf.set_encrypt_key(key).unwrap();
            config.data = has_data.then(|| folder.path().to_owned());
        })
    };

    assert!(
        start(KEY16, false)
            .client(1)
            .change_key("install", KEY24)
            .contains("nowhere to save")
    );
    start(KEY16, true).client(1).rotate_key(KEY16, KEY24);
    assert_eq!(start(KEY16, true).client(1).list_keys(), [format!("{KEY24} 1/1")]);
    assert_eq!(
        start(KEY32, true).client(1).list_keys(),
        [format!("{KEY32} 1/1")],
        "another setting takes effect"
    );
}
