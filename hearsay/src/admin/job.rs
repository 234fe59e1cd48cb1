//! `hearsay job`: submits, lists, shows, follows, cancels, retries and erases the jobs of the control server.

use std::path::PathBuf;

use clap::Subcommand;
use hearsay_control::model::job::JobId;

use super::follow::{self, Interrupts, OutputStyle};
use super::submit::{self, SubmitFlags};
use super::view::Job;
use super::{job_file, job_list, job_log, job_show};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// Submit the job of a file, and follow it to its end.
    ///
    /// If the file has the table `parameters`, `{{name}}` in its strings stands for a parameter, and `{{{{` for `{{`.
    /// Where a shell would read a value, it may have only letters, digits and `_-.,:=@%+/`. CRLF, a byte order mark and
    /// UTF-16 make no difference.
    #[cfg_attr(feature = "kafka", command(mut_arg("via", |it| it.conflicts_with_all(["dry_run", "group", "quiet"]))))]
    Submit {
        /// The file (TOML): the keys of the server's API. `from` and `script_file` name local files.
        file: PathBuf,
        /// Value of a parameter that the file declares. May be repeated.
        #[arg(long, value_name = "NAME=VALUE")]
        param: Vec<String>,
        /// Run on all hosts although some fail. Those skip the later stages, and the job fails at its end.
        #[arg(long)]
        keep_going: bool,
        /// Only print the hosts of each stage, and what the job would wait for.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        submit: SubmitFlags,
        #[cfg(feature = "kafka")]
        #[command(flatten)]
        via: follow::via::ViaFlag,
    },
    /// List jobs, the newest first.
    Ls(job_list::JobListArguments),
    /// Show a job with its commands and the state of each host.
    Show {
        /// Number of the job.
        id: JobId,
    },
    /// Print the output of a job. The exit code does not tell whether the job has succeeded.
    Log(job_log::JobLogArguments),
    /// Print the output of a job, wait for its end, and exit as it did. Ctrl-C does not cancel it.
    Follow {
        /// Number of the job.
        id: JobId,
        #[command(flatten)]
        style: OutputStyle,
    },
    /// Cancel a job. Its commands end within some seconds.
    Cancel {
        /// Number of the job.
        id: JobId,
    },
    /// Erase ended jobs with their commands, secrets and output. The history keeps who ran them where.
    ///
    /// The job's --key stays in use, backups keep their copy, and its artifacts stay until `artifact rm`. The jobs of a
    /// batch, and that of an update that can still be rolled back, are refused.
    Rm {
        /// Numbers of the jobs.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<JobId>,
    },
    /// Start a new job for what an ended one did not do.
    ///
    /// It takes the hosts that have failed, from their failed stage on, and those that did not start. A job can be
    /// retried once, and not if it belongs to an update, a service or a batch.
    #[command(mut_arg("group", |it| it.requires("follow")), mut_arg("quiet", |it| it.requires("follow")))]
    Retry {
        /// Number of the job.
        id: JobId,
        /// Follow the new job to its end, and exit as it did. Default: only print its number.
        #[arg(long)]
        follow: bool,
        #[command(flatten)]
        style: OutputStyle,
    },
}

impl JobCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Submit { file, param, keep_going, dry_run, submit, .. } => {
                let (mut spec, mut local_files) = job_file::read(&file, &param)?;
                spec.keep_going |= keep_going;
                if dry_run {
                    return submit::print_plan(client, &spec, json).await;
                }
                local_files.upload(client, &mut spec).await?;
                submit.run(client, &spec, json).await
            }
            Self::Ls(arguments) => arguments.run(client, json).await,
            Self::Show { id } if json => output::print_json(&client.get(&format!("/api/jobs/{id}")).await?),
            Self::Show { id } => job_show::print(&Job::fetch(client, id).await?),
            Self::Log(arguments) => arguments.run(client, json).await,
            // No signals are caught (`None`), so Ctrl-C does not cancel the job.
            Self::Follow { id, style } => follow::run(client, &Job::fetch(client, id).await?, style, json, None).await,
            Self::Cancel { id } => client
                .send("POST", &format!("/api/jobs/{id}/cancel"), "")
                .await
                .map(drop),
            Self::Rm { ids } => {
                for id in ids {
                    remove_job(client, id, json).await?;
                }
                Ok(())
            }

            Self::Retry { id, follow, style } => {
                // Signals are caught before the request, so that none can leave the new job running unnoticed.
                let interrupts = follow.then(Interrupts::catch).transpose()?;
                let job: Job = parse(&client.send("POST", &format!("/api/jobs/{id}/retry"), "").await?)?;

                if follow {
                    return follow::run(client, &job, style, json, interrupts).await;
                }
                output::print(format_args!("job {}", job.id))
            }
        }
    }
}

#[cfg(feature = "kafka")]
impl JobCommand {
    /// Returns whether the command is to reach the server through Kafka (`--via`).
    pub(crate) fn is_via(&self) -> bool {
        matches!(self, Self::Submit { via, .. } | Self::Log(job_log::JobLogArguments { via, .. }) if via.is_given())
    }

    /// Runs the command through Kafka. Only the commands for which [`is_via`](Self::is_via) can be true support that.
    pub(crate) async fn run_via(self, json: bool) -> Result<(), Error> {
        match self {
            Self::Submit { file, param, keep_going, submit, via, .. } => {
                let (mut spec, local_files) = job_file::read(&file, &param)?;
                spec.keep_going |= keep_going;

                if let Some(path) = local_files.first_upload() {
                    let path = path.display();
                    return Err(Error::Usage(format!(
                        "{path} is not a text of up to 128 KiB, so it needs an upload: submit the job without --via"
                    )));
                }

                submit.run_via(&via, &spec, json).await
            }
            Self::Log(arguments) => arguments.run_via(json).await,
            _ => Err(Error::Usage("only `job submit` and `job log` have --via".to_owned())),
        }
    }
}

/// Erases a job, and warns about its artifacts. These stay on the server, because their uploader or another job may
/// still need them.
async fn remove_job(client: &Client, id: JobId, json: bool) -> Result<(), Error> {
    #[derive(serde::Deserialize)]
    struct Artifact {
        sha256: String,
    }

    let listed = client.get(&format!("/api/jobs/{id}/artifacts")).await;
    let listed = listed.and_then(|text| crate::client::parse::<Vec<Artifact>>(&text));

    client.send("DELETE", &format!("/api/jobs/{id}"), "").await?;
    if !json {
        output::print(format_args!("removed job {id}"))?;
    }

    // The list is missing after a temporary failure.
    let Ok(artifacts) = listed else {
        output::warn(format_args!(
            "warning: if job {id} sent a folder or a binary or large file, that stays on the server: see \
             `hearsay artifact ls`"
        ));
        return Ok(());
    };

    for Artifact { sha256 } in artifacts {
        output::warn(format_args!(
            "warning: a file or folder of job {id} stays on the server, and goes into backups. To erase it: \
             hearsay artifact rm {}",
            output::escape(&sha256)
        ));
    }
    Ok(())
}
