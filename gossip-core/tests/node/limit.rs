//! Tests the limit on datagrams per second from the view of a driver.

use std::time::Duration;

use gossip_core::{Command, Config, Input, Instant, Node, Setup};

#[test]
fn the_driver_is_woken_when_the_next_may_go_and_not_before() {
    let config = Config {
        datagrams_per_second_max: 8,
        gossip_interval: Duration::from_secs(600),
        probe_interval: Duration::from_secs(900),
        ..Config::lan()
    };
    let start = Instant::from_millis(1_000);
    // The node has the address 1. `seed` is for its random numbers, whereas `seeds` are the addresses that it joins.
    let mut node = Node::new(start, config, &Setup { seed: 3, ..Setup::zeroed(1_u16) }).unwrap();
    let seeds: Vec<u16> = (2..12).collect();
    node.handle(start, Input::Command(Command::Join { seeds })).unwrap();

    let mut now = start;
    let mut sent = Vec::new();
    let mut wakeups = 0;
    while sent.len() < 10 {
        while let Some(transmit) = node.poll_transmit(now, &mut [0; 1400]) {
            sent.push((now, transmit.to));
        }
        wakeups += 1;
        let deadline = node.poll_timeout().unwrap();
        assert!(deadline > now, "no busy loop");
        now = deadline;
        node.handle(now, Input::Timeout).unwrap();
    }

    // The first datagram goes at once, and then one every 125 ms. The burst allowance lets them go 62.5 ms early.
    assert_eq!(wakeups, 10);
    assert!(sent.is_sorted_by_key(|&(_, to)| to), "in their order: {sent:?}");
    assert!(
        sent[9].0.since(start) >= Duration::from_millis(9 * 125 - 63),
        "{sent:?}"
    );
}
