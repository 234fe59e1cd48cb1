//! The software of a machine in the control plane's simulation: one component with two files and a service.
//! `StepProcess` implements [`Surroundings`] on it, through which the real steps of an update do their IO.
//!
//! A *mark* is the string that identifies a step and the processes that it has started. A *patch* is an update of the
//! installed packages, and a *restore* takes the machine back to the version that it had before an update.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use control::installer::{Findings, Record, Side, Surroundings};
use control::model::patch::Upgrade;
use control::model::release::Release;
use control::model::report::{Plan, Report};
use control::model::step::Ticket;

use super::COMPONENT_NAME;
use crate::chaos::draw::RandomStream;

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
}

/// A maintainer script, which writes the second file. It outlives a killed step.
pub(super) struct Script {
    pub(super) mark: String,
    pub(super) ticket: Ticket,
    version: String,
    ends_at: Duration,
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
    /// The version to which a patch would upgrade.
    pub(super) offered_version: String,
    /// The plan of the patch that was prepared last.
    pub(super) report: Option<Report>,
    /// Versions that fail their health check here.
    pub(super) broken_versions: BTreeSet<String>,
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
            offered_version: "0".to_owned(),
            report: None,
            broken_versions: BTreeSet::new(),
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
    fn replace_recorded_version(&mut self, from: Option<&String>, to: Option<&String>) {
        for record in &mut self.records {
            // A record *stands* if its version was installed and has not been taken back.
            if record.release.name == COMPONENT_NAME && record.stands() && Some(&record.release.version) == from {
                record.release.version = to.cloned().unwrap_or_default();
            }
        }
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

/// The process of one step.
pub(super) struct StepProcess {
    pub(super) software: Rc<RefCell<Software>>,
    pub(super) mark: String,
    /// The name of the component that the step changes, or the name that all patches share.
    pub(super) name: String,
}

impl Drop for StepProcess {
    fn drop(&mut self) {
        self.software.borrow_mut().lock.take_if(|owner| *owner == self.mark);
    }
}

impl StepProcess {
    /// Yields once, so that other processes and faults can intervene, and then calls `operation` on the software.
    async fn with_software<T>(&self, operation: impl FnOnce(&mut Software) -> T) -> T {
        let mut has_paused = false;
        poll_fn(|_| {
            if std::mem::replace(&mut has_paused, true) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        operation(&mut self.software.borrow_mut())
    }

    /// Works like [`with_software`](Self::with_software), but fails at random without calling `operation`.
    async fn try_with_software<T>(&self, what: &str, operation: impl FnOnce(&mut Software) -> T) -> Result<T, String> {
        let attempt = |software: &mut Software| {
            let fails = software.draw.chance(software.failure_percent);
            (!fails).then(|| operation(software))
        };
        self.with_software(attempt)
            .await
            .ok_or_else(|| format!("cannot {what}"))
    }

    async fn start_service(&self) {
        self.with_software(|software| software.service = software.version().map(|_| self.mark.clone()))
            .await;
    }
}

/// Returns the files that the machine had when the record's update was prepared.
fn old_files(record: &Record) -> FileVersions {
    serde_json::from_value(record.findings.details["old"].clone()).expect("prepare wrote them")
}

/// Returns the version that the record's update installs. It is `None` for a patch on a machine without the component.
fn new_version(record: &Record) -> Option<String> {
    if record.release.is_patch() {
        record.findings.details["new"].as_str().map(str::to_owned)
    } else {
        Some(record.release.version.clone())
    }
}

impl Surroundings for StepProcess {
    fn now(&self) -> Duration {
        self.software.borrow().now
    }

    async fn sleep(&mut self, time: Duration) {
        let end = self.now() + time;
        while self.with_software(|software| software.now < end).await {}
    }

    fn say(&mut self, _: &str) {}

    fn mark(&self) -> String {
        self.mark.clone()
    }

    fn is_cancelled(&self) -> bool {
        self.software.borrow().cancelled.contains(&self.mark)
    }

    async fn lock(&mut self) -> Result<bool, String> {
        Ok(self
            .with_software(|software| *software.lock.get_or_insert_with(|| self.mark.clone()) == self.mark)
            .await)
    }

    async fn records(&mut self) -> Result<Vec<Record>, String> {
        Ok(self.with_software(|software| software.records_of(&self.name)).await)
    }

    async fn write(&mut self, record: &Record) -> Result<(), String> {
        self.try_with_software("write the record", |software| {
            software.records.retain(|other| other.ticket != record.ticket);
            software.records.push(record.clone());
        })
        .await
    }

    async fn remove(&mut self, record: &Record) -> Result<(), String> {
        self.try_with_software("remove the record", |software| {
            software.records.retain(|other| other.ticket != record.ticket);
        })
        .await
    }

    async fn kill(&mut self, mark: &str) -> Result<(), String> {
        self.with_software(|software| software.kill(mark)).await;
        Ok(())
    }

    async fn prepare(&mut self, ticket: &Ticket, release: &Release, _: Option<&Record>) -> Result<Findings, String> {
        self.try_with_software("prepare", |software| {
            let mut findings = Findings::default();
            findings.previous.clone_from(&software.files[0]);
            findings.is_identical = software.version() == Some(&release.version);
            software.synced = software.files.clone();

            // A patch upgrades the component only if it is installed, even if only half.
            let planned = software
                .files
                .iter()
                .any(Option::is_some)
                .then(|| software.offered_version.clone());
            if release.is_patch() {
                findings.previous = Some("packages".to_owned());
                findings.is_identical = software.files == [planned.clone(), planned.clone()];
                let mut upgrade = Upgrade::default();
                COMPONENT_NAME.clone_into(&mut upgrade.name);
                upgrade.old.clone_from(&software.files[0]);
                upgrade.new.clone_from(&software.offered_version);

                let mut plan = Plan::default();
                plan.packages.extend((!findings.is_identical).then_some(upgrade));
                let mut report = Report::new(ticket.clone());
                report.plan = Some(plan);
                software.report = Some(report);
            }

            findings.details = serde_json::json!({ "old": software.files, "new": planned });
            software
                .events
                .push((ticket.clone(), MachineEvent::Prepared(software.files.clone())));
            findings
        })
        .await
    }

    async fn prune(&mut self, _: &[&Record]) -> Result<(), String> {
        Ok(())
    }

    /// Fails if the files have changed since the update was prepared.
    async fn confirm(&mut self, record: &Record) -> Result<(), String> {
        let is_same = self.with_software(|software| software.files == old_files(record)).await;
        if is_same {
            Ok(())
        } else {
            Err("the version has changed".to_owned())
        }
    }

    async fn install(&mut self, record: &Record) -> Result<(), String> {
        let ticket = &record.ticket;
        let version = &new_version(record).unwrap_or_default();
        let mark = &self.mark;
        self.with_software(|software| {
            software.service = None;
            software
                .events
                .push((ticket.clone(), MachineEvent::InstallStarted(mark.clone())));
        })
        .await;

        self.try_with_software("unpack", |software| {
            software.files[0] = Some(version.clone());
            software
                .events
                .push((ticket.clone(), MachineEvent::FileWritten(version.clone())));
            let ends_at = software.now + software.draw.duration_between(Duration::ZERO, Duration::from_secs(12));
            software.scripts.push(Script {
                mark: mark.clone(),
                ticket: ticket.clone(),
                version: version.clone(),
                ends_at,
            });
        })
        .await?;
        while self
            .with_software(|software| software.scripts.iter().any(|script| script.mark == *mark))
            .await
        {}

        if record.release.is_patch() {
            self.try_with_software("retrack", |software| {
                software.replace_recorded_version(old_files(record)[0].as_ref(), Some(version));
            })
            .await?;
        }
        self.start_service().await;
        Ok(())
    }

    async fn commit(&mut self, _: &Record) -> Result<(), String> {
        self.try_with_software("sync", |software| software.synced = software.files.clone())
            .await
    }

    async fn restore(&mut self, record: &Record) -> Result<(), String> {
        self.with_software(|software| {
            software.service = None;
            software
                .events
                .push((record.ticket.clone(), MachineEvent::RestoreStarted(self.mark.clone())));
        })
        .await;

        let old = old_files(record);
        let new = new_version(record);
        let has_other_version = |software: &mut Software| {
            software.version().is_some() && software.files[0] != old[0] && software.files[0] != new
        };
        if record.release.is_patch() && self.with_software(has_other_version).await {
            self.with_software(|software| {
                software
                    .events
                    .push((record.ticket.clone(), MachineEvent::NewerVersionKept));
            })
            .await;
        } else {
            for (i, version) in old.iter().enumerate() {
                self.try_with_software("restore a file", |software| software.files[i].clone_from(version))
                    .await?;
            }
            if record.release.is_patch() {
                self.try_with_software("retrack", |software| {
                    software.replace_recorded_version(new.as_ref(), old[0].as_ref());
                })
                .await?;
            }
        }

        self.start_service().await;
        self.commit(record).await
    }

    async fn check(&mut self, record: &Record, side: Side) -> Result<(), String> {
        let is_healthy = |software: &mut Software| {
            // `side` says whether the update's new version or the old one is checked.
            let wanted = match side {
                Side::New => new_version(record),
                _ if record.release.is_patch() => software.files[0].clone(),
                _ => record.findings.previous.clone(),
            };
            let wanted = wanted.as_ref();
            if record.release.is_patch() && wanted.is_none() {
                return true;
            }
            software.service.is_some()
                && software.version() == wanted
                && wanted.is_some_and(|version| !software.broken_versions.contains(version))
        };

        if self.with_software(is_healthy).await {
            Ok(())
        } else {
            Err("no response".to_owned())
        }
    }
}
