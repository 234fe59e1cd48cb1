//! Decides whether a job has changed a host, from what its tasks there have reported.

use hearsay_base::log_lines::has_copy_changed;
use hearsay_control::model::action::{Action, File};
use hearsay_control::model::job::{State, Task};
use hearsay_control::model::patch::Upgrade;
use hearsay_control::model::step::Step;
use hearsay_control::model::step::service::{ServiceStep, Verb};
use hearsay_control::model::update::{Update, UpdateHost};
use hearsay_control::services::member::change_in_log_line;
use serde::Serialize;

/// What a job has done to a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, transform = hearsay_control::schema::plain_enum))]
#[serde(rename_all = "snake_case")]
pub(super) enum Effect {
    Changed,
    /// A dry run has found a difference.
    WouldChange,
    Unchanged,
}

/// What one task tells about the effect of its job.
#[derive(Clone, Copy, PartialEq)]
enum Evidence {
    Known(Effect),
    /// The task may have changed anything.
    Unknown,
    /// The task only reads, waits or prepares, or is a command that never ran.
    Neutral,
}

/// The part of a job that concerns one host.
pub(super) struct HostPart<'a> {
    /// The host's tasks with their actions, as far as these can be decrypted.
    pub(super) tasks: &'a [(Task, Option<Action>)],
    /// The update that the job installs or restores, with the host's row.
    pub(super) update: Option<(&'a Update, &'a UpdateHost)>,
    /// Returns the end of a task's log, if the server has it.
    pub(super) read_log: &'a dyn Fn(&Task) -> Option<String>,
}

impl HostPart<'_> {
    /// Returns the job's effect if that is known, and a line for each thing that it has worked on.
    pub(super) fn effect(&self) -> (Option<Effect>, Vec<String>) {
        let mut details = Vec::new();
        let evidence = self
            .tasks
            .iter()
            .map(|(task, action)| self.judge(task, action.as_ref(), &mut details));
        let evidence = Vec::from_iter(evidence);
        details.dedup();

        let has = |effect| evidence.contains(&Evidence::Known(effect));
        let is_certain = !evidence.contains(&Evidence::Unknown);
        let effect = [Effect::Changed, Effect::WouldChange, Effect::Unchanged]
            .into_iter()
            .find(|&effect| has(effect) && (is_certain || effect == Effect::Changed));
        (effect, details)
    }

    fn judge(&self, task: &Task, action: Option<&Action>, details: &mut Vec<String>) -> Evidence {
        let Some(action) = action else { return Evidence::Unknown };
        if task.started_at.is_none() && !task.state.is_open() {
            let is_certain = action.file().is_some() || matches!(action.step(), Some(Step::Install(_)));
            return if is_certain {
                Evidence::Known(Effect::Unchanged)
            } else {
                Evidence::Neutral
            };
        }

        match action {
            Action::File(file) => self.judge_copy(task, file, details),
            Action::Step(Step::Put(put)) => self.judge_copy(task, &put.file, details),
            Action::Step(Step::Service(step)) => self.judge_service_step(task, step, details),
            Action::Step(Step::Install(_) | Step::Restore(_)) => self.judge_installation(task, details),
            Action::Reboot(_) if task.state == State::Successful => Evidence::Known(Effect::Changed),
            Action::Step(Step::Reboot(_)) if self.update.is_some_and(|(_, row)| row.rebooted) => {
                Evidence::Known(Effect::Changed)
            }
            Action::Exec(_) | Action::Reboot(_) | Action::Step(Step::Reboot(_)) => Evidence::Unknown,
            Action::Step(_) => Evidence::Neutral,
        }
    }

    fn judge_copy(&self, task: &Task, file: &File, details: &mut Vec<String>) -> Evidence {
        let log = (task.state == State::Successful)
            .then(|| (self.read_log)(task))
            .flatten();
        let (evidence, result) = match log.and_then(|log| has_copy_changed(&log, file.dry_run)) {
            Some(true) if file.dry_run => (Evidence::Known(Effect::WouldChange), ": would change"),
            Some(true) => (Evidence::Known(Effect::Changed), ": changed"),
            Some(false) => (Evidence::Known(Effect::Unchanged), ": unchanged"),
            None => (Evidence::Unknown, ""),
        };

        // The result of a single task is that of the job.
        let result = if self.tasks.len() > 1 { result } else { "" };
        details.push(format!("{}{result}", file.to));
        evidence
    }

    fn judge_installation(&self, task: &Task, details: &mut Vec<String>) -> Evidence {
        let Some((update, row)) = self.update else {
            return Evidence::Unknown;
        };
        if row.unchanged || row.notes.declined {
            return Evidence::Known(Effect::Unchanged);
        }

        details.extend(changes_of_host(update, row));
        if task.state == State::Successful {
            Evidence::Known(Effect::Changed)
        } else {
            Evidence::Unknown
        }
    }

    fn judge_service_step(&self, task: &Task, step: &ServiceStep, details: &mut Vec<String>) -> Evidence {
        let log = (self.read_log)(task);
        let has_succeeded = task.state == State::Successful;
        let change = match step.verb {
            Verb::Prepare | Verb::Inspect | Verb::Allow | Verb::Survey | Verb::Await | Verb::Verify | Verb::Spare => {
                return Evidence::Neutral;
            }
            Verb::Remove | Verb::Dismiss if has_succeeded => Some("removed"),
            Verb::Promote if has_succeeded => Some("promoted"),
            _ => log
                .iter()
                .flat_map(|log| log.lines())
                .rev()
                .find_map(change_in_log_line),
        };
        if let Some(change) = change {
            details.push(format!("{} {}: {change}", step.service, step.role));
            return Evidence::Known(Effect::Changed);
        }

        // A change is ruled out only if the step would have logged it, and the whole log was searched.
        let is_unchanged = log.is_some_and(|log| match step.verb {
            Verb::Revive
            | Verb::Start
            | Verb::Replace
            | Verb::Repair
            | Verb::Change
            | Verb::Reload
            | Verb::Stop
            | Verb::Undo
            | Verb::UndoFailed => log.len() as u64 >= task.log_bytes,
            Verb::Rotate | Verb::Settle => log.is_empty(),
            _ => false,
        });
        if has_succeeded && is_unchanged {
            Evidence::Known(Effect::Unchanged)
        } else {
            Evidence::Unknown
        }
    }
}

/// Returns a line for each thing that an update changes on a host.
pub(super) fn changes_of_host(update: &Update, row: &UpdateHost) -> Vec<String> {
    let package = |Upgrade { name, old, new, .. }: &Upgrade| match old {
        Some(old) => format!("package {name}: {old} to {new}"),
        None => format!("package {name}: {new}"),
    };
    let planned = row
        .packages
        .iter()
        .flatten()
        .filter_map(|&index| update.packages.get(index));
    let restarted = row.notes.restarted.iter().map(|unit| format!("unit {unit}: restarted"));

    planned
        .map(|planned| package(&planned.upgrade))
        .chain(row.notes.changes.iter().map(|line| in_past_tense(line)))
        .chain(restarted)
        .collect()
}

/// Rewords a difference such as `file /etc/motd: is missing`, which would otherwise read as the result of the apply.
fn in_past_tense(difference: &str) -> String {
    let Some((thing, change)) = difference.rsplit_once(": ") else {
        return difference.to_owned();
    };
    let words = change.split(' ').map(|word| match word {
        "is" => "was",
        "does" => "did",
        "exists," => "existed,",
        "differs" => "differed",
        "differs," => "differed,",
        other => other,
    });
    format!("{thing}: {}", Vec::from_iter(words).join(" "))
}
