//! Builds the stages of the jobs that carry out an operation on a service, or roll it back.
//!
//! This module also sets each stage's time limit, and how many hosts run it at once.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::engine::StageHosts;
use crate::fleet::requests::step_stage;
use crate::model::step::Step;
use crate::model::step::service::{Pass, ServiceStep, Verb};
use crate::services::repair::Layout;
use crate::services::stack::WhenEmpty;
use crate::services::{Debt, Kind, Manner, Member, Operation, Script};

/// The maximum number of hosts that prepare at once. It is limited because they all download from the server.
const PARALLEL_PREPARES_MAX: u32 = 32;

/// The time that a step gets in addition to its operation's time limits. It allows for stopping a member twice, for
/// single health checks, and for the disk.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(600);

/// The maximum number of health checks that a step runs outside its other time limits.
const EXTRA_CHECKS_MAX: u32 = 12;

/// The members that take part in an operation. Their hosts are connected.
pub(super) struct Participants<'a> {
    pub(super) operation: &'a Operation,
    /// The members that the operation starts, changes or stops.
    pub(super) members: Vec<&'a Member>,
    /// The members that are only informed of the operation, by running one of their scripts.
    pub(super) informed: Vec<&'a Member>,
    /// The whole service, if the operation is a start that may initialise storage.
    pub(super) layout: Option<Layout>,
    /// The members that report what their storage holds, in such a start.
    pub(super) inspected: Vec<&'a Member>,
}

impl<'a> Participants<'a> {
    /// Returns the participants of an operation that repairs no storage.
    pub(super) fn new(operation: &'a Operation, members: Vec<&'a Member>, informed: Vec<&'a Member>) -> Self {
        Self {
            operation,
            members,
            informed,
            layout: None,
            inspected: Vec::new(),
        }
    }

