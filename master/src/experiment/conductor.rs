//! The conductor. It owns the fleet, the store and the connections, sends orders and handles reports.
//!
//! Everything runs in one task. All waiting happens in `Conductor::pump`, which handles notices meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use event_log::control::detailed::DetailedOrder;
use event_log::control::extended::{Any, ExtendedReport, Outage};
use event_log::control::{Order, Report};
use event_log::plan::schedule::{ScheduleError, Strike};
use event_log::plan::{ExtendedPlan, Plan, Run};
use event_log::record::RecordBody;
use thiserror::Error;
use tokio::time::Instant;

use super::knowledge::Knowledge;
use super::network::Network;
use super::restart::Restarts;
use super::sweep::Sweep;
use crate::backend::{Backend, BackendError};
use crate::clock_sync::{self, EXCHANGES, Exchange, Offset};
use crate::collector::{AnyNotice, Collector, Link, Notice, Roster};
use crate::display::Display;
use crate::fleet::{Fleet, State};
use crate::store::{Store, StoreError};
use event_log::clock;

/// Reason why an experiment was broken off.
#[derive(Debug, Error)]
pub enum ExperimentError {
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The result could not be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The plan has a fault for more nodes than there are.
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    /// The control address is not available.
    #[error("cannot listen for nodes at {addr}: {source}")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// Cause.
        source: std::io::Error,
    },
    /// Nodes were started but did not connect.
    #[error(
        "after {limit:?} these nodes have not connected to the master: {names} (their logs are in nodes/; for a \
         --node-binary of the first release, 0.1.0, see docs/compatibility.md)"
    )]
    Silent {
        /// Time limit.
        limit: Duration,
        /// Names of the nodes.
        names: String,
    },
    /// Nodes do not see each other.
    #[error("the cluster of {size} did not converge within {limit:?}: {text}")]
    NotConverged {
        /// Number of nodes.
        size: usize,
        /// Time limit.
        limit: Duration,
        /// The missing members, by node.
        text: String,
    },
    /// A node ended without an order.
    #[error("{name} ended without an order: {reason} (see nodes/{name}.log)")]
    Vanished {
        /// Name of the node.
        name: String,
        /// The known cause.
        reason: String,
    },
}

/// Parameters of the conductor.
#[derive(Debug, Clone)]
pub struct Options {
    /// Time after which a node without a master ends by itself.
    pub orphan_timeout: Duration,
    /// Time limit for a new node to connect.
    pub connect_limit: Duration,
    /// Time limit for a node to connect again.
    pub reconnect_limit: Duration,
    /// Log level of the nodes.
    pub node_log: String,
    /// Folder in which the nodes run: that of the plan, beside which the files of an application are.
    pub folder: PathBuf,
    /// Folder in which the nodes record their inputs, if they shall.
    pub inputs: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            orphan_timeout: Duration::from_secs(20),
            connect_limit: Duration::from_secs(30),
            reconnect_limit: Duration::from_secs(10),
            node_log: "info".to_owned(),
            folder: ".".into(),
            inputs: None,
        }
    }
}

/// Time limit for a node to send its records.
const COLLECT_LIMIT: Duration = Duration::from_secs(10);

/// Most warnings about peers in the log. Further ones are only counted.
const PEER_WARNINGS_MAX: u32 = 100;

