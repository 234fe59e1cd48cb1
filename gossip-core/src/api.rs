//! Inputs and outputs of a node.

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

/// Something that happens to a node. The same inputs at the same times repeat a run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Input<'a, A> {
    /// A datagram was received.
    Datagram {
        /// Address of the sender, as the transport reports it. It identifies the sender, so a node sends from the address under which the
        /// others know it.
        from: A,
        /// The received bytes.
        #[cfg_attr(feature = "typed", serde(borrow))]
        bytes: &'a [u8],
    },
    /// The time that [`poll_timeout`](crate::Node::poll_timeout) returned has come. Too early does no harm.
    Timeout,
    /// The application gives a command.
    Command(Command<A>),
}

/// Command of the application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Command<A> {
    /// Joins the cluster through any of these members. They are asked again in each protocol period in which this node knows nobody.
    Join {
        /// Addresses of members, at most [`SEEDS_MAX`](crate::SEEDS_MAX).
        seeds: Vec<A>,
    },
    /// Leaves the cluster. [`Event::Left`] reports the end, and the node is silent from then on.
    Leave,
    /// Starts an event. The application of every member receives it once, or [`Event::EventsMissed`]. Under load the
    /// node refuses it with [`CommandError::NoRoom`].
    StartEvent {
        /// Bytes for the applications, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
        /// Priority and lifetime.
        options: EventOptions,
    },
    /// Starts a query: an event that the application of every member may answer until the deadline. Each answer arrives as
    /// [`Event::QueryAnswer`]. At the deadline [`Event::QueryClosed`] reports the counts.
    StartQuery {
        /// Bytes for the applications, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
        /// Time to wait for answers: 1 ms to [`event_lifetime`](crate::Config::event_lifetime). Serf's default is 16·⌈log10(N + 1)⌉ gossip
        /// intervals.
        deadline: Duration,
        /// Priority, and whether receipts are wanted.
        options: QueryOptions,
    },
    /// Answers a query that [`Event::Query`] brought. A query can be answered once.
    Respond {
        /// The query.
        id: EventId<A>,
        /// Bytes for the application that asked, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
    },
    /// Sends a message to the application of one member: unreliable and unordered. It carries gossip as well.
    Send {
        /// The member.
        to: A,
        /// Bytes for its application, at most [`event_payload_max`](crate::event_payload_max).
        payload: Bytes,
    },
    /// Replaces the metadata of this node.
    SetMetadata {
        /// At most [`metadata_max`](crate::Config::metadata_max) bytes.
        metadata: Bytes,
    },
    /// Replaces the keyring, in any state of the node. `None`: datagrams are sent plain, and sealed ones are dropped.
    #[cfg(feature = "keyring")]
    SetKeyring {
        /// The new keyring. The order of its keys matters: see [`keyring`](crate::keyring).
        keyring: Option<Keyring>,
    },
    /// Replaces the configuration. It is checked first, and applied as a whole or not at all. New values apply from their next use on. For
    /// what is already there:
    ///
    /// - `gossip_interval`, `probe_interval`, `probe_timeout`: the rest of the running interval changes in proportion, so that nodes with
    ///   different phases keep them;
    /// - `synchronous_rounds`: the next round begins at the next multiple of the interval;
    /// - `probe_timeout_min`: if it is raised to `probe_timeout`, measured round trips are forgotten;
    /// - `suspicion_*`: running suspicions keep their time;
    /// - `awareness_max`: a higher score falls to it;
    /// - `event_lifetime`: kept events and remembered identities last for the new time from their start. If it grows, events that are older
    ///   than the old lifetime are not accepted, because their identities may have been forgotten;
    /// - `events_max`, `event_bytes_max`, `event_ids_max`: the oldest beyond them are forgotten and counted;
    /// - `queries_max`: queries of others beyond it that end first are dropped and counted. Those of this node stay open;
    /// - `tombstone_lifetime`: applies to remembered members that are dead or left as well;
    /// - `members_max`: members beyond it that are dead or left are forgotten and counted, those that left the cluster first before the
    ///   others. Refused if the live members alone are more;
    /// - `coordinates_max`: the oldest beyond it are forgotten and counted. At 0 this node's own is forgotten as well;
    /// - `metadata_max`: refused if this node's own are longer. Those of others stay;
    /// - `name_index`: the index is made or dropped at once, which takes longer with more members;
    /// - `changes_max`: the oldest changes beyond it are forgotten;
    /// - `datagram_max`: kept events that no datagram can hold any more are forgotten and counted;
    /// - `outbox_max`: the newest messages beyond it are dropped and counted, those of failure detection last;
    /// - `cluster`: refused. Leave, and make a new node. The same holds for another address.
    Reconfigure {
        /// The whole configuration. Start from [`Node::config`](crate::Node::config) and change some values.
        config: Box<Config>,
    },
    /// Removes a dead member that will not return: it counts as left, here and at all members that hold it dead. If it lives after all, it
    /// returns as any other.
    Remove {
        /// The member.
        member: A,
    },
}

