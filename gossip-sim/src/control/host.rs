//! A machine with its agent: the real decisions about orders, on simulated files and processes.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use control::host::Orders;
use control::session::{FromHost, ToHost};

use super::base::Base;
use super::checkers::is_rightly_old;
use super::disk::Disk;
use super::network::{Down, Network, Refused};
use super::process::{Machine, Process};
use super::runner::Runner;
use super::server::{Server, TASK};

/// Longest pause between two sessions.
const PAUSE: Duration = Duration::from_secs(5);

/// Time in which an administrator notices that a host has no session.
const ATTENTION: Duration = Duration::from_secs(100);

/// A machine.
pub(super) struct Host {
    pub(super) name: String,
    /// Content of `/etc/machine-id`.
    id: String,
    /// Key of its agent. Each join token brings a new one.
    key: String,
    is_enrolled: bool,
    pub(super) machine: Rc<RefCell<Machine>>,
    /// Nothing while the agent does not run.
    agent: Option<Agent>,
    starts_at: Duration,
    runners: Vec<Runner>,
    /// The agent does nothing until then.
    pub(super) asleep_until: Duration,
    /// No link works until then.
    pub(super) cut_until: Duration,
    /// Time at which an administrator enrols it again.
    repair_at: Option<Duration>,
    /// The next death of the agent is one of the machine.
    is_power: bool,
    pub(super) backup: Option<Disk>,
    /// True if the backup came back since it was enrolled.
    has_old_state: bool,
}

struct Agent {
    host: control::host::Host<Process>,
    process: Process,
    link: Option<u64>,
    /// True after the server's Welcome.
    has_session: bool,
    dial_at: Duration,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.agent.as_ref().and_then(|agent| agent.link);
        let open: Vec<u64> = self.machine.borrow().orders().1.iter().map(|order| order.number).collect();
        let commands = self.machine.borrow().commands.len();
        write!(f, "enrolled {}, link {link:?}, open orders {open:?}, {commands} commands", self.is_enrolled)
    }
}

impl Host {
    pub(super) fn new(name: String) -> Self {
        Self {
            id: format!("machine {name}"),
            key: format!("key {name}"),
            name,
            is_enrolled: false,
            machine: Rc::new(RefCell::new(Machine::new())),
            agent: None,
            starts_at: Duration::ZERO,
            runners: Vec::new(),
            asleep_until: Duration::ZERO,
            cut_until: Duration::ZERO,
            repair_at: None,
            is_power: false,
            backup: None,
            has_old_state: false,
        }
    }