/// Runs a plan on a backend. See the module's documentation.
#[derive(Debug)]
pub struct Conductor<B> {
    pub(super) backend: B,
    pub(super) sweep: Sweep,
    /// Seed of the present cluster.
    pub(super) seed: u64,
    /// Name of the setting that the present cluster is for.
    pub(super) setting: String,
    /// Set if the datagrams pass a reflector.
    pub(super) network: Option<Network>,
    pub(super) options: Options,
    pub(super) collector: Collector,
    pub(super) roster: Roster,
    pub(super) fleet: Fleet,
    pub(super) knowledge: Knowledge,
    pub(super) store: Store,
    /// The terminal output. The owner of the conductor prints the last lines.
    pub display: Display,
    /// Answers to the last round of [`Order::View`].
    pub(super) views: BTreeMap<String, u32>,
    pub(super) view_lists: BTreeMap<String, Vec<SocketAddr>>,
    /// Nodes that were asked for their records and have not sent all of them yet.
    collecting: BTreeSet<String>,
    clocks: BTreeMap<String, Vec<Exchange>>,
    /// Time at which the last connection of each node ended.
    pub(super) closed_at_ns: BTreeMap<String, u64>,
    peer_warnings: u32,
    /// The current run.
    pub(super) run: Option<Run>,
    /// Time at which all nodes were ordered to join, if the plan joins them in a burst.
    pub(super) burst_ns: Option<u64>,
    /// Faults of the run that are still to come, ordered by time.
    pub(super) strikes: Vec<Strike>,
    /// Faults of the run, including those that applications asked for.
    pub(super) all_strikes: Vec<Strike>,
    /// The outages that each node's application has asked for, until they are ordered.
    pub(super) requests: BTreeMap<String, Vec<Outage>>,
    /// True while the events of a run are under way. At other times requests wait.
    pub(super) takes_requests: bool,
    /// Responses to the last round of questions for the membership updates that a node still spreads.
    pub(super) backlogs: BTreeMap<String, u64>,
    /// Start of the run's first event.
    pub(super) run_start: Option<Instant>,
    pub(super) restarts: Restarts,
    /// True once the program of a node of the present cluster has failed.
    pub(super) has_failed_program: bool,
}

impl<B: Backend> Conductor<B> {
    /// Starts to listen for nodes.
    ///
    /// # Errors
    /// [`ExperimentError::Listen`]. The backend has then removed everything that was made.
    pub async fn new(
        backend: B,
        plan: Plan,
        options: Options,
        store: Store,
        display: Display,
    ) -> Result<Self, ExperimentError> {
        Self::with_sweep(backend, Sweep::of(plan), options, store, display).await
    }

    /// Same as [`Self::new`], for some or all runs of an extended plan.
    pub(crate) async fn with_sweep(
        mut backend: B,
        mut sweep: Sweep,
        options: Options,
        store: Store,
        display: Display,
    ) -> Result<Self, ExperimentError> {
        let roster = Roster::default();
        let addr = backend.control_addr();
        let collector = match Collector::listen_with(addr, roster.clone(), sweep.token.clone()).await {
            Ok(collector) => collector,
            Err(source) => {
                backend.stop_all().await?;
                return Err(ExperimentError::Listen { addr, source });
            }
        };
        Ok(Self {
            backend,
            seed: sweep.plan.plan.seed,
            setting: String::new(),
            network: sweep.network.take(),
            sweep,
            options,
            collector,
            roster,
            fleet: Fleet::default(),
            knowledge: Knowledge::default(),
            store,
            display,
            views: BTreeMap::new(),
            view_lists: BTreeMap::new(),
            collecting: BTreeSet::new(),
            clocks: BTreeMap::new(),
            closed_at_ns: BTreeMap::new(),
            peer_warnings: 0,
            run: None,
            burst_ns: None,
            strikes: Vec::new(),
            all_strikes: Vec::new(),
            requests: BTreeMap::new(),
            takes_requests: false,
            backlogs: BTreeMap::new(),
            run_start: None,
            restarts: Restarts::default(),
            has_failed_program: false,
        })
    }

    /// Returns the address at which the nodes reach the master.
    #[must_use]
    pub fn control_addr(&self) -> SocketAddr {
        self.collector.addr()
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.extended().plan
    }

    pub(super) fn extended(&self) -> &ExtendedPlan {
        &self.sweep.plan
    }

    /// Returns the program that the present cluster runs instead of Hearsay.
    pub(super) fn program(&self) -> Option<&[String]> {
        self.extended().program(&self.setting)
    }

    /// Adds the cause of a node's end to the error, if the backend knows it.
    pub(super) async fn with_cause(&mut self, error: ExperimentError) -> ExperimentError {
        match error {
            ExperimentError::Vanished { name, reason } => {
                let ended = self.backend.ended().await.into_iter().find(|(ended, _)| *ended == name);
                ExperimentError::Vanished { name, reason: ended.map_or(reason, |(_, cause)| cause) }
            }
            other => other,
        }
    }