    pub(super) fn all_members(&self) -> Vec<&'a Member> {
        [&self.members[..], &self.informed].concat()
    }

    /// Returns the stage in which all hosts store the new files and install the software. Its role is empty, because
    /// the step covers all roles of a host.
    pub(super) fn prepare_stage(&self) -> StageHosts {
        let newcomers = self.members.iter().filter(|member| !member.initialised);
        let step = ServiceStep {
            newcomers: newcomers.map(|member| member.key()).collect(),
            env_file: self.operation.target.version.recipe.env_file.clone(),
            ..self.operation.step(Verb::Prepare, "")
        };
        service_stage(
            self.operation,
            step,
            self.all_members().into_iter().map(|member| &member.host),
        )
    }

    /// Returns one stage for each role that occurs among `members`, in the order of the stack's roles.
    pub(super) fn stages_by_role(&self, verb: Verb, members: &[&Member]) -> Vec<StageHosts> {
        self.stages_in_pass(verb, Pass::All, members)
    }

    /// Like `stages_by_role`, but `pass` restricts the step to some of the members, such as the slow ones.
    fn stages_in_pass(&self, verb: Verb, pass: Pass, members: &[&Member]) -> Vec<StageHosts> {
        self.stages_with(verb, members, |step| step.pass = pass)
    }

    /// Like `stages_by_role`, but `adjust` changes each step.
    pub(super) fn stages_with(
        &self,
        verb: Verb,
        members: &[&Member],
        adjust: impl Fn(&mut ServiceStep),
    ) -> Vec<StageHosts> {
        let role_stage = |role| {
            let hosts = members
                .iter()
                .filter(|member| member.role == role)
                .map(|member| &member.host);
            let mut step = ServiceStep {
                layout: self.layout.clone(),
                ..self.operation.step(verb, role)
            };
            adjust(&mut step);
            service_stage(self.operation, step, hosts)
        };
        role_names(self.operation)
            .map(role_stage)
            .filter(|(_, hosts)| !hosts.is_empty())
            .collect()
    }

    /// Returns the members whose role has a script.
    pub(super) fn members_with_script(&self, script: Script, members: &[&'a Member]) -> Vec<&'a Member> {
        members
            .iter()
            .copied()
            .filter(|member| has_script(self.operation, script, &member.role))
            .collect()
    }

    /// Returns the stages in which running members accept the secrets that the hosts have now.
    pub(super) fn rotate_stages(&self) -> Vec<StageHosts> {
        self.stages_by_role(
            Verb::Rotate,
            &self.members_with_script(Script::Rotate, &self.all_members()),
        )
    }

    /// Returns the stages in which members that were kept down give up their former secrets, as the others did
    /// meanwhile.
    pub(super) fn missed_rotation_stages(&self) -> Vec<StageHosts> {
        let mut members = self.members_with_script(Script::Rotate, &self.members);
        members.retain(|member| member.has_missed_rotation);
        self.stages_by_role(Verb::Settle, &members)
    }

    /// Returns the stages in which members load the new list of members, without a restart.
    pub(super) fn reload_stages(&self) -> Vec<StageHosts> {
        self.stages_by_role(
            Verb::Reload,
            &self.members_with_script(Script::Reload, &self.all_members()),
        )
    }

    /// Returns the stages that initialise and start members, role by role. The members of a role start before any of
    /// them is checked, because a quorum can only form that way.
    ///
    /// If some members `may_have_data`, the empty members of a role start only after those are healthy.
    pub(super) fn start_stages(&self, members: &[&Member], may_have_data: bool) -> Vec<StageHosts> {
        let Operation { kind, manner, target, .. } = self.operation;
        let manifest = &target.version.recipe.stack.manifest;
        let repairs = self.layout.is_some() && manner.repairs_storage();
        // `Replace` also restarts a member that runs with other files.
        let start = if *kind == Kind::Add { Verb::Replace } else { Verb::Start };

        let mut stages = Vec::new();
        for role in &manifest.roles {
            let is_in_role = |member: &&Member| member.role == role.name;
            let in_role = Vec::from_iter(members.iter().copied().filter(is_in_role));
            let to_initialise = Vec::from_iter(in_role.iter().copied().filter(|member| !member.initialised || repairs));
            let peers = Vec::from_iter(self.inspected.iter().copied().filter(is_in_role));

            let is_split = may_have_data && peers.len() > 1 && !to_initialise.is_empty();
            for &pass in if is_split {
                &[Pass::First, Pass::Last][..]
            } else {
                &[Pass::All]
            } {
                // Empty voters also wait for the voters that `--on` leaves out. If those were down, the empty ones
                // could form a quorum among themselves.
                let awaits_peers = pass == Pass::First && manifest.when_empty(role) == WhenEmpty::Votes;
                stages.extend(self.stages_in_pass(Verb::Init, pass, &to_initialise));
                stages.extend(self.stages_in_pass(start, pass, &in_role));
                stages.extend(self.stages_in_pass(Verb::Await, pass, if awaits_peers { &peers } else { &in_role }));
            }
        }
        stages
    }

    /// Returns the stages of a rolling change, which restarts the members in turn.
    ///
    /// Unhealthy members change first, then members whose checks time out, then the rest role by role. Leaders change
    /// last. Before all that, the members in `revived` are started if they do not run.
    pub(super) fn rolling_stages(&self, revived: &[&Member]) -> Vec<StageHosts> {
        let members = &self.members;
        let leaders = self.members_with_script(Script::Leader, &self.members);
        let (may_lead, rest): (Vec<&Member>, Vec<&Member>) = members
            .iter()
            .partition(|member| leaders.iter().any(|leader| leader.id == member.id));

        let mut stages = self.rotate_stages();
        stages.extend(self.stages_by_role(Verb::Revive, revived));
        stages.extend(self.stages_by_role(Verb::Repair, members));
        if members.len() > 1 {
            stages.extend(self.stages_in_pass(Verb::Repair, Pass::Slow, members));
        }

        // `Pass::Followers` changes only the members whose `leader.sh` says that they do not lead.
        for role in role_names(self.operation) {
            for (pass, members) in [(Pass::All, &rest), (Pass::Followers, &may_lead)] {
                let in_role: Vec<&Member> = members.iter().copied().filter(|member| member.role == role).collect();
                stages.extend(self.stages_in_pass(Verb::Change, pass, &in_role));
            }
        }

        stages.extend(self.stages_by_role(Verb::Change, &may_lead));
        stages.extend(self.stages_by_role(Verb::Verify, members));
        // The old secrets must stay valid if some members were left out of the restart.
        if self.informed.is_empty() {
            stages.extend(self.stages_by_role(Verb::Settle, &self.members_with_script(Script::Rotate, members)));
        }
        stages
    }
}

/// Returns whether a role has an optional script.
fn has_script(operation: &Operation, script: Script, role: &str) -> bool {
    operation
        .target
        .version
        .recipe
        .stack
        .manifest
        .role_has_script(role, script)
}

/// Returns the stages of a rollback job for the members in `debts`. A failure on one member does not keep the others
/// from being restored.
pub(super) fn rollback_stages(operation: &Operation, debts: &[&Debt]) -> Vec<StageHosts> {
    let role_stage = |verb: Verb, role: &str| {
        let rotates = operation.kind.is_rolling() && has_script(operation, Script::Rotate, role);
        let is_needed = matches!(verb, Verb::UndoFailed | Verb::Undo) || rotates;
        let hosts = debts
            .iter()
            .filter(|debt| debt.role == role && is_needed)
            .map(|debt| &debt.host);

        let (mut stage, hosts) = verb_stage(operation, verb, role, hosts);
        let tolerated_failures = u32::try_from(hosts.len()).unwrap_or(u32::MAX);
        stage.tolerate = tolerated_failures;
        (stage, hosts)
    };

    // `UndoFailed` restores only the unhealthy members, without waiting, and `Undo` then restores the rest.
    let verbs = [Verb::Rotate, Verb::UndoFailed, Verb::Undo, Verb::Settle];
    let stages = verbs
        .into_iter()
        .flat_map(|verb| role_names(operation).map(move |role| role_stage(verb, role)));
    stages.filter(|(_, hosts)| !hosts.is_empty()).collect()
}

/// Returns the names of the stack's roles, in the order of its manifest.
fn role_names(operation: &Operation) -> impl Iterator<Item = &str> {
    operation
        .target
        .version
        .recipe
        .stack
        .manifest
        .roles
        .iter()
        .map(|role| role.name.as_str())
}

/// Returns a stage that runs the step `verb` for one role on `hosts`.
pub(super) fn verb_stage<'a>(
    operation: &Operation,
    verb: Verb,
    role: &str,
    hosts: impl Iterator<Item = &'a String>,
) -> StageHosts {
    service_stage(operation, operation.step(verb, role), hosts)
}

