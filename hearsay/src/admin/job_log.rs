//! `hearsay job log`: prints the output of a job, for all its hosts or for one.

use hearsay_control::model::job::JobId;

use super::follow::live::LivePrinter;
use super::follow::progress::JobProgress;
use super::follow::stream::{JobStream, StreamFilter};
use super::follow::{collect, print_groups};
use super::view::Job;
use crate::client::Client;
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[cfg_attr(feature = "kafka", command(mut_arg("via", |it| it.conflicts_with("group"))))]
pub(crate) struct JobLogArguments {
    /// Number of the job.
    id: JobId,
    /// Only this host. The output of one host is printed as it is, without the host's name.
    #[arg(long)]
    host: Option<String>,
    /// Only this stage. Default: all, and for one host the last stage that has started there.
    #[arg(long, value_name = "NUMBER")]
    stage: Option<u32>,
    /// Go on until the tasks end.
    #[arg(long)]
    follow: bool,
    /// Print the output once for all hosts on which it is equal.
    #[arg(long)]
    group: bool,
    #[cfg(feature = "kafka")]
    #[command(flatten)]
    pub(super) via: super::follow::via::ViaFlag,
}

impl JobLogArguments {
    /// Reads the output through Kafka (`--via`) instead of the HTTP API.
    #[cfg(feature = "kafka")]
    pub(super) async fn run_via(self, json: bool) -> Result<(), Error> {
        let Self { id, host, stage, follow, via, .. } = self;
        via.print_log(id, StreamFilter { host, stage, follow, without_output: false }, json)
            .await
    }

    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { id, host, stage, follow, group, .. } = self;
        let job = Job::fetch(client, id).await?;
        let mut filter = StreamFilter { host, stage, follow, without_output: false };
        let is_quiet = !follow;
        let mut progress = JobProgress::new(&job, is_quiet);

        let first_host = job.tasks().next().map(|(_, task)| &task.host);
        let is_one_host = filter.host.is_some() || job.tasks().all(|(_, task)| Some(&task.host) == first_host);

        if group || (json && !is_one_host) {
            // Groups and JSON need the complete output, so following means waiting for the end of the job first.
            if follow {
                let waiting = StreamFilter { without_output: true, ..filter.clone() };
                read_stream(client, id, &waiting, &mut progress, None).await?;
            }
            if json {
                output::print(collect::job_with_output(client, id, &filter, &mut progress).await?)?;
                return progress.check_complete();
            }
            let only_failures = false;
            print_groups(client, &job, &filter, only_failures, &mut progress).await?;
        } else if is_one_host {
            filter.stage = stage.or_else(|| last_started_stage(&job, filter.host.as_deref()));
            read_stream(client, id, &filter, &mut progress, Some(LivePrinter::for_task())).await?;
        } else {
            read_stream(client, id, &filter, &mut progress, Some(LivePrinter::for_job(&job))).await?;
        }

        if progress.has_hidden_output {
            let reason = "this output shows the content of files, so it needs the role operator";
            return Err(Error::Failed(reason.to_owned()));
        }
        progress.check_complete()
    }
}

/// Reads a job's stream to its end, and prints the output if `live` is given.
async fn read_stream(
    client: &Client,
    id: JobId,
    filter: &StreamFilter,
    progress: &mut JobProgress,
    mut live: Option<LivePrinter>,
) -> Result<(), Error> {
    let mut stream = JobStream::new(client, id, filter);
    while let Some(frame) = stream.next().await? {
        progress.on_frame(&frame);
        if let Some(live) = &mut live {
            live.print(&frame)?;
        }
    }
    live.map_or(Ok(()), LivePrinter::finish)
}

/// Returns the number of the last stage that has started on a host, or of its first stage if none has started. Prints a
/// hint if earlier stages also have output.
fn last_started_stage(job: &Job, host: Option<&str>) -> Option<u32> {
    let tasks: Vec<_> = job
        .tasks()
        .filter(|(_, task)| host.is_none_or(|host| task.host == host))
        .collect();
    let index = tasks
        .iter()
        .rposition(|(_, task)| task.started_at.is_some())
        .unwrap_or(0);
    let (stage, _) = tasks.get(index)?;
    let number = stage.number;

    if tasks[..index].iter().any(|(_, task)| task.log_bytes > 0) {
        output::warn(format_args!(
            "this is stage {number}. --stage NUMBER prints the output of an earlier one"
        ));
    }
    Some(number)
}
