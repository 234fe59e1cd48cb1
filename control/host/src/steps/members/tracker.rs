//! Schedules the regular health checks of the members of services on this host, and reads their states for the host's
//! facts. It runs in the agent, and each check is a child process.

use std::collections::BTreeMap;
use std::mem;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hearsay_control::host::FACTS as FACTS_INTERVAL;
use hearsay_control::services::member::Verdict;
use hearsay_control::services::{Facts, MEMBERS_PER_HOST_MAX, Report, State};
use tokio::process::Child;
use tracing::{info, warn};

use super::folder::MemberFolder;
use super::{CHECK_VERB, detached, unit};
use crate::steps::tracker::spawn_step;

/// The interval at which the `Signs` of a healthy member are read between its checks.
const SIGNS_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the facts about services from the agent's data folder: the state of each member.
pub(crate) fn read_facts(data: &Path) -> Facts {
    let folders = MemberFolder::all(data);
    let services = folders.iter().take(MEMBERS_PER_HOST_MAX).map(read_report).collect();
    Facts { services }
}

/// Returns a member's entry in the facts. A member whose record is unreadable is reported as inconsistent.
fn read_report(folder: &MemberFolder) -> Report {
    match folder.record() {
        Ok(record) => Report {
            present_role: record
                .current
                .as_ref()
                .map(|release| folder.role_in(release).to_owned()),
            ..record.report(folder.service(), folder.role(), &folder.verdict())
        },
        Err(error) => Report::new(
            folder.service(),
            folder.role(),
            State::Inconsistent,
            &format!("{error:#}"),
        ),
    }
}

/// The members on this host, with the schedule of their health checks.
#[derive(Debug)]
pub(in crate::steps) struct MemberTracker {
    data: PathBuf,
    host: String,
    members: BTreeMap<MemberFolder, TrackedMember>,
    /// The time at which all members were last read from the disk.
    read_at: Option<Duration>,
    /// The time at which the signs of the healthy members are read next.
    signs_at: Duration,
}

/// The facts about a member that can be read without a process. If they change, the member is checked at once, so that
/// an exit or a lost storage shows whatever the pause between its checks.
#[derive(Debug, Default, PartialEq)]
struct Signs {
    is_supervised: bool,
    invocation: Option<PathBuf>,
    has_data: bool,
}

impl Signs {
    fn read(folder: &MemberFolder) -> Self {
        Self {
            is_supervised: detached::is_running(folder),
            invocation: unit::invocation(folder),
            has_data: matches!(folder.has_data(), Ok(true)),
        }
    }
}

#[derive(Debug)]
struct TrackedMember {
    /// The member's entry in the facts, as it was last read.
    report: Report,
    /// The time of the next check, or the start time of the check that is running.
    check_at: Duration,
    /// The process of the running check.
    check: Option<Child>,
    /// True if a step has run during that check. The step may have slowed it down or delayed its collection.
    is_check_overtaken: bool,
    /// The member's signs when its last check began.
    signs: Signs,
}

impl TrackedMember {
    /// Returns whether the member is waiting for its next check. A stopped member is not checked, nor is an
    /// inconsistent one, whose initialisation did not finish or whose record is unreadable.
    fn is_waiting(&self) -> bool {
        self.check.is_none() && !matches!(self.report.state, State::Stopped | State::Inconsistent)
    }

    /// Returns whether a change of the member's signs would bring its next check forward.
    fn is_watched(&self) -> bool {
        self.check.is_none() && self.report.state == State::Healthy
    }
}

impl MemberTracker {
    pub(in crate::steps) fn new(data: &Path, host: String) -> Self {
        Self {
            data: data.to_owned(),
            host,
            members: BTreeMap::new(),
            read_at: None,
            signs_at: Duration::ZERO,
        }
    }

    /// Notes that a step has ended. The next call of [`tick`](Self::tick) reads all members again.
    pub(in crate::steps) fn invalidate(&mut self) {
        self.read_at = None;
        for member in self.members.values_mut() {
            member.is_check_overtaken = member.check.is_some();
        }
    }

    /// Collects the checks that have ended, and starts the checks that are due. Returns whether the facts have changed.
    pub(in crate::steps) fn tick(&mut self, now: Duration) -> bool {
        let is_reading_all = self.read_at.is_none_or(|at| now >= at + FACTS_INTERVAL);
        if is_reading_all {
            let present = MemberFolder::all(&self.data);
            self.read_at = Some(now);
            self.members.retain(|folder, _| present.contains(folder));
            for folder in present {
                self.members.entry(folder).or_insert_with_key(|folder| TrackedMember {
                    report: read_report(folder),
                    check_at: now,
                    check: None,
                    is_check_overtaken: false,
                    signs: Signs::default(),
                });
            }
        }

        let is_reading_signs = now >= self.signs_at;
        if is_reading_signs {
            self.signs_at = now + SIGNS_INTERVAL;
        }

        let mut has_changed = false;
        for (folder, member) in &mut self.members {
            let has_ended = member
                .check
                .take_if(|check| !matches!(check.try_wait(), Ok(None)))
                .is_some();
            if has_ended {
                // Only a check that is slow by itself earns a long pause.
                let check_duration = if mem::take(&mut member.is_check_overtaken) {
                    Duration::ZERO
                } else {
                    now.saturating_sub(member.check_at)
                };
                member.check_at = now + folder.verdict().pause_after(check_duration);
            }

            let new_report = (has_ended || is_reading_all).then(|| read_report(folder));
            if let Some(new) = new_report
                && new != member.report
            {
                info!(
                    service = new.service,
                    role = new.role,
                    detail = new.detail,
                    "{}",
                    new.state.name()
                );
                member.report = new;
                has_changed = true;
            }

            let has_other_signs = is_reading_signs && member.is_watched() && Signs::read(folder) != member.signs;
            if member.is_waiting() && (member.check_at <= now || has_other_signs) {
                member.signs = Signs::read(folder);
                let started = spawn_step(CHECK_VERB, folder.path(), &self.host);
                member.check = started
                    .inspect_err(|error| warn!("cannot start a health check: {error}"))
                    .ok();
                member.check_at = if member.check.is_some() {
                    now
                } else {
                    now + Verdict::default().pause_after(Duration::ZERO)
                };
            }
        }

        has_changed
    }

    /// Returns the time at which `tick` has work again, or `None` if no member is waiting for a check.
    pub(in crate::steps) fn next_check_at(&self) -> Option<Duration> {
        self.members
            .values()
            .filter(|member| member.is_waiting())
            .map(|member| {
                if member.is_watched() {
                    member.check_at.min(self.signs_at)
                } else {
                    member.check_at
                }
            })
            .min()
    }

    /// Returns `Ready` when the process of a check has ended.
    pub(in crate::steps) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut checks = self.members.values_mut().filter_map(|member| member.check.as_mut());
        if checks.any(|check| pin!(check.wait()).poll(context).is_ready()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}
