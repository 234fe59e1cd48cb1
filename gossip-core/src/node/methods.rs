//! The methods with which a driver and an application give a node its inputs.
//!
//! Each method builds the value that a recording would hold, an `Input` or a `Request`, and passes it on. So a node
//! behaves the same whether it is called through these methods or replayed.

use alloc::boxed::Box;
use core::time::Duration;

use bytes::Bytes;

use super::Node;
use crate::api::{Command, CommandError, Input, InputError, Outcome, Request};
use crate::base::time::Instant;
use crate::config::Config;
use crate::frame;
use crate::model::address::Address;
use crate::model::event::{EventId, EventOptions, QueryOptions};
#[cfg(feature = "keyring")]
use crate::model::keyring::Keyring;

/// # What the driver passes in
impl<A: Address> Node<A> {
    /// Processes a received datagram. One that is damaged or foreign is dropped, and appears in the
    /// [`counters`](Self::counters).
    pub fn handle_datagram(&mut self, now: Instant, from: A, bytes: &[u8]) {
        // The node has counted the error, and only the sender can do something about it.
        let _ = self.handle(now, Input::Datagram { from, bytes });
    }

    /// Does the work that is due. Call it at the time that [`poll_timeout`](Self::poll_timeout) returns. Calling it
    /// earlier or more often does no harm.
    pub fn handle_timeout(&mut self, now: Instant) {
        // A timeout is never refused.
        let _ = self.handle(now, Input::Timeout);
    }
}

/// # What the application asks for
/// A refused call changes nothing. A node that is leaving or has left refuses most calls with [`CommandError::Left`].
impl<A: Address> Node<A> {
    /// Joins the cluster through any of the seeds, which are addresses of members. The node keeps trying until one
    /// responds, and then reports [`Event::Joined`](crate::Event::Joined).
    ///
    /// # Errors
    /// If there are more than [`SEEDS_MAX`](crate::SEEDS_MAX) seeds.
    pub fn join(&mut self, now: Instant, seeds: impl IntoIterator<Item = A>) -> Result<(), CommandError> {
        self.run(now, Command::Join { seeds: seeds.into_iter().collect() })
    }

    /// Leaves the cluster. Keep driving the node until it reports [`Event::Left`](crate::Event::Left).
    ///
    /// The node first waits until the live members have confirmed its events and answers, but at most for ten
    /// [probe timeouts](Config::probe_timeout). If [`events_unconfirmed`](Self::events_unconfirmed) is above 0 after
    /// that, some member may lack these events.
    ///
    /// # Errors
    /// If the node is already leaving.
    pub fn leave(&mut self, now: Instant) -> Result<(), CommandError> {
        self.request(now, Request::FlushAndLeave)
    }

    /// Starts an event. Each other member either receives it once, as [`Event::UserEvent`](crate::Event::UserEvent), or
    /// is told that it has missed it. [`frame::decode_event`] returns its name and payload there. Members that join
    /// within [`Config::event_lifetime`] can receive it too.
    ///
    /// # Errors
    /// If name and payload do not fit into a datagram. [`CommandError::NoRoom`] if earlier events have not spread yet;
    /// try again after the node has processed further inputs.
    pub fn broadcast(&mut self, now: Instant, name: &str, payload: &[u8]) -> Result<EventId<A>, CommandError> {
        self.broadcast_with(now, name, payload, EventOptions::default())
    }

    /// Like [`broadcast`](Self::broadcast), with a priority and a lifetime.
    ///
    /// # Errors
    /// The same as for `broadcast`, and also if the lifetime exceeds [`Config::event_lifetime`].
    pub fn broadcast_with(
        &mut self,
        now: Instant,
        name: &str,
        payload: &[u8],
        options: EventOptions,
    ) -> Result<EventId<A>, CommandError> {
        let framed = Bytes::from(frame::encode_event(name, payload)?);
        let overhead = framed.len() - payload.len();

        self.run_starting(now, Command::StartEvent { payload: framed, options })
            .map_err(|error| error.without_framing(overhead))
    }