    /// Saves the records after an error or an interrupt. Collects once more, within a few seconds, and records that
    /// the run is not complete.
    pub async fn break_off(&mut self) {
        if self.run.take().is_none() {
            let _ = self.store.flush();
            return;
        }
        let limit = Instant::now() + Duration::from_secs(3);
        // A node that is gone must not prevent the collection from the others.
        for node in self.fleet.iter_mut() {
            node.lost_since = None;
        }
        let names = owned(&self.fleet.names(|node| node.is_living() && node.link.is_some()));
        self.collect_within(&names, limit).await.unwrap_or_else(|error| tracing::warn!("the last collection: {error}"));
        let end = self.store.tell(RecordBody::RunEnded { complete: false }).and_then(|()| self.store.flush());
        if let Err(error) = end {
            self.display.warn(&error.to_string());
        }
    }

    /// Stops all nodes and removes everything that was made for them.
    ///
    /// # Errors
    /// [`BackendError`]: something may be left. The records are safe in any case.
    pub async fn shut_down(&mut self) -> Result<(), BackendError> {
        let _ = self.store.flush();
        self.display.phase("stopping all nodes", 1);
        self.stop_nodes().await;
        let result = self.backend.stop_all().await;
        self.display.finish();
        result
    }

    /// Orders all nodes to stop, and waits a moment for the ends of their connections.
    pub(super) async fn stop_nodes(&mut self) {
        for node in self.fleet.iter() {
            if let Some(link) = &node.link {
                let _ = link.send(Order::Stop);
            }
        }
        let limit = Instant::now() + Duration::from_secs(2);
        while self.fleet.iter().any(|node| node.link.is_some()) && Instant::now() < limit {
            let Ok(notice) = tokio::time::timeout_at(limit, self.collector.next()).await else { break };
            if let Notice::Closed { name, link, .. } = notice {
                self.take_closed(&name, link);
            }
        }
    }

    // ---- orders ----

    /// Sends an order. Returns false if the node is not connected.
    pub(super) fn order(&self, name: &str, order: Order) -> bool {
        let link = self.fleet.get(name).and_then(|node| node.link.as_ref());
        link.is_some_and(|link| link.send(order).is_ok())
    }

    /// Same as [`Self::order`], for a further order. It is an error if the node's program is too old for it.
    pub(super) fn order_detailed(&self, name: &str, order: DetailedOrder) -> Result<bool, BackendError> {
        let Some(link) = self.fleet.get(name).and_then(|node| node.link.as_ref()) else { return Ok(false) };
        if link.understands(&order) {
            return Ok(link.send_detailed(order));
        }
        let (what, remedy) = match order {
            DetailedOrder::Extended(_) => {
                ("a loss in bursts", "let the network lose the datagrams, with place = \"network\"")
            }
            DetailedOrder::StartFault { .. } => {
                ("this fault", "let the network carry it out, with place = \"network\"")
            }
            _ => ("application traffic", "use the hearsay-node of this version"),
        };
        Err(BackendError::new(format!("order {what} at {name}"), format!("its program has none: {remedy}")))
    }

    /// Collects the records of `names`.
    pub(super) async fn collect(&mut self, names: &[String]) -> Result<(), ExperimentError> {
        self.collect_within(names, Instant::now() + COLLECT_LIMIT).await?;
        self.store.flush()?;
        Ok(())
    }

    async fn collect_within(&mut self, names: &[String], limit: Instant) -> Result<(), ExperimentError> {
        self.collecting = names.iter().cloned().collect();
        for name in names {
            self.order_collect(name);
        }
        while !self.collecting.is_empty() && Instant::now() < limit {
            self.pump(limit).await?;
        }
        let late: Vec<String> = std::mem::take(&mut self.collecting).into_iter().collect();
        if !late.is_empty() {
            let late: Vec<&str> = late.iter().map(String::as_str).collect();
            let names = super::convergence::list(&late);
            self.warn(format!("these nodes did not send all their records in time: {names}"))?;
        }
        Ok(())
    }

    fn order_collect(&self, name: &str) {
        // A node that is not connected now gets the order when it returns (see `take_hello`).
        self.order(name, Order::Collect { acknowledged: self.store.next(name) });
    }

    /// Waits until `names` have carried out all their orders. A node answers only after them.
    pub(super) async fn barrier(&mut self, names: &[String]) -> Result<(), ExperimentError> {
        for name in names {
            self.views.remove(name);
            self.order(name, Order::View { list: false });
        }
        let limit = Instant::now() + Duration::from_secs(2);
        while Instant::now() < limit && !names.iter().all(|name| self.views.contains_key(name)) {
            self.pump(limit).await?;
        }
        Ok(())
    }

