//! The host's side of the control plane: it accepts orders, starts their runners, detects how they end, and reports to
//! the server.
//!
//! An agent and the simulator drive the same [`Host`]. Its files and processes are behind [`System`].

mod orders;
mod system;

pub use orders::{Folder, Orders, without_code};
pub use system::System;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tracing::{info, warn};

use crate::model::options::Work;
use crate::model::step::Step;
use crate::session::{FromHost, Hello, Log, LogSaved, Order, Outcome, TaskResult, ToHost, VERSION, Welcome};

/// The maximum number of log bytes in one message.
const LOG_CHUNK_BYTES_MAX: u64 = 32 << 10;

/// The interval at which the host sends its facts to the server.
pub const FACTS: Duration = Duration::from_secs(60);

/// The orders of this host, and its session with the server.
///
/// # How to drive it
/// Call [`connect`](Self::connect) when a session begins, and [`handle`](Self::handle) with each message from the
/// server, in the order of arrival. Call [`work`](Self::work) after that, and whenever a [running](Self::running) order
/// may have written output or ended. Then send all messages that [`poll_message`](Self::poll_message) returns.
#[derive(Debug)]
pub struct Host<S: System> {
    orders: Orders<S>,
    /// The state of each open order, by order number.
    tasks: BTreeMap<u64, OpenOrder<S>>,
    session: Option<ServerSession>,
    /// Messages that wait to be sent to the server. The queue stays short, because each result is queued once, and logs
    /// only up to the session's window.
    messages: VecDeque<FromHost>,
    /// The order whose log was sent last. Sending resumes with the next order, so that no log holds up the others.
    last_log_order: u64,
    /// True if a step of an update has ended since the last call of `take_ended_update`.
    has_ended_update: bool,
}

/// The state of the present connection to the server.
#[derive(Debug, Default)]
struct ServerSession {
    /// The maximum number of log bytes that may be sent but not yet acknowledged. It is `None` until the server's
    /// `Welcome` arrives.
    log_window: Option<u64>,
    /// The time at which the facts were last sent at their regular interval.
    facts_sent_at: Option<Duration>,
}

/// An order that the host keeps until the server tells it to forget the order.
#[derive(Debug)]
struct OpenOrder<S: System> {
    state: OrderState<S>,
    is_exclusive: bool,
    /// True for a step that may change the facts: a step of an update or of a service's operation, or a search for
    /// patches or drift.
    is_update: bool,
    /// The offset up to which the log has been sent in this session.
    sent_offset: u64,
    /// The offset up to which the server has saved the log.
    saved_offset: u64,
}

impl<S: System> OpenOrder<S> {
    fn new(state: OrderState<S>, order: Option<&Order>) -> Self {
        let work = order.and_then(|order| Work::from_json(&order.action).ok());
        let step = work.as_ref().and_then(|work| work.action.step());
        let is_update =
            step.is_some_and(|step| step.is_update() || matches!(step, Step::Scan(_) | Step::CheckDrift {}));
        Self {
            state,
            is_exclusive: order.is_some_and(|order| order.exclusive),
            is_update,
            sent_offset: 0,
            saved_offset: 0,
        }
    }
}

/// The progress of an order on this host.
#[derive(Debug)]
enum OrderState<S: System> {
    /// The order has no runner yet. The open file holds the order's lock.
    Waiting(S::File),
    /// A runner holds the order's lock, or held it at the last check. The value is `None` if this agent has no handle
    /// for the runner, as when an earlier agent started it.
    Running(Option<S::Runner>),
    Ended(TaskResult),
}

impl<S: System> Host<S> {
    /// Opens the orders in the agent's data folder. They all count as running until `work` has examined them.
    pub fn open(system: S, data: &Path) -> io::Result<Self> {
        let (orders, open) = Orders::open(system, data)?;
        let load_task = |number| {
            let order = orders.folder(number).read_order().ok();
            (number, OpenOrder::new(OrderState::Running(None), order.as_ref()))
        };
        let tasks = open.into_iter().map(load_task).collect();
        Ok(Self {
            orders,
            tasks,
            session: None,
            messages: VecDeque::new(),
            last_log_order: 0,
            has_ended_update: false,
        })
    }

