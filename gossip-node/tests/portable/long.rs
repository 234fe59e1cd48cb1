//! Tests long messages. Each is either acknowledged, or fails with an error that names the cause.

use gossip_node::{Agent, CommandError, Error, LONG_MESSAGE_MAX, MemoryNetwork, SendOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::{S, address, builder, patterned_bytes, start_cluster};

/// Returns the reason of an `Error::NotDelivered`. Panics on any other result.
fn not_delivered_reason(result: Result<(), Error>) -> String {
    match result {
        Err(Error::NotDelivered { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn sixteen_mebibytes_arrive_over_tcp_beside_foreign_clients() {
    let folder = tempfile::tempdir().unwrap();
    let [n1, n2] = crate::sockets::start_pair(folder.path(), |builder| builder.long_messages(true)).await;

    let _silent = TcpStream::connect(n2.address()).await.unwrap();
    let mut browser = TcpStream::connect(n2.address()).await.unwrap();
    browser.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    assert_eq!(browser.read(&mut [0; 8]).await.unwrap_or(0), 0);

    // The bytes repeat with the prime period 251, so that a misplaced part is noticed.
    let payload = (0..=250).collect::<Vec<u8>>().repeat(70_000)[..LONG_MESSAGE_MAX].to_vec();
    let (sent, received) = tokio::join!(n1.send_long("n2", payload.clone()), n2.receive_long());
    let message = sent.and(received).unwrap();
    assert!(message.payload == payload && (message.who.as_str(), message.address) == ("n1", n1.address()));

    let error = n1.send_long("n2", vec![0; LONG_MESSAGE_MAX + 1]).await.unwrap_err();
    assert!(
        matches!(error, Error::Refused(CommandError::PayloadTooLong { .. })),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_message_that_failed_is_never_delivered() {
    let network = MemoryNetwork::new();
    let [n1, n2] = start_cluster(&network, |builder| builder.long_messages(true)).await;
    assert!(not_delivered_reason(n1.send_long("n2", "unread").await).contains("no program there took it"));
    assert!(timeout(S(60), n2.receive_long()).await.is_err());

    let (n3, _) = builder(&network, 3).start().await.unwrap();
    sleep(S(2)).await;
    assert!(not_delivered_reason(n1.send_long("n3", "closed").await).contains("set long_messages"));
    assert!(matches!(
        n3.receive_long().await,
        Err(Error::Config { key: "long_messages", .. })
    ));
    let (sent, received) = tokio::join!(n3.send_long("n1", ""), n1.receive_long());
    assert_eq!(sent.and(received).unwrap().who, "n3", "sending needs no setting");

    network.partition([n2.address()]);
    not_delivered_reason(n1.send_long("n2", "cut off").await);
    sleep(S(30)).await;
    assert!(matches!(n1.send_long("n2", "dead").await, Err(Error::NotAlive(_))));
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_ends_leaves_the_message_unconfirmed() {
    let [n1, n2] = start_cluster(&MemoryNetwork::new(), |builder| builder.long_messages(true)).await;

    let stop = async {
        sleep(S(1)).await;
        n2.clone().stop().await.unwrap();
    };
    let (sent, ()) = tokio::join!(n1.send_long("n2", "last"), stop);
    assert!(matches!(sent, Err(Error::Unconfirmed { .. })), "{sent:?}");

    let (received, _) = tokio::join!(n1.receive_long(), n1.clone().stop());
    assert!(matches!(received, Err(Error::Ended)));
}

#[tokio::test(start_paused = true)]
async fn each_message_of_a_burst_is_taken_once() {
    let [n1, n2] = start_cluster(&MemoryNetwork::new(), |builder| builder.long_messages(true)).await;
    let send = |agent: Agent, number: u16| async move { agent.send_long("n2", number.to_be_bytes().to_vec()).await };
    let sends: Vec<_> = (0..300).map(|number| tokio::spawn(send(n1.clone(), number))).collect();

    let mut payloads = std::collections::BTreeSet::new();
    for _ in 0..300 {
        assert!(payloads.insert(n2.receive_long().await.unwrap().payload));
    }

    for sent in sends {
        sent.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_relayed_message_crosses_a_cut_link_and_reports_whether_it_was_taken() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder.long_messages(true)).await;
    let (_without_inbox, _) = builder(&network, 4).start().await.unwrap();
    sleep(S(2)).await;
    network.cut(address(1), address(2));
    network.set_loss(0.02);
    assert!(matches!(
        n1.send_long("n2", "direct").await,
        Err(Error::NotDelivered { .. })
    ));

    let relay = SendOptions::default().relay(true);
    for len in [0, 1, hearsay_testing::size(1 << 20, LONG_MESSAGE_MAX)] {
        let payload = patterned_bytes(len);
        let (sent, received) = tokio::join!(n1.send_long_with("n2", payload.clone(), relay), n2.receive_long());
        sent.unwrap();
        let received = received.unwrap();
        assert!(received.payload == payload && received.who == "n1", "{len}");
    }

    for (member, reason) in [("n2", "in time"), ("n4", "set long_messages")] {
        let error = n1.send_long_with(member, "unwanted", relay).await.unwrap_err();
        assert!(
            matches!(error, Error::NotDelivered { .. }) && error.to_string().contains(reason),
            "{error}"
        );
    }
    assert!(timeout(S(60), n2.receive_long()).await.is_err());

    network.partition([address(2)]);
    let result = n1.send_long_with("n2", "lost", relay).await;
    assert!(matches!(result, Err(Error::Unconfirmed { .. })), "{result:?}");
}
