//! `hearsay get`: copies files or folders from hosts to this machine. A job makes each host upload its file, or an
//! archive, to the control server, from which this command then downloads it.

mod save;
mod unpack;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hearsay_base::log_lines;
use hearsay_control::model::action::Action;
use hearsay_control::model::job::State;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::step::Step;
use hearsay_control::model::step::transfer::Get;
use indicatif::HumanBytes;
use serde_json::json;

use super::artifact::bar;
use super::follow::stream::StreamFilter;
use super::follow::{self, Interrupts, collect};
use super::submit;
use super::target::TargetFlags;
use super::view::{Job, Task};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};
use save::{DownloadFolder, SavedDownload};
use unpack::ArchiveTotals;

/// The largest number of files that are downloaded at the same time.
const PARALLEL_DOWNLOADS_MAX: usize = 8;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("several").multiple(true)))]
pub(crate) struct GetArguments {
    /// The whole path of the file at the hosts, or with the options below a folder or a pattern.
    remote: String,
    /// The local folder. Each host's file becomes FOLDER/HOST/NAME, in place of one that is there.
    folder: PathBuf,
    /// Also copy folders. They are merged into those that are there.
    #[arg(long, short, group = "several")]
    recursive: bool,
    /// The path is a pattern with *, ? and [a-z], such as '/var/log/*.log'.
    ///
    /// No wildcard matches a dot at the start of a name, and a host without a match fails. The saved path begins at the
    /// first name that has a wildcard.
    #[arg(long, group = "several")]
    glob: bool,
    /// Leave out what matches, such as '*.gz', .git or, for only the top, /cache. May be repeated.
    #[arg(long, value_name = "PATTERN", requires = "several")]
    exclude: Vec<String>,
    /// Copy links that are absolute or lead out of the folder, as they are. Here they lead to local files.
    #[arg(long, requires = "recursive")]
    outside_links: bool,
    #[command(flatten)]
    target: TargetFlags,
}

impl GetArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            remote,
            folder,
            recursive,
            glob,
            exclude,
            outside_links,
            target,
        } = self;
        let folder_error = || {
            Error::Usage(format!(
                "{remote} is a folder: name a file, or add --recursive and end with its name"
            ))
        };
        let path = if recursive {
            remote.trim_end_matches('/')
        } else {
            &remote
        };
        let name = Path::new(path)
            .file_name()
            .and_then(|name| name.to_str())
            .filter(|_| !path.ends_with('/'));
        let name = name.ok_or_else(folder_error)?;

        let mut step = Get::new(path.to_owned());
        step.recursive = recursive;
        step.glob = glob;
        step.exclude = exclude;
        step.check().map_err(Error::usage)?;

        let mut spec = target.into_job(
            &format!("get {remote}"),
            Action::Step(Step::Get(step.clone())),
            HostOptions::default(),
        )?;
        // Reading harms nothing, so a host without the file does not stop the others.
        spec.keep_going = true;
        let tolerated_failures = spec.stage[0].tolerate as usize;

        // Fail early if the server would refuse the job.
        submit::check_job(client, &spec).await?;

        let (noun, archive) = if step.is_archive() {
            ("files", Some((step, outside_links)))
        } else {
            ("file", None)
        };
        let is_archive = archive.is_some();
        let destination = Arc::new(DownloadFolder::open(&folder, name, archive)?);

        let mut interrupts = Interrupts::catch()?;
        let idempotency_key = None;
        let job: Job = parse(&submit::send_job(client, &spec, idempotency_key).await?)?;
        follow::wait(client, &job, &mut interrupts).await?;
        let job = Job::fetch(client, job.id).await?;
        if job.state == State::Canceled {
            return Err(Error::Failed(format!("job {} CANCELED: no file was saved", job.id)));
        }

        if is_archive {
            warn_of_skipped(client, &job).await?;
        }
        let failed = tokio::select! {
            failed = save_all(client, &job, &destination, json) => failed?,
            () = interrupts.next() => return Err(Error::Failed("interrupted: some files were not saved".to_owned())),
        };

        let hosts = job.tasks().count();
        let summary = format!(
            "job {}: saved the {noun} of {} of {hosts} hosts",
            job.id,
            hosts - failed
        );
        if (1..=tolerated_failures).contains(&failed) {
            output::warn(format_args!(
                "warning: no file was saved for {failed} of {hosts} hosts. Older copies stay"
            ));
        }
        if failed > tolerated_failures {
            return Err(Error::Failed(summary));
        }
        if json { Ok(()) } else { output::print(summary) }
    }
}

