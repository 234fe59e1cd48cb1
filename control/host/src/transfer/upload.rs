//! Implements the step `get`, which uploads a file from a managed host to the control server. A folder, or the files
//! that match a pattern, are first packed into an archive.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures_util::stream::poll_fn;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::patterns::has_wildcard;
use hearsay_control::model::step::transfer::Get;
use hearsay_control::session::grpc::transfer::UploadRequest;
use rustix::fs::{Mode, OFlags};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc::{Sender, channel};

use super::pack::pack;
use super::{RetryState, TransferError, connect, new_runtime, run_cancellable};
use crate::task::{Task, TaskStop};

/// The most bytes of the file that one message carries.
const CHUNK_BYTES_MAX: u64 = 128 << 10;

/// The state of an upload across its attempts. The file may change between two attempts, so each attempt starts at its
/// first byte.
struct Upload<'a> {
    path: &'a str,
    /// The packed archive, if one is to be sent instead of the file at `path`.
    archive: Option<File>,
    /// The number of the order, the server's message that started this task.
    order: u64,
    /// The most bytes that any attempt has sent. Only bytes beyond this mark count as progress.
    furthest_offset: u64,
    retry: RetryState,
    /// The SHA-256 of the file, once an attempt has read all of it.
    digest: Option<Digest>,
}

/// Uploads the file or archive that `get` names, and retries after temporary failures.
pub(crate) fn get(get: &Get, task: &mut Task<'_>) -> Result<(), TaskStop> {
    let archive = get.is_archive().then(|| pack(get, task)).transpose()?;
    let mut upload = Upload {
        path: &get.path,
        archive,
        order: task.order.number,
        digest: None,
        furthest_offset: 0,
        retry: RetryState::new(),
    };

    let size = run_cancellable(task, async |data_folder, log| upload.run(data_folder, log).await)?;
    task.log_line(&format!("sent {size} bytes"));
    Ok(())
}

/// Uploads an archive for the running order whose folder is `order`, and returns its digest. `data` is the agent's data
/// folder.
///
/// This function blocks, and must not be called on an async runtime.
pub(crate) fn send(data: &Path, order: &Path, archive: File, log: &mut dyn FnMut(&str)) -> Result<Digest> {
    let number = order.file_name().and_then(|name| name.to_str()?.parse().ok());
    let mut upload = Upload {
        path: "the archive",
        archive: Some(archive),
        order: number.context("the order is in no agent's folder")?,
        furthest_offset: 0,
        retry: RetryState::new(),
        digest: None,
    };

    new_runtime()?.block_on(upload.run(data, log))?;
    Ok(upload.digest.expect("an upload ends with the file's digest"))
}

