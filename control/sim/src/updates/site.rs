//! Runs the steps of updates (prepare, install, verify, restore, and those around a reboot) on a simulated machine.
//! Each step is a future of the real `hearsay_control::installer`, which the simulation polls, stalls or drops.

use std::cell::{Ref, RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anyhow::anyhow;
use hearsay_control::installer::{self, Failure, RECOVERIES_MAX, Record, current, unfinished};
use hearsay_control::model::component::{Component, Facts, Health};
use hearsay_control::model::patch;
use hearsay_control::model::step::{MemberRules, Step, Ticket};
use hearsay_control::services;
use hearsay_seeds::RandomStream;

use super::COMPONENT_NAME;
use super::ensemble::{LocalMember, MemberState};
use super::software::{MachineEvent, Software};
use super::step::StepProcess;
use crate::base::SimContext;

/// The names under which the installer keeps records: the simulated component's name, and the name that all patches
/// share.
const RECORD_NAMES: [&str; 2] = [COMPONENT_NAME, patch::NAME];

/// The result of a step.
type StepResult = Result<(), Failure>;

/// A machine's software, and the steps that work on it. A step is identified by its mark, a string that the processes
/// which it starts carry too.
pub(in super::super) struct UpdateSite {
    software: Rc<RefCell<Software>>,
    running: BTreeMap<String, Pin<Box<dyn Future<Output = StepResult>>>>,
    /// The results of ended steps that their runner, the process that supervises a step, has not collected yet.
    results: BTreeMap<String, StepResult>,
    /// The steps that make no progress until the given time, as on a slow disk.
    stalled_until: BTreeMap<String, Duration>,
    /// The earliest time at which the agent may begin another restore on its own.
    recover_at: Duration,
}

impl fmt::Debug for UpdateSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "files {:?}, steps {:?}", self.software().files, self.running.keys())
    }
}

impl Default for UpdateSite {
    fn default() -> Self {
        Self {
            software: Rc::new(RefCell::new(Software::new())),
            running: BTreeMap::new(),
            results: BTreeMap::new(),
            stalled_until: BTreeMap::new(),
            recover_at: Duration::ZERO,
        }
    }
}

