//! The types that go into and come out of a gossip node: inputs, commands, errors, datagrams to send, and events for
//! the application.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;

use crate::config::{Config, ConfigError};
use crate::model::event::{EventId, EventOptions, QueryOptions, Via};
#[cfg(feature = "keyring")]
use crate::model::keyring::Keyring;
use crate::model::member::{Claim, MemberState};
use crate::wire::DecodeError;

/// Something that happens to a node. Replaying the same inputs at the same times reproduces a run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Input<'a, A> {
    /// A datagram was received.
    Datagram {
        /// Address of the sender, as the transport reports it. The address identifies the sender, so a node must send
        /// from the address under which the other members know it.
        from: A,
        /// The received bytes.
        #[cfg_attr(feature = "typed", serde(borrow))]
        bytes: &'a [u8],
    },
    /// The time that [`poll_timeout`](crate::Node::poll_timeout) returned has come. Passing this input too early does
    /// no harm.
    Timeout,
    /// The application gives a command.
    Command(Command<A>),
}

/// A command from the application to its node, as a value. Each variant has a method of [`Node`](crate::Node).
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Command<A> {
    /// Joins the cluster through any of the seeds. The node contacts them again in each protocol period in which it
    /// knows no other member.
    Join {
        /// Addresses of members, at most [`SEEDS_MAX`](crate::SEEDS_MAX).
        seeds: Vec<A>,
    },
    /// Leaves the cluster. [`Event::Left`] reports that leaving is complete, and the node is silent from then on.
    Leave,
    /// Starts an event. The application of every member either receives it once or is notified by
    /// [`Event::EventsMissed`]. Under load, the node refuses the command with [`CommandError::NoRoom`].
    StartEvent {
        /// Bytes for the applications, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
        /// Priority and lifetime.
        options: EventOptions,
    },
    /// Starts a query: an event that the application of every member may answer until the deadline. Each answer arrives
    /// as [`Event::QueryAnswer`]. At the deadline, [`Event::QueryClosed`] reports how many members received and
    /// answered the query.
    StartQuery {
        /// Bytes for the applications, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
        /// Time to wait for answers: 1 ms to [`event_lifetime`](crate::Config::event_lifetime). Serf's default is
        /// 16·⌈log10(N + 1)⌉ gossip intervals, for a cluster of N members.
        deadline: Duration,
        /// Priority, and whether receipts are wanted.
        options: QueryOptions,
    },
    /// Answers a query that arrived as [`Event::Query`]. A query can be answered only once.
    Respond {
        /// The query.
        id: EventId<A>,
        /// Bytes for the application that asked, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
    },
    /// Sends a message to the application of one member. Delivery is unreliable and unordered. The datagram carries
    /// gossip as well.
    Send {
        /// The receiver.
        to: A,
        /// Bytes for the receiver's application, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
    },
    /// Replaces the metadata of this node.
    SetMetadata {
        /// At most [`metadata_max`](crate::Config::metadata_max) bytes.
        metadata: Bytes,
    },
    /// Replaces the keyring, in any state of the node. With `None`, the node sends unencrypted datagrams and drops
    /// encrypted ones.
    #[cfg(feature = "keyring")]
    SetKeyring {
        /// The new keyring. The order of its keys matters: see [`keyring`](crate::keyring).
        keyring: Option<Keyring>,
    },
    /// Replaces the configuration. The new configuration is validated first, and applied as a whole or not at all. Each
    /// new value applies from its next use on. The node's existing state is affected as follows:
    ///
    /// - `gossip_interval`, `probe_interval`, `probe_timeout`: the rest of the running interval is scaled in
    ///   proportion, so that nodes whose timers are out of phase stay out of phase;
    /// - `synchronous_rounds`: the next round begins at the next multiple of the interval;
    /// - `probe_timeout_min`: if it is raised to `probe_timeout`, measured round trips are forgotten;
    /// - `suspicion_*`: running suspicions keep their timeouts;
    /// - `awareness_max`: a higher local health score is lowered to the new maximum;
    /// - `event_lifetime`: stored events and remembered event identities last for the new lifetime, counted from the
    ///   event's start. If the lifetime grows, events that are older than the old lifetime are not accepted, because
    ///   their identities may have been forgotten;
    /// - `events_max`, `event_bytes_max`, `event_ids_max`: the oldest entries beyond the new limits are forgotten and
    ///   counted;
    /// - `queries_max`: excess queries of other members are dropped and counted, earliest deadline first. This node's
    ///   own queries stay open;
    /// - `tombstone_lifetime`: also applies to members that are already dead or have left;
    /// - `members_max`: excess members that are dead or have left are forgotten and counted, in the order in which they
    ///   dropped out of the cluster. The change is refused if the live members alone exceed the new limit;
    /// - `coordinates_max`: the oldest coordinates beyond the new limit are forgotten and counted. At 0, this node's
    ///   own coordinate is forgotten as well;
    /// - `metadata_max`: the change is refused if this node's own metadata are longer. The metadata of other members
    ///   stay;
    /// - `name_index`: the index is built or dropped at once, which takes longer with more members;
    /// - `changes_max`: the oldest changes beyond the new limit are forgotten;
    /// - `datagram_max`: stored events that no longer fit into a datagram are forgotten and counted;
    /// - `outbox_max`: the newest messages beyond the new limit are dropped and counted, failure detection messages
    ///   last;
    /// - `cluster`: the change is refused. Leave, and create a new node, as you would to change the address.
    Reconfigure {
        /// The whole configuration. Start from [`Node::config`](crate::Node::config) and change some values.
        config: Box<Config>,
    },
    /// Removes a dead member that will not return. It then counts as having left, at this node and at all members that
    /// consider it dead. If it is alive after all, it returns like any other member.
    Remove {
        /// The member.
        member: A,
    },
}