impl Upload<'_> {
    /// Sends the whole file, and returns its size. It retries after temporary failures.
    async fn run(&mut self, data: &Path, log: &mut dyn FnMut(&str)) -> Result<u64> {
        loop {
            match self.attempt(data).await {
                Ok(size) => return Ok(size),
                Err(error) => self.retry.pause_or_give_up(error, log).await?,
            }
        }
    }

    /// Makes one attempt to send the whole file, and returns its size. `data` is the agent's data folder.
    async fn attempt(&mut self, data: &Path) -> Result<u64, TransferError> {
        let rewound = |mut archive: &File| archive.rewind().and_then(|()| archive.try_clone());
        let archive = self
            .archive
            .as_ref()
            .map(|archive_file| rewound(archive_file).context("cannot read the archive"));
        let file = archive
            .unwrap_or_else(|| open_regular_file(self.path))
            .map_err(TransferError::Permanent)?;

        let mut client = self.retry.with_timeout(connect(data)).await?;
        let (sender, mut messages) = channel(2);
        let mut call = std::pin::pin!(client.upload(poll_fn(move |context| messages.poll_recv(context))));

        let size = tokio::select! {
            biased;
            size = self.send_chunks(&file, sender) => size?,
            result = &mut call => return Err(result.err().map_or_else(ended_early, TransferError::from)),
        };

        self.retry.with_timeout(call).await?;
        size.ok_or_else(ended_early)
    }

    /// Reads the file in chunks and passes them to the gRPC call through `sender`. The last message has no data, and
    /// carries the file's SHA-256.
    ///
    /// Returns the number of bytes sent, or `None` if the call ended first.
    async fn send_chunks(&mut self, file: &File, sender: Sender<UploadRequest>) -> Result<Option<u64>, TransferError> {
        let path = self.path;
        let unreadable = |error: io::Error| TransferError::Permanent(anyhow!("cannot read {path}: {error}"));
        let before = file.metadata().map_err(unreadable)?;
        // Stop at the initial length, because a log may grow faster than it is sent. The files of /proc report a length
        // of 0, so such files are read to their end.
        let mut source = file.take(if before.len() == 0 { u64::MAX } else { before.len() });
        let mut hash = Sha256::new();
        let mut sent = 0;

        loop {
            let size = before.len();
            let mut message = UploadRequest {
                order: self.order,
                size,
                mode: before.mode(),
                ..UploadRequest::default()
            };
            let length = source
                .by_ref()
                .take(CHUNK_BYTES_MAX)
                .read_to_end(&mut message.data)
                .map_err(unreadable)?;
            hash.update(&message.data);

            if length == 0 {
                let digest = hash.clone().finalize().into();
                if size > 0 && is_rewritten(file, &before, digest, &sender).await.map_err(unreadable)? {
                    return Err(TransferError::Permanent(anyhow!(
                        "{path} changed while it was read: get a copy of it"
                    )));
                }
                message.sha256 = self.digest.insert(digest.into()).to_string();
            }

            let is_sent = self
                .retry
                .with_timeout(async { Ok(sender.send(message).await.is_ok()) })
                .await?;
            sent += length as u64;
            if !is_sent || length == 0 {
                return Ok(is_sent.then_some(sent));
            }

            if sent > self.furthest_offset {
                // Progress restarts the timeout of the transfer.
                self.furthest_offset = sent;
                self.retry = RetryState::new();
            }
        }
    }
}

/// Returns whether a file has changed other than by growing. `digest` is the SHA-256 of its first `before.len()` bytes,
/// as they were sent.
async fn is_rewritten(
    mut file: &File,
    before: &Metadata,
    digest: [u8; 32],
    sender: &Sender<UploadRequest>,
) -> io::Result<bool> {
    let after = file.metadata()?;
    if after.len() <= before.len() {
        return Ok(after.len() < before.len() || after.modified().ok() != before.modified().ok());
    }

    // The file has grown, so only its content can show whether the part that was sent is unchanged.
    file.rewind()?;
    let mut source = file.take(before.len());
    let mut hash = Sha256::new();
    let mut chunk = Vec::new();
    while source.by_ref().take(CHUNK_BYTES_MAX).read_to_end(&mut chunk)? > 0 {
        hash.update(&chunk);
        chunk.clear();

        // Empty messages keep the server waiting while the file is hashed. The loop yields because the connection and
        // the check for a cancellation share this thread.
        let _ = sender.try_send(UploadRequest::default());
        tokio::task::yield_now().await;
    }

    Ok(<[u8; 32]>::from(hash.finalize()) != digest)
}

fn ended_early() -> TransferError {
    TransferError::Transient(anyhow!("the server has ended the call early"))
}

/// Opens a regular file for reading. Any other kind of file is refused before it is opened, because opening a device
/// may have side effects.
fn open_regular_file(path: &str) -> Result<File> {
    let unreadable = |error: io::Error| anyhow!("cannot read {path}: {error}");
    let hint = if has_wildcard(path) {
        ". For a pattern, add --glob"
    } else {
        ""
    };
    let metadata = fs::metadata(path).map_err(|error| anyhow!("cannot read {path}: {error}{hint}"))?;
    if metadata.is_dir() {
        bail!("{path} is a folder: add --recursive");
    }
    ensure!(metadata.is_file(), "{path} is no regular file");

    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty())
        .map(File::from)
        .map_err(|error| unreadable(error.into()))
}
