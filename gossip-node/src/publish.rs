//! Publishes this agent's events. An event waits while too many earlier ones have not spread yet.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::{Command, Outcome, Request};
use gossip_core::{CommandError, EventOptions};
use tokio::time::{sleep, timeout_at};

use crate::agent::check_name;
use crate::handle::WeakHandle;
use crate::history::EventKind;
use crate::warnings::Diagnosis;
use crate::{Agent, Driver, Error, Stamp, frame};

/// The pause before the first waiting event tries again to find room.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The longest time that a client of HTTP or Serf's RPC waits for room for its event. It is just under 5 s, to leave a
/// margin for the response.
#[cfg(any(feature = "http", feature = "serf"))]
const OFFER_TIMEOUT: Duration = Duration::from_millis(4_900);

/// The maximum number of members that a warning names.
pub(crate) const WARNING_NAMES_MAX: usize = 8;

/// The interval between two checks for members that are out of contact.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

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
        if self.leaving.is_some() {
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
                .report(Diagnosis::OutOfContact(driver.member_name(member)));
        }
        driver.warn_of_lag();
        driver.uploads.expire(now);
        driver.refresh_shown_versions();
    };

    while agent.with(check).await.is_ok() {
        sleep(CONTACT_CHECK_INTERVAL).await;
    }
}
