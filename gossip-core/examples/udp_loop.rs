//! Runs a cluster member over a plain `UdpSocket`, in one loop on one thread, without an async runtime.
//!
//! ```sh
//! cargo run -p gossip-core --example udp_loop -- 127.0.0.1:7501
//! cargo run -p gossip-core --example udp_loop -- 127.0.0.1:7502 127.0.0.1:7501
//! ```
//! Each node starts an event every two seconds, and prints the events and membership changes that it learns of. It
//! leaves after ten seconds, or after the number of seconds in the third argument.

use std::error::Error;
use std::hash::{BuildHasher as _, Hasher as _};
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use gossip_core::{Command, Config, Event, Input, Instant, Node, Setup};

#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a driver reads the clock and draws random numbers"
)]
fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let local: SocketAddr = arguments
        .next()
        .ok_or("usage: udp_loop IP:PORT [SEED_IP:PORT [SECONDS]]")?
        .parse()?;
    let seeds: Vec<SocketAddr> = arguments
        .next()
        .map(|seed| seed.parse())
        .transpose()?
        .into_iter()
        .collect();
    let seconds: u64 = arguments.next().map_or(Ok(10), |seconds| seconds.parse())?;

    let socket = UdpSocket::bind(local)?;
    let started_at = std::time::Instant::now();
    let now = || Instant::from_nanos(started_at.elapsed().as_nanos() as u64);

    // `RandomState` gets its keys from the operating system, so this needs no crate for random numbers.
    let random = || std::hash::RandomState::new().build_hasher().finish();
    let setup = Setup {
        seed: random(),
        // This number tells this run of the node from earlier runs at the same address.
        life: random(),
        ..Setup::new(local)
    };
    let mut node = Node::new(now(), Config::local(), &setup)?;
    node.handle(now(), Input::Command(Command::Join { seeds }))?;

    let mut buffer = [0; 2048];
    let mut next_event = Duration::from_secs(2);
    loop {
        while let Some(transmit) = node.poll_transmit(now(), &mut buffer) {
            // A datagram that the system refuses to send is like a lost one, which the protocol tolerates.
            let _ = socket.send_to(&buffer[..transmit.len], transmit.to);
        }

        while let Some(event) = node.poll_event() {
            match event {
                Event::UserEvent { id, payload, hops, .. } => {
                    println!(
                        "{}: event {} after {hops} hops: {}",
                        local,
                        id.sequence,
                        String::from_utf8_lossy(&payload)
                    );
                }
                Event::MemberChanged { addr, state, .. } => println!("{local}: {addr} is {state:?}"),
                Event::Left => return Ok(()),
                _ => {}
            }
        }

        let Some(due) = node.poll_timeout() else { return Ok(()) };
        let wait = due
            .since(now())
            .clamp(Duration::from_millis(1), Duration::from_millis(100));
        socket.set_read_timeout(Some(wait))?;
        match socket.recv_from(&mut buffer) {
            // An error can be ignored, because the node has dropped the datagram and counted it.
            Ok((len, from)) => drop(node.handle(now(), Input::Datagram { from, bytes: &buffer[..len] })),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                node.handle(now(), Input::Timeout)?;
            }
            Err(error) => return Err(error.into()),
        }

        if started_at.elapsed() > next_event && started_at.elapsed() < Duration::from_secs(seconds) {
            next_event += Duration::from_secs(2);
            node.handle(
                now(),
                Input::Command(Command::event(format!("hello from {local}").as_bytes())),
            )?;
        } else if started_at.elapsed() > Duration::from_secs(seconds) {
            // An error here means that the node is already leaving.
            let _ = node.handle(now(), Input::Command(Command::Leave));
        }
    }
}
