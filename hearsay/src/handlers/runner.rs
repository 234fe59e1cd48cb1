//! Follows an agent's history through its API, and runs the matching event handlers for each entry.
//!
//! `hearsay on` uses this module, and so does the agent itself for the handlers in Serf's configuration.

use std::fmt::Arguments;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::environment::{LocalAgent, serf_input, serf_variables};
use super::process::{ExpectedReply, Invocation};
use super::replay::HandledEvents;
use super::roster::{Member, MemberState};
use super::schedule::HandlerSchedule;
use super::{BusyMarker, Handler, ReplayDetector};
use crate::client::{Client, ResponseReader, history_selection, parse};
use crate::error::Error;
use crate::event::{Event, now_ms, payload_body};

/// The interval between attempts to reach the agent.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time that a restarted agent gets to find the other members. After it, the handlers are told that the members
/// missing from the agent's list have failed.
const REJOIN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The longest time to wait for the name of a new member, which the agent learns just after the member's address.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest time for which `skip_rest` reads the remaining entries in order to count them.
const SKIP_TIMEOUT: Duration = Duration::from_secs(1);

/// The options with which a runner starts.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunnerOptions {
    /// The API's filter for the entries that any of the handlers may want.
    pub(crate) api_filter: String,
    /// True if the handlers first get a join for each live member.
    pub(crate) with_members: bool,
    /// True if the agent has just started, so that all of its history is new.
    pub(crate) is_agent_new: bool,
    /// Recognises the old events for which no handler runs.
    pub(crate) replay: Option<ReplayDetector>,
    /// The file that exists while handlers have work.
    pub(crate) marker: BusyMarker,
    /// The maximum number of handlers that run at once for entries that are not about members. With a value below 2,
    /// all handlers run in order.
    pub(crate) parallel: usize,
}

