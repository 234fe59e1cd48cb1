//! Implements [`Surroundings`] on a simulated machine's software. The real steps of an update do their IO through it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hearsay_control::installer::{Findings, HostMember, MemberCheck, Record, Side, Sparing, Surroundings};
use hearsay_control::model::configuration::Delivery;
use hearsay_control::model::patch::{RebootRule, Upgrade};
use hearsay_control::model::release::Release;
use hearsay_control::model::report::{Notes, Plan};
use hearsay_control::model::step::{MemberRules, Ticket};

use super::ensemble::{LocalMember, StopCause};
use super::software::{FileVersions, MachineEvent, Script, Software};
use super::{COMPONENT_NAME, configuration};

/// The process of one step.
pub(super) struct StepProcess {
    pub(super) software: Rc<RefCell<Software>>,
    mark: String,
    /// The name of the component that the step changes, or the name that all patches share.
    name: String,
    /// The ticket of the step's update. It is `None` for a restore that the agent has begun by itself.
    ticket: Option<Ticket>,
    rules: MemberRules,
    /// What the server has sent for the preparation of a configuration.
    pub(super) delivery: Option<Delivery>,
    pub(super) follows_canaries: bool,
    /// The ensemble's count of changes when this step last asked about the member.
    known_change_count: Option<u64>,
    /// True if the member has passed this step's last check.
    has_seen_member_serve: bool,
    /// True if the member still runs on files that this step has replaced.
    is_member_stale: bool,
}

impl Drop for StepProcess {
    fn drop(&mut self) {
        self.software.borrow_mut().lock.take_if(|owner| *owner == self.mark);
    }
}

impl StepProcess {
    /// `order` has the ticket and the rules that the server has sent, if it has ordered the step.
    pub(super) fn new(
        software: &Rc<RefCell<Software>>,
        mark: &str,
        name: &str,
        order: Option<(Ticket, MemberRules)>,
    ) -> Self {
        let (ticket, rules) = order.unzip();
        Self {
            software: Rc::clone(software),
            mark: mark.to_owned(),
            name: name.to_owned(),
            ticket,
            rules: rules.unwrap_or_default(),
            delivery: None,
            follows_canaries: false,
            known_change_count: None,
            has_seen_member_serve: false,
            is_member_stale: false,
        }
    }

    fn stop_cause(&self) -> StopCause {
        StopCause {
            mark: self.mark.clone(),
            ignores_services: self.rules.ignore,
            is_out_of_turn: !self.rules.out_of_turn.is_empty(),
            known_change_count: self.known_change_count,
        }
    }

    /// Notes that the member must serve again after this update, if it has just been seen to serve.
    fn owe_member(&self, ticket: &Ticket) {
        self.software.borrow_mut().member_owed_by = self.has_seen_member_serve.then(|| ticket.clone());
    }

    /// Lets the machine reboot for a patch, whose step has succeeded.
    pub(super) fn allow_reboot(&self, ticket: &Ticket) {
        self.owe_member(ticket);
        self.software.borrow_mut().allowed_reboot = Some((ticket.clone(), self.stop_cause()));
    }

    /// Begins a transaction. The scripts of most packages stop the member, and the others leave it on replaced files.
    fn disturb_member(&mut self) {
        let mut software = self.software.borrow_mut();
        let Some(member) = software.member.clone() else { return };

        self.is_member_stale = software.draw.chance(30);
        if !self.is_member_stale {
            member.stop(self.stop_cause());
        }
    }

    /// Asks the member a question, and remembers how much this step then knew.
    async fn ask_member<T>(&mut self, question: impl FnOnce(&LocalMember) -> T) -> T {
        let member = self.with_software(|software| software.member.clone()).await;
        let member = member.expect("the installer asks only about the members that it was told of");
        self.known_change_count = Some(member.change_count());
        question(&member)
    }