impl<A> Command<A> {
    /// Returns the command that starts an event with default options. Its payload gets no name, so agents drop it.
    #[must_use]
    pub fn raw_event(payload: &[u8]) -> Self {
        Self::StartEvent {
            payload: Bytes::copy_from_slice(payload),
            options: EventOptions::default(),
        }
    }
}

/// Further commands, for [`Node::request`](crate::Node::request). Unlike [`Command`], this list can grow.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Request<A> {
    /// Asks all members to confirm the events that this node has started, and resends the events that they lack. Use it
    /// before [`Command::Leave`], and wait until [`events_unconfirmed`](crate::Node::events_unconfirmed) is 0.
    Flush,
    /// Attaches a *stamp*, a number such as a Lamport time, to the event or query that the next command starts.
    /// Receivers get it as [`Event::Stamp`].
    Stamp {
        /// The number to attach. 0 means no stamp.
        stamp: u64,
    },
    /// Ends a query before its deadline, so that it no longer counts against `queries_max`. A query of this node ends
    /// with [`Event::QueryClosed`]. A query of another member gets no response and no further receipt.
    CloseQuery {
        /// The query.
        id: EventId<A>,
    },
    /// Like [`Command::Send`], but for messages between drivers: the message arrives as [`Event::ServiceMessage`].
    SendService {
        /// The receiver.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Raises the limit on stored queries of other members above `queries_max`, because each member can send
    /// `queries_max` queries at once.
    KeepQueries {
        /// The new limit. It has no effect while `queries_max` is higher.
        max: u16,
    },
    /// Like [`SendService`](Self::SendService), but the receiving node does not acknowledge the message. While the rate
    /// limit delays other datagrams, the request is refused with [`CommandError::Busy`].
    PostService {
        /// The receiver.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Like [`SendService`](Self::SendService), to repeat a message that got no response. A copy also goes through a
    /// third member, so the message may arrive twice.
    RepeatService {
        /// The receiver.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Sends the query that the next command starts directly to these members instead of gossiping it. Such a query
    /// always asks for receipts.
    Address {
        /// The receivers, at most [`ADDRESSEES_MAX`](crate::raw::ADDRESSEES_MAX). This node's own address and addresses
        /// that do not belong to a live member are ignored.
        members: Vec<A>,
    },
    /// Forgets a member that is dead or has left, without waiting for `tombstone_lifetime` to pass. Other members are
    /// not notified.
    Forget {
        /// The member.
        member: A,
    },
    /// Says that the driver is an agent, which responds to the calls of other agents itself.
    #[doc(hidden)]
    ServeCalls,
    /// Reports what has happened to the idle connection to a [watched](crate::Node::watched) member.
    Evidence {
        /// The member.
        member: A,
        /// The member's [life](crate::Member::life) when the connection was established.
        life: u32,
        /// What has happened.
        evidence: Evidence,
    },
    /// Like [`Flush`](Self::Flush), and then leaves when all events and answers are confirmed, or after ten probe
    /// timeouts.
    FlushAndLeave,
}

/// What a driver has seen of its idle connection to a member, for [`Request::Evidence`].
///
/// When an established connection ends without the member's goodbye, the driver reports `Closed` or `Broken`. It then
/// opens a new connection at once, and reports if that is refused or accepted. The node pings the member meanwhile, and
/// draws no conclusion if the member answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Evidence {
    /// The member's own host has closed the connection in good order, as a kernel does for a process that has ended.
    /// The member is dead unless it answers within [`probe_timeout`](Config::probe_timeout).
    Closed,
    /// The connection has ended in a way that something in between may have caused: by a reset, or through a proxy. The
    /// member is suspected unless it answers within `probe_timeout`.
    Broken,
    /// The new connection was refused. After `Closed`, the member has only about one more round trip to answer.
    Refused {
        /// The time that the refusal took.
        after: Duration,
    },
    /// The new connection was accepted, so the process may only be slow. This cancels `Closed` and `Broken`.
    Accepted,
}

/// Result of an accepted input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<A> {
    /// The input was accepted.
    Done,
    /// An event or a query was started.
    Started(EventId<A>),
}

