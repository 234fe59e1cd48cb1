//! Publishes this agent's events, and makes it leave the cluster gracefully.
//!
//! An event waits while too many earlier ones have not spread yet. A leave begins with a *handover*, in which the agent
//! waits for other members to confirm its events, its answers and its key-value state. An event is *unconfirmed* while
//! some live member has not confirmed it, and *not handed over* while no other member is known to have it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::{Command, Outcome, Request};
use gossip_core::{CommandError, EventOptions, Instant, MemberState};
use tokio::sync::watch;
use tokio::time::{sleep, timeout_at};
use tracing::warn;

use crate::agent::check_name;
use crate::handle::WeakHandle;
use crate::history::EventKind;
use crate::warnings::Trouble;
use crate::{Agent, Driver, Error, Stamp, frame};

/// The pause before the first waiting event tries again to find room.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The longest time that a client of HTTP or Serf's RPC waits for room for its event. It is just under 5 s, to leave a
/// margin for the response.
#[cfg(any(feature = "http", feature = "serf"))]
const OFFER_TIMEOUT: Duration = Duration::from_millis(4_900);

/// The longest time that a leaving agent waits for at least one member to confirm its events and state, and for its
/// answers to be confirmed.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time that a leaving agent waits for all members to confirm its events and state.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of members that a warning names.
const WARNING_NAMES_MAX: usize = 8;

/// The interval between two checks for members that are out of contact.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Options for [`Agent::leave_with`]. The default behaves like [`Agent::leave`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveOptions {
    allow_unconfirmed_state: bool,
}

impl LeaveOptions {
    /// If true, the leave succeeds although no member has confirmed the last state. The agent
    /// still tries to hand the state over for 5 s, and logs a warning. Unconfirmed events fail a leave in any case.
    #[must_use]
    pub const fn allow_unconfirmed_state(mut self, allow: bool) -> Self {
        self.allow_unconfirmed_state = allow;
        self
    }
}

/// A handover in progress: the phase between the request to leave and the announcement to the cluster.
#[derive(Debug)]
pub(crate) struct Handover {
    started_at: Instant,
    /// Publishes what no member has confirmed. It holds `None` until the handover is over.
    lost: watch::Sender<Option<HandoverLoss>>,
}

/// What a leaving agent could not hand over to any member.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HandoverLoss {
    /// The number of events that no member has confirmed.
    events: u64,
    /// True if no member has confirmed the last state.
    is_state_lost: bool,
}

impl HandoverLoss {
    /// Returns the error with which the leave fails, if any. Lost events take precedence over lost state.
    const fn error(self) -> Option<Error> {
        match self {
            Self { events: 0, is_state_lost: false } => None,
            Self { events: 0, is_state_lost: true } => Some(Error::StateNotHandedOver),
            Self { events, .. } => Some(Error::NotHandedOver(events)),
        }
    }
}

impl Agent {
    /// Starts an event. Each member receives it, or reports that it missed it. Returns the id of the event's entry in
    /// this agent's history.
    ///
    /// This waits while too many earlier events have not spread yet. Waiting callers are served in order.
    ///
    /// # Errors
    /// If the name is empty, the payload too long, or the agent is leaving.
    pub async fn event(&self, name: &str, payload: impl AsRef<[u8]>) -> Result<u64, Error> {
        self.event_with(name, payload, EventOptions::default()).await
    }

    /// Like [`event`](Self::event), with a priority and a lifetime. It does not wait for events of a lower priority.
    ///
    /// ```no_run
    /// # use gossip_node::{Agent, Error, EventOptions, Priority};
    /// # async fn example(agent: Agent) -> Result<u64, Error> {
    /// let options = EventOptions { priority: Priority::Urgent, lifetime: Some(std::time::Duration::from_secs(5)) };
    /// agent.event_with("drain", "rack 7", options).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`event`](Self::event), and also if the lifetime exceeds the protocol's `event_lifetime`.
    pub async fn event_with(&self, name: &str, payload: impl AsRef<[u8]>, options: EventOptions) -> Result<u64, Error> {
        let coalesce = false;
        let deadline = None;
        self.publish(
            name,
            Bytes::copy_from_slice(payload.as_ref()),
            (options, coalesce),
            deadline,
        )
        .await
    }

    /// Like [`event`](Self::event), but gives up with [`Error::Overloaded`] after `OFFER_TIMEOUT`. A refused event is
    /// never sent.
    #[cfg(any(feature = "http", feature = "serf"))]
    pub(crate) async fn offer_event(
        &self,
        name: &str,
        payload: impl AsRef<[u8]>,
        coalesce: bool,
    ) -> Result<u64, Error> {
        let deadline = tokio::time::Instant::now() + OFFER_TIMEOUT;
        let payload = Bytes::copy_from_slice(payload.as_ref());
        self.publish(name, payload, (EventOptions::default(), coalesce), Some(deadline))
            .await
    }

