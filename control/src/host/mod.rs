//! What a host does with its orders: it accepts them, starts their runners, notices how they end, and tells the server.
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

/// Most bytes of a log in one message.
const CHUNK: u64 = 32 << 10;

/// Time between two messages with facts.
pub const FACTS: Duration = Duration::from_secs(60);

/// The orders of this host, and its session with the server.
///
/// # How to drive it
/// Call [`connect`](Self::connect) when a session begins, and [`handle`](Self::handle) with all that the server says, in its order. Call
/// [`work`](Self::work) after that, and whenever a [running](Self::running) order may have written or ended. Then send
/// all messages that [`poll_message`](Self::poll_message) returns.
#[derive(Debug)]
pub struct Host<S: System> {
    orders: Orders<S>,
    tasks: BTreeMap<u64, Task<S>>,
    session: Option<Session>,
    /// Messages for the server. There are few: each result once, and logs up to the window.
    messages: VecDeque<FromHost>,
    /// The order whose log was sent last. The next one follows, so no log holds up the others.
    last_log: u64,
    /// True if a step of an update has ended since somebody asked.
    has_ended_update: bool,
}

#[derive(Debug, Default)]
struct Session {
    /// Most bytes of logs that may be on their way. Unknown until the server's `Welcome`.
    window: Option<u64>,
    /// Time of the last facts.
    facts_at: Option<Duration>,
}

/// An order that the server has not forgotten yet.
#[derive(Debug)]
struct Task<S: System> {
    state: State<S>,
    is_exclusive: bool,
    /// True for a step of an update, which may change the facts.
    is_update: bool,
    /// Length of the log that was sent in this session.
    sent: u64,
    /// Length of the log that is safe at the server.
    saved: u64,
}

impl<S: System> Task<S> {
    fn new(state: State<S>, order: Option<&Order>) -> Self {
        let work = order.and_then(|order| Work::from_json(&order.action).ok());
        let step = work.and_then(|work| work.action.view().into_step());
        let is_update = step.is_some_and(|step| step.is_update() || matches!(step, Step::Scan(_)));
        Self { state, is_exclusive: order.is_some_and(|order| order.exclusive), is_update, sent: 0, saved: 0 }
    }
}

#[derive(Debug)]
enum State<S: System> {
    /// It has no runner yet. The file holds the lock.
    Waiting(S::File),
    /// A runner has the lock, or had it at the last look. An agent before this one may have started it.
    Running(Option<S::Runner>),
    Ended(TaskResult),
}

impl<S: System> Host<S> {
    /// Opens the orders in the agent's folder.
    pub fn open(system: S, data: &Path) -> io::Result<Self> {
        let (orders, open) = Orders::open(system, data)?;
        let task = |number| (number, Task::new(State::Running(None), orders.folder(number).read_order().ok().as_ref()));
        let tasks = open.into_iter().map(task).collect();
        Ok(Self { orders, tasks, session: None, messages: VecDeque::new(), last_log: 0, has_ended_update: false })
    }

    /// Begins a session. Its first message is a Hello. The host is at this address in the gossip network.
    pub fn connect(&mut self, gossip_address: String) {
        let hello = Hello {
            version: VERSION,
            last_order: self.orders.last(),
            open_orders: self.tasks.keys().copied().collect(),
            gossip_address,
        };
        self.messages = [FromHost::Hello(hello)].into();
        self.session = Some(Session::default());
    }

    /// Returns the next message for the server.
    pub fn poll_message(&mut self) -> Option<FromHost> {
        self.messages.pop_front()
    }

    /// Carries out what the server says.
    pub fn handle(&mut self, message: ToHost) {
        match message {
            ToHost::Welcome(welcome) => self.on_welcome(&welcome),
            ToHost::Order(order) => self.on_order(&order),
            ToHost::Cancel(number) => self.cancel(number),
            ToHost::LogSaved(LogSaved { order, offset }) => {
                if let Some(task) = self.tasks.get_mut(&order) {
                    task.saved = offset;
                }
            }
            ToHost::Forget(number) => self.on_forget(number),
        }
    }

    fn on_welcome(&mut self, welcome: &Welcome) {
        let Some(session) = &mut self.session else { return };
        session.window = Some(welcome.log_window.into());
        if self.tasks.values().any(|task| task.is_update && matches!(task.state, State::Ended(_))) {
            self.tell_facts();
        }
        for (&number, task) in &mut self.tasks {
            let log = welcome.logs.iter().find(|log| log.order == number);
            task.saved = log.map_or(0, |log| log.offset);
            task.sent = task.saved;
            if let State::Ended(result) = &task.state {
                self.messages.push_back(FromHost::Result(result.clone()));
            }
        }
    }

