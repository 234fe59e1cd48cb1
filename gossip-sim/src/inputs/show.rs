//! Prints the replay of a node's recording as a trace, with one line for each input, result, event and datagram.

use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::raw::{Input, Request};
use gossip_core::{Event, Instant, Key, Node};

use super::replay::Watch;
use crate::datagram::describe;
use crate::observe::Handled;

/// Writes a replay as text.
#[derive(Debug)]
pub struct Trace<'k, O> {
    /// The writer that receives the lines.
    pub out: O,
    /// The time at which the node started. The times in the trace are relative to it.
    pub born: Instant,
    /// The first and the last time that are shown, relative to `born`.
    pub between: (Duration, Duration),
    /// The keys that decrypt sealed datagrams.
    pub keys: &'k [Key],
}

impl<O: Write> Trace<'_, O> {
    fn write_line(&mut self, at: Instant, text: impl FnOnce() -> String) {
        let elapsed = at.since(self.born);
        if elapsed >= self.between.0 && elapsed <= self.between.1 {
            // Errors are ignored, because the reader of a pipe may have exited.
            let _ = writeln!(self.out, "{:>13.6}  {}", elapsed.as_secs_f64(), text());
        }
    }
}

impl<O: Write> Watch for Trace<'_, O> {
    fn on_input(&mut self, node: &Node<SocketAddr>, number: u64, at: Instant, input: &Input<'_, SocketAddr>) {
        let keys = self.keys;
        let cluster = node.config().cluster;
        self.write_line(at, || match input {
            Input::Datagram { from, bytes } => {
                format!(
                    "> #{number} from {from}: {}",
                    describe(bytes, cluster, (*from, node.local()), keys)
                )
            }
            other => format!("> #{number} {other:?}"),
        });
    }

    /// Prints a `Request`, which is a command to the node that the type `Command` has no variant for.
    fn on_request(&mut self, number: u64, at: Instant, request: &Request<SocketAddr>) {
        self.write_line(at, || format!("> #{number} {request:?}"));
    }

    fn on_result(&mut self, at: Instant, result: &Handled<SocketAddr>) {
        self.write_line(at, || format!("= {result:?}"));
    }

    fn on_transmit(&mut self, node: &Node<SocketAddr>, at: Instant, to: SocketAddr, bytes: &[u8]) {
        let keys = self.keys;
        let cluster = node.config().cluster;
        self.write_line(at, || {
            format!("< to {to}: {}", describe(bytes, cluster, (node.local(), to), keys))
        });
    }

    fn on_event(&mut self, at: Instant, event: &Event<SocketAddr>) {
        self.write_line(at, || format!("! {event:?}"));
    }
}