    /// Starts an event, and retries until there is room for it or the deadline has passed. `coalesce` allows Serf's
    /// handlers to skip the event for a later one of the same name.
    async fn publish(
        &self,
        name: &str,
        payload: Bytes,
        (options, coalesce): (EventOptions, bool),
        deadline: Option<tokio::time::Instant>,
    ) -> Result<u64, Error> {
        check_name(name)?;

        // Each priority has a fair lock, which serves as the queue of its waiting callers.
        let queue = &self.publish_locks[options.priority as usize];
        let _turn = match deadline {
            Some(deadline) => timeout_at(deadline, queue.lock())
                .await
                .map_err(|_| Error::Overloaded)?,
            None => queue.lock().await,
        };

        while deadline.is_none_or(|deadline| tokio::time::Instant::now() < deadline) {
            let name = name.to_owned();
            let payload = payload.clone();
            let start = move |driver: &mut Driver| driver.start_event(name, payload, options, coalesce);
            match self.with(start).await? {
                Err(Error::Refused(CommandError::NoRoom)) => sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }

        Err(Error::Overloaded)
    }

    /// Leaves the cluster gracefully. It hands the accepted events and answers and the last state over to other
    /// members, announces the leave, and ends the agent for all its handles.
    ///
    /// # Errors
    /// [`Error::NotHandedOver`] or [`Error::StateNotHandedOver`] if no member has confirmed the events or the state
    /// within 5 s; the agent has left all the same. [`Error::Ended`] if the agent had already ended.
    pub async fn leave(self) -> Result<(), Error> {
        self.leave_with(LeaveOptions::default()).await
    }

    /// Like [`leave`](Self::leave), with a choice of what counts as a failure.
    ///
    /// ```no_run
    /// # use gossip_node::{Agent, Error, LeaveOptions};
    /// # async fn example(agent: Agent) -> Result<(), Error> {
    /// agent.leave_with(LeaveOptions::default().allow_unconfirmed_state(true)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`leave`](Self::leave), except for those that the options allow.
    pub async fn leave_with(self, options: LeaveOptions) -> Result<(), Error> {
        let mut outcome = self.with(Driver::begin_handover).await?;
        let lost = *outcome.wait_for(Option::is_some).await.map_err(|_| Error::Ended)?;
        self.wait_until_ended().await;

        match lost.and_then(HandoverLoss::error) {
            Some(Error::StateNotHandedOver) if options.allow_unconfirmed_state => Ok(()),
            Some(error) => Err(error),
            None => Ok(()),
        }
    }
}

impl Driver {
    /// Starts an event without waiting. See [`Agent::event`].
    ///
    /// # Errors
    /// The same as for [`Agent::event`], and [`CommandError::NoRoom`] where that method would wait.
    pub fn event(&mut self, name: String, payload: Bytes) -> Result<u64, Error> {
        self.start_event(name, payload, EventOptions::default(), false)
    }

    fn start_event(
        &mut self,
        name: String,
        payload: Bytes,
        options: EventOptions,
        coalesce: bool,
    ) -> Result<u64, Error> {
        if self.handover.is_some() {
            return Err(CommandError::Left.into());
        }

        let framed = frame::write_event(&name, &payload)?;
        let overhead = framed.len() - payload.len();

        // The core limits the unconfirmed events of an agent that has met no member yet, but only once it has the
        // seeds' addresses. This applies the same limit while the seeds' names are still being resolved.
        let now = self.now();
        // An agent that has applied no membership update has met no member.
        if self.node.events_not_handed_over() >= self.node.config().events_max as u64
            && self.node.seeds().is_empty()
            && self.node.counters().updates_applied == 0
            && self.awaits_seeds(now)
        {
            return Err(CommandError::NoRoom.into());
        }

        let stamp = self.lamport_clock.tick(self.wall_clock.now_ms(), coalesce);
        let command = Command::StartEvent { payload: framed, options };
        self.command_with_stamp(command, stamp)
            .map_err(|error| error.without_framing(overhead))?;

        Ok(self.append_stamped_line(self.node.local(), EventKind::Event { name, payload }, stamp))
    }