    /// Begins a session, whose first message is a `Hello`. `gossip_address` is the host's address in the gossip
    /// network.
    pub fn connect(&mut self, gossip_address: String) {
        let hello = Hello {
            version: VERSION,
            last_order: self.orders.last(),
            open_orders: self.tasks.keys().copied().collect(),
            gossip_address,
        };
        self.messages = [FromHost::Hello(hello)].into();
        self.session = Some(ServerSession::default());
    }

    /// Returns the next message for the server.
    pub fn poll_message(&mut self) -> Option<FromHost> {
        self.messages.pop_front()
    }

    /// Handles a message from the server.
    pub fn handle(&mut self, message: ToHost) {
        match message {
            ToHost::Welcome(welcome) => self.on_welcome(&welcome),
            ToHost::Order(order) => self.on_order(&order),
            ToHost::Cancel(number) => self.cancel(number),
            ToHost::LogSaved(LogSaved { order, offset }) => {
                if let Some(task) = self.tasks.get_mut(&order) {
                    task.saved_offset = offset;
                }
            }
            ToHost::Forget(number) => self.on_forget(number),
        }
    }

    /// Completes the start of a session: resumes each log where the server's copy ends, and sends all results again.
    fn on_welcome(&mut self, welcome: &Welcome) {
        let Some(session) = &mut self.session else { return };
        session.log_window = Some(welcome.log_window.into());

        // The facts go before the results, because the server must know the components when an update ends.
        if self
            .tasks
            .values()
            .any(|task| task.is_update && matches!(task.state, OrderState::Ended(_)))
        {
            self.tell_facts();
        }

        for (&number, task) in &mut self.tasks {
            let log = welcome.logs.iter().find(|log| log.order == number);
            task.saved_offset = log.map_or(0, |log| log.offset);
            task.sent_offset = task.saved_offset;
            if let OrderState::Ended(result) = &task.state {
                self.messages.push_back(FromHost::Result(result.clone()));
            }
        }
    }

    /// Saves and acknowledges a new order, or refuses it if it cannot be saved. Ignores an order whose number is not
    /// new.
    fn on_order(&mut self, order: &Order) {
        let number = order.number;
        if number <= self.orders.last() {
            return;
        }

        match self.orders.accept(order) {
            Ok(file) => {
                info!(order = number, "accepted");
                self.tasks
                    .insert(number, OpenOrder::new(OrderState::Waiting(file), Some(order)));
                // An empty first log message tells the server that the order has arrived.
                self.send(FromHost::Log(Log { order: number, offset: 0, data: Vec::new() }));
            }
            Err(error) => {
                let reason = format!("cannot save the order: {error}");
                warn!(order = number, "{reason}");
                // The result has no exit code and no log.
                self.send(FromHost::Result(without_code(number, Outcome::Refused, &reason, 0)));
            }
        }
    }

    /// Cancels an order and wakes its runner. A runner also checks for a cancellation before it starts the command.
    fn cancel(&self, number: u64) {
        if self.tasks.contains_key(&number)
            && let Err(error) = self.orders.folder(number).cancel()
        {
            warn!(order = number, "cannot cancel: {error}");
        }
    }

    /// Cancels all orders. The agent calls this when the server has removed the host.
    pub fn cancel_all(&self) {
        self.tasks.keys().for_each(|&number| self.cancel(number));
    }

    /// Deletes an order whose result and log the server has saved. Ignores an order that has not ended.
    fn on_forget(&mut self, number: u64) {
        if !matches!(
            self.tasks.get(&number),
            Some(OpenOrder { state: OrderState::Ended(_), .. })
        ) {
            return;
        }

        self.tasks.remove(&number);
        if let Err(error) = self.orders.forget(number) {
            warn!(order = number, "cannot delete the order: {error}");
        }
    }

    /// Returns whether any order has not yet ended, so that output or a result may appear at any time.
    pub fn is_busy(&self) -> bool {
        self.tasks
            .values()
            .any(|task| !matches!(task.state, OrderState::Ended(_)))
    }

    /// Returns whether a step of an update is running. Steps of a service's operation and searches for patches count
    /// too.
    pub fn is_updating(&self) -> bool {
        self.tasks
            .values()
            .any(|task| task.is_update && matches!(task.state, OrderState::Running(_)))
    }

    /// Returns whether a step of an update has ended since the last call. The same steps count as for `is_updating`.
    pub fn take_ended_update(&mut self) -> bool {
        std::mem::take(&mut self.has_ended_update)
    }

