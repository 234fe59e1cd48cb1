//! Runs a cluster of 100 nodes in memory and in virtual time, and prints how an event spreads through it. A small loop
//! takes the place of the network and the clock.
//!
//! ```sh
//! cargo run -p gossip-core --example memory_cluster
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::{Config, Event, Fanout, Instant, Node, Strategy};

const NODES: u16 = 100;
const LATENCY: Duration = Duration::from_millis(1);

fn main() {
    let config = Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        // A node gossips in every round even if it has nothing to send, so that it gets news in the answers.
        idle_calls: true,
        ..Config::lan()
    };
    let mut now = Instant::ZERO;
    let mut nodes: Vec<Node<u16>> = (0..NODES)
        .map(|addr| {
            let builder = Node::builder(addr).config(config.clone());
            builder.start(now, getrandom::fill).expect("a valid configuration")
        })
        .collect();
    for node in &mut nodes {
        node.join(now, [0]).expect("one seed is allowed");
    }

    // The datagrams in flight, as (arrival time, sender, receiver, bytes). All have the same latency, so they arrive in
    // the order in which they were sent.
    let mut in_flight: VecDeque<(Instant, u16, u16, Vec<u8>)> = VecDeque::new();
    let mut event_start = None;
    // The node that starts the event counts as informed.
    let mut informed = 1;

    while informed < NODES {
        for (addr, node) in (0..).zip(&mut nodes) {
            let mut buffer = [0; 1400];
            while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
                in_flight.push_back((now + LATENCY, addr, transmit.to, buffer[..transmit.len].to_vec()));
            }

            while let Some(event) = node.poll_event() {
                if let Event::UserEvent { hops, via, .. } = event {
                    informed += 1;
                    let elapsed = now.since(event_start.expect("no event before its start"));
                    println!(
                        "{:>4} ms: {informed:>3} nodes know; node {addr} by {via:?} after {hops} hops",
                        elapsed.as_millis()
                    );
                }
            }
        }

        if event_start.is_none() && nodes.iter().all(|node| node.live_members() == u32::from(NODES)) {
            println!(
                "all {NODES} nodes know each other after {} ms",
                now.since(Instant::ZERO).as_millis()
            );
            nodes[7].broadcast(now, "gossip", b"").expect("short enough");
            event_start = Some(now);
            continue;
        }

        // Virtual time jumps to the next arrival or the next timer, whichever comes first.
        let next_timer = nodes
            .iter()
            .filter_map(Node::poll_timeout)
            .min()
            .expect("nodes have timers");
        match in_flight.front() {
            Some(&(arrival, ..)) if arrival <= next_timer => {
                let (arrival, from, to, bytes) = in_flight.pop_front().expect("it was just seen");
                now = arrival.max(now);
                nodes[usize::from(to)].handle_datagram(now, from, &bytes);
            }
            _ => {
                now = next_timer.max(now);
                for node in nodes
                    .iter_mut()
                    .filter(|node| node.poll_timeout().is_some_and(|due| due <= now))
                {
                    node.handle_timeout(now);
                }
            }
        }
    }
}
