//! Runs the agent's regular health checks of components, and its recoveries.
//!
//! Each check or recovery is a child process, and [`Tracker`] decides when it is due. This file has both the agent's
//! side and the code of the child processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::anyhow;
use hearsay_control::host::FACTS as FACTS_INTERVAL;
use hearsay_control::installer::{self, Duty, Failure, Side, Surroundings as _, Tracker, current, unfinished};
use hearsay_control::model::component;
use hearsay_control::model::step::LATER;
use rustix::process::setsid;
use tokio::process::{Child, Command};
use tracing::{info, warn};

use super::component::ComponentFolder;
use super::configuration::drift;
use super::members::tracker::MemberTracker;
use super::output::one_line;
use super::site::ComponentSite;
use super::{CHECK_VERB, RECOVER_VERB, lock, report, run_to_completion};
use crate::command::{base_environment, step_environment};

/// The interval at which the lock for installing is polled while a process that this agent did not start holds it.
const LOCK_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The components on this host, with their running checks and recoveries.
#[derive(Debug)]
pub(crate) struct ComponentTracker {
    data: PathBuf,
    host: String,
    schedule: Tracker,
    /// The running check or recovery of each component, by the component's name.
    children: BTreeMap<String, (Duty, Child)>,
    /// The state of each component as it was last read for the facts, which the agent reports to the server.
    reported: BTreeMap<String, component::Component>,
    /// The time at which all components were last read from the disk.
    read_at: Option<Duration>,
    /// True while a step that an earlier run of the agent began holds the lock for installing.
    is_blocked: bool,
    /// Schedules the health checks of this host's members, which also pause while a step runs.
    members: MemberTracker,
}

impl ComponentTracker {
    pub(crate) fn new(data: &Path, host: String) -> Self {
        let members = MemberTracker::new(data, host.clone());
        Self {
            data: data.to_owned(),
            host,
            schedule: Tracker::default(),
            children: BTreeMap::new(),
            reported: BTreeMap::new(),
            read_at: None,
            is_blocked: false,
            members,
        }
    }

    /// Makes the next call of [`tick`](Self::tick) read all components again.
    pub(crate) fn invalidate(&mut self) {
        self.read_at = None;
        self.members.invalidate();
    }

    /// Collects the child processes that have ended, and starts those that are due. Returns whether the facts have
    /// changed.
    pub(crate) fn tick(&mut self, now: Duration) -> bool {
        let mut has_changed = self.reap(now);
        has_changed |= self.members.tick(now);

        if self.is_blocked && !self.is_locked() {
            self.is_blocked = false;
            self.read_at = None;
        }

        if self.read_at.is_none_or(|at| now >= at + FACTS_INTERVAL) {
            self.read_at = Some(now);
            let present = ComponentFolder::all(&self.data).unwrap_or_default();
            let names: Vec<_> = present
                .iter()
                .map(ComponentFolder::name)
                .chain(self.reported.keys().cloned())
                .collect();
            for name in names {
                has_changed |= self.reload_component(&name, now);
            }
        }

        if self.schedule.due().is_some_and(|due| due <= now) {
            self.is_blocked = self.is_locked();
            while !self.is_blocked
                && let Some((name, duty)) = self.schedule.next(now)
            {
                self.start_duty(name, duty, now);
            }
        }

        has_changed
    }

    /// Returns the longest time that the caller may wait before it calls [`tick`](Self::tick) again, or `None` if
    /// nothing is scheduled.
    pub(crate) fn time_until_due(&self, now: Duration) -> Option<Duration> {
        let due = if self.is_blocked {
            Some(now + LOCK_POLL_INTERVAL)
        } else {
            self.schedule.due()
        };
        due.into_iter()
            .chain(self.members.next_check_at())
            .min()
            .map(|due| due.saturating_sub(now))
    }

