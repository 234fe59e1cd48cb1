//! Defines the command line's view of a job in the server's API, and formats its parts as text.

use hearsay_control::model::action::Action;
use hearsay_control::model::job::{JobId, State};
use hearsay_control::model::secret::SecretReferences;
use hearsay_control::model::step::Step;
use hearsay_control::model::time::Time;
use hearsay_control::template::is_plain_word;
use serde::Deserialize;

use crate::client::Client;
use crate::error::Error;

#[derive(Debug, Deserialize)]
pub(super) struct Job {
    pub(super) id: JobId,
    pub(super) name: String,
    pub(super) state: State,
    pub(super) reason: Option<String>,
    pub(super) author: String,
    pub(super) retry_of: Option<JobId>,
    /// The schedule that has started the job.
    pub(super) schedule: Option<String>,
    /// The account that has asked the schedule for this run, or `server` for a due time.
    pub(super) started_by: Option<String>,
    pub(super) created_at: Time,
    pub(super) started_at: Option<Time>,
    pub(super) ended_at: Option<Time>,
    /// True if a failure stops only its own host, which then skips the later stages.
    #[serde(default)]
    pub(super) keep_going: bool,
    /// True in the response to a submission whose idempotency key already belonged to this job.
    #[serde(default)]
    pub(super) replayed: bool,
    /// The state of one host's part of the job. It is present only in the list of that host's jobs.
    pub(super) host_state: Option<State>,
    /// The stages. They are omitted in lists and streams of jobs.
    #[serde(default)]
    pub(super) stages: Vec<Stage>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Stage {
    pub(super) number: u32,
    pub(super) name: Option<String>,
    pub(super) state: State,
    pub(super) action: Action,
    /// The server's description of the step, such as `install web 2.0`. It also covers steps that this program does not
    /// know.
    step: Option<String>,
    /// The number of tasks that may run at the same time. 0 means all.
    pub(super) parallel: u32,
    /// The number of tasks that may fail without failing the stage.
    pub(super) tolerate: u32,
    #[serde(default)]
    pub(super) options: ActionOptions,
    /// True if the account may not see the stage's output.
    #[serde(default)]
    pub(super) output_hidden: bool,
    /// The tasks. They are omitted in streams.
    #[serde(default)]
    pub(super) tasks: Vec<Task>,
}

/// The options of a stage's action. Variables appear only by name, and standard input only by size.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ActionOptions {
    pub(super) user: Option<String>,
    pub(super) cwd: Option<String>,
    pub(super) owner: Option<String>,
    pub(super) env_names: Vec<String>,
    pub(super) secrets: SecretReferences,
    pub(super) stdin_bytes: Option<u64>,
    pub(super) script_bytes: Option<u64>,
    pub(super) script: Option<String>,
    /// True if the missing folders above a written file are created.
    #[serde(default)]
    pub(super) parents: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Task {
    pub(super) host: String,
    pub(super) state: State,
    pub(super) reason: Option<String>,
    pub(super) exit_code: Option<i32>,
    pub(super) log_bytes: u64,
    /// The time until which the task waits for its host.
    pub(super) start_by: Option<Time>,
    pub(super) started_at: Option<Time>,
}

impl Job {
    pub(super) async fn fetch(client: &Client, id: JobId) -> Result<Self, Error> {
        client.get_json(&format!("/api/jobs/{id}")).await
    }

    /// Returns all tasks of the job, each with its stage.
    pub(super) fn tasks(&self) -> impl Iterator<Item = (&Stage, &Task)> {
        self.stages
            .iter()
            .flat_map(|stage| stage.tasks.iter().map(move |task| (stage, task)))
    }

    /// Returns the job's duration as text, or `None` unless the job has both started and ended.
    pub(super) fn duration_text(&self) -> Option<String> {
        Some(format_duration(self.ended_at?.since(self.started_at?)))
    }
}

impl Task {
    /// Returns the task's state and the reason for it, or `None` if the task has succeeded or has not ended.
    pub(super) fn failure_text(&self) -> Option<String> {
        let reason = self
            .reason
            .clone()
            .or_else(|| self.exit_code.map(|code| format!("exit code {code}")));
        let has_failed = !self.state.is_open() && self.state != State::Successful;
        has_failed.then(|| {
            format!("{}  {}", self.state.name(), reason.unwrap_or_default())
                .trim_end()
                .to_owned()
        })
    }
}

impl Stage {
    /// Describes a task of this stage: since when it runs, what it waits for, or how it ended.
    pub(super) fn describe_task(&self, task: &Task) -> String {
        let detail = match (task.state, task.started_at, task.start_by) {
            (State::Running, Some(started_at), _) => format!("  since {started_at}"),
            (State::Pending, _, Some(deadline)) => format!("  waits for {} until {deadline}", task.host),
            (State::Pending, ..) if self.state == State::Running => "  waits for another host".to_owned(),
            (State::Pending, ..) if self.number > 1 => format!("  waits for stage {}", self.number - 1),
            _ => String::new(),
        };

        task.failure_text()
            .unwrap_or_else(|| format!("{}{detail}", task.state.name()))
    }

    /// Returns the kind of the stage's action as one word.
    pub(super) fn kind(&self) -> &str {
        match (&self.action, &self.step) {
            (Action::Step(Step::Put(_)), _) => "file",
            (Action::Step(Step::Restore(_)), _) => "rollback",
            (_, Some(step)) => step.split(' ').next().unwrap_or(step),
            (_, None) => self.action.name(),
        }
    }

    /// Returns the stage's whole action as text. The words of a command are quoted as for a shell.
    pub(super) fn action_text(&self) -> String {
        if let Some(step) = &self.step {
            return step.clone();
        }

        match &self.action {
            Action::Step(step) => step.to_string(),
            Action::Exec(exec) => exec
                .command
                .iter()
                .map(|word| shell_quote(word))
                .collect::<Vec<_>>()
                .join(" "),
            Action::File(file) => {
                format!(
                    "put {}{}",
                    shell_quote(&file.to),
                    if file.dry_run { " (dry run)" } else { "" }
                )
            }
            Action::Reboot(_) => "reboot".to_owned(),
        }
    }
}

/// Formats a duration as `1.5s`, `2m05s` or `1h30m`.
pub(super) fn format_duration(time: std::time::Duration) -> String {
    match time.as_secs() {
        ..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds @ ..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
    }
}

/// Quotes a word for a shell, unless it needs no quotes.
pub(super) fn shell_quote(word: &str) -> String {
    if !word.is_empty() && is_plain_word(word) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
