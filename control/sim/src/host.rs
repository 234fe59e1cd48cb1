//! A managed host in the control plane's simulation. Its agent runs the real logic of `hearsay_control::host` on
//! simulated files and processes.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use hearsay_control::host::Orders;
use hearsay_control::session::{FromHost, ToHost};

use super::base::SimContext;
use super::checkers::check_old_state_refusal;
use super::disk::Disk;
use super::network::{DownMessage, Network, RefusalReason};
use super::process::{Machine, Process};
use super::runner::Runner;
use super::server::{Server, TASK_VARIABLE};

/// The longest pause between the end of a session and the agent's next attempt to connect.
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(5);

/// The longest time that an administrator takes to enrol a refused host again.
const REENROL_DELAY_MAX: Duration = Duration::from_secs(100);

/// A simulated machine with its agent and its runners.
pub(super) struct Host {
    pub(super) name: String,
    /// Content of `/etc/machine-id`.
    machine_id: String,
    /// The key with which the agent authenticates. Each join token brings a new key.
    key: String,
    is_enrolled: bool,
    pub(super) machine: Rc<RefCell<Machine>>,
    /// The agent's process, or `None` while it is not running.
    agent: Option<Agent>,
    /// The earliest time at which the agent starts again after it was killed.
    restart_at: Duration,
    runners: Vec<Runner>,
    /// The time until which the agent is stalled and does nothing.
    pub(super) stalled_until: Duration,
    /// The time until which the host is cut off from the network.
    pub(super) cut_until: Duration,
    /// The time at which an administrator enrols the host again, after the server has refused it.
    reenrol_at: Option<Duration>,
    /// True if the agent's next death during a disk operation is a power failure of the whole machine.
    loses_power_on_death: bool,
    /// An earlier copy of the disk, which a fault may restore.
    pub(super) backup: Option<Disk>,
    /// True if the disk was restored from a backup since the host was enrolled.
    has_old_state: bool,
}

/// A running agent process.
struct Agent {
    host: hearsay_control::host::Host<Process>,
    process: Process,
    /// The number of the agent's connection to the server, if it has one.
    link: Option<u64>,
    /// True after the server's Welcome.
    has_session: bool,
    /// The earliest time of the next attempt to connect.
    dial_at: Duration,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.agent.as_ref().and_then(|agent| agent.link);
        let (_, orders) = self.machine.borrow().orders();
        let open: Vec<u64> = orders.iter().map(|order| order.number).collect();
        let commands = self.machine.borrow().commands.len();
        write!(
            f,
            "enrolled {}, link {link:?}, open orders {open:?}, {commands} commands",
            self.is_enrolled
        )
    }
}

impl Host {
    pub(super) fn new(name: String) -> Self {
        Self {
            machine_id: format!("machine {name}"),
            key: format!("key {name}"),
            name,
            is_enrolled: false,
            machine: Rc::new(RefCell::new(Machine::new())),
            agent: None,
            restart_at: Duration::ZERO,
            runners: Vec::new(),
            stalled_until: Duration::ZERO,
            cut_until: Duration::ZERO,
            reenrol_at: None,
            loses_power_on_death: false,
            backup: None,
            has_old_state: false,
        }
    }

    /// Returns whether the host has a session with the server and nothing left to do.
    pub(super) fn is_idle(&self) -> bool {
        // `orders` returns the number of the last order, and the orders that are still on the disk.
        let open_orders = || self.machine.borrow().orders().1;
        self.agent.as_ref().is_some_and(|agent| agent.has_session)
            && self.runners.is_empty()
            && self.machine.borrow().update_site.is_idle()
            && self.machine.borrow().commands.is_empty()
            && open_orders().is_empty()
    }

    /// Returns whether the agent is running, not stalled and not cut off from the network.
    pub(super) fn is_running(&self, now: Duration) -> bool {
        self.agent.is_some() && self.stalled_until <= now && self.cut_until <= now
    }

    /// Ends all of this host's ongoing faults.
    pub(super) fn end_faults(&mut self) {
        self.machine.borrow_mut().disk.is_full = false;
        self.stalled_until = Duration::ZERO;
        self.cut_until = Duration::ZERO;
        if let Some(agent) = &self.agent {
            agent.process.cancel_death();
        }
    }

