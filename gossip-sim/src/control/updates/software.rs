//! The software of a machine in the control plane's simulation: one component with two files and a service. `Process`
//! implements [`Surroundings`] on it, through which the real steps of an update do their IO.
//!
//! A mark is the string that identifies a step and the processes that it has started.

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

use super::NAME;
use crate::chaos::draw::Draw;

/// The versions of the component's two files. They differ while an installation is half done.
pub(super) type Files = [Option<String>; 2];

/// Something that really happened on a machine. The checker compares deeds with the server's reports.
#[derive(Debug)]
pub(super) enum Deed {
    /// A step noted these files as the old version.
    Prepared(Files),
    /// A step with this mark stopped the service to install.
    Installs(String),
    /// A step with this mark stopped the service to restore.
    Restores(String),
    /// A file of this version was written.
    Wrote(String),
    /// The restore of a patch left a version in place that a later update had installed.
    Kept,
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
    pub(super) draw: Draw,
    /// Chance in percent that an operation fails.
    pub(super) trouble: u64,
    /// The installer's records of updates. They survive a power failure.
    pub(super) records: Vec<Record>,
    pub(super) files: Files,
    /// The files as they were last synced.
    pub(super) synced: Files,
    /// The mark of the step that started the service, or "boot" if it started with the machine. `None` if the service
    /// is not running.
    pub(super) service: Option<String>,
    pub(super) scripts: Vec<Script>,
    /// The version to which a patch would upgrade.
    pub(super) offered: String,
    /// The plan of the patch that was prepared last.
    pub(super) report: Option<Report>,
    /// Versions that fail their health check here.
    pub(super) broken: BTreeSet<String>,
    /// The mark of the step that holds the installer's lock.
    pub(super) lock: Option<String>,
    /// The marks of the steps that have been cancelled.
    pub(super) cancelled: BTreeSet<String>,
    /// The deeds that the checker has not collected yet, each with the ticket (unique name) of its update.
    pub(super) deeds: Vec<(Ticket, Deed)>,
}