impl<A> Command<A> {
    /// Starts an event with default options.
    #[must_use]
    pub fn event(payload: &[u8]) -> Self {
        Self::StartEvent { payload: Bytes::copy_from_slice(payload), options: EventOptions::default() }
    }
}

/// Further commands, for [`Node::request`](crate::Node::request). Unlike [`Command`], this list can grow.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Request<A> {
    /// Asks all members to confirm the events that this node has started, and resends what they lack. Use it before
    /// [`Command::Leave`], and wait until [`events_unconfirmed`](crate::Node::events_unconfirmed) is 0.
    Flush,
    /// Attaches a number, such as a Lamport time, to the event or query that the next command starts. Receivers get it
    /// as [`Event::Stamp`], unless a member of wire version 1 relayed their copy.
    Stamp {
        /// The number. 0 is no stamp.
        stamp: u64,
    },
    /// Frees the slot of a query before its deadline. A query of this node ends with [`Event::QueryClosed`]. One of
    /// another member gets no response and no further receipt.
    CloseQuery {
        /// The query.
        id: EventId<A>,
    },
    /// Like [`Command::Send`], but for drivers: it arrives as [`Event::ServiceMessage`]. A member of wire version 1
    /// drops it, which [`lacks_extensions`](crate::Node::lacks_extensions) shows a round trip later.
    SendService {
        /// The member.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Keeps more queries of other members than `queries_max`. That many can come from each of them at once.
    KeepQueries {
        /// The new bound. It has no effect while `queries_max` is higher.
        max: u16,
    },
    /// Like [`SendService`](Self::SendService), but it causes no response. While the rate limit delays other datagrams,
    /// it is refused with [`CommandError::Busy`].
    PostService {
        /// The member.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Like [`SendService`](Self::SendService), for a message that had no response. A copy goes through a third
    /// member, so it may arrive twice.
    RepeatService {
        /// The member.
        to: A,
        /// At most [`event_payload_max`](crate::event_payload_max) bytes.
        payload: Bytes,
    },
    /// Sends the query that the next command starts directly to these members, and not by gossip. It always asks for
    /// receipts. If one of them runs release 0.1.2 or an earlier one, all members receive the query.
    Address {
        /// At most [`ADDRESSEES_MAX`](crate::ADDRESSEES_MAX). Addresses that are no other live member are left out.
        members: Vec<A>,
    },
    /// Forgets a member that is dead or has left, as the end of its tombstone would. Other members are not told.
    Forget {
        /// The member.
        member: A,
    },
}

/// Result of an accepted input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<A> {
    /// The input was accepted.
    Done,
    /// An event or a query was started.
    Started(EventId<A>),
}

/// Reason why an input was refused. Only counters changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputError {
    /// Fault of the sender: the datagram was dropped and counted.
    Datagram(DecodeError),
    /// Fault of the caller.
    Command(CommandError),
}

/// Reason why a command was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The payload does not fit into a datagram.
    PayloadTooLong {
        /// Its length.
        len: usize,
        /// The greatest length that fits.
        max: usize,
    },
    /// The metadata are too long.
    MetadataTooLong {
        /// Their length.
        len: usize,
        /// The greatest length allowed.
        max: usize,
    },
    /// The lifetime or deadline is too short or too long.
    Lifetime {
        /// The longest allowed.
        max: Duration,
    },
    /// Too many queries of this node are open.
    TooManyQueries {
        /// The most allowed.
        max: usize,
    },
    /// The query is unknown, its deadline is over, or it was answered already.
    NoSuchQuery,
    /// Events that have not spread yet, or events of higher priority, fill the store. Try again after later inputs.
    NoRoom,
    /// Too many seeds.
    TooManySeeds {
        /// Their number.
        count: usize,
        /// The most allowed.
        max: usize,
    },
    /// The receiver is not a live member.
    NotAMember,
    /// Only a dead member can be removed.
    NotDead,
    /// The node is leaving or has left.
    Left,
    /// Too many messages wait to be sent: call [`poll_transmit`](crate::Node::poll_transmit) first.
    Busy,
    /// The configuration is not valid, or cannot change while the node runs.
    Config(ConfigError),
    /// A keyring needs a node with [`Setup::life`](crate::Setup::life). Otherwise it could seal two datagrams with the same nonce.
    #[cfg(feature = "keyring")]
    NoLife,
    /// A key has no secret, or there is no key. Recorded keyrings have no secrets: see [`Keyring::with_secrets`].
    #[cfg(feature = "keyring")]
    NoSecrets,
    /// A direct query names too many members.
    TooManyAddressees {
        /// The most allowed.
        max: usize,
    },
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