    /// Advances the agent, the runners and any running update by one simulation step.
    pub(super) fn step(&mut self, context: &mut SimContext, network: &mut Network, server: &mut Server) {
        let now = context.now.steady;
        if now >= self.stalled_until {
            self.step_agent(context, network, server);
        } else if context.draw.chance(20) {
            // The server hears nothing from a stalled agent, so the connection eventually breaks.
            network.cut(&self.name, now, &mut context.draw);
        }

        let started = std::mem::take(&mut self.machine.borrow_mut().new_runners);
        for (folder, order) in started {
            self.runners
                .extend(Runner::start(context, Process::new(&self.machine), folder, &order));
        }

        let mut runners = std::mem::take(&mut self.runners);
        runners.retain_mut(|runner| runner.step(context, &self.machine));
        self.runners = runners;

        if std::mem::take(&mut self.machine.borrow_mut().is_shutting_down) {
            context.count_event("patches reboot a machine", &self.name);
            self.machine.borrow().update_site.shut_down();
            // A reboot must be safe even if the shutdown flushes nothing.
            self.lose_power(context, network);
        }

        self.machine
            .borrow_mut()
            .update_site
            .poll_steps(context, self.agent.is_some());
    }

    /// Starts and connects the agent if that is due, and then exchanges messages with the server.
    fn step_agent(&mut self, context: &mut SimContext, network: &mut Network, server: &mut Server) {
        let now = context.now.steady;
        if self.reenrol_at.is_some_and(|at| at <= now) {
            self.renew_key(context, network);
        }
        if self.agent.is_none() && now >= self.restart_at {
            self.start_agent(context, server);
        }

        let Some(agent) = &mut self.agent else { return };
        if agent.link.is_none() && now >= agent.dial_at && now >= self.cut_until && server.is_up() {
            agent.host.connect("10.0.0.1:7400".to_owned());
            let hello = agent.host.poll_message().expect("a session begins with a Hello");
            context.log(|| format!("{}: {hello:?}", self.name));
            agent.link = Some(network.dial(&self.name, &self.key, hello));
        }

        loop {
            agent.host.work(now);
            if agent.process.is_dead() {
                return self.on_agent_death(context, network);
            }

            while let Some(message) = agent.host.poll_message() {
                if !matches!(message, FromHost::Facts(_)) {
                    context.log(|| format!("{}: {message:?}", self.name));
                }
                if let Some(link) = agent.link {
                    network.send_up(link, message);
                }
            }

            // Stopping at random leaves some messages in transit until a later step.
            let Some(link) = agent.link.filter(|_| context.draw.chance(70)) else {
                return;
            };
            match network.receive_down(link) {
                Some(DownMessage::Message(message)) => {
                    let writes_to_disk = matches!(message, ToHost::Order(_) | ToHost::Forget(_));
                    if writes_to_disk && context.fault_per_mille(20) {
                        let disk_operations = context.draw.between(1, 14);
                        agent.process.die_after(disk_operations);
                        self.loses_power_on_death = context.draw.chance(50);
                    }

                    agent.has_session = true;
                    agent.host.handle(message);
                }
                Some(DownMessage::Refused(reason)) => {
                    agent.end_session(context, network);
                    // The server may call the host's state outdated only if its disk was really restored.
                    if reason == RefusalReason::OldState {
                        context
                            .checkers
                            .record("recovery", check_old_state_refusal(&self.name, self.has_old_state));
                    }
                    if matches!(reason, RefusalReason::Removed | RefusalReason::OldState) {
                        agent.host.cancel_all();
                    }
                    if reason != RefusalReason::Temporary && self.reenrol_at.is_none() {
                        self.reenrol_at = Some(now + context.draw.duration_between(Duration::ZERO, REENROL_DELAY_MAX));
                    }
                }
                None if network.agent_notices_break(link, now) => agent.end_session(context, network),
                None => return,
            }
        }
    }