    /// Returns `Ready` when a child process has ended.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let has_ended = self
            .children
            .values_mut()
            .any(|(_, child)| pin!(child.wait()).poll(context).is_ready());
        if has_ended {
            Poll::Ready(())
        } else {
            self.members.poll(context)
        }
    }

    /// Returns whether a step holds the lock for installing. All components share that lock, so the name does not
    /// matter.
    fn is_locked(&self) -> bool {
        lock::is_held(&ComponentFolder::new(&self.data, "any").agent_lock())
    }

    /// Collects the child processes that have ended, and reads their components again. Returns whether the facts have
    /// changed.
    fn reap(&mut self, now: Duration) -> bool {
        let ended = self
            .children
            .extract_if(.., |_, (_, child)| !matches!(child.try_wait(), Ok(None)));
        let mut has_changed = false;
        for (name, (duty, mut child)) in ended.collect::<Vec<_>>() {
            let code = child.try_wait().ok().flatten().and_then(|status| status.code());
            let log = ComponentFolder::new(&self.data, &name).state_file("output.log");
            match (duty, code) {
                (Duty::Recover, Some(0)) => info!(component = name, "recovered"),
                (_, Some(code)) if code == 0 || code == i32::from(LATER) => {}
                _ => warn!(component = name, ?duty, "failed: see {}", log.display()),
            }

            self.schedule.end(&name, now);
            has_changed |= self.reload_component(&name, now);
        }
        has_changed
    }

    /// Reads a component from the disk, and updates its schedule. Returns whether its entry in the facts has changed.
    fn reload_component(&mut self, name: &str, now: Duration) -> bool {
        let (records, described) = report::read_component(&ComponentFolder::new(&self.data, name));
        self.schedule.observe(name, &records, now);
        if self.reported.get(name) == described.as_ref() {
            return false;
        }

        match described {
            Some(described) => {
                info!(
                    component = name,
                    version = described.version,
                    reason = described.reason,
                    "{}",
                    described.state.name()
                );
                self.reported.insert(name.to_owned(), described)
            }
            None => self.reported.remove(name),
        };
        true
    }

    fn start_duty(&mut self, name: String, duty: Duty, now: Duration) {
        let verb = if duty == Duty::Recover {
            RECOVER_VERB
        } else {
            CHECK_VERB
        };
        match spawn_step(verb, ComponentFolder::new(&self.data, &name).path(), &self.host) {
            Ok(child) => drop(self.children.insert(name, (duty, child))),
            Err(error) => {
                warn!(component = name, ?duty, "cannot start a process: {error}");
                self.schedule.end(&name, now);
            }
        }
    }
}

/// Starts `hearsay step VERB` for the component or member in a folder, on the agent's own initiative and without an
/// order from the server.
pub(super) fn spawn_step(verb: &str, folder: &Path, host: &str) -> std::io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("hearsay")
        .args(["step", verb])
        .arg(folder)
        .current_dir("/");
    command
        .env_clear()
        .envs(base_environment())
        .envs(step_environment())
        .env("HEARSAY_HOST", host);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
}

/// Checks the health of a component, and saves the verdict and any drift. It takes no lock, so that it never delays a
/// step.
pub(super) fn check_health(component: &ComponentFolder) -> Result<(), Failure> {
    run_in_own_session(component, |site, component| {
        let records = component.records()?;
        // There is a record of each update. `Side::New` checks the version that the current one has installed.
        let Some(record) = current(&records).filter(|_| unfinished(&records).is_none()) else {
            return Ok(());
        };
        let result =
            run_to_completion(site.check(record, Side::New)).map_err(|error| anyhow!(one_line(&format!("{error:#}"))));

        // The result is discarded if a step began during the check, because that step may have caused the failure.
        if lock::is_held(&component.agent_lock()) || component.records()? != records {
            return Err(Failure::Later);
        }

        let old_verdict = component.verdict();
        let verdict = old_verdict.after(&records, result);
        if verdict != old_verdict {
            component.write_verdict(&verdict)?;
        }
        Ok(drift::search(component)?)
    })
}

/// Restores the old version of a component after an interrupted step.
pub(super) fn recover(component: &ComponentFolder) -> Result<(), Failure> {
    run_in_own_session(component, |site, component| {
        let _recovery = lock::try_take(&component.recovery_lock())?.ok_or(Failure::Later)?;
        let ended = run_to_completion(installer::recover(site));
        site.unlock();
        ended
    })
}

/// Runs `work` after moving this process into a Unix session of its own, so that it can outlive the agent. Errors go to
/// the component's log.
fn run_in_own_session(
    component: &ComponentFolder,
    work: impl FnOnce(&mut ComponentSite, &ComponentFolder) -> Result<(), Failure>,
) -> Result<(), Failure> {
    // In a session of its own, this process does not get the Ctrl-C that a terminal sends to the agent.
    let _ = setsid();

    // The site does the IO for the component. `None` says that there is no order from the server.
    let mut site = ComponentSite::new(component.clone(), None)?;
    let ended = work(&mut site, component);
    if let Err(Failure::Failed(reason)) = &ended {
        site.say(&format!("{reason:#}"));
    }
    ended
}