    /// Asks all members a question, which they receive as [`Event::Query`](crate::Event::Query) and read with
    /// [`frame::decode_query`]. Each answer arrives as [`Event::QueryAnswer`](crate::Event::QueryAnswer), and
    /// [`Event::QueryClosed`](crate::Event::QueryClosed) follows after `timeout`.
    ///
    /// # Errors
    /// If name and payload do not fit into a datagram, if `timeout` exceeds [`Config::event_lifetime`], or if too many
    /// queries are open.
    pub fn query(
        &mut self,
        now: Instant,
        name: &str,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<EventId<A>, CommandError> {
        let framed = Bytes::from(frame::encode_query(name, &[], payload)?);
        let overhead = framed.len() - payload.len();

        let command = Command::StartQuery {
            payload: framed,
            deadline: timeout,
            options: QueryOptions::default(),
        };
        self.run_starting(now, command)
            .map_err(|error| error.without_framing(overhead))
    }

    /// Answers a query that arrived as [`Event::Query`](crate::Event::Query).
    ///
    /// # Errors
    /// If the query has ended or is already answered, or if the payload does not fit into a datagram.
    pub fn respond(&mut self, now: Instant, query: EventId<A>, payload: &[u8]) -> Result<(), CommandError> {
        let payload = Bytes::copy_from_slice(payload);
        self.run(now, Command::Respond { id: query, payload })
    }

    /// Sends a message to one member, which receives it as [`Event::Message`](crate::Event::Message). It may be lost.
    ///
    /// # Errors
    /// If the receiver is not a live member, or if the payload does not fit into a datagram.
    pub fn send_message(&mut self, now: Instant, to: A, payload: &[u8]) -> Result<(), CommandError> {
        let payload = Bytes::copy_from_slice(payload);
        self.run(now, Command::Send { to, payload })
    }

    /// Replaces this node's metadata. [`frame::encode_metadata`] makes them from a name and tags.
    ///
    /// # Errors
    /// If they are longer than [`Config::metadata_max`].
    pub fn set_metadata(&mut self, now: Instant, metadata: &[u8]) -> Result<(), CommandError> {
        let metadata = Bytes::copy_from_slice(metadata);
        self.run(now, Command::SetMetadata { metadata })
    }

    /// Replaces the configuration as a whole. Start from [`config`](Self::config), and change some values.
    /// [`Command::Reconfigure`] describes the effect of each.
    ///
    /// # Errors
    /// If a value is invalid, or cannot change while the node runs.
    pub fn set_config(&mut self, now: Instant, config: Config) -> Result<(), CommandError> {
        self.run(now, Command::Reconfigure { config: Box::new(config) })
    }

    /// Replaces the keys. With `None`, the node sends unencrypted datagrams and drops encrypted ones.
    ///
    /// # Errors
    /// If a key has no secret.
    #[cfg(feature = "keyring")]
    pub fn set_keyring(&mut self, now: Instant, keyring: Option<Keyring>) -> Result<(), CommandError> {
        self.run(now, Command::SetKeyring { keyring })
    }

    /// Removes a dead member that will not return. It then counts as having left, at all members.
    ///
    /// # Errors
    /// If the member is not dead.
    pub fn remove(&mut self, now: Instant, member: A) -> Result<(), CommandError> {
        self.run(now, Command::Remove { member })
    }

    /// Asks all members to confirm the events that this node has started, and resends those that they lack. The work is
    /// done when [`events_unconfirmed`](Self::events_unconfirmed) is 0.
    ///
    /// # Errors
    /// If the node is leaving or has left.
    pub fn flush(&mut self, now: Instant) -> Result<(), CommandError> {
        self.request(now, Request::Flush)
    }

    /// Runs a command that has no result.
    fn run(&mut self, now: Instant, command: Command<A>) -> Result<(), CommandError> {
        self.run_command(now, command).map(drop)
    }

    /// Runs a command that starts an event or a query, and returns its identity.
    fn run_starting(&mut self, now: Instant, command: Command<A>) -> Result<EventId<A>, CommandError> {
        match self.run_command(now, command)? {
            Outcome::Started(id) => Ok(id),
            Outcome::Done => unreachable!("an event or query that was accepted has an identity"),
        }
    }

    fn run_command(&mut self, now: Instant, command: Command<A>) -> Result<Outcome<A>, CommandError> {
        self.handle(now, Input::Command(command)).map_err(|error| match error {
            InputError::Command(error) => error,
            InputError::Datagram(_) => unreachable!("a command is no datagram"),
        })
    }
}
