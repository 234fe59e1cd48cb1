//! Chooses the events that a webhook reports, and builds the notice about each.
//!
//! A message has only names, numbers and states. Commands, output and reasons that quote output are left out, because
//! they may contain secrets.

use hearsay_control::model::action::Action;
use hearsay_control::model::event::{COMPONENT_DRIFTED, Event};
use hearsay_control::model::event_detail::{ComponentSubject, MemberSubject};
use hearsay_control::model::job::{JobId, State};
use hearsay_control::model::step::Step;
use hearsay_control::model::update;
use serde_json::{Value, json};

use crate::files::last_backup::SERVER_BACKED_UP;
use crate::schedules::ScheduleNote;
use crate::store::webhooks::WEBHOOK_SOURCE;
use crate::store::{BatchEnding, EventFilter, HOST_LOST, JobEnding, Result, Store};
use crate::webhooks::{Webhook, WebhookEventKind, WebhookNotice};

/// The maximum number of hosts that a message lists in `data`.
const DATA_HOSTS_MAX: usize = 100;
/// The maximum number of hosts that a message names in `text`.
const TEXT_HOSTS_MAX: usize = 5;

/// The length to which clients truncate a job name that they generate from a command.
const GENERATED_NAME_MAX: usize = 60;

/// The number of waiting messages at which counting stops.
const WAITING_COUNT_MAX: usize = 100;

/// The most events that are read to count the waiting messages.
const WAITING_EVENTS_MAX: u64 = 5000;

/// Returns the kind of notice that an event may cause, if the webhook has subscribed to it.
pub(crate) fn wanted_kind(webhook: &Webhook, event: &Event) -> Option<WebhookEventKind> {
    kind_of(event).filter(|kind| webhook.events.contains(kind))
}

/// Returns the notice about an event, or `None` if the event is not one for this webhook.
pub(crate) fn notice_for(store: &Store, webhook: &Webhook, event: &Event) -> Result<Option<WebhookNotice>> {
    let Some(kind) = wanted_kind(webhook, event) else {
        return Ok(None);
    };
    let notice = build(store, kind, event)?;

    let wanted = &webhook.schedules;
    if wanted.is_empty() || !kind.can_have_schedule() {
        return Ok(notice);
    }
    Ok(notice.filter(|notice| {
        notice.data["schedule"]
            .as_str()
            .is_some_and(|name| wanted.contains(name))
    }))
}

/// Returns a lower bound of the number of messages that a webhook has yet to send, as the account `admin` sees them.
pub(crate) fn count_waiting(store: &Store, webhook: &Webhook, admin: &str) -> Result<usize> {
    let positions = store.source_positions(WEBHOOK_SOURCE)?;
    let position = positions.get(&webhook.id).and_then(|number| number.parse().ok());
    let filter = EventFilter {
        after: position.or(Some(0)),
        ..EventFilter::default()
    };

    let events = store.events(&filter, WAITING_EVENTS_MAX, admin)?;
    let notices = events
        .iter()
        .filter_map(|event| notice_for(store, webhook, event).transpose());
    notices
        .take(WAITING_COUNT_MAX)
        .try_fold(0, |count, notice| notice.map(|_| count + 1))
}

/// Returns the kind of notice that an event may cause, or `None` if webhooks do not report such events.
fn kind_of(event: &Event) -> Option<WebhookEventKind> {
    let successful = update::State::Successful.name();

    match event.what.split_once('.')? {
        ("job", "ended") => match JobEnding::decode(&event.detail).state? {
            State::Failed => Some(WebhookEventKind::JobFailed),
            state => (state == State::Successful).then_some(WebhookEventKind::JobSucceeded),
        },
        ("batch", "ended") => match BatchEnding::decode(&event.detail)?.state {
            State::Failed => Some(WebhookEventKind::BatchFailed),
            state => (state == State::Successful).then_some(WebhookEventKind::BatchSucceeded),
        },
        ("update" | "patch", "ended")
            if event.detail == update::State::Incomplete.name() || ends_incomplete_rollback(event) =>
        {
            Some(WebhookEventKind::Incomplete)
        }
        // An update whose rollback was refused ends in its former state again, but its detail then has a reason.
        ("update" | "patch", "ended") => (event.detail == successful).then_some(WebhookEventKind::UpdateSucceeded),
        // The detail is `KIND SERVICE STATE`, and after a failure a reason follows.
        ("service", "ended") => {
            (event.detail.split(' ').nth(2)? == successful).then_some(WebhookEventKind::UpdateSucceeded)
        }
        ("host", "cloned") => Some(WebhookEventKind::HostCloned),
        ("host", "connected") => Some(WebhookEventKind::HostReturned),
        _ if event.what == SERVER_BACKED_UP => Some(WebhookEventKind::BackupSucceeded),
        (_, "rolling_back") => Some(WebhookEventKind::Rollback),
        // "Inconsistent" means that the state on a host is uncertain, as after an installation that did not finish.
        ("component" | "service", "unhealthy" | "inconsistent") => Some(WebhookEventKind::Unhealthy),
        _ if event.what == COMPONENT_DRIFTED => Some(WebhookEventKind::Drifted),
        ("schedule", "skipped") => Some(WebhookEventKind::Skipped),
        _ => (event.what == HOST_LOST).then_some(WebhookEventKind::HostLost),
    }
}