    /// Returns whether it has a session and nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.has_session)
            && self.runners.is_empty()
            && self.machine.borrow().site.is_idle()
            && self.machine.borrow().commands.is_empty()
            && self.machine.borrow().orders().1.is_empty()
    }

    pub(super) fn is_running(&self, now: Duration) -> bool {
        self.agent.is_some() && self.asleep_until <= now && self.cut_until <= now
    }

    /// Ends all faults that go on.
    pub(super) fn calm_down(&mut self) {
        self.machine.borrow_mut().disk.is_full = false;
        (self.asleep_until, self.cut_until) = (Duration::ZERO, Duration::ZERO);
        if let Some(agent) = &self.agent {
            agent.process.live_on();
        }
    }

    /// Lets agent and runners work for a moment.
    pub(super) fn work(&mut self, base: &mut Base, network: &mut Network, server: &mut Server) {
        let now = base.now.steady;
        if now >= self.asleep_until {
            self.work_agent(base, network, server);
        } else if base.draw.chance(20) {
            // The server hears nothing any more.
            network.cut(&self.name, now, &mut base.draw);
        }
        let started = std::mem::take(&mut self.machine.borrow_mut().started);
        for (folder, order) in started {
            self.runners.extend(Runner::start(base, Process::new(&self.machine), folder, &order));
        }
        let mut runners = std::mem::take(&mut self.runners);
        runners.retain_mut(|runner| runner.work(base, &self.machine));
        self.runners = runners;
        self.machine.borrow_mut().site.work(base, self.agent.is_some());
    }

    fn work_agent(&mut self, base: &mut Base, network: &mut Network, server: &mut Server) {
        let now = base.now.steady;
        if self.repair_at.is_some_and(|at| at <= now) {
            self.renew_key(base, network);
        }
        if self.agent.is_none() && now >= self.starts_at {
            self.start(base, server);
        }
        let Some(agent) = &mut self.agent else { return };
        if agent.link.is_none() && now >= agent.dial_at && now >= self.cut_until && server.is_up() {
            agent.host.connect("10.0.0.1:7400".to_owned());
            let hello = agent.host.poll_message().expect("a session begins with a Hello");
            base.say(|| format!("{}: {hello:?}", self.name));
            agent.link = Some(network.dial(&self.name, &self.key, hello));
        }
        loop {
            agent.host.work(now);
            if agent.process.is_dead() {
                return self.die(base, network);
            }
            while let Some(message) = agent.host.poll_message() {
                if !matches!(message, FromHost::Facts(_)) {
                    base.say(|| format!("{}: {message:?}", self.name));
                }
                agent.link.iter().for_each(|&link| network.send_up(link, message.clone()));
            }
            let Some(link) = agent.link.filter(|_| base.draw.chance(70)) else { return };
            match network.receive_down(link) {
                Some(Down::Message(message)) => {
                    let is_new = matches!(message, ToHost::Order(_) | ToHost::Forget(_));
                    if is_new && base.fault(20) {
                        agent.process.die_after(base.draw.between(1, 14));
                        self.is_power = base.draw.chance(50);
                    }
                    agent.has_session = true;
                    agent.host.handle(message);
                }
                Some(Down::Refused(reason)) => {
                    agent.end_session(base, network);
                    if reason == Refused::Old {
                        base.checkers.note("recovery", is_rightly_old(&self.name, self.has_old_state));
                    }
                    if matches!(reason, Refused::Removed | Refused::Old) {
                        agent.host.cancel_all();
                    }
                    if reason != Refused::Now && self.repair_at.is_none() {
                        self.repair_at = Some(now + base.draw.time(Duration::ZERO, ATTENTION));
                    }
                }
                None if network.is_over_for_agent(link, now) => agent.end_session(base, network),
                None => return,
            }
        }
    }

    /// Starts the agent, which first makes its machine a host if it is none.
    fn start(&mut self, base: &mut Base, server: &mut Server) {
        let (process, data) = (Process::new(&self.machine), Path::new(""));
        if !self.is_enrolled {
            if self.cut_until <= base.now.steady
                && server.is_up()
                && let Ok((orders, _)) = Orders::open(process, data)
            {
                server.enrol(base, &self.name, self.id.clone(), self.key.clone(), orders.last());
            }
            return;
        }
        if let Ok(host) = control::host::Host::open(process.clone(), data) {
            base.say(|| format!("{}: the agent starts", self.name));
            self.agent = Some(Agent { host, process, link: None, has_session: false, dial_at: Duration::ZERO });
        }
    }

    /// The server has made the machine a host.
    pub(super) fn enrolled(&mut self) {
        self.is_enrolled = true;
    }

    /// An administrator starts the agent with a new join token.
    fn renew_key(&mut self, base: &mut Base, network: &mut Network) {
        base.count("hosts enrolled again", &self.name);
        self.kill_agent(base, network);
        self.repair_at = None;
        (self.is_enrolled, self.has_old_state) = (false, false);
        self.key = format!("{} {}", self.name, base.now.steady.as_millis());
    }

    /// The agent dies because of a use of the disk, alone or with its machine.
    fn die(&mut self, base: &mut Base, network: &mut Network) {
        if self.is_power {
            base.count("machines lose power while they write", &self.name);
            self.lose_power(base, network);
        } else {
            base.count("agents die while they write", &self.name);
            self.kill_agent(base, network);
        }
    }

    pub(super) fn kill_agent(&mut self, base: &mut Base, network: &mut Network) {
        if let Some(mut agent) = self.agent.take() {
            agent.end_session(base, network);
        }
        // Runners that it has just started live on.
        self.starts_at = base.now.steady + base.draw.time(Duration::ZERO, Duration::from_secs(20));
    }

    /// Kills one of the runners. Its command lives on.
    pub(super) fn kill_runner(&mut self, base: &mut Base) -> bool {
        let count = self.runners.len() as u64;
        if count > 0 {
            self.runners.remove(base.draw.below(count) as usize);
        }
        count > 0
    }

    /// All processes end, and files that are not safe may be lost.
    pub(super) fn lose_power(&mut self, base: &mut Base, network: &mut Network) {
        self.end_processes(base, network);
        self.machine.borrow_mut().disk.lose_power(&mut base.draw);
        self.lose_logs(base);
    }

    fn end_processes(&mut self, base: &mut Base, network: &mut Network) {
        self.kill_agent(base, network);
        self.runners.clear();
        self.lose_logs(base);
        let mut machine = self.machine.borrow_mut();
        machine.started.clear();
        machine.commands.clear();
        machine.site.lose_power(&mut base.draw);
    }

    /// Notes that output of the open orders may be lost. It is not safe until the server has it.
    fn lose_logs(&self, base: &mut Base) {
        for order in self.machine.borrow().orders().1 {
            base.checkers.logs.lose(&order.variables[TASK]);
        }
    }

    /// Brings back an old state of the disk.
    pub(super) fn restore(&mut self, base: &mut Base, network: &mut Network, disk: Disk) {
        self.end_processes(base, network);
        self.machine.borrow_mut().disk = disk;
        self.lose_logs(base);
        self.has_old_state = true;
    }

    /// The machine gets a new disk, and with it a new identity.
    pub(super) fn reinstall(&mut self, base: &mut Base, network: &mut Network) {
        self.restore(base, network, Disk::new());
        self.machine.borrow().site.lose_records();
        self.renew_key(base, network);
        self.id = format!("machine {}", self.key);
    }
}

impl Agent {
    fn end_session(&mut self, base: &mut Base, network: &mut Network) {
        self.has_session = false;
        if let Some(link) = self.link.take() {
            network.leave_agent(link, base.now.steady);
            self.dial_at = base.now.steady + base.draw.time(Duration::ZERO, PAUSE);
        }
    }
}
