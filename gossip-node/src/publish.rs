//! Events of this agent: waiting for room, and handing them, its answers and its state over before it leaves.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Command, CommandError, EventOptions, Instant, MemberState, Outcome, Request};
use tokio::sync::watch;
use tokio::time::{sleep, timeout_at};
use tracing::warn;

use crate::agent::check_name;
use crate::handle::WeakHandle;
use crate::history::EventKind;
use crate::queries::without_frame;
use crate::warnings::Trouble;
use crate::{Agent, Driver, Error, Stamp, frame};

/// Time between two attempts of the first waiting event.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Longest time that a client of HTTP or Serf's RPC waits for room, with a margin for the response.
#[cfg(any(feature = "http", feature = "serf"))]
const OFFER_TIMEOUT: Duration = Duration::from_millis(4_900);

/// Longest time that a leaving agent waits for any member to confirm its events, and for all members.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// Most members that a warning names.
const NAMES_MAX: usize = 8;

/// Time between two checks for members that are out of contact.
const CONTACT_INTERVAL: Duration = Duration::from_secs(2);

/// Choices for [`Agent::leave_with`]. The default is that of [`Agent::leave`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveOptions {
    allow_unconfirmed_state: bool,
}

impl LeaveOptions {
    /// If true, the leave succeeds although no member has confirmed the last state, as in release 0.1.2. The agent
    /// still tries to hand the state over for 5 s, and logs a warning. Unconfirmed events fail a leave in any case.
    #[must_use]
    pub const fn allow_unconfirmed_state(mut self, allow: bool) -> Self {
        self.allow_unconfirmed_state = allow;
        self
    }
}

/// The time between the wish to leave and the goodbye.
#[derive(Debug)]
pub(crate) struct Handover {
    began: Instant,
    /// At the end, what no member took.
    lost: watch::Sender<Option<Lost>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lost {
    events: u64,
    state: bool,
}

impl Lost {
    const fn error(self) -> Option<Error> {
        match self {
            Self { events: 0, state: false } => None,
            Self { events: 0, state: true } => Some(Error::StateNotHandedOver),
            Self { events, .. } => Some(Error::NotHandedOver(events)),
        }
    }
}

impl Agent {
    /// Starts an event. Each member receives it, or reports that it missed it. Returns the number of its line in the
    /// history.
    ///
    /// While earlier events have not spread yet, this waits. Waiting callers are served in order.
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
    /// Those of [`event`](Self::event), and a lifetime above the protocol's `event_lifetime`.
    pub async fn event_with(&self, name: &str, payload: impl AsRef<[u8]>, options: EventOptions) -> Result<u64, Error> {
        self.publish(name, Bytes::copy_from_slice(payload.as_ref()), (options, false), None).await
    }

    /// Like [`event`](Self::event), but gives up with [`Error::Overloaded`]. A refused event is never sent.
    #[cfg(any(feature = "http", feature = "serf"))]
    pub(crate) async fn offer_event(
        &self,
        name: &str,
        payload: impl AsRef<[u8]>,
        coalesce: bool,
    ) -> Result<u64, Error> {
        let deadline = tokio::time::Instant::now() + OFFER_TIMEOUT;
        self.publish(
            name,
            Bytes::copy_from_slice(payload.as_ref()),
            (EventOptions::default(), coalesce),
            Some(deadline),
        )
        .await
    }

