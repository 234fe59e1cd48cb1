//! Simulates ten stations on one radio channel, to show how a node works with a custom address type. Addresses have two
//! bytes, frames have at most 512 bytes, and one frame in five is lost.
//!
//! ```sh
//! cargo run -p gossip-core --example toy_radio
//! ```

use std::collections::BTreeSet;

use gossip_core::{Address, Config, Event, Instant, Node};

/// The address of a station: its network, and its number in that network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Station {
    network: u8,
    number: u8,
}

impl Address for Station {
    const ENCODED_MAX: usize = 2;

    fn encode(&self, out: &mut [u8]) -> Option<usize> {
        out.get_mut(..2)?.copy_from_slice(&[self.network, self.number]);
        Some(2)
    }

    fn decode(bytes: &[u8]) -> Option<(Self, usize)> {
        let &[network, number] = bytes.first_chunk()?;
        Some((Self { network, number }, 2))
    }
}

fn main() {
    let config = Config { datagram_max: 512, ..Config::wan() };
    let station = |number| Station { network: 1, number };
    let mut stations: Vec<Node<Station>> = (0..10)
        .map(|number| {
            let builder = Node::builder(station(number)).config(config.clone());
            let mut node = builder
                .start(Instant::ZERO, getrandom::fill)
                .expect("a valid configuration");
            node.join(Instant::ZERO, [station(0)]).expect("one seed is allowed");
            node
        })
        .collect();

    let mut frames = 0_u64;
    let mut is_event_started = false;
    // The stations that have received the event.
    let mut informed = BTreeSet::new();

    // The channel carries at most one frame in each tick of ten milliseconds, and the stations take turns to send.
    for tick in 0..12_000_u64 {
        let now = Instant::from_millis(tick * 10);
        let turn = (tick % 10) as usize;

        let mut frame = [0; 512];
        stations[turn].handle_timeout(now);
        if let Some(transmit) = stations[turn].poll_transmit(now, &mut frame) {
            frames += 1;
            if !frames.is_multiple_of(5) {
                let from = stations[turn].local();
                let bytes = &frame[..transmit.len];
                let receiver = &mut stations[usize::from(transmit.to.number)];
                receiver.handle_datagram(now, from, bytes);
            }
        }

        for node in &mut stations {
            while let Some(event) = node.poll_event() {
                if let Event::UserEvent { payload, .. } = event
                    && let Some((name, _)) = gossip_core::frame::decode_event(&payload)
                {
                    println!("{:>6} ms: {:?} heard {name:?}", tick * 10, node.local());
                    informed.insert(node.local());
                }
            }
        }

        if !is_event_started && stations.iter().all(|node| node.live_members() == 10) {
            println!(
                "{:>6} ms: all stations know each other after {frames} frames",
                tick * 10
            );
            stations[3].broadcast(now, "QSL?", b"").expect("short enough");
            is_event_started = true;
        }

        // The tenth station is the one that started the event.
        if informed.len() == 9 {
            println!("{:>6} ms: everybody knows, after {frames} frames", tick * 10);
            return;
        }
    }

    panic!("two minutes were not enough for {} of 9 stations", 9 - informed.len());
}