/// Prints the hosts' warnings about entries that they have left out of their archives.
async fn warn_of_skipped(client: &Client, job: &Job) -> Result<(), Error> {
    let stages = collect::read_outcomes(client, job.id, &StreamFilter::default()).await?;
    for outcome in stages.iter().flat_map(|(_, outcomes)| outcomes) {
        let log = String::from_utf8_lossy(&outcome.output);
        for warning in log.lines().filter_map(log_lines::parse_warning) {
            output::warn(escape(&format!("warning: {}: {warning}", outcome.task.host)));
        }
    }
    Ok(())
}

/// Saves the files of a job that has ended, and prints a line for each host. Returns the number of failures.
async fn save_all(client: &Client, job: &Job, destination: &Arc<DownloadFolder>, json: bool) -> Result<usize, Error> {
    // The total number of bytes is unknown, so the bar is a plain counter.
    let bar = bar::new("saving", None);
    let width = job.tasks().map(|(_, task)| task.host.len()).max().unwrap_or(0);

    let spawn_download = |task: &Task| {
        let client = client.clone();
        let destination = Arc::clone(destination);
        let bar = bar.clone();
        let id = job.id;
        let host = task.host.clone();
        let failure = task.failure_text();
        tokio::spawn(async move {
            let saved = match failure {
                Some(failure) => Err(failure),
                None => destination
                    .save(&client, id, &host, &bar)
                    .await
                    .map_err(|error| format!("FAILED  {error}")),
            };
            (host, saved)
        })
    };

    let mut tasks = job.tasks();
    let mut running = VecDeque::new();
    let mut failed = 0;
    loop {
        let free_slots = PARALLEL_DOWNLOADS_MAX - running.len();
        running.extend(tasks.by_ref().take(free_slots).map(|(_, task)| spawn_download(task)));
        let Some(next) = running.pop_front() else {
            return Ok(failed);
        };
        let (host, saved) = next.await.map_err(Error::failed)?;
        failed += usize::from(saved.is_err());

        let line = match saved {
            Ok(SavedDownload::Archive { path, totals: ArchiveTotals { files, bytes } }) if json => {
                json!({ "host": host, "path": path, "size": bytes, "files": files }).to_string()
            }
            Ok(SavedDownload::File { path, size, sha256 }) if json => {
                json!({ "host": host, "path": path, "size": size, "sha256": sha256 }).to_string()
            }
            // Two spaces separate the task's state from the reason, and become a colon in JSON.
            Err(error) if json => json!({ "host": host, "error": error.replacen("  ", ": ", 1) }).to_string(),
            Ok(SavedDownload::Archive { path, totals: ArchiveTotals { files, bytes } }) => {
                let plural = if files == 1 { "" } else { "s" };
                escape(&format!(
                    "{host:width$}  {path}  {files} file{plural}, {}",
                    HumanBytes(bytes)
                ))
            }
            Ok(SavedDownload::File { path, size, .. }) => {
                escape(&format!("{host:width$}  {path}  {}", HumanBytes(size)))
            }
            Err(error) => escape(&format!("{host:width$}  {error}")),
        };

        // A closed standard output is ignored, because the files must be saved even if nobody reads these lines.
        match bar.suspend(|| output::print(line)) {
            Ok(()) | Err(Error::Closed) => {}
            Err(error) => return Err(error),
        }
    }
}
