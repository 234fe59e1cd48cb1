//! Lets the steps of updates, patches and reboots ask about the members of services on this host, and restart them.
//!
//! `hearsay_control::installer` decides when to ask. The scripts run as they do between the operations of a service,
//! with the files and secrets of the member's present release.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use hearsay_control::installer::{HostMember, MemberCheck, Sparing};
use hearsay_control::services::Script;
use hearsay_control::services::member::{self, Record, Release, Site as _, Verdict};

use super::folder::MemberFolder;
use super::site::MemberSite;
use super::{STOP_TIMEOUT, detached, unit};
use crate::processes;
use crate::steps::shell::Shell;
use crate::steps::{lock, services, usage};

/// The time limit for `leader.sh`.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit for restarting a member's unit, in addition to the time that the member has to exit.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the members that have been started on this host, and not stopped since. `data` is the agent's data folder.
/// `indispensable` names those that their service can never spare, as `SERVICE/FOLDER`.
pub(crate) fn started_members(data: &Path, indispensable: &[String]) -> Result<Vec<HostMember>> {
    let mut members = Vec::new();
    for folder in MemberFolder::all(data) {
        let record = folder
            .record()
            .with_context(|| format!("cannot tell whether {} needs this host", folder.service()))?;
        if record.is_started && record.current.is_some() {
            let name = format!("{}/{}", folder.service(), folder.role());
            members.push(HostMember {
                service: folder.service().to_owned(),
                role: folder.role().to_owned(),
                is_indispensable: indispensable.contains(&name),
            });
        }
    }
    Ok(members)
}

/// A member that has been started, for the duration of one question.
pub(in crate::steps) struct StartedMember {
    folder: MemberFolder,
    record: Record,
    release: Release,
    site: MemberSite,
}

impl StartedMember {
    pub(in crate::steps) fn open(data: &Path, member: &HostMember) -> Result<Self> {
        let folder = member_folder(data, member);
        let record = folder.record()?;
        let release = record.current.clone().context("it has never started")?;

        // Without an order, the scripts get no variable that speaks of an operation.
        let site = MemberSite::new(folder.clone(), None)?;
        Ok(Self { folder, record, release, site })
    }

    pub(in crate::steps) fn check(mut self) -> MemberCheck {
        if let Err(reason) = self.site.process() {
            return MemberCheck::Exited(format!("{reason:#}"));
        }

        match self.site.check(&self.release) {
            Ok(detail) => {
                // The agent's own checks pause while a step runs, so its report would otherwise be out of date.
                self.site.conclude(&Verdict::certain(&self.record, Ok(&detail)));
                MemberCheck::Passed
            }
            Err(reason) if self.site.has_timed_out() => MemberCheck::TimedOut(format!("{reason:#}")),
            Err(reason) => MemberCheck::Failed(format!("{reason:#}")),
        }
    }

    pub(in crate::steps) fn leads(mut self) -> bool {
        self.release.has_script(Script::Leader)
            && self.site.script(Script::Leader, &self.release, LEADER_TIMEOUT).is_ok()
    }

    pub(in crate::steps) fn ask_to_spare(mut self) -> Sparing {
        // The member will restart with the files that it has now.
        match self.site.safe(&self.release, &self.release) {
            Ok(()) => Sparing::Safe,
            Err(reason) if self.site.is_never_safe() => Sparing::Never(format!("{reason:#}")),
            Err(reason) => Sparing::NotNow(format!("{reason:#}")),
        }
    }

    /// Restarts the member. The start passes the same guards as one after a crash, because no operation has prepared
    /// it.
    pub(in crate::steps) fn restart(mut self, shell: &mut Shell) -> Result<()> {
        if unit::is_available(&self.folder) {
            // systemd runs the guards, and the unit stays enabled even if this step dies.
            shell.set_time_limit(STOP_TIMEOUT + RESTART_TIMEOUT);
            return services::restart(shell, &[unit::unit_name(&self.folder)]);
        }

        let service = self.folder.service();
        let _lock = lock::try_take(&self.folder.lock_file())?
            .with_context(|| format!("an operation is changing the member of {service}"))?;
        shell.log(&format!("restarting the member of {service}"));
        self.site.stop()?;

        let is_asked = false;
        member::guard_restart(&mut self.site, &self.record, service, is_asked)?;
        self.site.start(&self.release)
    }
}

fn member_folder(data: &Path, member: &HostMember) -> MemberFolder {
    MemberFolder::new(data, &member.service, &member.role)
}

/// Returns the name of the systemd unit that runs a member on a host with systemd.
pub(in crate::steps) fn unit_of(data: &Path, member: &HostMember) -> String {
    unit::unit_name(&member_folder(data, member))
}

/// Returns the paths of the programs, libraries and scripts that a member's processes use.
pub(in crate::steps) fn files_in_use(data: &Path, member: &HostMember) -> BTreeSet<String> {
    let folder = member_folder(data, member);
    let unit = unit::unit_name(&folder);
    let without_systemd = processes::with_step_mark(&detached::process_mark(&folder)).unwrap_or_default();

    let belongs = |process: &usage::ProcessUsage| {
        let is_marked = without_systemd
            .iter()
            .any(|known| known.pid().cast_unsigned() == process.pid);
        is_marked || process.unit.as_ref() == Some(&unit)
    };
    let only_services = false;
    let own = usage::list_processes(only_services).into_iter().filter(belongs);
    own.flat_map(|process| process.files).collect()
}