    /// Sends the facts now, if the server has welcomed the session.
    pub fn tell_facts(&mut self) {
        if let Some(ServerSession { log_window: Some(_), .. }) = self.session {
            self.messages
                .push_back(FromHost::Facts(self.orders.system.facts(self.orders.path())));
        }
    }

    /// Returns the folders of the orders that have started and not ended.
    pub fn running(&self) -> impl Iterator<Item = PathBuf> {
        let running = self
            .tasks
            .iter()
            .filter(|(_, task)| matches!(task.state, OrderState::Running(_)));
        running.map(|(&number, _)| self.orders.folder(number).path().to_owned())
    }

    /// Detects orders that have ended, starts the waiting orders that may start, and queues logs and facts for the
    /// server.
    pub fn work(&mut self, now: Duration) {
        let numbers: Vec<u64> = self.tasks.keys().copied().collect();
        for &number in &numbers {
            if let Some(result) = self.poll_result(number) {
                self.end_order(number, result);
            }
        }

        for &number in &numbers {
            self.start_if_allowed(number);
        }

        self.send_logs();
        self.send_facts_if_due(now);
    }

    /// Returns the result of an order if its runner has just ended.
    fn poll_result(&mut self, number: u64) -> Option<TaskResult> {
        let Some(OpenOrder { state: OrderState::Running(runner), .. }) = self.tasks.get_mut(&number) else {
            return None;
        };
        let folder = self.orders.folder(number);

        // The lock is checked before the result is read, because the runner may end between the two checks.
        let found = folder.is_locked().and_then(|is_locked| {
            if is_locked {
                Ok(None)
            } else if runner.is_none()
                && let Some(second) = self.orders.system.resume_after_reboot(folder.path())?
            {
                *runner = Some(second);
                Ok(None)
            } else {
                determine_result(&self.orders.system, &folder, number)
            }
        });

        let result = found.unwrap_or_else(|error| {
            let reason = format!("cannot read the files of the order: {error}");
            warn!(order = number, "{reason}");
            // Missing or damaged files stay that way, so the order fails. Any other error may be temporary, as when too
            // many files are open.
            let is_permanent = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData);
            is_permanent.then(|| without_code(number, Outcome::Failed, &reason, 0))
        })?;

        if let Some(runner) = runner {
            self.orders.system.reap(runner);
        }
        Some(result)
    }

    /// Marks an order as ended, and sends its result.
    fn end_order(&mut self, number: u64, result: TaskResult) {
        info!(order = number, outcome = ?result.outcome, reason = result.reason, "ended");

        if let Some(task) = self.tasks.get_mut(&number) {
            task.state = OrderState::Ended(result.clone());
            // The facts go before the result, because the server must know the components when the update ends.
            if task.is_update {
                self.has_ended_update = true;
                self.tell_facts();
            }
        }

        self.send(FromHost::Result(result));
    }

    /// Starts the runner of a waiting order, unless the order is exclusive and another exclusive order is running.
    fn start_if_allowed(&mut self, number: u64) {
        let Some(OpenOrder { state: OrderState::Waiting(_), is_exclusive, .. }) = self.tasks.get(&number) else {
            return;
        };
        let folder = self.orders.folder(number);

        let is_running = |task: &OpenOrder<S>| task.is_exclusive && matches!(task.state, OrderState::Running(_));
        // A cancelled order need not wait, because its runner ends at once.
        if *is_exclusive && self.tasks.values().any(is_running) && !folder.is_cancelled() {
            return;
        }

        let Some(task) = self.tasks.get_mut(&number) else {
            return;
        };
        if let OrderState::Waiting(file) = std::mem::replace(&mut task.state, OrderState::Running(None)) {
            match self.orders.system.start_runner(folder.path(), file) {
                Ok(runner) => task.state = OrderState::Running(Some(runner)),
                // Nothing holds the lock now, so the next check ends the order as interrupted.
                Err(error) => warn!(order = number, "cannot start the runner: {error}"),
            }
        }
    }

    /// Sends the logs in turn, one part of each at a time, until the window is full or no log has anything new.
    fn send_logs(&mut self) {
        let Some(ServerSession { log_window: Some(window), .. }) = self.session else {
            return;
        };
        let bytes_in_flight = |tasks: &BTreeMap<u64, OpenOrder<S>>| -> u64 {
            tasks
                .values()
                .map(|task| task.sent_offset.saturating_sub(task.saved_offset))
                .sum()
        };

        // `idle` counts the consecutive orders that had nothing to send.
        let mut idle = 0;
        while idle < self.tasks.len() {
            let room = window
                .saturating_sub(bytes_in_flight(&self.tasks))
                .min(LOG_CHUNK_BYTES_MAX);
            let next = self.tasks.range(self.last_log_order + 1..).chain(&self.tasks).next();
            let Some(number) = next.map(|(&number, _)| number).filter(|_| room > 0) else {
                return;
            };
            self.last_log_order = number;

            let Some(task) = self.tasks.get_mut(&number) else {
                return;
            };
            match next_log_chunk(
                &self.orders.system,
                self.orders.folder(number).path(),
                number,
                task,
                room,
            ) {
                Some(log) => {
                    task.sent_offset = log.offset + log.data.len() as u64;
                    self.messages.push_back(FromHost::Log(log));
                    idle = 0;
                }
                None => idle += 1,
            }
        }
    }

    /// Sends the facts at the start of a session, and then at the interval `FACTS`.
    fn send_facts_if_due(&mut self, now: Duration) {
        if let Some(ServerSession { log_window: Some(_), facts_sent_at }) = &mut self.session
            && facts_sent_at.is_none_or(|at| now >= at + FACTS)
        {
            *facts_sent_at = Some(now);
            self.tell_facts();
        }
    }

    /// Queues a message if the server has welcomed the session, and drops it otherwise. Nothing is lost, because each
    /// session begins by sending everything that still matters.
    fn send(&mut self, message: FromHost) {
        if let Some(ServerSession { log_window: Some(_), .. }) = &self.session {
            self.messages.push_back(message);
        }
    }
}