    async fn publish(
        &self,
        name: &str,
        payload: Bytes,
        (options, coalesce): (EventOptions, bool),
        deadline: Option<tokio::time::Instant>,
    ) -> Result<u64, Error> {
        check_name(name)?;
        let queue = &self.publishing[options.priority as usize];
        let _turn = match deadline {
            Some(deadline) => timeout_at(deadline, queue.lock()).await.map_err(|_| Error::Overloaded)?,
            None => queue.lock().await,
        };
        while deadline.is_none_or(|deadline| tokio::time::Instant::now() < deadline) {
            let (name, payload) = (name.to_owned(), payload.clone());
            match self.with(move |driver| driver.start_event(name, payload, options, coalesce)).await? {
                Err(Error::Refused(CommandError::NoRoom)) => sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }
        Err(Error::Overloaded)
    }

    /// Hands the accepted events and answers and the last state over, says goodbye and ends the agent, with all its
    /// handles.
    ///
    /// # Errors
    /// [`Error::NotHandedOver`] or [`Error::StateNotHandedOver`] if no member has confirmed them within 5 s; the agent
    /// has left all the same. [`Error::Ended`] if it has ended before.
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
    /// Those of [`leave`](Self::leave) that the options do not allow.
    pub async fn leave_with(self, options: LeaveOptions) -> Result<(), Error> {
        let mut lost = self.with(Driver::begin_handover).await?;
        let lost = *lost.wait_for(Option::is_some).await.map_err(|_| Error::Ended)?;
        self.end().await;

        match lost.and_then(Lost::error) {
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
    /// Those of [`Agent::event`], and [`CommandError::NoRoom`] where that would wait.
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
        // The core holds a window for the first member only once the names of the seeds are resolved.
        let now = self.now();
        if self.node.events_not_handed_over() >= self.node.config().events_max as u64
            && self.node.seeds().is_empty()
            && self.node.counters().updates_applied == 0
            && self.awaits_seeds(now)
        {
            return Err(CommandError::NoRoom.into());
        }
        let stamp = self.clock.tick(self.wall.now_ms(), coalesce);
        let command = Command::StartEvent { payload: framed, options };
        self.stamped(command, stamp).map_err(|error| without_frame(error, overhead))?;
        Ok(self.tell_stamped(self.node.local(), EventKind::Event { name, payload }, stamp))
    }

    /// Gives the protocol a command that starts an event or query.
    pub(crate) fn stamped(
        &mut self,
        command: Command<SocketAddr>,
        stamp: Stamp,
    ) -> Result<Outcome<SocketAddr>, CommandError> {
        self.request(Request::Stamp { stamp: stamp.to_wire() })?;
        self.command(command)
    }

    /// Begins to leave. The channel tells what was not handed over.
    pub(crate) fn begin_handover(&mut self) -> watch::Receiver<Option<Lost>> {
        if self.node.events_unconfirmed() + self.node.events_not_handed_over() > 0 {
            // A refusal means that it is leaving already.
            let _ = self.request(Request::Flush);
        }
        let began = self.now();
        self.begin_state_handover(began);
        self.handover.get_or_insert_with(|| Handover { began, lost: watch::Sender::new(None) }).lost.subscribe()
    }

    /// Says goodbye when the handover is over. Gossip rounds wake the driver often enough for its timeouts.
    pub(crate) fn continue_handover(&mut self, now: Instant) {
        let Some(handover) = self.handover.as_ref().filter(|handover| handover.lost.borrow().is_none()) else { return };
        let lost = Lost { events: self.node.events_not_handed_over(), state: self.is_state_at_risk() };
        let lost = if self.expects_members(now) { lost } else { Lost::default() };
        let timeout = match lost.error() {
            Some(_) => HANDOVER_TIMEOUT,
            // An unconfirmed answer fails no leave: a member that has it and has closed its query confirms no more.
            None if self.answers_unconfirmed().next().is_some() => HANDOVER_TIMEOUT,
            None if self.node.events_unconfirmed() > 0 || self.state_unconfirmed(now).next().is_some() => {
                CONFIRM_TIMEOUT
            }
            None => Duration::ZERO,
        };
        if now.since(handover.began) >= timeout {
            if let Some(error) = lost.error() {
                warn!("{error}");
            } else {
                self.warn_of_unconfirmed(self.node.members_unconfirmed(), "all events, and may miss some");
                self.warn_of_unconfirmed(self.state_unconfirmed(now), "the last state, and may miss it");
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

    /// Returns the asker of each answer, short or long, that has not arrived for sure.
    fn answers_unconfirmed(&self) -> impl Iterator<Item = SocketAddr> {
        self.node.answers_unconfirmed().chain(self.queries.receiving_long_responses())
    }

    fn warn_of_unconfirmed(&self, members: impl Iterator<Item = SocketAddr>, what: &str) {
        let names: Vec<_> = members.take(NAMES_MAX).map(|member| self.who(member).escape_debug().to_string()).collect();
        if !names.is_empty() {
            warn!("leaving, although {} did not confirm {what}", names.join(", "));
        }
    }

    /// Returns false if this agent is the whole cluster: all others have left, or it was not told to join any.
    fn expects_members(&self, now: Instant) -> bool {
        let mut others = self.node.members().filter(|member| member.addr != self.node.local()).peekable();
        if others.peek().is_none() {
            return self.awaits_seeds(now);
        }
        others.any(|member| member.state != MemberState::Left)
    }
}

/// Warns of members that are alive for others, but do not get the events of this agent, and of state that lags.
pub(crate) async fn watch_contact(agent: WeakHandle) {
    let check = |driver: &mut Driver| {
        let now = driver.now();
        for member in driver.node.members_out_of_contact(now).take(NAMES_MAX) {
            driver.warnings.note(Trouble::OutOfContact(driver.who(member)));
        }
        driver.warn_of_lag();
        driver.follow_versions();
    };
    while agent.with(check).await.is_ok() {
        sleep(CONTACT_INTERVAL).await;
    }
}