    /// Gives the protocol a command that starts an event or query, and attaches a Lamport stamp to it.
    pub(crate) fn command_with_stamp(
        &mut self,
        command: Command<SocketAddr>,
        stamp: Stamp,
    ) -> Result<Outcome<SocketAddr>, CommandError> {
        self.request(Request::Stamp { stamp: stamp.to_wire() })?;
        self.command(command)
    }

    /// Begins the handover, unless it is already running. The returned channel reports at the end what was not handed
    /// over.
    pub(crate) fn begin_handover(&mut self) -> watch::Receiver<Option<HandoverLoss>> {
        if self.node.events_unconfirmed() + self.node.events_not_handed_over() > 0 {
            // This fails only if the node is already leaving.
            let _ = self.request(Request::Flush);
        }

        let now = self.now();
        self.begin_state_handover(now);
        let handover = self
            .handover
            .get_or_insert_with(|| Handover { started_at: now, lost: watch::Sender::new(None) });
        handover.lost.subscribe()
    }

    /// Checks the handover, and announces the leave once everything is confirmed or the timeout has passed. The
    /// timeouts need no timer, because gossip rounds wake the driver often enough.
    pub(crate) fn continue_handover(&mut self, now: Instant) {
        let Some(handover) = self
            .handover
            .as_ref()
            .filter(|handover| handover.lost.borrow().is_none())
        else {
            return;
        };

        let lost = if self.expects_members(now) {
            HandoverLoss {
                events: self.node.events_not_handed_over(),
                is_state_lost: self.is_state_at_risk(),
            }
        } else {
            HandoverLoss::default()
        };

        let timeout = match lost.error() {
            Some(_) => HANDOVER_TIMEOUT,
            // An unconfirmed answer does not fail the leave, because an asker that has received it and closed its query
            // sends no more confirmations.
            None if self.answers_unconfirmed().next().is_some() => HANDOVER_TIMEOUT,
            None if self.node.events_unconfirmed() > 0 || self.unconfirmed_state_holders(now).next().is_some() => {
                CONFIRM_TIMEOUT
            }
            None => Duration::ZERO,
        };

        if now.since(handover.started_at) >= timeout {
            if let Some(error) = lost.error() {
                warn!("{error}");
            } else {
                self.warn_of_unconfirmed(self.node.members_unconfirmed(), "all events, and may miss some");
                self.warn_of_unconfirmed(self.unconfirmed_state_holders(now), "the last state, and may miss it");
            }

            let askers: BTreeSet<SocketAddr> = self.answers_unconfirmed().collect();
            self.warn_of_unconfirmed(askers.into_iter(), "an answer, and may miss it");
            let unanswered = self.queries.unanswered_requests(now);
            if unanswered > 0 {
                warn!("leaving without a response to {unanswered} of the requests that this agent has received");
            }

            handover.lost.send_replace(Some(lost));
            let _ = self.command(Command::Leave);
        }
    }

    /// Returns the asker of each answer whose arrival has not been confirmed. A long answer is a response that is sent
    /// in several parts.
    fn answers_unconfirmed(&self) -> impl Iterator<Item = SocketAddr> {
        self.node
            .answers_unconfirmed()
            .chain(self.queries.long_response_receivers())
    }

    fn warn_of_unconfirmed(&self, members: impl Iterator<Item = SocketAddr>, what: &str) {
        let names: Vec<_> = members
            .take(WARNING_NAMES_MAX)
            .map(|member| self.member_name(member).escape_debug().to_string())
            .collect();
        if !names.is_empty() {
            warn!("leaving, although {} did not confirm {what}", names.join(", "));
        }
    }

    /// Returns false if this agent is the whole cluster: all others have left, or it was not told to join any.
    fn expects_members(&self, now: Instant) -> bool {
        let mut others = self
            .node
            .members()
            .filter(|member| member.addr != self.node.local())
            .peekable();
        if others.peek().is_none() {
            return self.awaits_seeds(now);
        }
        others.any(|member| member.state != MemberState::Left)
    }
}

/// Periodically warns of members that are alive for others but do not get this agent's events, and of state that lags
/// behind. It also frees abandoned uploads, and refreshes the metadata versions in the history's member list. Runs
/// until the agent ends.
pub(crate) async fn watch_contact(agent: WeakHandle) {
    let check = |driver: &mut Driver| {
        let now = driver.now();
        for member in driver.node.members_out_of_contact(now).take(WARNING_NAMES_MAX) {
            driver
                .warnings
                .report(Trouble::OutOfContact(driver.member_name(member)));
        }
        driver.warn_of_lag();
        driver.uploads.expire(now);
        driver.refresh_shown_versions();
    };

    while agent.with(check).await.is_ok() {
        sleep(CONTACT_CHECK_INTERVAL).await;
    }
}
