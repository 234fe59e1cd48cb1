//! Replays the recording of a real node. A new node is given the recorded inputs, and its outputs are compared with the
//! recorded checksums.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::raw::{Input, Request};
use gossip_core::recording::{Birth, Entry, Frame, Outputs, Reader, ReplayError};
use gossip_core::{Event, Instant, Key, Node};

use crate::observe::Handled;

/// An observer of a replay. Its methods are called in the order in which things happen, and do nothing by default.
pub trait Watch {
    /// Called before the node handles an input. Inputs are numbered from 1.
    fn on_input(&mut self, node: &Node<SocketAddr>, number: u64, at: Instant, input: &Input<'_, SocketAddr>) {
        let _ = (node, number, at, input);
    }

    /// Called before the node handles a request. Requests and inputs share one sequence of numbers.
    fn on_request(&mut self, number: u64, at: Instant, request: &Request<SocketAddr>) {
        let _ = (number, at, request);
    }

    /// Called with the result of the latest input.
    fn on_result(&mut self, at: Instant, result: &Handled<SocketAddr>) {
        let _ = (at, result);
    }

    /// Called when the node sends a datagram.
    fn on_transmit(&mut self, node: &Node<SocketAddr>, at: Instant, to: SocketAddr, bytes: &[u8]) {
        let _ = (node, at, to, bytes);
    }

    /// Called when the node reports an event to its application.
    fn on_event(&mut self, at: Instant, event: &Event<SocketAddr>) {
        let _ = (at, event);
    }
}

impl Watch for () {}

/// The way in which a replay ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The recorded process (the agent) exited normally.
    Regular,
    /// The recording reached its maximum length, and the agent continued without it.
    Full,
    /// The agent was killed, or still runs.
    CutOff {
        /// Number of bytes after the last whole frame.
        rest: usize,
    },
    /// Some outputs differ from the recording.
    Different {
        /// The number of the last input before the first of these outputs, counted from 1.
        input: u64,
        /// The time of the first of these outputs, after the node's birth.
        after: Duration,
    },
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Regular => f.write_str("equal outputs; the agent ended regularly"),
            Self::Full => f.write_str("equal outputs; the recording ends at its greatest length (--record-max)"),
            Self::CutOff { rest } => write!(
                f,
                "equal outputs; the agent was killed or still runs, and {rest} bytes follow the last whole frame"
            ),
            Self::Different { input, after } => write!(
                f,
                "DIFFERENT outputs, first after input {input} at {:.6} s",
                after.as_secs_f64()
            ),
        }
    }
}

/// Counts of a replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Played {
    /// Time of the last entry.
    pub to: Instant,
    /// The number of all inputs, including requests.
    pub inputs: u64,
    /// Datagrams among the inputs.
    pub datagrams: u64,
    /// Datagrams that the node sent.
    pub sent: u64,
    /// Events that the node reported.
    pub events: u64,
    /// The way in which the replay ended.
    pub end: End,
}

/// Replays a recording to its end, whether or not the outputs differ. `keys` must have all keys that were ever in the
/// node's keyring.
///
/// # Errors
/// [`ReplayError`] for a damaged recording, or if a key is missing.
pub fn play(
    birth: &Birth<SocketAddr>,
    mut recording: Reader<'_>,
    keys: &[Key],
    watch: &mut impl Watch,
) -> Result<Played, ReplayError> {
    let mut node = birth.node_with_keys(keys)?;

    let mut first_difference = None;
    let mut buffer = vec![0; birth.config.datagram_max];
    // This is the running checksum of the node's results, events and datagrams.
    let mut outputs = Outputs::default();
    let mut played = Played {
        to: birth.at,
        inputs: 0,
        datagrams: 0,
        sent: 0,
        events: 0,
        end: End::Regular,
    };

    let end = loop {
        let Some(frame) = recording.next_frame()? else {
            break End::CutOff { rest: recording.rest() };
        };
        match frame {
            Frame::Request(at, request) => {
                played.to = at;
                played.inputs += 1;
                watch.on_request(played.inputs, at, &request);
                let _ = node.request(at, request);
            }

            Frame::Entry(Entry::Input(at, input)) => {
                // A recording has only the ids of keys, so their secrets are filled in.
                let input = input.with_secrets(keys).ok_or(ReplayError::Keys)?;
                played.to = at;
                played.inputs += 1;
                played.datagrams += u64::from(matches!(input, Input::Datagram { .. }));
                watch.on_input(&node, played.inputs, at, &input);
                let result = node.handle(at, input);
                watch.on_result(at, &result);
                outputs.result(&result);
            }

            Frame::Entry(Entry::Output(at, checksum)) => {
                played.to = at;
                while let Some(event) = node.poll_event() {
                    played.events += 1;
                    watch.on_event(at, &event);
                    outputs.event(&event);
                }
                while let Some(transmit) = node.poll_transmit(at, &mut buffer) {
                    played.sent += 1;
                    watch.on_transmit(&node, at, transmit.to, &buffer[..transmit.len]);
                    outputs.transmit(&transmit.to, &buffer[..transmit.len]);
                }

                if outputs.take() != checksum {
                    first_difference.get_or_insert(End::Different { input: played.inputs, after: at.since(birth.at) });
                }
            }

            Frame::Entry(Entry::End { is_full }) => break if is_full { End::Full } else { End::Regular },
            _ => {}
        }
    };

    played.end = first_difference.unwrap_or(end);
    Ok(played)
}
