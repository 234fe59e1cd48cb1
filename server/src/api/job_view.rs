//! A job as the API shows it: without the content of files, standard input and the values of variables.

use control::engine::SavedJob;
use control::model::action::Action;
use control::model::job::{Job, JobId, Stage, Task};
use control::model::options::{HostOptions, JobOptions};
use control::model::update::Update;
use serde::Serialize;

use super::access::Sight;

#[derive(Serialize)]
pub(crate) struct View {
    #[serde(flatten)]
    job: Job,
    keep_going: bool,
    /// The update that it installs or restores.
    update: Option<JobId>,
    /// The patch that it installs or restores.
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<JobId>,
    /// True in the response to a submission whose key had this job already.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) replayed: bool,
    stages: Vec<StageWithTasks>,
}

#[derive(Serialize)]
struct StageWithTasks {
    #[serde(flatten)]
    stage: StageView,
    tasks: Vec<TaskView>,
}

#[derive(Serialize)]
pub(super) struct TaskView {
    #[serde(flatten)]
    task: Task,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    skipped: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    common_reason: Option<String>,
}

#[derive(Serialize)]
pub(super) struct StageView {
    #[serde(flatten)]
    stage: Stage,
    name: Option<String>,
    /// The meaning of an action that is a step. People see it in place of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    step: Option<String>,
    /// Beside the action, which earlier command lines parse strictly.
    options: OptionsView,
    output_hidden: bool,
}

#[derive(Serialize)]
pub(super) struct OptionsView {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cwd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    env_names: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stdin_bytes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    script_bytes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    script: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stdout_only: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    parents: bool,
}

impl View {
    pub(super) fn new(saved: SavedJob, options: &JobOptions, update: Option<&Update>, sight: Sight) -> Self {
        let SavedJob { job, stages, tasks } = saved;
        let mut tasks = tasks.into_iter().peekable();
        let view = |stage: Stage| {
            let tasks =
                std::iter::from_fn(|| tasks.next_if(|task| task.stage == stage.number)).map(TaskView::from).collect();
            StageWithTasks { stage: StageView::new(stage, options, sight), tasks }
        };
        let stages = stages.into_iter().map(view).collect();
        let [update, patch] = [false, true].map(|is| update.filter(|it| it.release.is_patch() == is).map(|it| it.id));
        Self { job, keep_going: options.keep_going, update, patch, replayed: false, stages }
    }
}

impl From<Task> for TaskView {
    fn from(task: Task) -> Self {
        Self { skipped: task.is_skipped(), common_reason: task.common_reason(), task }
    }
}

impl OptionsView {
    pub(super) fn new(options: &HostOptions, sight: Sight) -> Self {
        let HostOptions { user, cwd, stdin, script, owner, .. } = options;
        Self {
            user: user.clone(),
            cwd: cwd.clone(),
            owner: owner.clone(),
            env_names: options.variables().map(|(name, _)| name.clone()).collect(),
            stdin_bytes: stdin.as_ref().map(Vec::len),
            script_bytes: script.as_ref().map(String::len),
            script: script.clone().filter(|_| sight == Sight::Operator),
            stdout_only: options.stdout_only,
            parents: options.parents,
        }
    }
}

impl StageView {
    pub(super) fn new(mut stage: Stage, options: &JobOptions, sight: Sight) -> Self {
        if let Action::File(file) = &mut stage.action {
            file.content = None;
        }
        let options = options.stage((stage.number as usize).saturating_sub(1));
        let step = stage.action.view().into_step().map(|step| step.to_string());
        Self {
            name: options.name.clone(),
            step,
            options: OptionsView::new(&options.host, sight),
            output_hidden: sight.hides_output(&stage.action),
            stage,
        }
    }

    /// Leaves out the script, which would make a line of a stream too long.
    pub(super) fn without_script(mut self) -> Self {
        self.options.script = None;
        self
    }
}
