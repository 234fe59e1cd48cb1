//! The JSON form in which the control server's API shows a job, with its stages and tasks. It leaves out what may be
//! secret: the content of files, standard input, and the values of environment variables.

use std::collections::BTreeMap;

use hearsay_control::engine::SavedJob;
use hearsay_control::model::action::{Action, Exec};
use hearsay_control::model::job::{Job, JobId, Stage, State, Task};
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::update::Update;
#[cfg(test)]
use hearsay_control::schema::{Base, extend_base, omit_none};
use serde::Serialize;

use super::access::Visibility;
use crate::store::schedules::RunOrigin;

/// The description that stands for the command of a stage, if the account may not see commands.
const HIDDEN_STEP: &str = "saved job";

/// A job without its stages.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Job", transform = omit_none))]
pub(crate) struct JobListRow {
    #[serde(flatten)]
    pub(crate) job: Job,
    /// The state of one host's part of the job, if the list is filtered by that host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_state: Option<State>,
    /// In a list with `state=FAILED`: true if the same work has succeeded since, on all hosts that the job left undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) resolved: Option<bool>,
    #[serde(flatten)]
    pub(crate) origin: Option<RunOrigin>,
}

/// Combines the states of a host's tasks into one state. It is successful only if all tasks are.
pub(crate) fn combined_state(states: &[State]) -> State {
    [State::Failed, State::Running, State::Pending, State::Canceled]
        .into_iter()
        .find(|state| states.contains(state))
        .unwrap_or(State::Successful)
}

/// A job with its stages and tasks.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "JobWithStages", transform = omit_none, transform = extend_base))]
pub(crate) struct JobView {
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "Base<JobListRow>"))]
    job: Job,
    /// True if a failure stops only its own host, and the other hosts go on.
    keep_going: bool,
    /// The update that the job installs or restores, if any.
    update: Option<JobId>,
    /// The patch that the job installs or restores, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<JobId>,
    /// True if the submission repeated an idempotency key, and so got the existing job.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replayed: bool,
    /// The schedule that started the job, if any, and on whose request.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(skip))]
    origin: Option<RunOrigin>,
    stages: Vec<StageWithTasks>,
}

/// One action on some hosts.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Stage"))]
struct StageWithTasks {
    #[serde(flatten)]
    stage: StageView,
    tasks: Vec<TaskView>,
}

/// The action of a stage on one host, run at most once.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Task", transform = omit_none))]
pub(crate) struct TaskView {
    #[serde(flatten)]
    task: Task,
    /// True if the task never ran, because its host failed in an earlier stage of a job with `keep_going`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    skipped: bool,
    /// The task's reason without the host's name, by which clients can group hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(example = &"the host is dead"))]
    common_reason: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub(crate) struct StageView {
    #[serde(flatten)]
    stage: Stage,
    /// A description such as `install web 2.0`, if the stage runs the agent's own program. Clients show it in place of
    /// the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(example = &"put /srv/app.bin"))]
    step: Option<String>,
    /// The action's options. They stand apart from the action, which clients parse strictly.
    options: OptionsView,
    /// True if the account may not see the stage's output.
    output_hidden: bool,
}

/// The options of an action. Variables appear only by name and standard input only by size, and only operators get the
/// script.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, transform = omit_none))]
pub(crate) struct OptionsView {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cwd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    env_names: Vec<String>,
    /// The name of the secret that each of these variables gets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    secrets: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdin_bytes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    script_bytes: Option<usize>,
    /// For operators only.
    #[serde(skip_serializing_if = "Option::is_none")]
    script: Option<String>,
    /// True if the log of a successful command has only its standard output.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stdout_only: bool,
    /// True if the missing folders above a written file are created.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    parents: bool,
}

impl JobView {
    /// Builds the view of a job. `update` is the update or patch that the job belongs to, and `visibility` says how
    /// much the account may see.
    pub(super) fn new(
        saved: SavedJob,
        update: Option<&Update>,
        origin: Option<RunOrigin>,
        visibility: Visibility,
    ) -> Self {
        let SavedJob { job, keep_going, stages, tasks } = saved;
        // This relies on the tasks being ordered by stage.
        let mut tasks = tasks.into_iter().peekable();
        let view = |stage: Stage| {
            let tasks = std::iter::from_fn(|| tasks.next_if(|task| task.stage == stage.number))
                .map(TaskView::from)
                .collect();
            StageWithTasks { stage: StageView::new(stage, visibility), tasks }
        };
        let stages = stages.into_iter().map(view).collect();

        let patch = update.filter(|update| update.release.is_patch());
        let update = update.filter(|update| !update.release.is_patch());
        Self {
            job,
            keep_going,
            update: update.map(|update| update.id),
            patch: patch.map(|patch| patch.id),
            replayed: false,
            origin,
            stages,
        }
    }
}

impl From<Task> for TaskView {
    fn from(task: Task) -> Self {
        Self {
            skipped: task.is_skipped(),
            common_reason: task.common_reason(),
            task,
        }
    }
}

impl OptionsView {
    pub(crate) fn new(options: &HostOptions, visibility: Visibility) -> Self {
        let HostOptions { user, cwd, stdin, script, owner, .. } = options;
        Self {
            user: user.clone(),
            cwd: cwd.clone(),
            owner: owner.clone(),
            env_names: options.variables().map(|(name, _)| name.clone()).collect(),
            secrets: options.secrets.clone(),
            stdin_bytes: stdin.as_ref().map(Vec::len),
            script_bytes: script.as_ref().map(String::len),
            script: script.clone().filter(|_| visibility == Visibility::Operator),
            stdout_only: options.stdout_only,
            parents: options.parents,
        }
    }
}

impl StageView {
    pub(crate) fn new(mut stage: Stage, visibility: Visibility) -> Self {
        if let Action::File(file) = &mut stage.action {
            file.content = None;
        }

        let output_hidden = visibility.hides_output(&stage.action);

        if visibility == Visibility::Grantee {
            // Clients need some action, so the real one is replaced by an empty command.
            stage.action = Action::Exec(Exec { command: Vec::new(), env_file: None });
            return Self {
                step: Some(HIDDEN_STEP.to_owned()),
                options: OptionsView::new(&HostOptions::default(), visibility),
                output_hidden,
                stage,
            };
        }

        let step = stage.action.step().map(ToString::to_string);
        Self {
            step,
            options: OptionsView::new(&stage.options, visibility),
            output_hidden,
            stage,
        }
    }

    /// Leaves out the script, which would make a line of a stream too long.
    pub(crate) fn without_script(mut self) -> Self {
        self.options.script = None;
        self
    }
}