/// Reason why an input was refused. A refused input changes only the node's counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputError {
    /// The sender is at fault: the datagram was dropped and counted.
    Datagram(DecodeError),
    /// The caller is at fault: the command was refused.
    Command(CommandError),
}

/// Reason why a command was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The payload does not fit into a datagram.
    PayloadTooLong {
        /// The length of the payload.
        len: usize,
        /// The greatest length that fits.
        max: usize,
    },
    /// The metadata are too long.
    MetadataTooLong {
        /// The length of the metadata.
        len: usize,
        /// The greatest length allowed.
        max: usize,
    },
    /// The lifetime or deadline is too short or too long.
    Lifetime {
        /// The longest duration allowed.
        max: Duration,
    },
    /// Too many queries of this node are open.
    TooManyQueries {
        /// The maximum number of open queries.
        max: usize,
    },
    /// The query is unknown, its deadline is over, or it was answered already.
    NoSuchQuery,
    /// The event store is full of events that have not spread yet, or of events of higher priority. Try again after the
    /// node has processed further inputs.
    NoRoom,
    /// Too many seeds.
    TooManySeeds {
        /// The number of seeds given.
        count: usize,
        /// The maximum number of seeds.
        max: usize,
    },
    /// The receiver is not a live member.
    NotAMember,
    /// Only a dead member can be removed.
    NotDead,
    /// The node is leaving or has left.
    Left,
    /// Too many messages are waiting to be sent: call [`poll_transmit`](crate::Node::poll_transmit) first.
    Busy,
    /// The configuration is not valid, or cannot change while the node runs.
    Config(ConfigError),
    /// A keyring requires a non-zero [`Setup::life`](crate::Setup::life). Otherwise the node could encrypt two
    /// datagrams with the same nonce.
    #[cfg(feature = "keyring")]
    NoLife,
    /// A key has no secret, or there is no key. Recorded keyrings have no secrets: see `Keyring::with_secrets`.
    #[cfg(feature = "keyring")]
    NoSecrets,
    /// A direct query names too many members.
    TooManyAddressees {
        /// The maximum number of members that a direct query can name.
        max: usize,
    },
    /// A name, or the key or value of a tag, is too long.
    TextTooLong {
        /// The length of the text in bytes.
        len: usize,
        /// The greatest length allowed.
        max: usize,
    },
}

impl CommandError {
    /// Subtracts `overhead` bytes of framing from the figures of `PayloadTooLong`, so that they refer to the caller's
    /// own payload.
    #[doc(hidden)]
    #[must_use]
    pub const fn without_framing(self, overhead: usize) -> Self {
        match self {
            Self::PayloadTooLong { len, max } => Self::PayloadTooLong {
                len: len.saturating_sub(overhead),
                max: max.saturating_sub(overhead),
            },
            other => other,
        }
    }
}

