//! Simulates the members of services in memory, so that the real code of service steps can run without processes or
//! files.
//!
//! The service `zk` needs a quorum of two of its three members. When a change or a rollback stops one of them, the
//! simulation asserts that the service can spare it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::service::{ServiceStep, Verb};
use hearsay_control::services::member::{self, Record, Release, Verdict};
use hearsay_control::services::repair::Findings;

/// The names of a member's service and host.
type MemberKey = (String, String);

/// The simulated members on all hosts.
#[derive(Default)]
pub(crate) struct Machines {
    pub(crate) members: BTreeMap<MemberKey, Member>,
    /// The value of the setting `mood` for each release, by the release's fingerprint. `ill on HOST` makes the member
    /// on that host unhealthy, and `no package on HOST` makes its installation fail.
    pub(crate) moods: BTreeMap<Digest, String>,
    /// The hosts in the order in which their members started.
    pub(crate) start_order: Vec<String>,
}

/// The state that a real host would have for one member.
#[derive(Default)]
pub(crate) struct Member {
    /// The record that the steps have saved about this member.
    pub(crate) record: Record,
    /// The latest verdict about the member's health.
    pub(crate) verdict: Verdict,
    /// The release that the member's process runs, or `None` if the process is not running.
    pub(crate) running: Option<Release>,
    /// True while the member is unhealthy, whichever release it runs.
    pub(crate) is_broken: bool,
    /// True while a person repairs the member, so that no step may start it.
    pub(crate) is_in_repair: bool,
    /// True if the member's storage is not empty.
    pub(crate) has_data: bool,
    /// The number of times that `init.sh` has formatted the storage.
    pub(crate) format_count: u32,
}

/// The simulated host on which one step runs.
pub(crate) struct SimulatedSite<'a> {
    pub(crate) machines: &'a mut Machines,
    /// The member that the step acts on.
    pub(crate) key: MemberKey,
    pub(crate) step: &'a ServiceStep,
    pub(crate) is_cancelled: bool,
    /// The number of further accesses to the member's state that succeed. The next access kills the step.
    pub(crate) accesses_left: u32,
    /// The step's virtual clock, which advances only when the step sleeps.
    pub(crate) now: Duration,
    /// What the server has passed on from the earlier steps.
    pub(crate) findings: Findings,
    /// What this step reports if it succeeds.
    pub(crate) result: String,
}

impl Machines {
    /// Returns the member of `service` on `host`, and creates it if necessary.
    pub(crate) fn member_mut(&mut self, service: &str, host: &str) -> &mut Member {
        self.members.entry((service.to_owned(), host.to_owned())).or_default()
    }

    /// Returns whether the member is running and has no fault of its own. The quorum is not considered.
    fn is_working(&self, key: &MemberKey) -> bool {
        let member = &self.members[key];
        let is_good = |release: &Release| !self.moods[&release.fingerprint].contains(&format!("ill on {}", key.1));
        !member.is_broken && member.running.as_ref().is_some_and(is_good)
    }

    /// Counts the working members of the same service, without `excluded`.
    fn working_peers(&self, excluded: &MemberKey) -> usize {
        self.members
            .keys()
            .filter(|key| key.0 == excluded.0 && *key != excluded && self.is_working(key))
            .count()
    }

    /// Returns whether the member passes its health check, which for `zk` needs a second working member.
    fn is_healthy(&self, key: &MemberKey) -> bool {
        self.is_working(key) && (key.0 != "zk" || self.working_peers(key) >= 1)
    }
}

impl SimulatedSite<'_> {
    /// Returns the step's member, and uses up one access. If none is left, it kills the step by unwinding with the
    /// payload `()`, which `World::run_order` catches.
    fn access_member(&mut self) -> &mut Member {
        self.accesses_left = self
            .accesses_left
            .checked_sub(1)
            .unwrap_or_else(|| std::panic::resume_unwind(Box::new(())));
        self.machines.member_mut(&self.key.0, &self.key.1)
    }

    /// Simulates the installation of a release, which fails if its `mood` says `no package on` this host.
    pub(crate) fn install(&mut self, release: Release) -> Result<Release> {
        let is_refused = self.machines.moods[&release.fingerprint].contains(&format!("no package on {}", self.key.1));
        if is_refused {
            Err(anyhow!("no package"))
        } else {
            Ok(release)
        }
    }
}

impl member::Site for SimulatedSite<'_> {
    fn now(&self) -> Duration {
        self.now
    }

    fn sleep(&mut self, time: Duration) {
        self.now += time;
    }

    /// Discards a line of the step's log.
    fn say(&mut self, _: &str) {}

    fn is_cancelled(&self) -> bool {
        self.is_cancelled
    }

    fn write(&mut self, record: &Record) -> Result<()> {
        self.access_member().record = record.clone();
        Ok(())
    }

    /// Saves the verdict about the member's health.
    fn conclude(&mut self, verdict: &Verdict) {
        self.access_member().verdict = verdict.clone();
    }

    fn is_empty(&mut self) -> Result<bool> {
        Ok(!self.access_member().has_data)
    }

    fn has_init_script(&self, _: &Release) -> bool {
        true
    }

    fn host(&self) -> String {
        self.key.1.clone()
    }

    fn findings(&self) -> Findings {
        self.findings.clone()
    }

    fn report(&mut self, result: &str) -> Result<()> {
        result.clone_into(&mut self.result);
        Ok(())
    }

    fn init(&mut self, _: &Release, _: Duration) -> Result<()> {
        let had_data = std::mem::replace(&mut self.access_member().has_data, true);
        assert!(!had_data, "data was formatted");
        self.access_member().format_count += 1;
        Ok(())
    }

    fn start(&mut self, release: &Release) -> Result<()> {
        let member = self.access_member();
        assert!(member.running.is_none() && member.record.current.as_ref() == Some(release));
        assert!(!member.is_in_repair, "a member that is kept down was started");

        member.running = Some(release.clone());
        self.machines.start_order.push(self.key.1.clone());
        Ok(())
    }

    fn stop(&mut self) -> Result<()> {
        // `Change` restarts a member with a new release, and `Undo` reverts that. `Repair` and `UndoFailed` do the
        // same, but only for an unhealthy member.
        let is_rolling = matches!(
            self.step.verb,
            Verb::Repair | Verb::Change | Verb::UndoFailed | Verb::Undo
        );
        if is_rolling && self.key.0 == "zk" && !self.step.manner.force && self.machines.is_healthy(&self.key) {
            assert_eq!(
                self.machines.working_peers(&self.key),
                2,
                "{} on {} takes the quorum",
                self.step,
                self.key.1
            );
        }

        self.access_member().running = None;
        Ok(())
    }

    /// Checks that the member's process is running.
    fn process(&mut self) -> Result<()> {
        self.access_member().running.as_ref().map(drop).context("exited")
    }

    fn check(&mut self, _: &Release) -> Result<String> {
        if self.machines.is_healthy(&self.key) {
            Ok("fine".to_owned())
        } else {
            Err(anyhow!("ill"))
        }
    }

    /// Moves the data of the stopped member away, which leaves its storage empty.
    fn set_aside(&mut self) -> Result<()> {
        self.access_member().has_data = false;
        Ok(())
    }

    /// Simulates `safe.sh`, which fails if the service cannot spare the member.
    fn safe(&mut self, _: &Release, _: &Release) -> Result<()> {
        if self.key.0 != "zk" || self.machines.working_peers(&self.key) == 2 {
            Ok(())
        } else {
            Err(anyhow!("no quorum"))
        }
    }
}