impl Software {
    pub(super) fn new() -> Self {
        Self {
            now: Duration::ZERO,
            draw: Draw::new(0, "software"),
            trouble: 0,
            records: Vec::new(),
            files: Files::default(),
            synced: Files::default(),
            service: None,
            scripts: Vec::new(),
            offered: "0".to_owned(),
            report: None,
            broken: BTreeSet::new(),
            lock: None,
            cancelled: BTreeSet::new(),
            deeds: Vec::new(),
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
    fn retrack(&mut self, from: Option<&String>, to: Option<&String>) {
        let is_due = |it: &&mut Record| it.release.name == NAME && it.stands() && Some(&it.release.version) == from;
        self.records
            .iter_mut()
            .filter(is_due)
            .for_each(|record| record.release.version = to.cloned().unwrap_or_default());
    }

    /// Completes the scripts whose time has come.
    pub(super) fn run_scripts(&mut self) {
        let now = self.now;
        for script in self.scripts.extract_if(.., |script| script.ends_at <= now) {
            self.files[1] = Some(script.version.clone());
            self.deeds.push((script.ticket, Deed::Wrote(script.version)));
        }
    }

    /// Kills the scripts and the service that have this mark. Returns whether there were any.
    pub(super) fn kill(&mut self, mark: &str) -> bool {
        let scripts = self.scripts.extract_if(.., |script| script.mark == mark).count();
        self.service.take_if(|service| service == mark).is_some() || scripts > 0
    }
}

/// The process of one step.
pub(super) struct Process {
    pub(super) software: Rc<RefCell<Software>>,
    pub(super) mark: String,
    /// The name of the component that the step changes, or the name that all patches share.
    pub(super) name: String,
}

impl Drop for Process {
    fn drop(&mut self) {
        self.software.borrow_mut().lock.take_if(|owner| *owner == self.mark);
    }
}

impl Process {
    /// Yields once, so that other processes and faults can intervene, and then calls `using` on the software.
    async fn with<T>(&self, using: impl FnOnce(&mut Software) -> T) -> T {
        let mut has_paused = false;
        poll_fn(|_| {
            if std::mem::replace(&mut has_paused, true) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        using(&mut self.software.borrow_mut())
    }

    /// Works like [`with`](Self::with), but fails at random without calling `using`.
    async fn attempt<T>(&self, what: &str, using: impl FnOnce(&mut Software) -> T) -> Result<T, String> {
        let attempt = |it: &mut Software| (!it.draw.chance(it.trouble)).then(|| using(it));
        self.with(attempt).await.ok_or_else(|| format!("cannot {what}"))
    }

    async fn start_service(&self) {
        self.with(|it| it.service = it.version().map(|_| self.mark.clone()))
            .await;
    }
}

/// Returns the files that the machine had when the record's update was prepared.
fn old_files(record: &Record) -> Files {
    serde_json::from_value(record.findings.details["old"].clone()).expect("prepare wrote them")
}

/// Returns the version that the record's update installs. It is `None` for a patch on a machine without the component.
fn new_version(record: &Record) -> Option<String> {
    let planned = || record.findings.details["new"].as_str().map(str::to_owned);
    if record.release.is_patch() {
        planned()
    } else {
        Some(record.release.version.clone())
    }
}

impl Surroundings for Process {
    fn now(&self) -> Duration {
        self.software.borrow().now
    }

    async fn sleep(&mut self, time: Duration) {
        let end = self.now() + time;
        while self.with(|it| it.now < end).await {}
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
            .with(|it| *it.lock.get_or_insert_with(|| self.mark.clone()) == self.mark)
            .await)
    }

    async fn records(&mut self) -> Result<Vec<Record>, String> {
        Ok(self.with(|it| it.records_of(&self.name)).await)
    }

    async fn write(&mut self, record: &Record) -> Result<(), String> {
        self.attempt("write the record", |it| {
            it.records.retain(|other| other.ticket != record.ticket);
            it.records.push(record.clone());
        })
        .await
    }

    async fn remove(&mut self, record: &Record) -> Result<(), String> {
        self.attempt("remove the record", |it| {
            it.records.retain(|other| other.ticket != record.ticket)
        })
        .await
    }

    async fn kill(&mut self, mark: &str) -> Result<(), String> {
        self.with(|it| it.kill(mark)).await;
        Ok(())
    }

    async fn prepare(&mut self, ticket: &Ticket, new: &Release, _: Option<&Record>) -> Result<Findings, String> {
        self.attempt("prepare", |it| {
            let mut findings = Findings::default();
            findings.previous.clone_from(&it.files[0]);
            findings.is_identical = it.version() == Some(&new.version);
            it.synced = it.files.clone();

            // A patch upgrades the component only if it is installed, even if only half.
            let planned = it.files.iter().any(Option::is_some).then(|| it.offered.clone());
            if new.is_patch() {
                findings.previous = Some("packages".to_owned());
                findings.is_identical = it.files == [planned.clone(), planned.clone()];
                let mut upgrade = Upgrade::default();
                let mut plan = Plan::default();
                let mut report = Report::new(ticket.clone());
                (upgrade.name, upgrade.old, upgrade.new) = (NAME.to_owned(), it.files[0].clone(), it.offered.clone());
                plan.packages.extend((!findings.is_identical).then_some(upgrade));
                report.plan = Some(plan);
                it.report = Some(report);
            }

            findings.details = serde_json::json!({ "old": it.files, "new": planned });
            it.deeds.push((ticket.clone(), Deed::Prepared(it.files.clone())));
            findings
        })
        .await
    }

    async fn prune(&mut self, _: &[&Record]) -> Result<(), String> {
        Ok(())
    }

    async fn confirm(&mut self, record: &Record) -> Result<(), String> {
        let is_same = self.with(|it| it.files == old_files(record)).await;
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
        self.with(|it| {
            it.service = None;
            it.deeds.push((ticket.clone(), Deed::Installs(mark.clone())));
        })
        .await;

        self.attempt("unpack", |it| {
            it.files[0] = Some(version.clone());
            it.deeds.push((ticket.clone(), Deed::Wrote(version.clone())));
            let ends_at = it.now + it.draw.time(Duration::ZERO, Duration::from_secs(12));
            it.scripts.push(Script {
                mark: mark.clone(),
                ticket: ticket.clone(),
                version: version.clone(),
                ends_at,
            });
        })
        .await?;
        while self
            .with(|it| it.scripts.iter().any(|script| script.mark == *mark))
            .await
        {}

        if record.release.is_patch() {
            self.attempt("retrack", |it| it.retrack(old_files(record)[0].as_ref(), Some(version)))
                .await?;
        }
        self.start_service().await;
        Ok(())
    }

    async fn commit(&mut self, _: &Record) -> Result<(), String> {
        self.attempt("sync", |it| it.synced = it.files.clone()).await
    }

    async fn restore(&mut self, record: &Record) -> Result<(), String> {
        self.with(|it| {
            it.service = None;
            it.deeds
                .push((record.ticket.clone(), Deed::Restores(self.mark.clone())));
        })
        .await;

        let old = old_files(record);
        let new = new_version(record);
        let is_other = |it: &mut Software| it.version().is_some() && it.files[0] != old[0] && it.files[0] != new;
        if record.release.is_patch() && self.with(is_other).await {
            self.with(|it| it.deeds.push((record.ticket.clone(), Deed::Kept))).await;
        } else {
            for (i, version) in old.iter().enumerate() {
                self.attempt("restore a file", |it| it.files[i].clone_from(version))
                    .await?;
            }
            if record.release.is_patch() {
                self.attempt("retrack", |it| it.retrack(new.as_ref(), old[0].as_ref()))
                    .await?;
            }
        }

        self.start_service().await;
        self.commit(record).await
    }

    async fn check(&mut self, record: &Record, side: Side) -> Result<(), String> {
        let is_healthy = |it: &mut Software| {
            let wanted = match side {
                Side::New => new_version(record),
                _ if record.release.is_patch() => it.files[0].clone(),
                _ => record.findings.previous.clone(),
            };
            let wanted = wanted.as_ref();
            if record.release.is_patch() && wanted.is_none() {
                return true;
            }
            it.service.is_some() && it.version() == wanted && wanted.is_some_and(|it_is| !it.broken.contains(it_is))
        };

        if self.with(is_healthy).await {
            Ok(())
        } else {
            Err("no response".to_owned())
        }
    }
}