impl From<ConfigError> for CommandError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PayloadTooLong { len, max } => write!(f, "the payload has {len} bytes, at most {max} fit"),
            Self::MetadataTooLong { len, max } => write!(f, "the metadata have {len} bytes, at most {max} are allowed"),
            Self::Lifetime { max } => write!(f, "a lifetime or deadline must be 1 ms to {max:?}"),
            Self::TooManyQueries { max } => write!(f, "{max} queries are open, and no more are allowed"),
            Self::NoSuchQuery => f.write_str("the query is unknown, closed or answered"),
            Self::NoRoom => f.write_str("unspread events or events of higher priority take all the room"),
            Self::TooManySeeds { count, max } => write!(f, "there are {count} seeds, at most {max} are allowed"),
            Self::TooManyAddressees { max } => write!(f, "a query can go directly to at most {max} members"),
            Self::TextTooLong { len, max } => write!(f, "a name or tag has {len} bytes, at most {max} are allowed"),
            Self::NotAMember => f.write_str("the receiver is not a live member"),
            Self::NotDead => f.write_str("only a dead member can be removed"),
            Self::Left => f.write_str("the node is leaving or has left"),
            Self::Busy => f.write_str("too many messages wait to be sent"),
            Self::Config(error) => error.fmt(f),
            #[cfg(feature = "keyring")]
            Self::NoLife => f.write_str("a keyring needs a node with a life number"),
            #[cfg(feature = "keyring")]
            Self::NoSecrets => f.write_str("a keyring needs the secrets of its keys"),
        }
    }
}

impl core::error::Error for CommandError {}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Datagram(error) => write!(f, "datagram refused: {error}"),
            Self::Command(error) => write!(f, "command refused: {error}"),
        }
    }
}

impl core::error::Error for InputError {}

impl From<DecodeError> for InputError {
    fn from(error: DecodeError) -> Self {
        Self::Datagram(error)
    }
}

impl From<CommandError> for InputError {
    fn from(error: CommandError) -> Self {
        Self::Command(error)
    }
}

/// A datagram to send: the first `len` bytes of the driver's buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transmit<A> {
    /// Address of the receiver.
    pub to: A,
    /// Length of the datagram.
    pub len: usize,
}

