//! Tests the streaming commands of Serf's RPC: the coalescing and the Lamport times of events, the addressees of
//! queries, and the log monitor. Also tests `join` and pruning.
//!
//! The agents do not answer queries named `silent`.

use std::net::UdpSocket;

use hearsay_testing::TIMEOUT;
use rmpv::Value;

use crate::{RpcClient, SerfCluster, map};

/// Returns a client of the agent with this number that has subscribed to all user events.
fn subscribe(cluster: &SerfCluster, number: usize) -> RpcClient {
    let mut client = cluster.client(number);
    assert_eq!(client.request("stream", Some(map([("Type", "user".into())]))), "");
    client
}

#[test]
fn events_are_coalesced_on_request_and_have_one_time_everywhere() {
    let cluster = SerfCluster::start(2);
    let readers = [1, 2].map(|number| subscribe(&cluster, number));
    let mut writer = cluster.client(1);

    for (payload, coalesce) in [("1", true), ("2", false), ("3", true), ("4", true)] {
        let event = map([
            ("Name", "deploy".into()),
            ("Payload", payload.into()),
            ("Coalesce", coalesce.into()),
        ]);
        assert_eq!(writer.request("event", Some(event)), "");
    }

    let [n1_events, n2_events] =
        readers.map(|mut reader| [reader.next_record(reader.seq), reader.next_record(reader.seq)]);
    assert_eq!(n1_events, n2_events);
    assert_eq!(
        n1_events.each_ref().map(|event| event["Payload"].as_slice().unwrap()),
        [b"2", b"4"]
    );
    assert!(n1_events[0]["LTime"].as_u64() < n1_events[1]["LTime"].as_u64());
}

#[test]
fn a_request_that_waits_does_not_stall_the_stream() {
    let cluster = SerfCluster::start(1);
    let mut client = subscribe(&cluster, 1);
    let stream_seq = client.seq;
    let silent = UdpSocket::bind(crate::ANY_LOCAL_PORT).unwrap();
    silent.set_read_timeout(Some(TIMEOUT)).unwrap();

    let seeds = Value::Array(vec![silent.local_addr().unwrap().to_string().into()]);
    client.send("join", Some(map([("Existing", seeds)])));
    // Wait until the agent contacts the silent seed, which shows that the join is in progress.
    silent.recv(&mut [0; 1500]).unwrap();

    cluster
        .runtime
        .block_on(cluster.agents[0].0.event("meanwhile", ""))
        .unwrap();
    assert_eq!(client.next_record(stream_seq)["Name"], "meanwhile".into());
}

#[test]
fn addressed_members_acknowledge_a_query_without_responding() {
    let cluster = SerfCluster::start_with(3, |number, config| {
        config
            .set("tags", ["role=web", "role=webcache", ""][number - 1])
            .unwrap();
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
            // The timeout is in nanoseconds.
            ("Timeout", 1_000_000_000.into()),
        ]);

        assert_eq!(client.request("query", Some(query)), "");
        let acks =
            std::iter::repeat_with(|| client.next_record(client.seq)).take_while(|ack| ack["Type"] == "ack".into());
        let mut names: Vec<_> = acks.map(|ack| ack["From"].as_str().unwrap().to_owned()).collect();
        names.sort();
        assert_eq!(names, expected, "{role}");
    }
}

#[test]
fn a_new_stream_gets_an_event_that_is_still_being_coalesced() {
    let cluster = SerfCluster::start(1);
    let mut writer = cluster.client(1);
    let event = |name: &str, coalesce: bool| Some(map([("Name", name.into()), ("Coalesce", coalesce.into())]));

    // The agent holds coalesced events back until their burst ends. On a slow machine that can happen before the stream
    // begins, so a slow attempt is repeated.
    let attempt = |_| {
        let began = std::time::Instant::now();
        assert_eq!(writer.request("event", event("before", false)), "");
        assert_eq!(writer.request("event", event("held", true)), "");
        let mut reader = subscribe(&cluster, 1);
        (began.elapsed().as_millis() < 500).then(|| reader.next_record(reader.seq)["Name"].clone())
    };
    assert_eq!((0..10).find_map(attempt), Some("held".into()));
}

#[test]
fn a_join_returns_with_all_members_and_a_pruned_one_is_gone_everywhere() {
    let mut cluster = SerfCluster::start(4);
    cluster.kill_last();
    let lists_dead_member = |number: usize| {
        let members = cluster.agents[number].0.members_now();
        members.iter().any(|member| member.state == gossip_node::State::Dead)
    };
    hearsay_testing::until("all hold it dead", || (0..3).all(lists_dead_member));

    let other = SerfCluster::start_with(1, |_, config| config.name = Some("new".into()));
    let mut client = other.client(1);
    let seeds = Value::Array(vec![cluster.agents[1].0.address().to_string().into()]);
    assert_eq!(client.request("join", Some(map([("Existing", seeds)]))), "");
    assert_eq!(client.read_value()["Num"], 1.into());
    assert_eq!(client.request("members", None), "");
    assert_eq!(crate::member_names(&client.read_value()), ["n1", "n2", "n3", "new"]);

    let prune = || {
        cluster.client(1).request(
            "force-leave",
            Some(map([("Node", "n4".into()), ("Prune", true.into())])),
        )
    };
    assert_eq!(prune(), "");
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(
        cluster
            .agents
            .iter()
            .all(|(agent, _)| agent.members_now().iter().all(|member| member.name != "n4"))
    );
    assert!(prune().contains("there is no member n4"));
}

#[test]
fn a_monitor_gets_the_log_from_its_level_on() {
    let cluster = SerfCluster::start(1);
    let mut access = gossip_node::serf::Access::default();
    let log = gossip_node::serf::Log::default();
    access.log = Some(log.clone());
    // This lets `force-leave` succeed for an unknown name, as under Serf.
    access.ignore_unknown = true;
    let server = cluster
        .runtime
        .block_on(crate::serve(&cluster.agents[0].0, crate::ANY_LOCAL_PORT, access))
        .unwrap();
    let mut client = RpcClient::connect_with_handshake(server.address());

    assert_eq!(
        client.request("force-leave", Some(map([("Node", "unknown".into())]))),
        ""
    );
    log.push("10:42  WARN before\n");
    assert_eq!(client.request("monitor", Some(map([("LogLevel", "warn".into())]))), "");
    log.push("10:43  INFO no ERROR");
    log.push("10:44 ERROR after");

    let lines = [(); 2].map(|()| client.next_record(client.seq)["Log"].clone());
    assert_eq!(lines, ["10:42  WARN before".into(), "10:44 ERROR after".into()]);
}
