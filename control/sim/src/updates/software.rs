//! The software of a machine in the control plane's simulation: one component with two files and a service. A machine
//! may also have a member of a service with a quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use hearsay_control::installer::Record;
use hearsay_control::model::report::Report;
use hearsay_control::model::step::Ticket;
use hearsay_seeds::RandomStream;

use super::COMPONENT_NAME;
use super::configuration::Configured;
use super::ensemble::{LocalMember, MemberState, StopCause};

/// The longest time that a member needs to start.
const MEMBER_START_TIME_MAX: Duration = Duration::from_secs(4);

/// The versions of the component's two files. They differ while an installation is half done.
pub(super) type FileVersions = [Option<String>; 2];

/// Something that really happened on a machine. The simulation checks the server's reports against these events.
#[derive(Debug)]
pub(super) enum MachineEvent {
    /// A step noted these files as the old version.
    Prepared(FileVersions),
    /// A step with this mark stopped the service to install.
    InstallStarted(String),
    /// A step with this mark stopped the service to restore.
    RestoreStarted(String),
    /// A file of this version was written.
    FileWritten(String),
    /// The restore of a patch left a version in place that a later update had installed.
    NewerVersionKept,
    /// An install step ended with success.
    Installed,
    /// A restore step ended with success.
    Restored,
    /// The installed packages take effect only after a reboot.
    RebootNeeded,
    /// The machine went down after a patch had asked it to reboot.
    Rebooted,
    /// A step ended with success, although its update has broken a member that was serving.
    BrokenMemberAccepted,
    /// A step has changed the files of a configuration, and has left its unit stopped or with other files.
    UnitLeftBehind,
}

/// A maintainer script, which writes the second file. It outlives a killed step.
pub(super) struct Script {
    pub(super) mark: String,
    pub(super) ticket: Ticket,
    pub(super) version: String,
    pub(super) ends_at: Duration,
}

/// The state of a machine's software, which all steps on the machine share.
pub(super) struct Software {
    pub(super) now: Duration,
    pub(super) draw: RandomStream,
    /// Chance in percent that an operation fails.
    pub(super) failure_percent: u64,
    /// The installer's records of updates. They survive a power failure.
    pub(super) records: Vec<Record>,
    pub(super) files: FileVersions,
    /// The files as they were last synced.
    pub(super) synced: FileVersions,
    /// The mark of the step that started the service, or "boot" if it started with the machine. `None` if the service
    /// is not running.
    pub(super) service: Option<String>,
    pub(super) scripts: Vec<Script>,
    /// True once the software is known to be a configuration.
    pub(super) is_configuration: bool,
    pub(super) configured: Configured,
    /// The version to which a patch would upgrade.
    pub(super) offered_version: String,
    /// The plan and the notes of the update whose step has last written any.
    pub(super) report: Option<Report>,
    /// Versions that fail their health check here.
    pub(super) broken_versions: BTreeSet<String>,
    /// The machine's member, if it has one.
    pub(super) member: Option<LocalMember>,
    pub(super) versions_that_break_member: BTreeSet<String>,
    /// The update that has last stopped the member, if the member was serving when that update began to change the
    /// host.
    pub(super) member_owed_by: Option<Ticket>,
    /// The patch whose step has last allowed a reboot, and what that step knew.
    pub(super) allowed_reboot: Option<(Ticket, StopCause)>,
    /// The mark of the step that holds the installer's lock.
    pub(super) lock: Option<String>,
    /// The marks of the steps that have been cancelled.
    pub(super) cancelled: BTreeSet<String>,
    /// The events that have not been checked yet, each with the ticket (unique name) of its update.
    pub(super) events: Vec<(Ticket, MachineEvent)>,
}

impl Software {
    pub(super) fn new() -> Self {
        Self {
            now: Duration::ZERO,
            draw: RandomStream::new(0, "software"),
            failure_percent: 0,
            records: Vec::new(),
            files: FileVersions::default(),
            synced: FileVersions::default(),
            service: None,
            scripts: Vec::new(),
            is_configuration: false,
            configured: Configured::default(),
            offered_version: "0".to_owned(),
            report: None,
            broken_versions: BTreeSet::new(),
            member: None,
            versions_that_break_member: BTreeSet::new(),
            member_owed_by: None,
            allowed_reboot: None,
            lock: None,
            cancelled: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    /// Returns the version, if both files have it.
    pub(super) fn version(&self) -> Option<&String> {
        self.files[0].as_ref().filter(|_| self.files[0] == self.files[1])
    }

    pub(super) fn records_of(&self, name: &str) -> Vec<Record> {
        self.records
            .iter()
            .filter(|record| record.release.name == name)
            .cloned()
            .collect()
    }

    /// Changes the version in the component's records from `from` to `to`, because a patch has upgraded or restored the
    /// component.
    pub(super) fn replace_recorded_version(&mut self, from: Option<&String>, to: Option<&String>) {
        for record in &mut self.records {
            if record.release.name == COMPONENT_NAME && record.stands() && Some(&record.release.version) == from {
                record.release.version = to.cloned().unwrap_or_default();
            }
        }
    }

    /// Starts the member with the software that is installed now, unless it is running or starting.
    pub(super) fn start_member(&mut self) {
        let is_down = |member: &&LocalMember| matches!(member.state(), MemberState::Stopped | MemberState::Broken);
        let Some(member) = self.member.as_ref().filter(is_down) else {
            return;
        };

        let breaking = &self.versions_that_break_member;
        member.take_down(
            if self.files.iter().flatten().any(|version| breaking.contains(version)) {
                MemberState::Broken
            } else {
                MemberState::Starting(self.now + self.draw.duration_between(Duration::ZERO, MEMBER_START_TIME_MAX))
            },
        );
    }

    /// Returns the report of an update. Like a real host, the machine keeps only the newest one.
    pub(super) fn report_of(&mut self, ticket: &Ticket) -> &mut Report {
        self.report.take_if(|report| report.ticket != *ticket);
        self.report.get_or_insert_with(|| Report::new(ticket.clone()))
    }

    /// Completes the scripts whose time has come.
    pub(super) fn run_scripts(&mut self) {
        let now = self.now;
        for script in self.scripts.extract_if(.., |script| script.ends_at <= now) {
            self.files[1] = Some(script.version.clone());
            self.events
                .push((script.ticket, MachineEvent::FileWritten(script.version)));
        }
    }

    /// Kills the scripts and the service that have this mark. Returns whether there were any.
    pub(super) fn kill(&mut self, mark: &str) -> bool {
        let scripts = self.scripts.extract_if(.., |script| script.mark == mark).count();
        self.service.take_if(|service| service == mark).is_some() || scripts > 0
    }
}
