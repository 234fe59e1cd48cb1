//! Gathers the facts about hosts, services, events and a job that the adviser sends to its language model. They include
//! only what the asking account may view.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError};

use hearsay_control::engine::SavedJob;
use hearsay_control::fleet::HostComponent;
use hearsay_control::model::account::Role;
use hearsay_control::model::action::Action;
use hearsay_control::model::component::Health;
use hearsay_control::model::event::Event;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{JobId, State, Task};
use hearsay_control::services::{self, Member, Report, Service, Wanted};
use hearsay_web::Problem;
use tokio::task::spawn_blocking;

use super::prompt::PromptSection;
use crate::clock::wall_time;
use crate::logs::TaskLog;
use crate::service::access::{Account, Visibility};
use crate::service::{App, internal_error, refusal_to_problem};
use crate::store::readers::ReadKind;
use crate::store::{EventFilter, Store, unknown_job};

/// The number of recent events that the model gets.
const RECENT_EVENTS_MAX: u64 = 30;

/// The maximum number of tasks whose output is quoted.
const QUOTED_TASKS_MAX: usize = 4;
/// The number of bytes that are quoted from the end of each task's output.
const TAIL_BYTES: usize = 600;

/// Returns the sections of the prompt. With `job`, they begin with that job's state and output.
pub(super) async fn gather(
    app: &Arc<App>,
    account: &Account,
    job: Option<JobId>,
) -> Result<Vec<PromptSection>, Problem> {
    let mut sections = match job {
        Some(job) => job_sections(app, account, job).await?,
        None => Vec::new(),
    };

    let name = account.name.clone();
    let read = move |store: &Store| {
        Ok((
            store.hosts()?,
            store.components()?,
            store.services()?,
            store.events(&EventFilter::default(), RECENT_EVENTS_MAX, &name)?,
        ))
    };
    // Reads of lists have their own share of the database connections.
    let (mut hosts, mut components, mut services, events) = app.read_in(ReadKind::List, read).await?;

    services.retain(|service| account.require_role(Role::Viewer, &service.cluster).is_ok());
    hosts.retain(|host| account.can_view(host));
    let visible_hosts: BTreeSet<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
    // A component whose host is not connected gets the health "unknown", unless an update has left it inconsistent.
    app.mark_absent_components(&mut components);
    components.retain(|row| row.component.state != Health::Healthy && visible_hosts.contains(row.host.as_str()));

    sections.extend([
        PromptSection::new("Hosts with problems", describe_absent_hosts(app, &hosts)),
        PromptSection::new(
            "Components that are not healthy",
            components.iter().map(describe_component).collect(),
        ),
        PromptSection::new("Services", describe_services(app, &services, &hosts)),
        PromptSection::new(
            &format!("Events before {}, the newest first", wall_time()),
            events.iter().rev().map(describe_event).collect(),
        ),
        PromptSection::new(
            "All hosts",
            hosts
                .iter()
                .map(|host| format!("{} in cluster {}", host.name, host.cluster))
                .collect(),
        ),
    ]);
    Ok(sections)
}

/// Describes each host that is not connected, or that gossip considers dead.
fn describe_absent_hosts(app: &App, hosts: &[Host]) -> Vec<String> {
    let connected = app
        .shared
        .connected
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    let alive = app.shared.alive.lock().unwrap_or_else(PoisonError::into_inner);
    let describe = |Host { name, seen_at, .. }: &Host| match (connected.contains(name), alive.get(name)) {
        (true, Some(false)) => Some(format!("{name}: connected, but dead in the gossip network")),
        (true, _) => None,
        (false, Some(false)) => Some(format!("{name}: not connected and dead, last seen {seen_at}")),
        (false, _) => Some(format!("{name}: not connected, last seen {seen_at}")),
    };
    hosts.iter().filter_map(describe).collect()
}

/// Describes each service in one line, followed by a line for each of its unhealthy members. Services that should be
/// running and have problems come first.
fn describe_services(app: &App, services: &[Service], hosts: &[Host]) -> Vec<String> {
    let connected = app
        .shared
        .connected
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    let describe = |service: &Service| {
        let Service { name, cluster, members, .. } = service;
        let problems = members.iter().filter_map(|member| {
            let row = hosts
                .iter()
                .find(|row| row.name == member.host && row.cluster == *cluster);
            member_problem(name, member, row, connected.contains(&member.host))
        });
        let mut lines: Vec<String> = problems.collect();

        let stack = &service.version().recipe.stack.manifest.name;
        let count = members.len();
        let wanted = if service.wanted == Wanted::Running {
            "should run"
        } else {
            "was stopped on purpose"
        };
        let healthy = count - lines.len();
        lines.insert(
            0,
            format!("{name} ({stack}) in cluster {cluster} {wanted}: {healthy} of {count} members healthy"),
        );
        lines
    };

    let mut described: Vec<_> = services
        .iter()
        .map(|service| (service.wanted == Wanted::Running, describe(service)))
        .collect();
    // A service with a single line has no unhealthy member.
    described.sort_by_key(|(should_run, lines)| !should_run || lines.len() == 1);
    described.into_iter().flat_map(|(_, lines)| lines).collect()
}

