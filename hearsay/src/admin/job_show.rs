//! `hearsay job show`: prints a job as text, with the state of each host's task and the settings of each stage.

use hearsay_control::model::action::Action;
use hearsay_control::model::step::Step;

use super::view::{ActionOptions, Job, Stage, Task};
use crate::error::Error;
use crate::output::{self, escape};

pub(super) fn print(job: &Job) -> Result<(), Error> {
    let reason = job
        .reason
        .as_ref()
        .map_or_default(|reason| format!(": {}", escape(reason)));
    output::print(format_args!(
        "job {} {:?} {} by {}{reason}",
        job.id,
        job.name,
        job.state.name(),
        job.author
    ))?;

    let row = |(stage, task): (&Stage, &Task)| {
        let name = format!("{} {}", stage.number, escape(stage.kind()));
        [
            name,
            task.host.clone(),
            format!("{} B", task.log_bytes),
            escape(&stage.describe_task(task)),
        ]
    };
    let head = ["STAGE", "HOST", "OUTPUT", "STATE"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(job.tasks().map(row)).collect();
    output::print(output::table(&rows))?;

    let facts = [
        Some(format!("submitted {}", job.created_at)),
        job.duration_text().map(|took| format!("took {took}")),
        (job.schedule.as_ref().zip(job.started_by.as_ref()))
            .map(|(schedule, account)| format!("a run of the schedule {schedule}, started by {account}")),
        job.retry_of.map(|id| format!("retry of job {id}")),
        job.keep_going.then(|| "keeps going after failures".to_owned()),
    ];
    output::print(format_args!(
        "\n{}",
        facts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    ))?;

    job.stages.iter().try_for_each(print_stage)
}

/// Prints a stage's heading, and each of its settings that has a value.
pub(super) fn print_stage(stage: &Stage) -> Result<(), Error> {
    let ActionOptions {
        user,
        cwd,
        owner,
        env_names,
        secrets,
        stdin_bytes,
        script_bytes,
        script,
        parents,
    } = &stage.options;

    let (env_file, put) = match &stage.action {
        Action::Step(Step::Put(put)) => (None, Some(put)),
        Action::Exec(exec) => (exec.env_file.clone(), None),
        Action::File(_) | Action::Reboot(_) | Action::Step(_) => (None, None),
    };
    // `check` is a shell command that runs once the file is in place. If it fails, the old file is restored.
    let (mode, check) = stage
        .action
        .file()
        .map_or_default(|file| (file.mode.clone(), file.check.clone()));

    let if_positive = |count: u32| (count > 0).then(|| count.to_string());
    let hidden = |bytes: &Option<u64>| bytes.map(|bytes| format!("{bytes} bytes, hidden"));
    let settings = [
        ("run", Some(stage.action_text())),
        ("artifact", put.map(|put| put.artifact.to_string())),
        ("user", user.clone()),
        ("cwd", cwd.clone()),
        ("env", Some(env_names.join(" ")).filter(|names| !names.is_empty())),
        ("secrets", super::secret::describe_references(secrets)),
        ("env file", env_file),
        ("stdin", hidden(stdin_bytes)),
        ("mode", mode),
        ("owner", owner.clone().or_else(|| put?.owner.clone())),
        ("parents", parents.then(|| "created if missing".to_owned())),
        ("check", check),
        ("parallel", if_positive(stage.parallel)),
        ("tolerate", if_positive(stage.tolerate)),
        ("script", script.clone().or_else(|| hidden(script_bytes))),
    ];

    let name = stage.name.as_ref().map_or_default(|name| format!(": {}", escape(name)));
    output::print(format_args!("stage {}{name}", stage.number))?;
    for (label, value) in settings {
        for (index, line) in value.iter().flat_map(|value| value.lines()).enumerate() {
            let line = line.split('\t').map(escape).collect::<Vec<_>>().join("\t");
            output::print(format_args!("  {:10}{line}", if index == 0 { label } else { "" }))?;
        }
    }
    Ok(())
}