    // ---- reports ----

    /// Handles the next notice. Returns without one at `until`.
    pub(super) async fn pump(&mut self, until: Instant) -> Result<(), ExperimentError> {
        // While a node is missing, its time limit is checked even if nothing else happens.
        let living = self.fleet.iter().filter(|node| node.is_living());
        let lost = living.filter_map(|node| node.lost_since).min();
        let target = lost.map_or(until, |since| until.min(since + self.options.reconnect_limit));
        if lost.is_some() && target <= Instant::now() {
            self.check_lost()?;
        }
        match tokio::time::timeout_at(target, self.collector.next_any()).await {
            Ok(notice) => self.take(notice)?,
            Err(_) if lost.is_some() => self.check_lost()?,
            Err(_) => {}
        }
        self.display.table(&self.fleet);
        Ok(())
    }

    /// Handles the notices that have arrived already.
    pub(super) fn drain(&mut self) -> Result<(), ExperimentError> {
        while let Some(notice) = self.collector.try_next_any() {
            self.take(notice)?;
        }
        self.display.table(&self.fleet);
        Ok(())
    }

    fn check_lost(&self) -> Result<(), ExperimentError> {
        let limit = self.options.reconnect_limit;
        let gone = |since: Instant| since.elapsed() >= limit;
        match self.fleet.iter().find(|node| node.is_living() && node.lost_since.is_some_and(gone)) {
            Some(node) => Err(ExperimentError::Vanished {
                name: node.name.clone(),
                reason: format!("its connection to the master ended and did not come back within {limit:?}"),
            }),
            None => Ok(()),
        }
    }

    fn take(&mut self, notice: AnyNotice) -> Result<(), ExperimentError> {
        match notice {
            Any::Basic(notice) => return self.take_basic(notice),
            Any::Extended((name, ExtendedReport::Backlog { updates })) => drop(self.backlogs.insert(name, updates)),
            Any::Extended((name, ExtendedReport::Request { outage })) => return self.take_request(name, outage),
            _ => {}
        }
        Ok(())
    }

    fn take_basic(&mut self, notice: Notice) -> Result<(), ExperimentError> {
        match notice {
            Notice::Hello { name, boot_id, life, link } => self.take_hello(&name, boot_id, life, link),
            Notice::Report { name, link, at_ns, report } => {
                let current = self.fleet.get(&name).and_then(|node| node.link.as_ref()).map(Link::id);
                // Reports of an old connection are ignored, because the node sends them again over the new one.
                if current == Some(link) { self.take_report(name, at_ns, report) } else { Ok(()) }
            }
            Notice::Closed { name, link, at_ns } => {
                self.closed_at_ns.insert(name.clone(), at_ns);
                self.take_closed(&name, link);
                Ok(())
            }
            Notice::Refused { peer, name, reason } => {
                let who = name.map_or_else(|| peer.to_string(), |name| format!("{name} ({peer})"));
                self.warn_peer(format!("control connection of {who} refused: {reason}"))
            }
        }
    }

    fn take_hello(&mut self, name: &str, boot_id: String, life: u64, link: Link) -> Result<(), ExperimentError> {
        let Some(node) = self.fleet.get_mut(name) else { return Ok(()) };
        // A node that left or was killed must not connect. Dropping the link closes the connection.
        if !node.is_living() {
            return Ok(());
        }
        let same_clock = clock_sync::same_clock(&boot_id);
        let known = node.life.replace(life);
        node.boot_id = boot_id;
        node.link = Some(link);
        node.lost_since = None;
        let addr = node.addr;
        if known == Some(life) {
            if self.collecting.contains(name) {
                self.order_collect(name);
            }
            return Ok(());
        }
        self.store.restart(name);
        self.knowledge.forget_node(name);
        self.knowledge.forget_member(addr);
        self.store.tell(RecordBody::NodeAdded { name: name.to_owned(), addr })?;
        if same_clock {
            self.tell_offset(name, Offset::default())?;
        }
        if known.is_some() {
            self.warn(format!(
                "{name} was restarted, but not by the master: the records that it had not sent are lost"
            ))?;
            if let Some(node) = self.fleet.get_mut(name) {
                node.state = State::Starting;
            }
            self.join_ready();
        }
        Ok(())
    }

