//! Writes the result of a job from the drop folder into `out/`: a log for each host, and `NAME.json` with the ended job
//! or an error.

use std::io;
use std::sync::Arc;

use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_web::Problem;
use serde_json::{Value, json};

use super::folder::{DropFolder, ResultDraft};
use super::names::ClaimedJob;
use super::{refusal_json, run_blocking};
use crate::follower::FollowItem;
use crate::integrations::inbox::{Inbox, MessageOutcome};
use crate::integrations::retry::TransientError;
use crate::integrations::tail::JobTail;

/// Waits until a job has ended, writes its result, and deletes the job's file from `work/`.
pub(super) async fn write(
    inbox: &Arc<Inbox>,
    folder: &DropFolder,
    work: &ClaimedJob,
    outcome: &MessageOutcome,
) -> Result<(), TransientError> {
    let key = work.key.clone();
    let draft = run_blocking(folder, move |folder| folder.create_draft(&key)).await?;

    let result = match outcome {
        MessageOutcome::Job(job) => match follow_job(inbox, &draft, &work.name, *job).await {
            Ok(job) => job,
            Err(problem) if problem.status == 503 => return Err(problem.into()),
            Err(Problem { status, detail, .. }) => {
                json!(Problem::new(
                    status,
                    "no result",
                    format!("job {job} was accepted, but now {detail}")
                ))
            }
        },
        MessageOutcome::Refused(problem) => json!(problem),
        MessageOutcome::Skipped => {
            // Return the file to `in/`, because it may have been meant for another program.
            let work = work.clone();
            run_blocking(folder, move |folder| folder.unclaim(&work)).await?;
            refusal_json("the job was marked before the server first used this folder: upload its marker again")
        }
    };

    let work = work.clone();
    run_blocking(folder, move |folder| {
        draft.publish(&work.name, &result.to_string())?;
        folder.remove_job(&work)
    })
    .await
}

/// Copies the output of a job into the draft of its result until the job ends. Returns the ended job as the API shows
/// it.
async fn follow_job(inbox: &Arc<Inbox>, draft: &ResultDraft, name: &str, job: JobId) -> Result<Value, Problem> {
    let mut tail = JobTail::open(inbox, job).await?;
    while !tail.has_ended() {
        tail.wait().await;
        let items = tail.poll().await?;
        let name = name.to_owned();
        let copied = run_blocking(draft, move |draft| {
            items.iter().try_for_each(|item| append_to_log(draft, &name, item))
        })
        .await;
        copied.map_err(|error| Problem::new(503, "not saved", error))?;
    }

    let visibility = inbox.app.check_job(&inbox.account().await?, job, Role::Viewer).await?;
    let view = inbox.app.job_view(job, visibility).await?;
    Ok(json!(view))
}

/// Appends an item to the log of its host. A task that has started gets a log even if it has no output.
fn append_to_log(draft: &ResultDraft, name: &str, item: &FollowItem) -> io::Result<()> {
    let append = |host: &str, bytes: &[u8]| draft.append(&format!("{name}.{host}.log"), bytes);
    match item {
        FollowItem::Output { host, data, .. } => append(host, data),
        FollowItem::Gap { host, bytes, .. } => append(host, format!("\n[{bytes} bytes are missing]\n").as_bytes()),
        FollowItem::Task(task) if task.started_at.is_some() => append(&task.host, b""),
        _ => Ok(()),
    }
}
