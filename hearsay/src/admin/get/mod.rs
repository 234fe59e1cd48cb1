//! `hearsay get`

mod save;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use control::model::job::State;
use control::model::options::HostOptions;
use control::model::step::Step;
use control::model::step::transfer::Get;
use indicatif::HumanBytes;
use serde_json::json;

use super::artifact::bar;
use super::follow::{self, Interrupts};
use super::submit;
use super::target::Target;
use super::view::{Job, Task};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};
use save::{Destination, Saved};

/// Most files that are downloaded at once.
const DOWNLOADS_MAX: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The whole path of the file at the hosts.
    remote: String,
    /// The local folder. Each host's file becomes FOLDER/HOST/NAME, in place of one that is there.
    folder: PathBuf,
    #[command(flatten)]
    target: Target,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { remote, folder, target } = self;
        let step = Get::new(remote.clone());
        step.check().map_err(Error::Usage)?;
        let name = Path::new(&remote).file_name().and_then(|name| name.to_str());
        let name = name.ok_or_else(|| Error::Usage(format!("{remote} is a folder: name a file")))?;
        let mut spec = target.job(&format!("get {remote}"), Step::Get(step).to_action(), HostOptions::default())?;
        // Reading harms nothing, so a host without the file does not stop the others.
        spec.options.keep_going = true;
        let tolerated = spec.job.stage[0].tolerate as usize;
        submit::check_can_follow(client).await?;
        submit::check(client, &spec).await?;
        let destination = Arc::new(Destination::open(&folder, name)?);
        let mut interrupts = Interrupts::catch()?;
        let job: Job = parse(&submit::send_job(client, &spec, None).await?)?;
        follow::wait(client, &job, &mut interrupts).await?;
        let job = Job::read(client, job.id).await?;
        if job.state == State::Canceled {
            return Err(Error::Failed(format!("job {} CANCELED: no file was saved", job.id)));
        }
        let failed = tokio::select! {
            failed = save_all(client, &job, &destination, json) => failed?,
            () = interrupts.next() => return Err(Error::Failed("interrupted: some files were not saved".to_owned())),
        };
        let hosts = job.tasks().count();
        let summary = format!("job {}: saved the file of {} of {hosts} hosts", job.id, hosts - failed);
        if (1..=tolerated).contains(&failed) {
            output::complain(format_args!(
                "warning: no file was saved for {failed} of {hosts} hosts. Older copies stay"
            ));
        }
        match failed > tolerated {
            true => Err(Error::Failed(summary)),
            false if json => Ok(()),
            false => output::print(summary),
        }
    }
}

/// Saves the files of a job that has ended, and prints a line for each host. Returns the number of failures.
async fn save_all(client: &Client, job: &Job, destination: &Arc<Destination>, json: bool) -> Result<usize, Error> {
    let bar = bar::new("saving", None);
    let width = job.tasks().map(|(_, task)| task.host.len()).max().unwrap_or(0);
    let start = |task: &Task| {
        let (client, destination, bar) = (client.clone(), Arc::clone(destination), bar.clone());
        let (id, host, failure) = (job.id, task.host.clone(), task.failure());
        tokio::spawn(async move {
            let saved = match failure {
                Some(failure) => Err(failure),
                None => destination.save(&client, id, &host, &bar).await.map_err(|error| format!("FAILED  {error}")),
            };
            (host, saved)
        })
    };
    let (mut tasks, mut running, mut failed) = (job.tasks(), VecDeque::new(), 0);
    loop {
        running.extend(tasks.by_ref().take(DOWNLOADS_MAX - running.len()).map(|(_, task)| start(task)));
        let Some(next) = running.pop_front() else { return Ok(failed) };
        let (host, saved) = next.await.map_err(Error::failed)?;
        failed += usize::from(saved.is_err());
        let line = match saved {
            Ok(Saved { path, size, sha256 }) if json => {
                json!({ "host": host, "path": path, "size": size, "sha256": sha256 }).to_string()
            }
            Err(error) if json => json!({ "host": host, "error": error.replacen("  ", ": ", 1) }).to_string(),
            Ok(Saved { path, size, .. }) => escape(&format!("{host:width$}  {path}  {}", HumanBytes(size))),
            Err(error) => escape(&format!("{host:width$}  {error}")),
        };
        // The files matter also if nobody reads these lines.
        match bar.suspend(|| output::print(line)) {
            Ok(()) | Err(Error::Closed) => {}
            Err(error) => return Err(error),
        }
    }
}