/// Reads an agent's history, and runs the handlers for its entries.
pub(crate) struct HandlerRunner {
    client: Client,
    options: RunnerOptions,
    handlers: Vec<Handler>,
    /// Delivers the new list of handlers after a reload.
    handler_updates: watch::Receiver<Vec<Handler>>,
    warn: fn(Arguments<'_>),
    /// The agent's own name, address and tags, as last seen.
    agent: LocalAgent,
    /// The entries that wait for their handlers. It holds some events back in case a newer one replaces them, until
    /// `flush` releases them.
    schedule: HandlerSchedule,
    /// The tasks of the handlers that run in parallel.
    running: JoinSet<()>,
    stream: ResponseReader,
    /// The number of the last entry that was read.
    position: u64,
    handled: HandledEvents,
    /// The time at which to compare the members that the handlers know with the agent's member list.
    reconcile_at: Option<Instant>,
}

impl HandlerRunner {
    /// Connects to the agent. From then on, no entry is missed without a warning, which is reported through `warn`.
    pub(crate) async fn connect(
        client: Client,
        options: RunnerOptions,
        mut handler_updates: watch::Receiver<Vec<Handler>>,
        warn: fn(Arguments<'_>),
    ) -> Result<Self, Error> {
        let (mut members, latest_position): (Vec<Member>, _) = client.get_json_with_position("/api/members").await?;
        let agent: LocalAgent = client.get_json("/api/self").await?;
        let position = if options.is_agent_new { 0 } else { latest_position };
        let stream = open_history(&client, &options.api_filter, position).await?;

        let mut schedule = HandlerSchedule::default();
        if !options.with_members {
            // Handlers get no join for these members. With a new agent, the joins of the others are still to come in
            // its history.
            members.retain(|member| {
                if options.is_agent_new {
                    member.address == agent.address
                } else {
                    has_name(member)
                }
            });
            schedule.assume_known(members);
        }
        let reconcile_at = options.with_members.then(Instant::now);

        let handlers = handler_updates.borrow_and_update().clone();
        Ok(Self {
            client,
            options,
            handlers,
            handler_updates,
            warn,
            agent,
            schedule,
            running: JoinSet::new(),
            stream,
            position,
            handled: HandledEvents::default(),
            reconcile_at,
        })
    }

    /// Runs handlers until the stream ends, which happens when the agent ends or disconnects a slow reader. It then
    /// finishes the entries that it has already read.
    pub(crate) async fn follow(&mut self) {
        loop {
            if self.reconcile_at.is_some_and(|due| due <= Instant::now()) {
                self.reconcile().await;
            }
            self.run_ready().await;
            tokio::select! {
                biased;
                Ok(()) = self.handler_updates.changed() => self.update_handlers().await,
                line = self.stream.next_event() => match line.and_then(|line| self.parse_entry(&line)) {
                    Some(event) => self.on_entry(event),
                    None => break,
                },
                Some(_) = self.running.join_next() => {}
                () = sleep_or_pend(self.schedule.flush_after(now_ms())) => self.schedule.flush(),
                () = sleep_or_pend(self.reconcile_at.map(|due| due - Instant::now())) => {}
            }
        }

        self.schedule.flush();
        self.run_ready().await;
        while self.running.join_next().await.is_some() {
            self.run_ready().await;
        }
    }

    /// Kills the handlers that run in parallel.
    pub(crate) async fn kill_parallel(&mut self) {
        self.running.shutdown().await;
    }

    /// Waits until the agent answers again, and resumes the stream after the last entry that was read.
    pub(crate) async fn reconnect(&mut self) {
        let mut has_warned = false;
        self.stream = loop {
            sleep(RETRY_INTERVAL).await;
            match open_history(&self.client, &self.options.api_filter, self.position).await {
                Ok(stream) => break stream,
                Err(error) if !has_warned => (self.warn)(format_args!("{error}. Waiting for it")),
                Err(_) => {}
            }
            has_warned = true;
        };

        self.reconcile_at = Some(Instant::now() + REJOIN_GRACE_PERIOD);
    }

    /// Runs the handlers for the leave of the agent itself.
    pub(crate) async fn announce_leave(&mut self) {
        let LocalAgent { name, address, tags } = self.agent.clone();
        let generation = self
            .schedule
            .join_entries()
            .into_iter()
            .find(|entry| entry.who == name)
            .and_then(|entry| entry.generation);
        let member = Member {
            name,
            address,
            state: MemberState::Left,
            tags,
            generation,
        };
        self.schedule.on_member(&member);
        self.run_ready().await;
    }

    /// Kills the parallel handlers after the agent has ended, and reads the rest of its history without running any
    /// handler. Returns the number of skipped entries that match a handler.
    pub(crate) async fn skip_rest(&mut self) -> usize {
        self.kill_parallel().await;

        // An agent closes its streams when it ends, so the limit is only a safeguard.
        let deadline = Instant::now() + SKIP_TIMEOUT;
        while let Ok(Some(line)) = timeout_at(deadline, self.stream.next_event()).await {
            if let Some(event) = self.parse_entry(&line) {
                self.on_entry(event);
            }
        }

        self.schedule.flush();
        self.options.marker.set_busy(false).await;
        let has_handler = |event: &Event| self.handlers.iter().any(|handler| handler.filter.matches(event));
        std::iter::from_fn(|| self.schedule.poll()).filter(has_handler).count()
    }

    /// Parses a line of the history. If that fails, it warns and returns `None`.
    fn parse_entry(&self, line: &str) -> Option<Event> {
        parse(line)
            .inspect_err(|error| (self.warn)(format_args!("{error}")))
            .ok()
    }

    /// Passes an entry to the schedule, and warns about old events and about gaps in the history.
    fn on_entry(&mut self, event: Event) {
        self.position = event.id;
        if self.handled.is_repeat(&event) {
            return;
        }
        if self.options.replay.as_mut().is_some_and(|replay| replay.is_old(&event)) {
            let name = event.name.unwrap_or_default();
            return (self.warn)(format_args!(
                "handlers skip the event {name:?}: it was sent before this agent started"
            ));
        }

        match (event.what.as_str(), event.missed) {
            ("gap", Some(count)) if !event.who.is_empty() => {
                return (self.warn)(format_args!(
                    "handlers missed {count} events of {}",
                    event.who.escape_debug()
                ));
            }
            ("gap", Some(count)) => {
                (self.warn)(format_args!("handlers are too slow: {count} lines were missed"));
                self.reconcile_at = Some(Instant::now());
            }
            ("gap", None) => (self.warn)(format_args!("the agent was restarted: events may have been missed")),
            _ if event.address.as_ref() == Some(&self.agent.address) => self.agent.tags.clone_from(&event.tags),
            _ => {}
        }

        self.schedule.on_entry(event);
    }

    /// Reads the agent's member list, and queues the changes that the handlers have missed. If the list cannot be read,
    /// it plans another attempt.
    async fn reconcile(&mut self) {
        let deadline = Instant::now() + NAME_TIMEOUT;
        while let Ok((members, position)) = self.client.get_json_with_position::<Vec<Member>>("/api/members").await {
            if members.iter().all(has_name) || Instant::now() >= deadline {
                self.reconcile_at = None;
                return self.schedule.on_member_list(members, position);
            }
            sleep(RETRY_INTERVAL).await;
        }
        self.reconcile_at = Some(Instant::now() + REJOIN_GRACE_PERIOD);
    }

    /// Replaces the handlers. Each new handler first gets a join for every live member.
    async fn update_handlers(&mut self) {
        let old = std::mem::replace(&mut self.handlers, self.handler_updates.borrow_and_update().clone());
        for event in self.schedule.join_entries() {
            self.run_matching(&event, &old).await;
        }
    }

    /// Runs the handlers for all entries that are ready, and then updates the marker file.
    async fn run_ready(&mut self) {
        while let Some(event) = self.schedule.poll() {
            self.run_matching(&event, &[]).await;
        }
        let is_waiting = self.schedule.flush_after(now_ms()).is_some();
        self.options
            .marker
            .set_busy(is_waiting || !self.running.is_empty())
            .await;
    }

    /// Runs each handler that matches an entry and is not in `except`.
    async fn run_matching(&mut self, event: &Event, except: &[Handler]) {
        let is_named = self
            .handlers
            .iter()
            .any(|handler| handler.filter.matches_by_name(event));
        let mut has_taken = !event.request;
        for handler in &self.handlers {
            if !handler.filter.matches(event) || except.contains(handler) {
                continue;
            }

            self.options.marker.set_busy(true).await;
            let is_parallel = self.options.parallel > 1 && event.address.is_none();
            while is_parallel && self.running.len() >= self.options.parallel {
                self.running.join_next().await;
            }

            // A request is taken only when a handler is free, so that it goes to an idle worker.
            if !std::mem::replace(&mut has_taken, true) && !self.take_request(event, is_named).await {
                return;
            }

            // If the agent has ended, the request fails, and the remaining entries are handled with its last known
            // tags.
            if let Ok(agent) = self.client.get_json("/api/self").await {
                self.agent = agent;
            }

            let client = self.client.clone();
            let agent = self.agent.clone();
            let warn = self.warn;
            let reply = match (event.what.as_str(), event.request) {
                // If any handler selects the request by its name, only such handlers respond.
                ("query", true) if is_named && !handler.filter.matches_by_name(event) => ExpectedReply::None,
                ("query", true) => ExpectedReply::Response { is_named },
                ("query", false) => ExpectedReply::Answer,
                _ => ExpectedReply::None,
            };

            let handler = handler.clone();
            let event = event.clone();
            let task = async move {
                if let Err(reason) = run_handler(&client, &agent, &handler, &event, reply).await {
                    warn(format_args!("{}: {reason:#}", handler.action));
                }
            };
            if is_parallel {
                self.running.spawn(task);
            } else {
                task.await;
            }
        }
    }

    /// Takes a request, unless another worker of the agent has it or it is over. A handler that does not select it by
    /// name may only be logging it, so that one leaves it to the workers too.
    async fn take_request(&self, request: &Event, is_named: bool) -> bool {
        let path = format!("/api/requests/{}/take?shared={}", request.id, !is_named);
        self.client.send("POST", &path, "").await.is_ok()
    }
}

/// Runs a handler for an entry, and sends its reply if the entry is a query.
async fn run_handler(
    client: &Client,
    agent: &LocalAgent,
    handler: &Handler,
    event: &Event,
    reply: ExpectedReply,
) -> Result<()> {
    if event.request && event.ends_at.is_some_and(|end| end <= now_ms()) {
        bail!("not run: the request timed out while it waited for other handlers");
    }

    let mut variables: Vec<_> = serf_variables(event, agent)
        .into_iter()
        .map(|(key, value)| (key, value.into()))
        .collect();
    if let Client::Agent(socket) = client {
        variables.push(("HEARSAY_API".to_owned(), socket.into()));
    }
    if let Some(from) = &event.from {
        variables.push(("HEARSAY_FROM".to_owned(), from.into()));
    }
    if let Some(generation) = event.generation {
        variables.push(("HEARSAY_GENERATION".to_owned(), generation.to_string().into()));
    }

    let invocation = Invocation {
        action: &handler.action,
        variables,
        input: serf_input(event),
        reply,
    };
    let path = format!("/api/queries/{}/answer", event.id);
    match invocation.run().await {
        Ok(Some(response)) => {
            let sent = client.send("POST", &path, &payload_body(&response, [])).await;
            sent.map(drop).context("its response was not sent")
        }
        Err(reason) if matches!(reply, ExpectedReply::Response { .. }) => {
            let error = json!({ "error": format!("handler: {reason:#}") }).to_string();
            // A failure to send the error is ignored, because the caller logs the reason in any case.
            let _ = client.send("POST", &path, &error).await;
            Err(reason)
        }
        result => result.map(drop),
    }
}

/// Opens the stream of the entries that `filter` selects, beginning after the entry with the number `after`.
async fn open_history(client: &Client, filter: &str, after: u64) -> Result<ResponseReader, Error> {
    let path = format!("/api/events?{}&after={after}", history_selection(filter));
    client.open_event_stream("GET", &path, "").await
}

/// Returns false if the name of a live member is not known yet. The member list then shows the address in its place.
fn has_name(member: &Member) -> bool {
    member.state != MemberState::Alive || member.name != member.address
}

/// Sleeps for `time`, or forever if it is `None`.
async fn sleep_or_pend(time: Option<Duration>) {
    match time {
        Some(time) => sleep(time).await,
        None => std::future::pending().await,
    }
}