fn ends_incomplete_rollback(event: &Event) -> bool {
    event.detail.starts_with(update::State::RollbackIncomplete.name())
}

/// Builds the notice for an event. Returns `None` for a job that is part of larger work with a notice of its own, and
/// for the connection of a host that was not lost.
fn build(store: &Store, kind: WebhookEventKind, event: &Event) -> Result<Option<WebhookNotice>> {
    let job = event.job.unwrap_or(0);
    let host = event.host.as_deref().unwrap_or_default();
    let (noun, verb) = event.what.split_once('.').unwrap_or_default();

    let (text, mut data) = match kind {
        WebhookEventKind::JobFailed | WebhookEventKind::JobSucceeded if store.batch_of_job(job)?.is_some() => {
            return Ok(None);
        }
        WebhookEventKind::JobFailed => describe_job(store, job, State::Failed)?,
        WebhookEventKind::JobSucceeded if is_part_of_change(store, job)? => return Ok(None),
        WebhookEventKind::JobSucceeded => describe_job(store, job, State::Successful)?,
        WebhookEventKind::BatchFailed | WebhookEventKind::BatchSucceeded => {
            let batch = BatchEnding::decode(&event.detail).map_or(0, |ending| ending.batch);
            let text = if kind == WebhookEventKind::BatchFailed {
                format!("Batch {batch} failed: `hearsay batch show {batch}` has its items")
            } else {
                format!("Batch {batch} succeeded")
            };
            (text, json!({ "batch": batch }))
        }
        WebhookEventKind::Rollback => {
            let (subject, mut data) = describe_change(store, noun, job)?;
            let requested_by = Some(&event.who).filter(|&who| who != "server");
            let cause = requested_by.map_or_default(|who| format!(" at the request of {who}"));
            data["requested_by"] = json!(requested_by);
            (format!("{subject} is being rolled back{cause}"), data)
        }
        WebhookEventKind::Incomplete => describe_incomplete(store, noun, job, ends_incomplete_rollback(event))?,
        WebhookEventKind::UpdateSucceeded => {
            let (subject, data) = describe_change(store, noun, job)?;
            (format!("{subject} succeeded"), data)
        }
        WebhookEventKind::BackupSucceeded => (format!("The server has written {}", event.detail), json!({})),
        WebhookEventKind::HostReturned if !store.was_lost_before(host, event.id)? => return Ok(None),
        WebhookEventKind::HostReturned => (format!("The host {host} has returned"), json!({ "host": host })),
        WebhookEventKind::Unhealthy if noun == "service" => {
            let MemberSubject { service, role } = MemberSubject::decode(&event.detail);
            let text = format!("The {role} of the service {service} is {verb} on {host}");
            (
                text,
                json!({ "service": service, "role": role, "state": verb, "host": host }),
            )
        }
        WebhookEventKind::Unhealthy => {
            let ComponentSubject { name, version } = ComponentSubject::decode(&event.detail);
            let text = format!("The component {name} {version} is {verb} on {host}");
            (
                text,
                json!({ "component": name, "version": version, "state": verb, "host": host }),
            )
        }
        WebhookEventKind::Drifted => describe_drift(store, host, &event.detail)?,
        WebhookEventKind::HostCloned => (
            format!("The host {host} has a clone: {}", event.detail),
            json!({ "host": host }),
        ),
        WebhookEventKind::HostLost => (
            format!("The host {host} is lost: {}", event.detail),
            json!({ "host": host }),
        ),
        WebhookEventKind::Skipped => {
            let schedule = ScheduleNote::schedule_name(&event.detail);
            let text = format!("Schedule {}", event.detail);
            (text, json!({ "schedule": schedule, "detail": event.detail }))
        }
    };

    data["event"] = event.id.into();
    Ok(Some(WebhookNotice {
        event: event.id,
        kind: kind.name().to_owned(),
        at: event.at,
        text,
        data,
    }))
}

