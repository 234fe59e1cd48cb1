//! Coalescing, Lamport times, and the addressees of queries.

use std::net::UdpSocket;

use rmpv::Value;
use test_support::TIMEOUT;

use crate::{Client, Cluster, map};

fn subscribe(cluster: &Cluster, number: usize) -> Client {
    let mut client = cluster.client(number);
    assert_eq!(client.ask("stream", Some(map([("Type", "user".into())]))), "");
    client
}

#[test]
fn events_are_coalesced_on_request_and_have_one_time_everywhere() {
    let cluster = Cluster::start(2);
    let readers = [1, 2].map(|number| subscribe(&cluster, number));
    let mut writer = cluster.client(1);
    for (payload, coalesce) in [("1", true), ("2", false), ("3", true), ("4", true)] {
        let event = map([("Name", "deploy".into()), ("Payload", payload.into()), ("Coalesce", coalesce.into())]);
        assert_eq!(writer.ask("event", Some(event)), "");
    }
    let [here, there] = readers.map(|mut reader| [reader.next(reader.seq), reader.next(reader.seq)]);
    assert_eq!(here, there);
    assert_eq!(here.each_ref().map(|event| event["Payload"].as_slice().unwrap()), [b"2", b"4"]);
    assert!(here[0]["LTime"].as_u64() < here[1]["LTime"].as_u64());
}

#[test]
fn a_request_that_waits_does_not_stall_the_stream() {
    let cluster = Cluster::start(1);
    let mut client = subscribe(&cluster, 1);
    let (stream, silent) = (client.seq, UdpSocket::bind(crate::HERE).unwrap());
    silent.set_read_timeout(Some(TIMEOUT)).unwrap();
    let seeds = Value::Array(vec![silent.local_addr().unwrap().to_string().into()]);
    client.send("join", Some(map([("Existing", seeds)])));
    silent.recv(&mut [0; 1500]).unwrap();
    cluster.runtime.block_on(cluster.agents[0].0.event("meanwhile", "")).unwrap();
    assert_eq!(client.next(stream)["Name"], "meanwhile".into());
}

#[test]
fn addressed_members_acknowledge_a_query_without_responding() {
    let cluster = Cluster::start_with(3, |number, config| {
        config.set("tags", ["role=web", "role=webcache", ""][number - 1]).unwrap();
    });
    let mut client = cluster.client(1);
    for (role, nodes, expected) in [
        ("web", &[][..], &["n1", "n2"][..]),
        ("^$", &[], &["n3"]),
        ("(?i)WEB", &["n2", "n3", "n9"], &["n2"]),
        ("db", &[], &[]),
    ] {
        let query = map([
            ("Name", "silent".into()),
            ("FilterTags", map([("role", role.into())])),
            ("FilterNodes", nodes.iter().copied().collect()),
            ("RequestAck", true.into()),
            ("Timeout", 1_000_000_000.into()),
        ]);
        assert_eq!(client.ask("query", Some(query)), "");
        let acks = std::iter::repeat_with(|| client.next(client.seq)).take_while(|ack| ack["Type"] == "ack".into());
        let mut names: Vec<_> = acks.map(|ack| ack["From"].as_str().unwrap().to_owned()).collect();
        names.sort();
        assert_eq!(names, expected, "{role}");
    }
}
