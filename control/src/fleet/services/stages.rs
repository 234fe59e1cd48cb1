//! The stages of an operation's jobs.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::engine::StageHosts;
use crate::fleet::requests::stage;
use crate::model::action::{Action, Exec};
use crate::model::step::Step;
use crate::model::step::service::{ServiceStep, Verb};
use crate::services::{Debt, Kind, Manner, Member, Operation};

/// Most hosts that prepare at once. They all download from the server.
const PREPARING_MAX: u32 = 32;

/// Time that a step needs beside those of its operation: for stopping twice, single checks, and the disk.
const MARGIN: Duration = Duration::from_secs(600);

/// Returns the stages of an operation's own job.
pub(super) fn forward(operation: &Operation, members: &[&Member], is_stopped: bool) -> Vec<StageHosts> {
    let roles: Vec<&str> = roles(operation).collect();
    let of = |verb: Verb, role: &str| {
        let is_new = |it: &Member| !it.initialised || operation.kind == Kind::Start && operation.manner.force;
        let chosen = members.iter().filter(|it| it.role == role && (verb != Verb::Init || is_new(it)));
        work(operation, verb, role, chosen.map(|member| &member.host))
    };
    let of_all = |verb: Verb| roles.iter().map(move |role| of(verb, role));
    let mut stages = vec![work(operation, Verb::Prepare, "", members.iter().map(|member| &member.host))];
    match operation.kind {
        Kind::Stop => stages = of_all(Verb::Stop).rev().collect(),
        Kind::Remove => stages = of_all(Verb::Remove).rev().collect(),
        Kind::Add | Kind::Start | Kind::Grow => {
            let start = if operation.kind == Kind::Add { Verb::Replace } else { Verb::Start };
            // All members of a role start before any is checked, because a quorum needs that.
            stages.extend(roles.iter().flat_map(|role| [Verb::Init, start, Verb::Await].map(|verb| of(verb, role))));
        }
        _ if is_stopped => {}
        _ => stages.extend([Verb::Repair, Verb::Change, Verb::Verify].into_iter().flat_map(of_all)),
    }
    stages.retain(|(_, hosts)| !hosts.is_empty());
    stages
}

/// Returns the stages of a rollback job. A failure on one member does not keep the others from being restored.
pub(super) fn backward(operation: &Operation, debts: &[&Debt]) -> Vec<StageHosts> {
    let of = |verb: Verb, role: &str| {
        let hosts = debts.iter().filter(|debt| debt.role == role).map(|debt| &debt.host);
        let (mut stage, hosts) = work(operation, verb, role, hosts);
        stage.tolerate = u32::try_from(hosts.len()).unwrap_or(u32::MAX);
        (stage, hosts)
    };
    let stages =
        [Verb::UndoFailed, Verb::Undo].into_iter().flat_map(|verb| roles(operation).map(move |it| of(verb, it)));
    stages.filter(|(_, hosts)| !hosts.is_empty()).collect()
}

fn roles(operation: &Operation) -> impl Iterator<Item = &str> {
    operation.target.version.recipe.stack.manifest.roles.iter().map(|role| role.name.as_str())
}

pub(super) fn work<'a>(
    operation: &Operation,
    verb: Verb,
    role: &str,
    hosts: impl Iterator<Item = &'a String>,
) -> StageHosts {
    stage_of(operation.step(verb, role), hosts)
}

/// Returns a stage that agents of any version can run. Its script gets the service, the role, and further arguments.
pub(super) fn script<'a>(
    operation: &Operation,
    script: &str,
    role: &str,
    arguments: &[&String],
    hosts: impl Iterator<Item = &'a String>,
) -> StageHosts {
    let words = ["bash", "-c", script, "bash", &operation.service, role].map(str::to_owned);
    let command = words.into_iter().chain(arguments.iter().copied().cloned()).collect();
    let (mut stage, hosts) = work(operation, Verb::Init, role, hosts);
    stage.action = Action::Exec(Exec { command, env_file: None });
    (stage, hosts)
}

pub(super) fn stage_of<'a>(step: ServiceStep, hosts: impl Iterator<Item = &'a String>) -> StageHosts {
    let Manner { ready, soak, timeout, .. } = step.manner;
    let (parallel, time) = match step.verb {
        Verb::Prepare => (PREPARING_MAX, timeout * 2),
        Verb::Init => (0, timeout),
        Verb::Change | Verb::Undo => (1, ready * 2 + soak),
        _ => (0, ready * 2 + soak),
    };
    let step = Step::Service(Box::new(step));
    stage(&step, parallel, time + MARGIN, hosts.cloned().collect::<BTreeSet<_>>().into_iter().collect())
}
