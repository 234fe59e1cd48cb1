//! Tests the builder with which programs create a node.

use gossip_core::{Instant, Node, NodeBuilder};

/// Returns the name of the setting that the start of a node fails on.
fn refused_setting(builder: NodeBuilder<u16>, fill_random: fn(&mut [u8]) -> Result<(), ()>) -> &'static str {
    builder.start(Instant::ZERO, fill_random).unwrap_err().name
}

#[test]
fn a_source_that_gives_nothing_random_is_refused() {
    let constant = |bytes: &mut [u8]| {
        bytes.fill(42);
        Ok(())
    };

    assert_eq!(refused_setting(Node::builder(1), |_| Err(())), "random");
    assert_eq!(refused_setting(Node::builder(1), |_| Ok(())), "random");
    assert_eq!(refused_setting(Node::builder(1), constant), "random");
}

#[test]
fn two_starts_at_one_address_number_their_events_differently() {
    let first_event = || {
        let mut node = Node::builder(1_u16).start(Instant::ZERO, getrandom::fill).unwrap();
        node.broadcast(Instant::ZERO, "hello", b"").unwrap()
    };

    assert_ne!(first_event(), first_event());
}

#[test]
fn metadata_that_cannot_be_published_are_refused() {
    let random = |bytes: &mut [u8]| getrandom::fill(bytes).map_err(drop);
    let named = || Node::builder(1).name("n1");

    assert_eq!(refused_setting(named().name("n".repeat(64)), random), "name");
    assert_eq!(
        refused_setting(named().tag("key", "v".repeat(250)), random),
        "metadata_max"
    );
    assert_eq!(refused_setting(named().metadata(*b"raw"), random), "metadata");
}

#[test]
fn a_seed_knows_the_name_of_a_node_when_it_reports_it() {
    let now = Instant::ZERO;
    let mut seed = Node::builder(1_u16).start(now, getrandom::fill).unwrap();
    let mut sensor = Node::builder(2).name("sensor").start(now, getrandom::fill).unwrap();
    sensor.join(now, [1]).unwrap();

    // The sensor sends its `Join`, and then the `Ack` for the seed's response.
    let mut buffer = [0; 2048];
    for _ in 0..2 {
        let sent = sensor.poll_transmit(now, &mut buffer).unwrap();
        seed.handle_datagram(now, 2, &buffer[..sent.len]);
        let sent = seed.poll_transmit(now, &mut buffer).unwrap();
        sensor.handle_datagram(now, 1, &buffer[..sent.len]);
    }

    assert_eq!(seed.member(&2).unwrap().name(), Some("sensor"));
}