    fn on_order(&mut self, order: &Order) {
        let number = order.number;
        if number <= self.orders.last() {
            return;
        }
        match self.orders.accept(order) {
            Ok(file) => {
                info!(order = number, "accepted");
                self.tasks.insert(number, Task::new(State::Waiting(file), Some(order)));
                self.send(FromHost::Log(Log { order: number, offset: 0, data: Vec::new() }));
            }
            Err(error) => {
                let reason = format!("cannot save the order: {error}");
                warn!(order = number, "{reason}");
                self.send(FromHost::Result(without_code(number, Outcome::Refused, &reason, 0)));
            }
        }
    }

    /// Cancels an order. Its runner is woken, and also looks before it starts the command.
    fn cancel(&self, number: u64) {
        if self.tasks.contains_key(&number)
            && let Err(error) = self.orders.folder(number).cancel()
        {
            warn!(order = number, "cannot cancel: {error}");
        }
    }

    /// Cancels all orders: their server gave up this host.
    pub fn cancel_all(&self) {
        self.tasks.keys().for_each(|&number| self.cancel(number));
    }

    fn on_forget(&mut self, number: u64) {
        if !matches!(self.tasks.get(&number), Some(Task { state: State::Ended(_), .. })) {
            return;
        }
        self.tasks.remove(&number);
        if let Err(error) = self.orders.forget(number) {
            warn!(order = number, "cannot delete the order: {error}");
        }
    }

    /// Returns whether a command may write or end at any time.
    pub fn is_busy(&self) -> bool {
        self.tasks.values().any(|task| !matches!(task.state, State::Ended(_)))
    }

    /// Returns whether a step of an update is running.
    pub fn is_updating(&self) -> bool {
        self.tasks.values().any(|task| task.is_update && matches!(task.state, State::Running(_)))
    }

    /// Returns whether a step of an update has ended since the last call.
    pub fn take_ended_update(&mut self) -> bool {
        std::mem::take(&mut self.has_ended_update)
    }

    /// Sends the facts now, if there is a session.
    pub fn tell_facts(&mut self) {
        if let Some(Session { window: Some(_), .. }) = self.session {
            self.messages.push_back(FromHost::Facts(self.orders.system.facts(self.orders.path())));
        }
    }

    /// Returns the folders of the orders that have started and not ended.
    pub fn running(&self) -> impl Iterator<Item = PathBuf> {
        let running = self.tasks.iter().filter(|(_, task)| matches!(task.state, State::Running(_)));
        running.map(|(&number, _)| self.orders.folder(number).path().to_owned())
    }

    /// Looks for orders that have ended, starts those that may, and sends what there is to tell.
    pub fn work(&mut self, now: Duration) {
        let numbers: Vec<u64> = self.tasks.keys().copied().collect();
        for &number in &numbers {
            if let Some(result) = self.find_end(number) {
                self.end(number, result);
            }
        }
        for &number in &numbers {
            self.start(number);
        }
        self.send_logs();
        self.send_facts(now);
    }

