//! Runs a cluster member over a plain `UdpSocket`, in one loop on one thread, without an async runtime.
//!
//! ```sh
//! cargo run -p gossip-core --example udp_loop -- 127.0.0.1:7501
//! cargo run -p gossip-core --example udp_loop -- 127.0.0.1:7502 127.0.0.1:7501
//! ```
//! Each node starts an event every two seconds, and prints the events and membership changes that it learns of. It
//! leaves after ten seconds, or after the number of seconds in the third argument. The seed may also be an agent.

use std::error::Error;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use gossip_core::{Event, Instant, Node, frame};

#[expect(clippy::disallowed_methods, reason = "a driver reads the clock")]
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
    let now = || Instant::from(started_at.elapsed());

    let mut node = Node::builder(local).start(now(), getrandom::fill)?;
    node.join(now(), seeds)?;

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
                    if let Some((name, payload)) = frame::decode_event(&payload) {
                        let text = String::from_utf8_lossy(payload);
                        println!("{local}: event of {} after {hops} hops: {name} {text}", id.origin);
                    }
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
            Ok((len, from)) => node.handle_datagram(now(), from, &buffer[..len]),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
        node.handle_timeout(now());

        if started_at.elapsed() > next_event && started_at.elapsed() < Duration::from_secs(seconds) {
            next_event += Duration::from_secs(2);
            node.broadcast(now(), "hello", format!("from {local}").as_bytes())?;
        } else if started_at.elapsed() > Duration::from_secs(seconds) {
            // An error here means that the node is already leaving.
            let _ = node.leave(now());
        }
    }
}