    /// Tells the server whether the machine can do without the reboot that a patch may ask for.
    fn report_reboot(&mut self, record: &Record, is_needed: bool) {
        let stays_up = record.release.reboot() == Some(RebootRule::Needed) && !is_needed;
        self.note(|notes| notes.stays_up = stays_up);
        if is_needed {
            let event = (record.ticket.clone(), MachineEvent::RebootNeeded);
            self.software.borrow_mut().events.push(event);
        }
    }

    /// Yields once, so that other processes and faults can intervene, and then calls `operation` on the software.
    pub(super) async fn with_software<T>(&self, operation: impl FnOnce(&mut Software) -> T) -> T {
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
    pub(super) async fn try_with_software<T>(
        &self,
        what: &str,
        operation: impl FnOnce(&mut Software) -> T,
    ) -> Result<T> {
        let attempt = |software: &mut Software| {
            let fails = software.draw.chance(software.failure_percent);
            (!fails).then(|| operation(software))
        };
        self.with_software(attempt)
            .await
            .with_context(|| format!("cannot {what}"))
    }

    async fn start_service(&self) {
        self.with_software(|software| {
            // A configuration controls its unit itself.
            if !software.is_configuration {
                software.service = software.version().map(|_| self.mark.clone());
            }
            if !self.is_member_stale {
                software.start_member();
            }
        })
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

    fn follows_canaries(&self) -> bool {
        self.follows_canaries
    }

    async fn lock(&mut self) -> Result<bool> {
        Ok(self
            .with_software(|software| *software.lock.get_or_insert_with(|| self.mark.clone()) == self.mark)
            .await)
    }

    async fn records(&mut self) -> Result<Vec<Record>> {
        Ok(self.with_software(|software| software.records_of(&self.name)).await)
    }

    async fn write(&mut self, record: &Record) -> Result<()> {
        self.try_with_software("write the record", |software| {
            software.records.retain(|other| other.ticket != record.ticket);
            software.records.push(record.clone());
        })
        .await
    }

    async fn remove(&mut self, record: &Record) -> Result<()> {
        self.try_with_software("remove the record", |software| {
            software.records.retain(|other| other.ticket != record.ticket);
        })
        .await
    }

    async fn kill(&mut self, mark: &str) -> Result<()> {
        self.with_software(|software| software.kill(mark)).await;
        Ok(())
    }

    async fn prepare(&mut self, ticket: &Ticket, release: &Release, _: Option<&Record>) -> Result<Findings> {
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
                software.report_of(ticket).plan = Some(plan);
            }

            findings.details = serde_json::json!({ "old": software.files, "new": planned });
            if let Some(delivery) = &self.delivery {
                software.is_configuration = true;
                findings.is_identical = software.matches(&release.version) && !release.force;
                findings.is_inert = findings.is_identical;
                findings.details["manifest"] = serde_json::json!(delivery.manifest);
            }
            software
                .events
                .push((ticket.clone(), MachineEvent::Prepared(software.files.clone())));
            findings
        })
        .await
    }

    async fn prune(&mut self, _: &[&Record]) -> Result<()> {
        Ok(())
    }

    /// Fails if the files have changed since the update was prepared. A configuration compares them again instead.
    async fn confirm(&mut self, record: &Record) -> Result<()> {
        let is_same = self.with_software(|software| software.files == old_files(record)).await;
        if is_same || record.release.is_configuration() {
            Ok(())
        } else {
            Err(anyhow!("the version has changed"))
        }
    }

    async fn keep(&mut self, record: &Record) -> Result<()> {
        let needs_reboot = false;
        self.report_reboot(record, needs_reboot);
        Ok(())
    }

    async fn install(&mut self, record: &Record) -> Result<()> {
        let ticket = &record.ticket;
        let version = &new_version(record).unwrap_or_default();
        let mark = &self.mark.clone();
        self.with_software(|software| {
            if record.release.is_configuration() {
                let event = MachineEvent::Prepared(software.files.clone());
                software.events.push((ticket.clone(), event));
            } else {
                software.service = None;
            }
            software
                .events
                .push((ticket.clone(), MachineEvent::InstallStarted(mark.clone())));
        })
        .await;
        self.owe_member(ticket);
        self.disturb_member();

        if record.release.is_configuration() {
            configuration::install(self, record).await?;
            self.start_service().await;
            return Ok(());
        }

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

        let needs_reboot = self.software.borrow_mut().draw.chance(50);
        self.report_reboot(record, needs_reboot);
        Ok(())
    }

    async fn commit(&mut self, _: &Record) -> Result<()> {
        self.try_with_software("sync", |software| software.synced = software.files.clone())
            .await
    }

    /// Like a real host, the machine refuses if the restore of an unfinished update of the other name would bring the
    /// record's version back.
    async fn confirm_harmless(&mut self, record: &Record) -> Result<()> {
        let undone_version = new_version(record);
        let brings_it_back = |other: &Record| {
            let awaits_restore = other.is_unfinished() && !other.release.no_rollback;
            awaits_restore && other.release.name != record.release.name && old_files(other)[0] == undone_version
        };

        if self.software.borrow().records.iter().any(brings_it_back) {
            Err(anyhow!("another update did not finish here"))
        } else {
            Ok(())
        }
    }

    async fn restore(&mut self, record: &Record) -> Result<()> {
        self.with_software(|software| {
            software.service.take_if(|_| !record.release.is_configuration());
            software
                .events
                .push((record.ticket.clone(), MachineEvent::RestoreStarted(self.mark.clone())));
        })
        .await;
        self.disturb_member();

        if record.release.is_configuration() {
            configuration::restore(self, record).await?;
            self.start_service().await;
            return Ok(());
        }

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

    async fn check(&mut self, record: &Record, side: Side) -> Result<()> {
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
            Err(anyhow!("no response"))
        }
    }

    fn note(&mut self, change: impl FnOnce(&mut Notes)) {
        let Some(ticket) = &self.ticket else { return };

        // Like a real host, the machine replaces the report of another update only if there is something to tell.
        let mut software = self.software.borrow_mut();
        let own_report = software.report.as_ref().filter(|report| report.ticket == *ticket);
        let before = own_report.map_or_default(|report| report.notes.clone());
        let mut notes = before.clone();
        change(&mut notes);
        if notes != before {
            software.report_of(ticket).notes = notes;
        }
    }

    async fn members(&mut self) -> Result<Vec<HostMember>> {
        let software = self.software.borrow();
        let member = software.member.as_ref().filter(|_| !self.rules.ignore);
        Ok(Vec::from_iter(
            member.map(|member| member.describe(&self.rules.indispensable)),
        ))
    }

    async fn check_member(&mut self, _: &HostMember) -> MemberCheck {
        let health = self.ask_member(LocalMember::check).await;
        self.has_seen_member_serve = health == MemberCheck::Passed;
        health
    }

    async fn is_leader(&mut self, _: &HostMember) -> bool {
        self.with_software(|software| software.member.as_ref().is_some_and(LocalMember::is_leader))
            .await
    }

    fn member_rules(&self) -> MemberRules {
        self.rules.clone()
    }

    async fn ask_to_spare(&mut self, _: &HostMember) -> Sparing {
        self.ask_member(LocalMember::ask_to_spare).await
    }

    async fn confirm_members_keep_programs(&mut self, _: &Record) -> Result<()> {
        let is_in_use = self.with_software(|software| software.draw.chance(10)).await;
        if is_in_use {
            Err(anyhow!("the member runs a file of this update"))
        } else {
            Ok(())
        }
    }

    fn take_stale_members(&mut self) -> Vec<HostMember> {
        let is_stale = std::mem::take(&mut self.is_member_stale) && !self.rules.ignore;
        let software = self.software.borrow();
        let member = software.member.as_ref().filter(|_| is_stale);
        Vec::from_iter(member.map(|member| member.describe(&self.rules.indispensable)))
    }

    async fn restart_member(&mut self, _: &HostMember) -> Result<()> {
        self.try_with_software("restart the member", |software| {
            if let Some(member) = &software.member {
                member.stop(self.stop_cause());
            }
            software.start_member();
        })
        .await
    }
}