/// Returns the text and the data of the notice about things that have drifted. The data lists all that still differ.
fn describe_drift(store: &Store, host: &str, detail: &str) -> Result<(String, Value)> {
    let ComponentSubject { name, version } = ComponentSubject::decode(detail);
    let (_, things) = detail.split_once(": ").unwrap_or_default();
    let mut rows = store.components()?.into_iter();
    let row = rows.find(|row| row.host == host && row.component.name == name);

    let drift = row.map_or_default(|row| row.component.drift);
    Ok((
        format!("The configuration {name} has drifted on {host}: {things}"),
        json!({ "component": name, "version": version, "host": host, "drift": drift }),
    ))
}

/// Returns whether a job does a part of an update, a patch or a service's change, such as a restore or a reboot.
fn is_part_of_change(store: &Store, job: JobId) -> Result<bool> {
    let first_action = store.first_action(job)?;
    let first_step = first_action.as_ref().and_then(Action::step);
    // These are the only steps that users submit as jobs of their own.
    let is_requested = matches!(first_step, None | Some(Step::Put(_) | Step::Get(_) | Step::Scan(_)));

    Ok(!is_requested || store.name_of_update(job)?.is_some() || store.operation(job)?.is_some())
}

/// Returns the text and the data of the notice about a job that has ended in `state`.
fn describe_job(store: &Store, id: JobId, state: State) -> Result<(String, Value)> {
    let verb = if state == State::Failed { "failed" } else { "succeeded" };
    let Some(job) = store.job_row(id)? else {
        return Ok((format!("Job {id} {verb}"), json!({ "job": id })));
    };

    // A name that was generated from the command may contain secrets, and is withheld. The job of a schedule never has
    // such a name, since its name comes from a job file or from the API.
    let schedule = store.schedule_of_job(id)?.map(|schedule| schedule.name);
    let is_chosen_name = schedule.is_some()
        || store.first_action(id)?.is_some_and(|action| match &action {
            Action::Exec(exec) => !is_generated_name(&job.name, &exec.command),
            Action::File(_) | Action::Reboot(_) | Action::Step(_) => true,
        });
    let name = Some(job.name).filter(|name| is_chosen_name && !name.is_empty());

    let hosts = store.hosts_in_state(id, state)?;
    let title = name.as_ref().map_or_default(|name| format!(" ({name})"));
    let on_hosts = match hosts.split_at_checked(TEXT_HOSTS_MAX) {
        _ if hosts.is_empty() => String::new(),
        Some((named, more @ [_, ..])) => format!(" on {} and {} more", named.join(", "), more.len()),
        _ => format!(" on {}", hosts.join(", ")),
    };
    let origin = schedule
        .as_ref()
        .map_or_default(|name| format!(" in the schedule {name}"));
    let text = format!("Job {id}{title} of {}{origin} {verb}{on_hosts}", job.author);

    let data = json!({
        "job": id,
        "name": name,
        "schedule": schedule,
        "author": job.author,
        "hosts": &hosts[..hosts.len().min(DATA_HOSTS_MAX)],
        "host_count": hosts.len(),
        "page": format!("/#/jobs/{id}"),
    });
    Ok((text, data))
}

/// Returns whether `name` is a job name that `hearsay exec` or the web UI generates from `command`. Such a name is the
/// command's words, its shell script or the first line of that script, truncated to [`GENERATED_NAME_MAX`].
fn is_generated_name(name: &str, command: &[String]) -> bool {
    let words = command.join(" ");
    let shell_line = match command {
        [_, flag, line] if flag == "-c" => line.as_str(),
        _ => "",
    };
    let first_line = shell_line.trim().lines().next().unwrap_or_default();

    // Clients count the length in different units, each of which is at least a byte.
    let may_be_cut = name.len() >= GENERATED_NAME_MAX;
    let name = name.trim();
    let is_source_of_name = |source: &str| source == name || (may_be_cut && source.starts_with(name));

    [words.as_str(), shell_line, first_line]
        .into_iter()
        .map(str::trim)
        .any(is_source_of_name)
}

/// Returns the words that name an update, a patch or a service's change, and the data about it. `noun` is the first
/// part of the event's kind, such as `service` or `patch`.
fn describe_change(store: &Store, noun: &str, id: JobId) -> Result<(String, Value)> {
    let (name, subject) = if noun == "service" {
        let name = store.operation(id)?.map_or_default(|operation| operation.service);
        let subject = format!("Change {id} of the service {name}");
        (name, subject)
    } else {
        let name = store.name_of_update(id)?.unwrap_or_default();
        let subject = if noun == "patch" {
            format!("Patch {id}")
        } else {
            format!("Update {id} of {name}")
        };
        (name, subject)
    };

    let schedule = store.schedule_of_job(id)?.map(|schedule| schedule.name);
    Ok((
        subject,
        json!({ "kind": noun, "id": id, "name": name, "schedule": schedule }),
    ))
}