    /// Starts the agent. If the machine is not enrolled yet, this only requests the enrolment, and a later call starts
    /// the agent.
    fn start_agent(&mut self, context: &mut SimContext, server: &mut Server) {
        let process = Process::new(&self.machine);
        let data_folder = Path::new("");
        if !self.is_enrolled {
            if self.cut_until <= context.now.steady
                && server.is_up()
                && let Ok((orders, _)) = Orders::open(process, data_folder)
            {
                let highest_order_number = orders.last();
                server.enrol(
                    context,
                    &self.name,
                    self.machine_id.clone(),
                    self.key.clone(),
                    highest_order_number,
                );
            }
            return;
        }

        if let Ok(host) = hearsay_control::host::Host::open(process.clone(), data_folder) {
            context.log(|| format!("{}: the agent starts", self.name));
            self.agent = Some(Agent {
                host,
                process,
                link: None,
                has_session: false,
                dial_at: Duration::ZERO,
            });
        }
    }

    /// Records that the server has enrolled the machine.
    pub(super) fn mark_enrolled(&mut self) {
        self.is_enrolled = true;
    }

    /// Simulates an administrator who restarts the agent with a new join token.
    fn renew_key(&mut self, context: &mut SimContext, network: &mut Network) {
        context.count_event("hosts enrolled again", &self.name);
        self.kill_agent(context, network);
        self.reenrol_at = None;
        self.is_enrolled = false;
        self.has_old_state = false;
        self.key = format!("{} {}", self.name, context.now.steady.as_millis());
    }

    /// Handles the agent's death during a disk operation. Either the agent alone dies, or the whole machine loses
    /// power.
    fn on_agent_death(&mut self, context: &mut SimContext, network: &mut Network) {
        if self.loses_power_on_death {
            context.count_event("machines lose power while they write", &self.name);
            self.lose_power(context, network);
        } else {
            context.count_event("agents die while they write", &self.name);
            self.kill_agent(context, network);
        }
    }

    pub(super) fn kill_agent(&mut self, context: &mut SimContext, network: &mut Network) {
        if let Some(mut agent) = self.agent.take() {
            agent.end_session(context, network);
        }
        // Runners outlive the agent, even those that it has only just started.
        self.restart_at = context.now.steady + context.draw.duration_between(Duration::ZERO, Duration::from_secs(20));
    }

    /// Kills a random runner, but not its command. Returns whether there was a runner.
    pub(super) fn kill_runner(&mut self, context: &mut SimContext) -> bool {
        let count = self.runners.len() as u64;
        if count > 0 {
            self.runners.remove(context.draw.below(count) as usize);
        }
        count > 0
    }

    /// Simulates a power failure: all processes end, and changes that were not synced may be lost.
    pub(super) fn lose_power(&mut self, context: &mut SimContext, network: &mut Network) {
        self.end_processes(context, network);
        self.machine.borrow_mut().disk.lose_power(&mut context.draw);
        self.allow_log_loss(context);
    }

    fn end_processes(&mut self, context: &mut SimContext, network: &mut Network) {
        self.kill_agent(context, network);
        self.runners.clear();
        self.allow_log_loss(context);

        let mut machine = self.machine.borrow_mut();
        machine.new_runners.clear();
        machine.commands.clear();
        machine.update_site.lose_power(&mut context.draw);
    }

    /// Tells the log checker that output of the open orders may be lost. Output is not durable until the server has it.
    fn allow_log_loss(&self, context: &mut SimContext) {
        let (_, open_orders) = self.machine.borrow().orders();
        for order in open_orders {
            context.checkers.logs.allow_loss(&order.variables[TASK_VARIABLE]);
        }
    }

    /// Stops all processes, and replaces the disk with `disk`.
    pub(super) fn restore_disk(&mut self, context: &mut SimContext, network: &mut Network, disk: Disk) {
        self.end_processes(context, network);
        self.machine.borrow_mut().disk = disk;
        self.allow_log_loss(context);
        self.has_old_state = true;
    }

    /// Gives the machine an empty disk, and with it a new identity.
    pub(super) fn reinstall(&mut self, context: &mut SimContext, network: &mut Network) {
        self.restore_disk(context, network, Disk::new());
        // The installer's records are lost with the disk, but the software stays installed.
        self.machine.borrow().update_site.lose_records();
        self.renew_key(context, network);
        self.machine_id = format!("machine {}", self.key);
    }
}

impl Agent {
    fn end_session(&mut self, context: &mut SimContext, network: &mut Network) {
        self.has_session = false;
        if let Some(link) = self.link.take() {
            network.close_agent_end(link, context.now.steady);
            self.dial_at = context.now.steady + context.draw.duration_between(Duration::ZERO, RECONNECT_DELAY_MAX);
        }
    }
}
