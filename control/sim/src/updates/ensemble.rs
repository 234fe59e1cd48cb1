//! A service with a quorum in the control plane's simulation. It behaves like a ZooKeeper ensemble: a member runs on
//! each of its hosts, and *serves* only while a majority of them runs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hearsay_control::installer::{HostMember, MemberCheck, Sparing};
use hearsay_control::services::{Report, Service, State};
use serde_json::json;

const SERVICE_NAME: &str = "zk";
const ROLE: &str = "server";

/// The number of members, unless the simulation has fewer hosts.
pub(super) const MEMBERS_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberState {
    Running,
    /// The member will run from this time on.
    Starting(Duration),
    Stopped,
    /// The member has exited, because it cannot run with the software of its host.
    Broken,
}

#[derive(Debug)]
pub(in super::super) struct Ensemble {
    members: BTreeMap<String, MemberState>,
    leader: Option<String>,
    /// The number of times that a member has begun or ceased to run.
    change_count: u64,
    /// The stops that steps have caused, and that have not been checked yet.
    pub(super) stops: Vec<MemberStop>,
}

/// The facts that a step had when it set out to stop its host's member.
#[derive(Debug, Clone, Default)]
pub(super) struct StopCause {
    pub(super) mark: String,
    /// True if the user has told the step to ignore services.
    pub(super) ignores_services: bool,
    /// True if the server has ordered the step although another host has its turn.
    pub(super) is_out_of_turn: bool,
    /// The ensemble's count of changes when the step last asked about it.
    pub(super) known_change_count: Option<u64>,
}

/// The stop of a running member by a step.
#[derive(Debug)]
pub(super) struct MemberStop {
    pub(super) host: String,
    pub(super) cause: StopCause,
    /// True if the ensemble has lost its quorum by this stop, although it can spare a member when all of them run.
    pub(super) takes_quorum: bool,
    /// True if another change came between the step's last question and the stop, so that the step could not know.
    pub(super) is_surprised: bool,
}

/// One host's access to its member.
#[derive(Debug, Clone)]
pub(super) struct LocalMember {
    pub(super) ensemble: Rc<RefCell<Ensemble>>,
    pub(super) host: String,
}

impl Ensemble {
    pub(super) fn new(hosts: impl Iterator<Item = String>) -> Self {
        Self {
            members: hosts.map(|host| (host, MemberState::Running)).collect(),
            leader: None,
            change_count: 0,
            stops: Vec::new(),
        }
    }

    /// Returns the service as the server's database has it after a successful `hearsay service add`.
    pub(super) fn service_row(&self) -> Service {
        let member = |(host, id)| json!({"host": host, "role": ROLE, "id": id, "address": "", "initialised": true});
        let members = Vec::from_iter(self.members.keys().zip(1..).map(member));

        let digest = "0".repeat(64);
        let manifest = json!({"name": "zookeeper", "version": "1", "role": [{"name": ROLE}]});
        let recipe = json!({"stack": {"manifest": manifest, "artifact": digest}, "chosen": {}});
        let version = json!({"number": 1, "recipe": recipe, "author": "olga", "created_at": 0});
        let row = json!({
            "cluster": "web",
            "name": SERVICE_NAME,
            "wanted": "running",
            "members": members,
            "uses": {},
            "deployment": {"version": version, "config": digest, "fingerprints": {}, "revisions": {}},
            "last_version": 1,
            "revision": 0,
            "first_operation": 0,
            "operation": 0,
            "established": true,
        });
        serde_json::from_value(row).expect("the row of a service")
    }

    /// Lets the members run whose start is complete. If there is no leader, the `ballot` chooses among those that run.
    pub(super) fn advance(&mut self, now: Duration, ballot: u64) {
        for state in self.members.values_mut() {
            if matches!(*state, MemberState::Starting(at) if at <= now) {
                *state = MemberState::Running;
                self.change_count += 1;
            }
        }

        if self.leader.is_none() && self.has_quorum() {
            let position = ballot as usize % self.running_hosts().count();
            let elected = self.running_hosts().nth(position).cloned();
            self.leader = elected;
        }
    }

    fn running_hosts(&self) -> impl Iterator<Item = &String> {
        let running = self.members.iter().filter(|(_, state)| **state == MemberState::Running);
        running.map(|(host, _)| host)
    }

    fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.members.len()
    }

    fn has_quorum(&self) -> bool {
        self.is_majority(self.running_hosts().count())
    }
}

impl LocalMember {
    pub(super) fn state(&self) -> MemberState {
        self.ensemble.borrow().members[&self.host]
    }

    pub(super) fn change_count(&self) -> u64 {
        self.ensemble.borrow().change_count
    }

    /// Gives the member a state in which it does not run.
    pub(super) fn take_down(&self, state: MemberState) {
        let mut ensemble = self.ensemble.borrow_mut();
        if ensemble.members.insert(self.host.clone(), state) == Some(MemberState::Running) {
            ensemble.change_count += 1;
        }
        if ensemble.leader.as_ref() == Some(&self.host) || !ensemble.has_quorum() {
            ensemble.leader = None;
        }
    }

    /// Stops the member on behalf of a step, and notes that for the checker.
    pub(super) fn stop(&self, cause: StopCause) {
        let was_running = self.state() == MemberState::Running;
        let had_quorum = self.ensemble.borrow().has_quorum();
        let is_surprised = cause
            .known_change_count
            .is_some_and(|count| count != self.change_count());
        self.take_down(MemberState::Stopped);

        let mut ensemble = self.ensemble.borrow_mut();
        let has_spare = ensemble.is_majority(ensemble.members.len() - 1);
        let takes_quorum = has_spare && had_quorum && !ensemble.has_quorum();
        if was_running {
            let host = self.host.clone();
            ensemble
                .stops
                .push(MemberStop { host, cause, takes_quorum, is_surprised });
        }
    }

    /// Returns the member as the installer knows it. `indispensable` is the server's list for this host.
    pub(super) fn describe(&self, indispensable: &BTreeMap<String, Vec<String>>) -> HostMember {
        HostMember {
            service: SERVICE_NAME.to_owned(),
            role: ROLE.to_owned(),
            is_indispensable: indispensable.contains_key(&self.host),
        }
    }

    /// Returns the result of the stack's `check.sh`.
    pub(super) fn check(&self) -> MemberCheck {
        match self.state() {
            MemberState::Running if self.ensemble.borrow().has_quorum() => MemberCheck::Passed,
            MemberState::Running => MemberCheck::Failed("no quorum".to_owned()),
            MemberState::Starting(_) => MemberCheck::Failed("starting".to_owned()),
            MemberState::Stopped | MemberState::Broken => MemberCheck::Exited("not running".to_owned()),
        }
    }

    /// Returns the result of the stack's `safe.sh`.
    pub(super) fn ask_to_spare(&self) -> Sparing {
        let ensemble = self.ensemble.borrow();
        let others = ensemble.running_hosts().filter(|host| **host != self.host);
        if ensemble.is_majority(others.count()) {
            Sparing::Safe
        } else {
            Sparing::NotNow("the others are no majority".to_owned())
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.ensemble.borrow().leader.as_ref() == Some(&self.host)
    }

    /// Returns what the agent reports to the server about the member.
    pub(super) fn report(&self) -> Report {
        let state = match self.check() {
            MemberCheck::Passed => State::Healthy,
            _ => State::Unhealthy,
        };
        Report::new(SERVICE_NAME, ROLE, state, "")
    }
}