    fn take_report(&mut self, name: String, at_ns: u64, report: Report) -> Result<(), ExperimentError> {
        match report {
            Report::Record { record } => {
                // A repeated record is ignored. Repeating a receipt would be harmless, but old member states would
                // replace new ones.
                if record.number >= self.store.next(&name) {
                    self.knowledge.learn(&name, &record);
                    self.store.node_record(&name, record)?;
                }
            }
            Report::Collected { next } => {
                let stored = self.store.next(&name);
                if next > stored {
                    self.warn(format!("{name} reports {next} records, but {stored} arrived"))?;
                }
                self.collecting.remove(&name);
                // A node that leaves sends its last records by itself, and ends when they are acknowledged.
                if self.fleet.get(&name).is_some_and(|node| node.state == State::Left) {
                    self.order_collect(&name);
                }
            }
            Report::View { alive, members } => {
                if !members.is_empty() {
                    self.view_lists.insert(name.clone(), members);
                }
                self.views.insert(name, alive);
            }
            Report::Clock { sent_ns, clock_ns } => {
                let exchange = Exchange { sent_ns, remote_ns: clock_ns, received_ns: at_ns };
                let exchanges = self.clocks.entry(name).or_default();
                if exchanges.len() < EXCHANGES {
                    exchanges.push(exchange);
                }
            }
            // The adapter of a program has no other reason to refuse than its failure. The first one ends the run.
            Report::Refused { reason } if self.program().is_some() => {
                tracing::error!(name, reason, "the program failed");
                if !std::mem::replace(&mut self.has_failed_program, true) {
                    return Err(BackendError::new(&name, format!("{reason} (see nodes/{name}.log)")).into());
                }
            }
            Report::Refused { reason } => self.warn(format!("{name} refused an order: {reason}"))?,
            // The collector allows these only at the beginning.
            Report::Hello { .. } | Report::Proof { .. } => {}
        }
        Ok(())
    }

    fn take_closed(&mut self, name: &str, link: u64) {
        let Some(node) = self.fleet.get_mut(name) else { return };
        if node.link.as_ref().map(Link::id) == Some(link) {
            node.link = None;
            if node.is_living() {
                node.lost_since = Some(Instant::now());
            }
        }
    }

    // ---- clocks ----

    /// Estimates the clocks of the nodes that run under another kernel than the master.
    pub(super) async fn sync_clocks(&mut self) -> Result<(), ExperimentError> {
        let names = owned(&self.fleet.names(|node| node.is_living() && !clock_sync::same_clock(&node.boot_id)));
        for name in names {
            self.clocks.remove(&name);
            let limit = Instant::now() + Duration::from_secs(5);
            for done in 1..=EXCHANGES {
                self.order(&name, Order::ReadClock { sent_ns: clock::now_ns() });
                while self.clocks.get(&name).map_or(0, Vec::len) < done && Instant::now() < limit {
                    self.pump(limit).await?;
                }
            }
            match clock_sync::estimate(&self.clocks.remove(&name).unwrap_or_default()) {
                Some(offset) => self.tell_offset(&name, offset)?,
                None => self.warn(format!("{name} did not answer with its clock: its stamps cannot be compared"))?,
            }
        }
        Ok(())
    }

    fn tell_offset(&mut self, name: &str, offset: Offset) -> Result<(), StoreError> {
        let Offset { offset_ns, error_ns } = offset;
        self.store.tell(RecordBody::ClockOffset { name: name.to_owned(), offset_ns, error_ns })
    }

    // ---- warnings ----

    /// Writes a warning to the screen and to the log.
    pub(super) fn warn(&mut self, text: String) -> Result<(), ExperimentError> {
        self.display.warn(&text);
        self.store.tell(RecordBody::Warning { text })?;
        Ok(())
    }

    /// Same as [`Self::warn`], for events that any stranger can cause. After many warnings the rest are only
    /// counted.
    pub(super) fn warn_peer(&mut self, text: String) -> Result<(), ExperimentError> {
        self.peer_warnings = self.peer_warnings.saturating_add(1);
        match self.peer_warnings {
            1..PEER_WARNINGS_MAX => self.warn(text),
            PEER_WARNINGS_MAX => self.warn(format!("{text}; further warnings of this kind are omitted")),
            _ => Ok(()),
        }
    }
}

/// Copies names, so that the borrow of the fleet ends.
pub(super) fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