impl UpdateSite {
    pub(super) fn software(&self) -> Ref<'_, Software> {
        self.software.borrow()
    }

    pub(super) fn software_mut(&self) -> RefMut<'_, Software> {
        self.software.borrow_mut()
    }

    pub(super) fn is_running(&self, mark: &str) -> bool {
        self.running.contains_key(mark)
    }

    /// Returns whether neither a step nor a package's maintainer script is running. A script can outlive a killed step.
    pub(in super::super) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.software().scripts.is_empty()
    }

    /// Starts a step with its standard input, which only the preparation of a configuration has.
    pub(in super::super) fn start_step(&mut self, mark: &str, step: Step, input: Option<Vec<u8>>) {
        let (name, order) = match &step {
            Step::Prepare(ticket, release) => (&release.name, (ticket.clone(), MemberRules::default())),
            Step::Install(target)
            | Step::Verify(target)
            | Step::Restore(target)
            | Step::CheckRestore(target)
            | Step::Reboot(target)
            | Step::Resume(target) => (&target.name, (target.ticket.clone(), target.members.clone())),
            other => unreachable!("nobody submits {other}"),
        };

        let mut process = StepProcess::new(&self.software, mark, name, Some(order));
        process.delivery = input.map(|json| serde_json::from_slice(&json).expect("the server sends a delivery"));
        process.follows_canaries = matches!(&step, Step::Install(target) if target.follows_canaries);
        let work = async move {
            let (target, event) = match step {
                Step::Prepare(ticket, release) => return installer::prepare(&mut process, &ticket, &release).await,
                Step::Verify(target) => return installer::verify(&mut process, &target.ticket).await,
                Step::CheckRestore(target) => return installer::check_restore(&mut process, &target.ticket).await,
                Step::Install(target) => {
                    installer::install(&mut process, &target.ticket).await?;
                    report_broken_member(&mut process.software.borrow_mut(), &target.ticket);
                    (target, MachineEvent::Installed)
                }
                Step::Restore(target) => {
                    installer::restore(&mut process, &target.ticket).await?;
                    (target, MachineEvent::Restored)
                }
                Step::Reboot(target) => {
                    installer::prepare_reboot(&mut process, &target.ticket).await?;
                    process.allow_reboot(&target.ticket);
                    return Ok(());
                }
                Step::Resume(target) => {
                    installer::resume(&mut process, &target.ticket).await?;
                    report_broken_member(&mut process.software.borrow_mut(), &target.ticket);
                    return Ok(());
                }
                other => unreachable!("nobody submits {other}"),
            };
            process.software.borrow_mut().events.push((target.ticket, event));
            Ok(())
        };

        self.running.insert(mark.to_owned(), Box::pin(work));
    }

    /// Advances the steps by one simulation step. If the agent is running, it may begin to restore a component that an
    /// interrupted step has left unfinished.
    pub(in super::super) fn poll_steps(&mut self, base: &mut SimContext, has_agent: bool) {
        let now = base.now.steady;
        self.software_mut().now = now;
        if self.is_idle() && self.software().records.is_empty() {
            return;
        }

        let needs_recovery = {
            let mut software = self.software_mut();
            software.draw = RandomStream::new(base.draw.below(u64::MAX), "software");
            software.failure_percent = u64::from(base.fault_per_mille(300));
            software.run_scripts();

            // `recoveries` counts the restores that the agent began by itself. It begins none while a step holds the
            // installer's lock.
            let is_due = |name: &&str| {
                unfinished(&software.records_of(name)).is_some_and(|record| record.recoveries < RECOVERIES_MAX)
            };
            let has_unfinished = software.records.iter().any(Record::is_unfinished);
            RECORD_NAMES
                .into_iter()
                .filter(|_| software.lock.is_none() && has_unfinished)
                .find(is_due)
        };

        if let Some(name) = needs_recovery
            && has_agent
            && now >= self.recover_at
            && base.draw.chance(20)
        {
            base.count_event("agents restore by themselves", "");
            self.recover_at = now + Duration::from_secs(60);
            let mark = format!("recovery {}", now.as_millis());
            let order = None;
            let mut process = StepProcess::new(&self.software, &mark, name, order);
            self.running
                .insert(mark, Box::pin(async move { installer::recover(&mut process).await }));
        }

        let mut poll_context = Context::from_waker(Waker::noop());
        self.stalled_until.retain(|_, until| *until > now);
        self.running.retain(|mark, step| {
            if self.stalled_until.contains_key(mark) {
                return true;
            }
            let mut polls = (0..base.draw.below(6)).map(|_| step.as_mut().poll(&mut poll_context));
            let Some(Poll::Ready(result)) = polls.find(Poll::is_ready) else {
                return true;
            };
            base.log(|| format!("step {mark} ends: {}", describe_result(&result)));
            self.results.insert(mark.clone(), result);
            false
        });
    }

    pub(in super::super) fn cancel(&self, mark: &str) {
        self.software_mut().cancelled.insert(mark.to_owned());
    }

    /// Removes and returns the result of the step with this mark, if the step has ended.
    pub(in super::super) fn take_result(&mut self, mark: &str) -> Option<StepResult> {
        self.results.remove(mark)
    }

    fn pick_step(&self, draw: &mut RandomStream) -> Option<String> {
        self.running
            .keys()
            .nth(draw.below(self.running.len().max(1) as u64) as usize)
            .cloned()
    }

    /// Suspends a random step until the given time. Returns whether a step was running.
    pub(in super::super) fn stall_step(&mut self, draw: &mut RandomStream, until: Duration) -> bool {
        self.pick_step(draw)
            .map(|mark| self.stalled_until.insert(mark, until))
            .is_some()
    }

    /// Kills a random step, but not the processes that it has started. Returns whether a step was running.
    pub(in super::super) fn kill_step(&mut self, draw: &mut RandomStream) -> bool {
        let Some(mark) = self.pick_step(draw) else { return false };
        self.running.remove(&mark);
        self.results.insert(mark, Err(Failure::Failed(anyhow!("killed"))));
        true
    }

    /// Kills all processes with this mark. Returns whether there were any.
    pub(in super::super) fn kill(&mut self, mark: &str) -> bool {
        let killed_step = self.running.remove(mark).is_some();
        let killed_children = self.software_mut().kill(mark);
        killed_step || killed_children
    }

    /// Lets the member exit, if it runs. systemd starts it again at the given time. Returns whether it was running.
    pub(in super::super) fn crash_member(&self, until: Duration) -> bool {
        let software = self.software();
        let running = software
            .member
            .as_ref()
            .filter(|member| member.state() == MemberState::Running);
        running
            .inspect(|member| member.take_down(MemberState::Starting(until)))
            .is_some()
    }

    /// Begins the reboot that a step has allowed, by stopping the member.
    pub(in super::super) fn shut_down(&self) {
        let mut software = self.software_mut();
        let (ticket, cause) = software.allowed_reboot.take().expect("the step has succeeded");
        if let Some(member) = &software.member {
            member.stop(cause);
        }
        software.events.push((ticket, MachineEvent::Rebooted));
    }

    /// Simulates a power failure and a reboot. Each file that was not synced may lose its change. The service starts
    /// with the machine if the installation is complete.
    pub(in super::super) fn lose_power(&mut self, draw: &mut RandomStream) {
        self.running.clear();
        let software = &mut *self.software.borrow_mut();
        software.scripts.clear();

        for (file, synced) in software.files.iter_mut().zip(&mut software.synced) {
            if file != synced && draw.chance(50) {
                file.clone_from(synced);
            }
            synced.clone_from(file);
        }

        // A running service carries the mark of the step that started it, or `boot`.
        software.service = software.version().map(|_| "boot".to_owned());
        if software.is_configuration {
            software.boot_unit();
        }

        if let Some(member) = &software.member {
            member.take_down(MemberState::Stopped);
        }
        software.start_member();
    }

    /// Deletes the installer's records, as when the agent's data folder is lost. The software stays installed.
    pub(in super::super) fn lose_records(&self) {
        self.software_mut().records.clear();
        self.software_mut().lose_journals();
    }

    /// Returns what the agent reports to the server about its member of a service.
    pub(in super::super) fn member_reports(&self) -> Vec<services::Report> {
        Vec::from_iter(self.software().member.as_ref().map(LocalMember::report))
    }

    /// Returns what the agent reports to the server about the installed software.
    pub(in super::super) fn facts(&self) -> Facts {
        let software = self.software();
        let mut facts = Facts::default();
        let mut components = Vec::new();

        for name in RECORD_NAMES {
            let records = software.records_of(name);
            // If an update is unfinished and no step holds the installer's lock, the installed version is uncertain.
            let stuck = unfinished(&records).filter(|_| software.lock.is_none());
            let state = if stuck.is_some() {
                Health::Inconsistent
            } else {
                Health::Healthy
            };
            let record = stuck.or_else(|| current(&records).filter(|_| name == COMPONENT_NAME));
            if let Some(record) = record {
                let version = record.release.version.clone();
                components.push(Component::new(name.to_owned(), version, state, None));
            }

            if let Some(newest) = records.iter().max_by_key(|record| record.number) {
                // The findings say which version the update found installed, and whether that was already its release.
                let previous = newest.findings.previous.clone();
                facts
                    .previous
                    .extend(previous.map(|version| (newest.ticket.clone(), version)));
                facts
                    .unchanged
                    .extend(newest.findings.is_identical.then(|| newest.ticket.clone()));
            }
        }

        facts.components = Some(components);
        facts.report.clone_from(&software.report);
        facts
    }
}

/// Tells the checker if a step has succeeded although its update has broken the member.
fn report_broken_member(software: &mut Software, ticket: &Ticket) {
    let is_broken = software
        .member
        .as_ref()
        .is_some_and(|member| member.state() == MemberState::Broken);
    if is_broken && software.member_owed_by.as_ref() == Some(ticket) {
        software
            .events
            .push((ticket.clone(), MachineEvent::BrokenMemberAccepted));
    }
}

/// Describes a step's result for the trace. The `Debug` of an error may have a backtrace, which depends on the machine.
fn describe_result(result: &StepResult) -> String {
    match result {
        Err(Failure::Failed(error)) => format!("Err(Failed({:?}))", format!("{error:#}")),
        _ => format!("{result:?}"),
    }
}