/// Returns a stage that runs `step` on `hosts`, with the parallelism and the time limit that suit its verb.
pub(super) fn service_stage<'a>(
    operation: &Operation,
    step: ServiceStep,
    hosts: impl Iterator<Item = &'a String>,
) -> StageHosts {
    let Manner { ready, soak, timeout, .. } = step.manner;
    // A parallelism of 0 lets all hosts run at once.
    let (parallel, time_limit) = match step.verb {
        Verb::Prepare => (PARALLEL_PREPARES_MAX, timeout * 2),
        Verb::Init | Verb::Allow => (0, timeout),
        Verb::Rescue => (0, timeout * 2),
        Verb::Join | Verb::Admit | Verb::Leave | Verb::Promote | Verb::Follow => (0, timeout * 3 + ready),
        Verb::Reload => (1, timeout),
        // Giving up may take `ready` once more, for `resume.sh`.
        Verb::Change | Verb::Undo => (1, ready * 3 + soak),
        _ => (u32::from(step.pass == Pass::Slow), ready * 2 + soak),
    };

    let role = operation.target.version.recipe.stack.manifest.role(&step.role);
    let check_time = role.ok().and_then(|role| role.check_timeout).unwrap_or_default() * EXTRA_CHECKS_MAX;

    let step = Step::Service(Box::new(step));
    let unique_hosts: BTreeSet<String> = hosts.cloned().collect();
    step_stage(
        &step,
        parallel,
        time_limit + check_time + TIMEOUT_MARGIN,
        unique_hosts.into_iter().collect(),
    )
}
