//! Reads the history, in which one line can sum up what a job has done on a host.
//!
//! A summary is not stored. It is made from the job's rows and the ends of its logs, so jobs of any release have one.

use std::path::Path;

use hearsay_control::model::action::Action;
use hearsay_control::model::event::Event;
use hearsay_control::model::job::{JobId, State, Task};
use hearsay_control::model::step::Step;
#[cfg(test)]
use hearsay_control::schema::{Base, extend_base, omit_none};
use hearsay_web::Problem;
use serde::Serialize;

use super::job_effect::{Effect, HostPart};
use super::job_search::SearchWords;
use super::job_view::combined_state;
use crate::logs::TaskLog;
use crate::store::{self, EventFilter, Store, TASK_EVENTS};

/// The number of bytes at the end of a log that are searched for the effect of its task.
const LOG_BYTES_MAX: usize = 64 << 10;

/// The smallest number of events that one query reads for a search.
const EVENTS_PER_QUERY_MIN: u64 = 100;

/// An event, perhaps with the summary of its job.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = omit_none, transform = extend_base))]
pub(crate) struct HistoryLine {
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "Base<Event>"))]
    pub(crate) event: Event,
    /// With `summaries`, unless the job was erased or you may not view all its hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<JobSummary>,
}

/// What a job has done on one host.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct JobSummary {
    /// The account that ran the job, or `server` for a due time and for a rollback after a failure.
    who: String,
    /// The job's name, or else its first action on the host.
    name: String,
    /// The schedule that has started it.
    schedule: Option<String>,
    /// The update or patch that it installs or restores.
    update: Option<JobId>,
    /// The state of the host's part.
    state: State,
    /// The reason why that part has not succeeded.
    reason: Option<String>,
    /// Null if it is unknown, as for any command.
    effect: Option<Effect>,
    /// The files, packages, units and members of services that it has worked on. Those that match `search` come first.
    details: Vec<String>,
}

/// A checked request for the history.
pub(crate) struct HistoryQuery {
    filter: EventFilter,
    words: SearchWords,
    /// The name of the account that asks.
    account: String,
}

impl HistoryQuery {
    pub(crate) fn new(filter: &EventFilter, account: &str) -> Result<Self, Problem> {
        let missing = |field, needed| {
            let detail = format!("`{field}` belongs to `{needed}`, which is missing");
            Err(Problem::new(400, "not valid", detail).at(needed))
        };
        if filter.summaries && filter.host.is_none() {
            return missing("summaries", "host");
        }
        if filter.search.is_some() && !filter.summaries {
            return missing("search", "summaries");
        }

        Ok(Self {
            filter: filter.clone(),
            words: SearchWords::parse(filter.search.as_deref().unwrap_or_default())?,
            account: account.to_owned(),
        })
    }

    /// Returns the lines in the manner of [`Store::events`]. `data` is the server's data folder.
    pub(crate) fn read(&self, store: &Store, data: &Path, limit: u64) -> store::Result<Vec<HistoryLine>> {
        if !self.filter.summaries {
            let events = store.events(&self.filter, limit, &self.account)?;
            return Ok(events
                .into_iter()
                .map(|event| HistoryLine { event, summary: None })
                .collect());
        }

        // The events of tasks name the server, so only their summaries can be compared with `who`.
        let mut range = EventFilter { who: None, ..self.filter.clone() };
        let goes_back = range.after.is_none();
        let page_length = limit.max(EVENTS_PER_QUERY_MIN);
        let mut lines = Vec::new();
        let mut has_more = true;

        while has_more && (lines.len() as u64) < limit {
            let mut events = store.events(&range, page_length, &self.account)?;
            has_more = events.len() as u64 == page_length;
            if goes_back {
                events.reverse();
                range.before = events.last().map(|event| event.id);
            } else {
                range.after = events.last().map(|event| event.id);
            }

            for event in events {
                if lines.len() as u64 == limit {
                    break;
                }
                let summary = self.summarise(store, data, &event)?;
                lines.extend(Some(HistoryLine { event, summary }).filter(|line| self.matches(line)));
            }
        }

        lines.sort_by_key(|line| line.event.id);
        Ok(lines)
    }

    fn matches(&self, HistoryLine { event, summary }: &HistoryLine) -> bool {
        let (who, texts) = match summary {
            Some(JobSummary { who, name, schedule, reason, details, .. }) => (
                who,
                Vec::from_iter([name].into_iter().chain(schedule).chain(reason).chain(details)),
            ),
            None => (&event.who, vec![&event.what, &event.detail]),
        };
        self.filter.who.as_ref().is_none_or(|wanted| wanted == who) && self.words.match_all(texts)
    }

    /// Returns the summary that an event stands for, or `None` if it stands for itself.
    fn summarise(&self, store: &Store, data: &Path, event: &Event) -> store::Result<Option<JobSummary>> {
        let Some((id, host)) = event.job.zip(event.host.as_ref()) else {
            return Ok(None);
        };
        if !TASK_EVENTS.contains(&&*event.what) || !store.sees_job(&self.account, id)? {
            return Ok(None);
        }
        let Some(job) = store.encrypted_job_row(id)? else {
            return Ok(None);
        };

        let tasks = store.tasks_on_host(id, host)?;
        let first_action = tasks.first().and_then(|(_, action)| action.as_ref());
        let update = store.update_of_action(id, first_action)?;
        let row = update
            .as_ref()
            .map(|update| store.host_of_update(update.id, host))
            .transpose()?
            .flatten();

        let part = HostPart {
            tasks: &tasks,
            update: update.as_ref().zip(row.as_ref()),
            read_log: &|task: &Task| TaskLog::open(data, task).ok()?.read_end(task.log_bytes, LOG_BYTES_MAX),
        };
        let (effect, mut details) = part.effect();
        // `put /etc/motd` needs no second mention of its path.
        details.retain(|detail| !job.name.split(' ').any(|word| word == detail));
        details.sort_by_key(|detail| !self.words.match_any(detail));

        let (schedule, started_by) = store
            .origin_of_job(id)?
            .map(|origin| (origin.schedule, origin.started_by))
            .unzip();
        // A restore is submitted in the name of the update's author, whoever has asked for it.
        let restored = update
            .as_ref()
            .filter(|_| matches!(first_action, Some(Action::Step(Step::Restore(_)))));
        let restored_by = restored
            .map(|update| store.cause_of_rollback(update.id, event.id))
            .transpose()?
            .flatten();

        let (state, reason) = result_of(&tasks);
        Ok(Some(JobSummary {
            who: restored_by.or(started_by).unwrap_or(job.author),
            name: if job.name.is_empty() {
                first_action.map_or_default(describe)
            } else {
                job.name
            },
            schedule,
            update: update.map(|update| update.id),
            state,
            reason,
            effect,
            details,
        }))
    }
}

/// Returns the state of a host's part of a job that has begun there, and the reason if it has not succeeded.
fn result_of(tasks: &[(Task, Option<Action>)]) -> (State, Option<String>) {
    match combined_state(&Vec::from_iter(tasks.iter().map(|(task, _)| task.state))) {
        State::Pending | State::Running => (State::Running, None),
        State::Successful => (State::Successful, None),
        state => {
            let cause = tasks.iter().find(|(task, _)| task.state == state);
            (state, cause.and_then(|(task, _)| task.reason.clone()))
        }
    }
}

fn describe(action: &Action) -> String {
    match action {
        Action::Exec(exec) => exec.command.join(" "),
        Action::File(file) => format!("put {}", file.to),
        Action::Reboot(_) => "reboot".to_owned(),
        Action::Step(step) => step.to_string(),
    }
}