/// Returns the text and the data of the notice about a patch, or a rollback, that has left work undone.
fn describe_incomplete(store: &Store, noun: &str, id: JobId, is_rollback: bool) -> Result<(String, Value)> {
    let (subject, mut data) = describe_change(store, noun, id)?;
    let mut hosts = Vec::new();
    if let Some(update::SavedUpdate { update, hosts: rows }) = store.update(id)? {
        let concerned = rows
            .into_iter()
            .filter(|row| row.has_leftovers() || row.has_left_work(&update.release));
        hosts.extend(concerned.map(|row| row.host));
    }

    data["rollback"] = is_rollback.into();
    data["hosts"] = json!(&hosts[..hosts.len().min(DATA_HOSTS_MAX)]);
    data["host_count"] = hosts.len().into();
    let outcome = if is_rollback {
        "is not fully rolled back"
    } else {
        "is incomplete"
    };
    Ok((
        format!("{subject} {outcome}: `hearsay {noun} show {id}` names the rest"),
        data,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::DatabaseLocation;

    #[test]
    fn a_notice_has_names_and_no_reason() {
        let data = tempfile::tempdir().unwrap();
        let store = Store::open(&DatabaseLocation::new(None, data.path()).unwrap()).unwrap();
        let text = |what: &str, detail: &str| {
            let event = Event {
                what: what.to_owned(),
                detail: detail.to_owned(),
                who: "olga".to_owned(),
                job: Some(7),
                host: Some("h1".to_owned()),
                ..Event::default()
            };
            let notice = build(&store, kind_of(&event)?, &event).unwrap()?;
            // With `false`, the body has all fields, and not only the text.
            assert!(!notice.body(false).contains("secret"));
            Some(notice.text)
        };

        for (what, detail, expected) in [
            ("job.ended", "FAILED: secret", Some("Job 7 failed")),
            ("job.ended", "FAILED", Some("Job 7 failed")),
            ("job.ended", "CANCELED: FAILED", None),
            (
                "batch.ended",
                "batch 3: FAILED, secret",
                Some("Batch 3 failed: `hearsay batch show 3` has its items"),
            ),
            ("batch.ended", "batch 3: SUCCESSFUL", Some("Batch 3 succeeded")),
            ("batch.ended", "batch 3: CANCELED", None),
            ("patch.ended", "SUCCESSFUL", Some("Patch 7 succeeded")),
            ("patch.ended", "SUCCESSFUL: not rolled back: secret", None),
            (
                "patch.ended",
                "INCOMPLETE",
                Some("Patch 7 is incomplete: `hearsay patch show 7` names the rest"),
            ),
            ("patch.ended", "INCOMPLETE: not rolled back: secret", None),
            (
                "patch.ended",
                "ROLLBACK_INCOMPLETE: secret",
                Some("Patch 7 is not fully rolled back: `hearsay patch show 7` names the rest"),
            ),
            ("service.ended", "restart zk FAILED: SUCCESSFUL", None),
            ("host.connected", "", None),
            (
                "patch.rolling_back",
                "secret",
                Some("Patch 7 is being rolled back at the request of olga"),
            ),
            (
                "component.unhealthy",
                "web 1:2.0: secret",
                Some("The component web 1:2.0 is unhealthy on h1"),
            ),
            ("component.healthy", "web 2", None),
            (
                "service.inconsistent",
                "zk server: secret",
                Some("The server of the service zk is inconsistent on h1"),
            ),
            ("host.cloned", "two keys", Some("The host h1 has a clone: two keys")),
            ("host.lost", "not connected", Some("The host h1 is lost: not connected")),
            ("host.dead", "", None),
        ] {
            assert_eq!(text(what, detail).as_deref(), expected, "{what} {detail}");
        }
    }

    #[test]
    fn a_name_is_withheld_only_if_a_client_made_it_from_the_command() {
        let is_made = |name: &str, command: &[&str]| {
            is_generated_name(name, &Vec::from_iter(command.iter().map(|&word| word.to_owned())))
        };
        let long = format!("curl -u admin:{} http://127.0.0.1/", "я".repeat(80));
        let cut: String = long.chars().take(GENERATED_NAME_MAX).collect();

        assert!(is_made("mysql -psecret", &["mysql", "-psecret"]));
        assert!(is_made(" echo secret ", &["sh", "-c", " echo secret "]));
        assert!(is_made("echo secret", &["sh", "-c", "\necho secret\nfalse"]));
        assert!(is_made(&cut, &["sh", "-c", &long]) && is_made(&cut, &Vec::from_iter(long.split(' '))));

        for name in ["backup", "Резервная копия", "备份", "💾", "/usr/local/bin"] {
            assert!(!is_made(name, &["/usr/local/bin/backup.sh"]), "{name}");
        }
    }
}