/// A notification from the node to its application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<A> {
    /// A member is new, or its state changed. A new member's name and tags usually arrive with this news. Otherwise
    /// [`MetadataChanged`](Self::MetadataChanged) follows.
    MemberChanged {
        /// The member.
        addr: A,
        /// Its new state.
        state: MemberState,
        /// Its incarnation.
        incarnation: u32,
        /// Member that reported the change. `None` if this node detected it.
        reported_by: Option<A>,
        /// For a suspect, the member that suspects it, which need not be the member that reported the change. For a
        /// dead member, its first accuser, if this node knew of the suspicion. Otherwise `None`.
        accuser: Option<A>,
        /// For a dead member, the number of further accusers that confirmed the suspicion, as far as this node knows.
        confirmations: u8,
    },
    /// Another member accuses a suspect as well, which shortens the suspicion (LHA-Suspicion).
    SuspicionConfirmed {
        /// The suspect.
        addr: A,
        /// The new accuser.
        accuser: A,
        /// Number of confirmations so far.
        confirmations: u8,
        /// Member that reported the confirmation. `None` if this node itself is the accuser.
        reported_by: Option<A>,
    },
    /// A member answered neither this node's pings nor those of its helpers, the members that were asked to ping it
    /// indirectly. It is now suspected.
    ProbeFailed {
        /// The member.
        addr: A,
        /// Number of helpers that were asked.
        helpers: u8,
        /// Number of helpers that answered without having reached the member (`Nack`).
        nacks: u8,
    },
    /// The process of a known member was restarted.
    MemberRestarted {
        /// The member.
        addr: A,
    },
    /// The metadata of a member changed while its state did not.
    MetadataChanged {
        /// The member.
        addr: A,
    },
    /// A live member has the same name as another live member (see [`names`](crate::names)). This is reported only with
    /// [`Config::name_index`].
    NameConflict {
        /// The member whose name or state changed. It may be this node.
        addr: A,
        /// A member that already had the name. It may be this node.
        other: A,
    },
    /// A member that was dead or had left has been dropped from the member table.
    MemberForgotten {
        /// The former member.
        addr: A,
    },
    /// Another member considered this node suspect, dead or left. This node refuted the claim by raising its
    /// incarnation.
    Refuted {
        /// The refuted claim.
        claim: Claim,
        /// Member that reported the claim.
        reported_by: A,
        /// New incarnation of this node.
        incarnation: u32,
    },
    /// A member answered a direct probe.
    Rtt {
        /// The member.
        addr: A,
        /// The measured round-trip time.
        rtt: Duration,
    },
    /// An application started an event. This node delivers the event exactly once, as long as it remembers the event's
    /// identity.
    UserEvent {
        /// Identity of the event.
        id: EventId<A>,
        /// The bytes of the event. [`frame::decode_event`](crate::frame::decode_event) returns its name and payload.
        payload: Bytes,
        /// Number of hops from the origin.
        hops: u8,
        /// Member from which this copy was received, which need not be the origin.
        from: A,
        /// The kind of message in which the event arrived.
        via: Via,
    },
    /// An application started a query. It may be answered with [`Node::respond`](crate::Node::respond).
    Query {
        /// Identity of the query.
        id: EventId<A>,
        /// The bytes of the query. [`frame::decode_query`](crate::frame::decode_query) returns its name and payload.
        payload: Bytes,
        /// Number of hops from the origin.
        hops: u8,
        /// Member from which this copy was received, which need not be the origin.
        from: A,
        /// The kind of message in which the query arrived.
        via: Via,
        /// Time that is left to answer.
        respond_within: Duration,
    },
    /// A member answered a query of this node. Each member answers at most once.
    QueryAnswer {
        /// The query.
        id: EventId<A>,
        /// Member that answered.
        from: A,
        /// The answer.
        payload: Bytes,
    },
    /// A query of this node has ended: its deadline has passed, it was closed early, or this node has left.
    QueryClosed {
        /// The query.
        id: EventId<A>,
        /// Number of members that are known to have received the query. Without receipts, these are the members that
        /// answered.
        received: u32,
        /// Number of members that answered.
        answered: u32,
        /// Number of other live members when the query started. For a direct query, the number of its receivers.
        members: u32,
    },
    /// The application of another member sent a message.
    Message {
        /// The sender.
        from: A,
        /// The payload of the message.
        payload: Bytes,
    },
    /// Another node sees this node at an address that differs from [`Setup::local`](crate::Setup::local), so this node
    /// cannot join through it. Either something translates addresses between the two nodes, or the local address is
    /// wrong.
    OtherAddress {
        /// The address at which the other node sees this node.
        addr: A,
        /// The other node.
        seen_by: A,
    },
    /// This node has joined a cluster: it and one other member know each other. It learns the rest by anti-entropy.
    Joined {
        /// The first member from which this node heard.
        through: A,
    },
    /// This node has left the cluster.
    Left,
    /// Events that were started during this node's life will not be delivered here.
    #[non_exhaustive]
    EventsMissed {
        /// Node that started the events.
        origin: A,
        /// The number of missed events.
        count: u64,
    },
    /// The stamp ([`Request::Stamp`]) of the event or query that is reported next. Agents put their Lamport time
    /// there. A program that does not order events can ignore it.
    #[non_exhaustive]
    Stamp {
        /// The event or query.
        id: EventId<A>,
        /// Its stamp.
        stamp: u64,
    },
    /// A member confirmed the receipt of a query of this node that asked for receipts. A member's answer may arrive
    /// instead of its receipt.
    #[non_exhaustive]
    QueryReceipt {
        /// The query.
        id: EventId<A>,
        /// The member.
        from: A,
    },
    /// The driver of another member sent a message ([`Request::SendService`], [`Request::PostService`]).
    #[non_exhaustive]
    ServiceMessage {
        /// The sender.
        from: A,
        /// The payload of the message.
        payload: Bytes,
    },
}