/// Describes a member of a service, unless it is healthy. `row` is its host, if that is still in the service's cluster.
fn member_problem(service: &str, member: &Member, row: Option<&Host>, is_connected: bool) -> Option<String> {
    // A host reports a member under the name of its folder, which differs from its role after a promotion.
    let Report { state, detail, .. } = Report::of(row, is_connected, service, member.folder());
    let Member { host, role, kept_down, .. } = member;
    let detail = if *kept_down { "(kept down on purpose)" } else { &detail };

    (state != services::State::Healthy).then(|| format!("{service}, {role} on {host}: {} {detail}", state.name()))
}

fn describe_component(HostComponent { host, component, .. }: &HostComponent) -> String {
    let state = component.state.name();
    let reason = component.reason.as_deref().unwrap_or_default();
    format!("{} {} on {host}: {state} {reason}", component.name, component.version)
}

fn describe_event(Event { at, what, job, host, detail, .. }: &Event) -> String {
    let job = job.map_or_default(|job| format!(" job {job}"));
    let host = host.as_ref().map_or_default(|host| format!(" {host}"));
    format!("{at} {what}{job}{host} {detail}")
}

/// Returns a section about a job and its tasks, and sections with the end of their output. Failed tasks come first,
/// then running ones.
async fn job_sections(app: &Arc<App>, account: &Account, id: JobId) -> Result<Vec<PromptSection>, Problem> {
    let visibility = app.check_job(account, id, Role::Viewer).await?;
    let mut saved = app
        .read(move |store| store.job_without_options(id))
        .await?
        .ok_or_else(|| refusal_to_problem(unknown_job(id)))?;
    saved
        .tasks
        .sort_by_key(|task| (task.state != State::Failed, task.state != State::Running));

    let SavedJob { job, stages, tasks, .. } = &saved;
    let summary = format!(
        "{:?}: {} {}",
        job.name,
        job.state.name(),
        job.reason.as_deref().unwrap_or_default()
    );
    let stages = stages
        .iter()
        .map(|stage| format!("stage {}: {}", stage.number, describe_action(&stage.action)));
    let tasks = tasks.iter().map(|Task { stage, host, state, reason, .. }| {
        format!(
            "stage {stage} on {host}: {} {}",
            state.name(),
            reason.as_deref().unwrap_or_default()
        )
    });
    let job = PromptSection::new(
        &format!("Job {id}"),
        [summary].into_iter().chain(stages).chain(tasks).collect(),
    );

    let data = app.data_folder.clone();
    let tails = spawn_blocking(move || output_tails(&data, &saved, visibility))
        .await
        .map_err(internal_error)?;
    let unreadable = |error| Problem::new(503, "no logs", format!("the server cannot read the logs: {error}"));
    let tails = tails.map_err(unreadable)?;
    Ok([job].into_iter().chain(tails).collect())
}

/// Describes an action without the content of files.
fn describe_action(action: &Action) -> String {
    match &action {
        Action::Step(step) => step.to_string(),
        Action::Exec(exec) => format!("{:?}", exec.command),
        Action::File(file) => format!("write the file {}", file.to),
        Action::Reboot(_) => "reboot".to_owned(),
    }
}

/// Returns a section with the end of the output for each of the first few tasks that have output which
/// `visibility` permits.
fn output_tails(data: &Path, saved: &SavedJob, visibility: Visibility) -> io::Result<Vec<PromptSection>> {
    let is_hidden = |task: &Task| {
        saved
            .stages
            .iter()
            .any(|stage| stage.number == task.stage && visibility.hides_output(&stage.action))
    };
    let has_output = |task: &&Task| (task.log_bytes > 0 || task.state == State::Running) && !is_hidden(task);

    let tail = |task: &Task| {
        let log = TaskLog::open(data, task)?;
        let part = log.read(log.end().saturating_sub(TAIL_BYTES as u64), TAIL_BYTES)?;
        let title = format!("End of the output of stage {} on {}", task.stage, task.host);
        Ok(PromptSection::from_output(&title, &String::from_utf8_lossy(&part.data)))
    };

    saved
        .tasks
        .iter()
        .filter(has_output)
        .take(QUOTED_TASKS_MAX)
        .map(tail)
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_promoted_member_has_the_state_that_its_host_reports() {
        let member = json!({
            "host": "h1", "role": "primary", "folder": "replica", "id": 1, "address": "", "initialised": true,
        });
        let member: Member = from_value(member).unwrap();
        let host = json!({
            "name": "h1", "cluster": "default", "machine": "", "labels": {}, "next_order": 1, "seen_order": 0,
            "gossip_address": "", "enrolled_at": 0, "seen_at": 0,
        });
        let mut host: Host = from_value(host).unwrap();

        let mut problem = |state| {
            host.facts = json!({ "services": [Report::new("cache", "replica", state, "checked")] }).to_string();
            member_problem("cache", &member, Some(&host), true)
        };

        assert_eq!(problem(services::State::Healthy), None);
        assert_eq!(
            problem(services::State::Unhealthy).as_deref(),
            Some("cache, primary on h1: unhealthy checked")
        );
    }
}
