//! Tests agents with the operating system's real sockets, clock and files.

use std::io::Write as _;
use std::path::Path;

use gossip_node::{Agent, Builder, Preset, Protocol, State};
use hearsay_testing::until_async;

use crate::alive_count;

/// Starts `n1` and `n2` on UDP, with their data in `folder`. They share a random key, which keeps the agents of other
/// tests out.
pub(crate) async fn start_pair(folder: &Path, adjust: impl Fn(Builder) -> Builder) -> [Agent; 2] {
    let mut key_file = tempfile::NamedTempFile::new_in(folder).unwrap();
    let random_secret = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
    write!(key_file, "1 {random_secret:064x}\r\n").unwrap();
    let (_, key_path) = key_file.keep().unwrap();

    let builder = |name| {
        let builder = Agent::builder()
            .name(name)
            .bind(([127, 0, 0, 1], 0).into())
            .keyring(&key_path);
        adjust(builder.data(folder.join(name)))
    };
    let (n1, _) = builder("n1").start().await.unwrap();
    let (n2, _) = builder("n2").join(n1.address()).start().await.unwrap();

    for agent in [&n1, &n2] {
        let names = async || {
            agent
                .members()
                .await
                .unwrap()
                .into_iter()
                .map(|member| member.name)
                .collect::<Vec<_>>()
        };
        until_async("both know both", async || names().await == ["n1", "n2"]).await;
    }
    [n1, n2]
}

#[tokio::test]
async fn agents_on_udp_share_state_save_snapshots_and_detect_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let protocol = Protocol { preset: Preset::Local, ..Protocol::default() };
    let [n1, n2] = start_pair(folder.path(), |builder| builder.protocol(protocol.clone())).await;

    n2.set_state("blob", vec![7; 60_000]).await.unwrap();
    until_async("it arrives", async || {
        n1.get_state("n2", "blob")
            .await
            .unwrap()
            .is_some_and(|value| value == vec![7; 60_000])
    })
    .await;

    n2.stop().await.unwrap();
    assert!(folder.path().join("n2").join("snapshot").is_file());
    until_async("n2 is dead", async || alive_count(&n1).await == 1).await;
    assert_eq!(n1.members().await.unwrap()[1].state, State::Dead);
}