/// Returns the result of an order whose runner is gone, or `None` if the order cannot end yet.
///
/// If no result was saved, the runner has died, and the processes that it left behind are killed first. If it died
/// because the order was to reboot the machine, the order ends after the reboot.
fn determine_result<S: System>(system: &S, folder: &Folder<'_, S>, number: u64) -> io::Result<Option<TaskResult>> {
    if let Some(result) = folder.read_result()? {
        return Ok(Some(result));
    }

    // `None` means that the order has not asked for a reboot, and `Some(false)` that the reboot is still to come.
    match system.has_restarted(folder.path())? {
        Some(true) => {
            let result = without_code(number, Outcome::Successful, "", system.log_length(folder.path())?);
            return save_result(folder, result);
        }
        Some(false) if !folder.is_cancelled() => return Ok(None),
        _ => {}
    }

    // If there were processes to kill, the order ends at a later check, which finds none.
    if system.kill_left(folder.path())? {
        return Ok(None);
    }

    // Undo what the dead runner has left half done.
    let undone = system.undo(folder.path());
    let reason = undone.map_or_else(
        |error| format!("interrupted, and {error:#}"),
        |()| "interrupted".to_owned(),
    );
    let result = without_code(number, Outcome::Failed, &reason, system.log_length(folder.path())?);
    save_result(folder, result)
}

/// Saves and returns a result that the agent has determined itself, because the runner left none.
fn save_result<S: System>(folder: &Folder<'_, S>, result: TaskResult) -> io::Result<Option<TaskResult>> {
    match folder.write_result(&result) {
        // A full disk is tolerated, because a power failure may have lost the space that was reserved for the result.
        // The next agent reaches the same outcome without the file.
        Err(error) if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Err(error),
        _ => Ok(Some(result)),
    }
}

/// Returns the next unsent part of an order's log, with at most `max` bytes, or `None` if there is nothing to send.
fn next_log_chunk<S: System>(system: &S, folder: &Path, order: u64, task: &OpenOrder<S>, max: u64) -> Option<Log> {
    let end = match &task.state {
        OrderState::Waiting(_) => return None,
        OrderState::Running(_) => None,
        OrderState::Ended(result) if result.log_bytes <= task.sent_offset => return None,
        OrderState::Ended(result) => Some(result.log_bytes),
    };

    match system.read_log(folder, task.sent_offset, max) {
        Ok(Some((offset, data))) => Some(Log { order, offset, data }),
        // If the disk had no room for the end of the log, an empty part at the final offset reports the gap.
        Ok(None) => end.map(|offset| Log { order, offset, data: Vec::new() }),
        Err(error) => {
            warn!(order, "cannot read the log: {error}");
            None
        }
    }
}
