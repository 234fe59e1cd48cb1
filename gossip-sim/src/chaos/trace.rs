//! Writes the trace of a chaos run, which `gossip-sim replay` prints: one line for each event, fault and datagram.

use core::fmt;
use core::time::Duration;
use std::net::SocketAddr;

use gossip_core::raw::{Command, InputError};
use gossip_core::{ClusterTag, Event, Key};

use crate::addresses::{Addresses as _, NodeId};
use crate::datagram::describe;
use crate::network::Fate;
use crate::observe::Handled;

/// The keys with which datagrams are described. There are none, so the trace does not decrypt any datagram.
const NO_KEYS: &[Key] = &[];

/// The function that receives each line of the trace.
type LineSink = Box<dyn FnMut(&str)>;

/// Writes the trace of a time range, for all nodes or for one node.
pub struct Trace {
    from: Duration,
    to: Duration,
    node: Option<NodeId>,
    sink: LineSink,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trace")
            .field("from", &self.from)
            .field("to", &self.to)
            .finish_non_exhaustive()
    }
}

impl Trace {
    /// Creates a trace of the times `from..=to`. It covers only `node`, or all nodes if that is `None`.
    pub fn new(from: Duration, to: Duration, node: Option<NodeId>, sink: impl FnMut(&str) + 'static) -> Self {
        Self { from, to, node, sink: Box::new(sink) }
    }

    /// Returns true if something that happens at `now` and involves `nodes` belongs in the trace.
    fn covers(&self, now: Duration, nodes: &[Option<NodeId>]) -> bool {
        (self.from..=self.to).contains(&now) && self.node.is_none_or(|node| nodes.contains(&Some(node)))
    }

    fn write_line(&mut self, now: Duration, text: &str) {
        (self.sink)(&format!("{:>10.4}  {text}", now.as_secs_f64()));
    }

    /// Adds a line about the run itself.
    pub(super) fn write_note(&mut self, now: Duration, text: &str) {
        if (self.from..=self.to).contains(&now) {
            self.write_line(now, &format!("## {text}"));
        }
    }

    pub(super) fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<SocketAddr>) {
        if self.covers(now, &[Some(node)]) {
            self.write_line(now, &format!("node {node} reports: {}", describe_event(event)));
        }
    }

    pub(super) fn on_sent(&mut self, now: Duration, from: NodeId, to: SocketAddr, bytes: &[u8], fate: Fate) {
        if self.covers(now, &[Some(from), to.id()]) {
            let fate = match fate {
                Fate::Sent { delay } => format!("arrives after {delay:?}"),
                other => format!("{other:?}"),
            };
            let datagram = describe(bytes, ClusterTag::default(), (SocketAddr::of(from), to), NO_KEYS);
            self.write_line(now, &format!("{from} -> {}: {datagram}; {fate}", node_label(&to)));
        }
    }

    pub(super) fn on_delivered(
        &mut self,
        now: Duration,
        from: SocketAddr,
        to: NodeId,
        bytes: &[u8],
        result: &Handled<SocketAddr>,
    ) {
        if self.covers(now, &[Some(to), from.id()]) {
            let result = match result {
                Ok(_) => String::new(),
                Err(InputError::Datagram(error)) => format!("; REFUSED: {error}"),
                Err(error) => format!("; REFUSED: {error}"),
            };
            let datagram = describe(bytes, ClusterTag::default(), (from, SocketAddr::of(to)), NO_KEYS);
            // Only the message is shown. The items that follow it are in the line about sending the datagram.
            let message = datagram.split(" | ").next().unwrap_or_default();
            self.write_line(now, &format!("{} => {to}: {message}{result}", node_label(&from)));
        }
    }
}

/// Returns the id of the node at an address, or the address itself if it belongs to no node.
fn node_label(addr: &SocketAddr) -> String {
    addr.id().map_or_else(|| addr.to_string(), |id| id.to_string())
}

/// Describes a command.
pub(super) fn describe_command(command: &Command<SocketAddr>) -> String {
    match command {
        Command::Reconfigure { .. } => "another configuration".to_owned(),
        Command::SetKeyring { keyring } => format!("keys {keyring:?}"),
        Command::SetMetadata { metadata } => format!("{} bytes of metadata", metadata.len()),
        Command::StartEvent { payload, options } => {
            format!(
                "the command to start event {:?}, {options:?}",
                String::from_utf8_lossy(payload)
            )
        }
        other => format!("{other:?}"),
    }
}

/// Describes an event that a node reported to its application.
fn describe_event(event: &Event<SocketAddr>) -> String {
    match event {
        Event::MemberChanged { addr, state, incarnation, reported_by, .. } => {
            let source = reported_by.as_ref().map_or_else(
                || "detected by itself".to_owned(),
                |reporter| format!("reported by {}", node_label(reporter)),
            );
            format!(
                "node {} is {state:?} in incarnation {incarnation}, {source}",
                node_label(addr)
            )
        }
        Event::UserEvent { id, from, via, payload, .. } => {
            let text = String::from_utf8_lossy(&payload[..payload.len().min(12)]);
            format!(
                "event {}/{} {text:?} from {} by {via:?}",
                node_label(&id.origin),
                id.sequence,
                node_label(from)
            )
        }
        other => format!("{other:?}"),
    }
}
