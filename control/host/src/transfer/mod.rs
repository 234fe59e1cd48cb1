//! Transfers files between a managed host and the control server, such as artifacts.
//!
//! Transfers use a connection of their own, so that a large file never delays the agent's session with the server.

mod download;
mod pack;
mod upload;

use std::fs::File;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_base::atomic::AtomicFile;
use hearsay_control::model::digest::Digest;
use hearsay_control::session::grpc::KEY;
use hearsay_control::session::grpc::transfer::transfer_client::TransferClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::task::{Task, TaskStop};
use super::{identity, session};
use download::{Admission, check_disk_space, download};
pub(super) use upload::{get, send};

/// The longest time without progress, after which a transfer fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The interval at which a running transfer checks whether its task has been cancelled.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A client of the server's gRPC service for transfers. Each of its calls carries the host's key.
pub(super) type Client = TransferClient<InterceptedService<Channel, HostKeyInterceptor>>;

/// An interceptor that adds the host's key to each request.
#[derive(Clone)]
pub(super) struct HostKeyInterceptor(AsciiMetadataValue);

impl Interceptor for HostKeyInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(KEY, self.0.clone());
        Ok(request)
    }
}

/// Connects to the server with the credentials in the agent's data folder.
pub(super) async fn connect(data: &Path) -> Result<Client, Status> {
    // The host's join token names the server, and the key identifies the host.
    let (token, key) =
        identity::credentials(data).map_err(|error| Status::failed_precondition(format!("{error:#}")))?;
    let key = key
        .parse()
        .map_err(|_| Status::failed_precondition("the agent's key is damaged"))?;
    let unreachable = |status: Status| Status::new(status.code(), format!("{}: {}", token.server, status.message()));
    let channel = session::open_channel(&token).await.map_err(unreachable)?;
    Ok(TransferClient::with_interceptor(channel, HostKeyInterceptor(key)))
}

/// Downloads an artifact that a running task of this host uses. The file `to` appears only once its content is verified
/// and durable. `log` receives lines for the log.
///
/// This function blocks, and must not be called on an async runtime.
pub(super) fn fetch(data: &Path, artifact: &Digest, to: &Path, log: &mut dyn FnMut(&str)) -> Result<()> {
    let cannot_write = |error: io::Error| anyhow!("cannot write {}: {error}", to.display());
    let draft = AtomicFile::with_temporary_path(to.with_added_extension("part"), to).map_err(cannot_write)?;

    let admit = |size| check_disk_space(draft.file(), size, to).map(|()| Admission::Accepted);
    new_runtime()?.block_on(download(data, artifact, draft.file(), admit, log))?;
    draft.commit().map_err(cannot_write)
}

/// Downloads an artifact into an open file, and stops if the task is cancelled or times out. `path` is only for
/// messages. After an error, the file's content is invalid.
pub(super) fn fetch_into(task: &mut Task<'_>, artifact: &Digest, file: &File, path: &Path) -> Result<(), TaskStop> {
    run_cancellable(task, async |data, log| {
        let admit = |size| check_disk_space(file, size, path).map(|()| Admission::Accepted);
        download(data, artifact, file, admit, log).await
    })
}

/// Returns the size of an artifact, and its content if it has at most `max` bytes.
pub(super) fn fetch_if_small(
    task: &mut Task<'_>,
    artifact: &Digest,
    max: u64,
) -> Result<(u64, Option<Vec<u8>>), TaskStop> {
    run_cancellable(task, async |data, log| {
        let mut content = Vec::new();
        let mut size = 0;
        let admit = |artifact_size| {
            size = artifact_size;
            Ok(if artifact_size > max {
                Admission::Declined
            } else {
                Admission::Accepted
            })
        };

        download(data, artifact, &mut content, admit, log).await?;
        Ok((size, (size <= max).then_some(content)))
    })
}

/// Runs a transfer until it ends, or the task is cancelled or times out. `work` gets the agent's data folder, and a
/// function that writes a line to the task's log.
fn run_cancellable<T>(
    task: &mut Task<'_>,
    work: impl AsyncFnOnce(&Path, &mut dyn FnMut(&str)) -> Result<T>,
) -> Result<T, TaskStop> {
    // The task's folder is `orders/N` in the agent's data folder. N is the number of the order, the server's message
    // that told this host to run the task.
    let data = task
        .folder
        .path()
        .ancestors()
        .nth(2)
        .context("the order is in no agent's folder")?;
    let (sender, lines) = std::sync::mpsc::channel();
    let mut log = |line: &str| drop(sender.send(line.to_owned()));

    new_runtime()?.block_on(async {
        let mut work = pin!(work(data, &mut log));
        loop {
            let result = tokio::time::timeout(CANCEL_POLL_INTERVAL, &mut work).await;
            lines.try_iter().for_each(|line| task.log_line(&line));
            match result {
                Ok(result) => return Ok(result?),
                Err(_) => task.check_stop()?,
            }

            // With a duration of zero this does not block. It only wakes the agent if the log has new lines.
            task.wait(Duration::ZERO, []);
        }
    })
}

fn new_runtime() -> Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start a runtime")
}

/// The reason why an attempt has failed.
enum TransferError {
    /// A temporary failure, from which the server or the network may recover.
    Transient(anyhow::Error),
    /// A failure that another attempt would not mend.
    Permanent(anyhow::Error),
}

impl From<Status> for TransferError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::Unimplemented => Self::Permanent(anyhow!("the server is too old to transfer files: upgrade it")),
            Code::InvalidArgument
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::DataLoss => Self::Permanent(anyhow!("{}", status.message())),
            _ => Self::Transient(anyhow!("{}", status.message())),
        }
    }
}

/// Decides whether a transfer is tried again.
struct RetryState {
    /// The time at which the transfer last made progress.
    last_progress: Instant,
    /// True once the present interruption has been reported in the log.
    has_logged_interruption: bool,
}

impl RetryState {
    fn new() -> Self {
        Self {
            last_progress: Instant::now(),
            has_logged_interruption: false,
        }
    }

    fn time_left(&self) -> Duration {
        STALL_TIMEOUT.saturating_sub(self.last_progress.elapsed())
    }

    /// Awaits one operation of a transfer, for at most the remaining time that is allowed without progress.
    async fn with_timeout<T>(&self, operation: impl Future<Output = Result<T, Status>>) -> Result<T, TransferError> {
        let timed_out = |_| TransferError::Transient(anyhow!("the server does not answer"));
        Ok(tokio::time::timeout(self.time_left(), operation)
            .await
            .map_err(timed_out)??)
    }

    /// Pauses before the next attempt, or returns the reason for giving up as an error.
    async fn pause_or_give_up(&mut self, error: TransferError, log: &mut dyn FnMut(&str)) -> Result<()> {
        let seconds = STALL_TIMEOUT.as_secs();
        match error {
            TransferError::Permanent(reason) => return Err(reason),
            TransferError::Transient(reason) if self.time_left() <= RETRY_DELAY * 2 => {
                bail!("no progress for {seconds} s: {reason:#}");
            }
            TransferError::Transient(_) if self.has_logged_interruption => {}
            TransferError::Transient(reason) => {
                log(&format!(
                    "the transfer is interrupted, and retried for {seconds} s: {reason:#}"
                ));
            }
        }

        self.has_logged_interruption = true;
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }
}
