//! `hearsay job log`: prints the output of a job, for all its hosts or for one.

use control::model::job::JobId;

use super::follow::live::Live;
use super::follow::progress::Progress;
use super::follow::stream::{Filter, Stream};
use super::follow::{collect, print_groups};
use super::view::Job;
use crate::client::Client;
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[cfg_attr(feature = "kafka", command(mut_arg("via", |it| it.conflicts_with("group"))))]
pub(crate) struct Arguments {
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
    pub(super) via: super::follow::via::Via,
}

impl Arguments {
    /// Reads the output through Kafka (`--via`) instead of the HTTP API.
    #[cfg(feature = "kafka")]
    pub(super) async fn run_via(self, json: bool) -> Result<(), Error> {
        let Self { id, host, stage, follow, via, .. } = self;
        via.log(id, Filter { host, stage, follow, without_output: false }, json)
            .await
    }

    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { id, host, stage, follow, group, .. } = self;
        let job = Job::read(client, id).await?;
        let mut filter = Filter { host, stage, follow, without_output: false };
        let mut progress = Progress::new(&job, !follow);

        let first_host = job.tasks().next().map(|(_, task)| &task.host);
        let is_one_host = filter.host.is_some() || job.tasks().all(|(_, task)| Some(&task.host) == first_host);

        if group || (json && !is_one_host) {
            // Groups and JSON need the complete output, so following means waiting for the end of the job first.
            if follow {
                let waiting = Filter { without_output: true, ..filter.clone() };
                read(client, id, &waiting, &mut progress, None).await?;
            }
            if json {
                return output::print(collect::json(client, id, &filter).await?);
            }
            print_groups(client, &job, &filter, false, &mut progress).await?;
        } else if is_one_host {
            filter.stage = stage.or_else(|| last_stage(&job, filter.host.as_deref()));
            read(client, id, &filter, &mut progress, Some(Live::of_task())).await?;
        } else {
            read(client, id, &filter, &mut progress, Some(Live::of_job(&job))).await?;
        }

        if progress.has_hidden_output {
            let reason = "the output of a dry run shows the content of files, so it needs the role operator";
            return Err(Error::Failed(reason.to_owned()));
        }
        Ok(())
    }
}

/// Reads a job's stream to its end, and prints the output if `live` is given.
async fn read(
    client: &Client,
    id: JobId,
    filter: &Filter,
    progress: &mut Progress,
    mut live: Option<Live>,
) -> Result<(), Error> {
    let mut stream = Stream::new(client, id, filter);
    while let Some(frame) = stream.next().await? {
        progress.note(&frame);
        if let Some(live) = &mut live {
            live.print(&frame)?;
        }
    }
    live.map_or(Ok(()), Live::finish)
}

/// Returns the number of the last stage that has started on a host, or of its first stage if none has started. Prints a
/// hint if earlier stages also have output.
fn last_stage(job: &Job, host: Option<&str>) -> Option<u32> {
    let tasks: Vec<_> = job
        .tasks()
        .filter(|(_, task)| host.is_none_or(|host| task.host == host))
        .collect();
    let index = tasks
        .iter()
        .rposition(|(_, task)| task.started_at.is_some())
        .unwrap_or(0);
    let number = tasks.get(index)?.0.number;

    if tasks[..index].iter().any(|(_, task)| task.log_bytes > 0) {
        output::complain(format_args!(
            "this is stage {number}. --stage NUMBER prints the output of an earlier one"
        ));
    }
    Some(number)
}