/// Something that the application may want to know.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<A> {
    /// A member is new, or its state changed.
    MemberChanged {
        /// The member.
        addr: A,
        /// Its new state.
        state: MemberState,
        /// Its incarnation.
        incarnation: u32,
        /// Member that reported the change. `None` if this node detected it.
        reported_by: Option<A>,
        /// For a suspect, its accuser, which may be another member than the one that reported it. For a dead member, its first accuser, if
        /// this node knew the suspicion. Otherwise `None`.
        accuser: Option<A>,
        /// For a dead member, the number of others that confirmed the suspicion, as far as this node knows.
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
        /// Member that reported it. `None` if this node itself is the accuser.
        reported_by: Option<A>,
    },
    /// A member answered neither this node nor its helpers. It is now suspected.
    ProbeFailed {
        /// The member.
        addr: A,
        /// Number of helpers.
        helpers: u8,
        /// Number of helpers that answered without having reached the member (`Nack`).
        nacks: u8,
    },
    /// A member that this node knows began another life: its process was restarted.
    MemberRestarted {
        /// The member.
        addr: A,
    },
    /// The metadata of a member changed while its state did not.
    MetadataChanged {
        /// The member.
        addr: A,
    },
    /// A live member has the same name as another (see [`names`](crate::names)). Only with [`Config::name_index`].
    NameConflict {
        /// The member whose name or state changed. It may be this node.
        addr: A,
        /// A member that had the name before. It may be this node.
        other: A,
    },
    /// A member that was dead or left is no longer remembered.
    MemberForgotten {
        /// The former member.
        addr: A,
    },
    /// Another member considered this node suspect, dead or left. This node refuted that by a higher incarnation.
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
        /// The measured round trip.
        rtt: Duration,
    },
    /// An application started an event. This node receives it exactly once while it remembers its identity.
    UserEvent {
        /// Identity of the event.
        id: EventId<A>,
        /// Its bytes.
        payload: Bytes,
        /// Number of hops from the origin.
        hops: u8,
        /// Member that sent it.
        from: A,
        /// Way in which it arrived.
        via: Via,
    },
    /// An application started a query. It may be answered with [`Command::Respond`].
    Query {
        /// Identity of the query.
        id: EventId<A>,
        /// Its bytes.
        payload: Bytes,
        /// Number of hops from the origin.
        hops: u8,
        /// Member that sent it.
        from: A,
        /// Way in which it arrived.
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
    /// The deadline of a query of this node is over, or this node left.
    QueryClosed {
        /// The query.
        id: EventId<A>,
        /// Number of members that are known to have received it. Without receipts, these are the members that answered.
        received: u32,
        /// Number of members that answered.
        answered: u32,
        /// Number of other live members when the query started, or of those to which it went directly.
        members: u32,
    },
    /// The application of another member sent a message.
    Message {
        /// The sender.
        from: A,
        /// Its bytes.
        payload: Bytes,
    },
    /// A node sees this one at another address than its own ([`Setup::local`](crate::Setup::local)), so this node cannot join through it.
    /// Something translates addresses between them, or the address was given wrongly.
    OtherAddress {
        /// The address that it sees.
        addr: A,
        /// The node that sees it.
        seen_by: A,
    },
    /// This node is in a cluster: it and another member know each other. Anti-entropy brings the rest.
    Joined {
        /// The first member that was heard.
        through: A,
    },
    /// This node has left the cluster.
    Left,
    /// Events that were started during this node's life will not be delivered here.
    #[non_exhaustive]
    EventsMissed {
        /// Node that started them.
        origin: A,
        /// Their number.
        count: u64,
    },
    /// The stamp ([`Request::Stamp`]) of the event or query that is reported next.
    #[non_exhaustive]
    Stamp {
        /// The event or query.
        id: EventId<A>,
        /// Its stamp.
        stamp: u64,
    },
    /// A member received a query of this node that asked for receipts. An answer may come instead.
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
        /// Its bytes.
        payload: Bytes,
    },
}