    /// Returns the result of an order if its runner has just ended.
    fn find_end(&mut self, number: u64) -> Option<TaskResult> {
        let Some(Task { state: State::Running(runner), .. }) = self.tasks.get_mut(&number) else { return None };
        let folder = self.orders.folder(number);
        // The lock comes first: the runner may end between the two looks.
        let found = folder
            .is_locked()
            .and_then(|is_locked| if is_locked { Ok(None) } else { end_of(&self.orders.system, &folder, number) });
        let result = found.unwrap_or_else(|error| {
            let reason = format!("cannot read the files of the order: {error}");
            warn!(order = number, "{reason}");
            // Those that are gone or damaged stay so. Any other error may pass, as when too many files are open.
            let is_final = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData);
            is_final.then(|| without_code(number, Outcome::Failed, &reason, 0))
        })?;
        if let Some(runner) = runner {
            self.orders.system.reap(runner);
        }
        Some(result)
    }

    fn end(&mut self, number: u64, result: TaskResult) {
        info!(order = number, outcome = ?result.outcome, reason = result.reason, "ended");
        if let Some(task) = self.tasks.get_mut(&number) {
            task.state = State::Ended(result.clone());
            // The server must know the components when the update ends.
            if task.is_update {
                self.has_ended_update = true;
                self.tell_facts();
            }
        }
        self.send(FromHost::Result(result));
    }

    /// Starts the runner of an order that waits, unless it is exclusive and another such one runs.
    fn start(&mut self, number: u64) {
        let Some(Task { state: State::Waiting(_), is_exclusive, .. }) = self.tasks.get(&number) else { return };
        let folder = self.orders.folder(number);
        let is_running = |task: &Task<S>| task.is_exclusive && matches!(task.state, State::Running(_));
        // The runner of a cancelled order ends at once.
        if *is_exclusive && self.tasks.values().any(is_running) && !folder.is_cancelled() {
            return;
        }
        let Some(task) = self.tasks.get_mut(&number) else { return };
        if let State::Waiting(file) = std::mem::replace(&mut task.state, State::Running(None)) {
            match self.orders.system.start_runner(folder.path(), file) {
                Ok(runner) => task.state = State::Running(Some(runner)),
                // Nothing holds the lock now, so the order ends as interrupted.
                Err(error) => warn!(order = number, "cannot start the runner: {error}"),
            }
        }
    }

    /// Sends logs, a part of each in turn, until the window is full.
    fn send_logs(&mut self) {
        let Some(Session { window: Some(window), .. }) = self.session else { return };
        let on_their_way = |tasks: &BTreeMap<u64, Task<S>>| -> u64 {
            tasks.values().map(|task| task.sent.saturating_sub(task.saved)).sum()
        };
        let mut idle = 0;
        while idle < self.tasks.len() {
            let room = window.saturating_sub(on_their_way(&self.tasks)).min(CHUNK);
            let next = self.tasks.range(self.last_log + 1..).chain(&self.tasks).next();
            let Some(number) = next.map(|(&number, _)| number).filter(|_| room > 0) else { return };
            self.last_log = number;
            let Some(task) = self.tasks.get_mut(&number) else { return };
            match next_part(&self.orders.system, self.orders.folder(number).path(), number, task, room) {
                Some(log) => {
                    task.sent = log.offset + log.data.len() as u64;
                    self.messages.push_back(FromHost::Log(log));
                    idle = 0;
                }
                None => idle += 1,
            }
        }
    }

    fn send_facts(&mut self, now: Duration) {
        if let Some(Session { window: Some(_), facts_at }) = &mut self.session
            && facts_at.is_none_or(|at| now >= at + FACTS)
        {
            *facts_at = Some(now);
            self.tell_facts();
        }
    }

    /// Sends a message, if there is a session. The next one begins with all that is still worth telling.
    fn send(&mut self, message: FromHost) {
        if let Some(Session { window: Some(_), .. }) = &self.session {
            self.messages.push_back(message);
        }
    }
}

/// Returns the result of an order that has no runner any more. Without a result the runner has died, and the processes that it left are ended
/// first. If it died because the machine was told to restart, the order ends after that.
fn end_of<S: System>(system: &S, folder: &Folder<'_, S>, number: u64) -> io::Result<Option<TaskResult>> {
    if let Some(result) = folder.read_result()? {
        return Ok(Some(result));
    }
    match system.has_restarted(folder.path())? {
        Some(true) => {
            let result = without_code(number, Outcome::Successful, "", system.log_length(folder.path())?);
            return conclude(folder, result);
        }
        Some(false) if !folder.is_cancelled() => return Ok(None),
        _ => {}
    }
    if system.kill_left(folder.path())? {
        return Ok(None);
    }
    let undone = system.undo(folder.path());
    let reason = undone.map_or_else(|error| format!("interrupted, and {error}"), |()| "interrupted".to_owned());
    let result = without_code(number, Outcome::Failed, &reason, system.log_length(folder.path())?);
    conclude(folder, result)
}

/// Saves a result that the agent has worked out itself.
fn conclude<S: System>(folder: &Folder<'_, S>, result: TaskResult) -> io::Result<Option<TaskResult>> {
    match folder.write_result(&result) {
        // A power failure may have taken the result's room. The next agent comes to the same outcome without the file.
        Err(error) if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Err(error),
        _ => Ok(Some(result)),
    }
}

/// Returns the next part of a log that was not sent yet.
fn next_part<S: System>(system: &S, folder: &Path, order: u64, task: &Task<S>, max: u64) -> Option<Log> {
    let end = match &task.state {
        State::Waiting(_) => return None,
        State::Running(_) => None,
        State::Ended(result) => Some(result.log_bytes).filter(|&end| end > task.sent),
    };
    if matches!(task.state, State::Ended(_)) && end.is_none() {
        return None;
    }
    match system.read_log(folder, task.sent, max) {
        Ok(Some((offset, data))) => Some(Log { order, offset, data }),
        // The disk had no room for the end.
        Ok(None) => end.map(|offset| Log { order, offset, data: Vec::new() }),
        Err(error) => {
            warn!(order, "cannot read the log: {error}");
            None
        }
    }
}
