//! Downloads an artifact to this host. A download resumes after an interruption, and is verified against the digest at
//! the end.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::digest::Digest;
use hearsay_control::session::grpc::transfer::{FetchReply, FetchRequest};
use sha2::{Digest as _, Sha256};

use super::{RetryState, TransferError, connect};

/// The number of bytes that must stay free after a download, for logs and results. A smaller file only has to leave as
/// many bytes as it has itself.
const RESERVED_BYTES: u64 = 8 << 20;

/// The decision about an artifact whose size has become known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The content is downloaded.
    Accepted,
    /// The download ends without an error, and nothing is written.
    Declined,
}

/// The progress of a download, which is kept across attempts.
struct Download<'a, W, A> {
    artifact: &'a Digest,
    writer: W,
    /// The check of the artifact's size. It is taken and called once, when the size becomes known.
    admit: Option<A>,
    received: u64,
    hash: Sha256,
    retry: RetryState,
}

/// Downloads an artifact into a writer, and verifies its digest. `admit` gets the size before the first byte is
/// written, and may decline the content or fail. `data` is the agent's data folder, and `log` receives lines for the
/// log.
pub(super) async fn download(
    data: &Path,
    artifact: &Digest,
    writer: impl Write,
    admit: impl FnOnce(u64) -> Result<Admission>,
    log: &mut dyn FnMut(&str),
) -> Result<()> {
    let mut download = Download {
        artifact,
        writer,
        admit: Some(admit),
        received: 0,
        hash: Sha256::new(),
        retry: RetryState::new(),
    };
    let failed = |reason| anyhow!("cannot fetch the artifact {}: {reason:#}", &artifact.as_str()[..12]);

    loop {
        match download.attempt(data, log).await {
            Ok(Admission::Accepted) => break,
            Ok(Admission::Declined) => return Ok(()),
            Err(error) => download.retry.pause_or_give_up(error, log).await.map_err(failed)?,
        }
    }

    if Digest::from(<[u8; 32]>::from(download.hash.finalize())) != *artifact {
        let remedy = format!("run `hearsay artifact rm {artifact}`, and upload the file again");
        return Err(failed(anyhow!("the server's copy is damaged: {remedy}")));
    }
    Ok(())
}

/// Fails unless the file system of `file` has room for `bytes` more bytes. `path` is only for the message.
pub(super) fn check_disk_space(file: &File, bytes: u64, path: &Path) -> Result<()> {
    // Some file systems report no sizes. There, a full disk is only noticed when writing fails.
    let Some(disk) = rustix::fs::fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0) else {
        return Ok(());
    };

    let blocks = if rustix::process::geteuid().is_root() {
        disk.f_bfree
    } else {
        disk.f_bavail
    };
    let free = blocks.saturating_mul(disk.f_frsize);
    let needed = bytes.saturating_add(RESERVED_BYTES.min(bytes));

    if free < needed {
        let path = path.display();
        let needed = needed.div_ceil(1 << 20);
        let free = free >> 20;
        bail!("{path} needs {needed} MiB, and its disk has {free} MiB free: make room");
    }
    Ok(())
}

impl<W: Write, A: FnOnce(u64) -> Result<Admission>> Download<'_, W, A> {
    /// Downloads the rest of the artifact over one connection. The server sends one section for each call, so the call
    /// is repeated.
    async fn attempt(&mut self, data: &Path, log: &mut dyn FnMut(&str)) -> Result<Admission, TransferError> {
        let mut client = self.retry.with_timeout(connect(data)).await?;
        loop {
            let offset = self.received;
            let request = FetchRequest { sha256: self.artifact.to_string(), offset };
            let mut replies = self.retry.with_timeout(client.fetch(request)).await?.into_inner();
            while let Some(FetchReply { size, data }) = self.retry.with_timeout(replies.message()).await? {
                if self.retry.has_logged_interruption {
                    log(&format!("resuming at byte {} of {size}", self.received));
                }

                // Any reply counts as progress, because a reply without data says that the server is busy with other
                // hosts.
                self.retry = RetryState::new();

                if let Some(admit) = self.admit.take()
                    && admit(size).map_err(TransferError::Permanent)? == Admission::Declined
                {
                    return Ok(Admission::Declined);
                }

                self.write_chunk(&data).map_err(TransferError::Permanent)?;
                if self.received >= size {
                    return Ok(Admission::Accepted);
                }
            }

            if self.received == offset {
                return Err(TransferError::Permanent(anyhow!(
                    "the server ends it early: see the server's log"
                )));
            }
        }
    }

    /// Writes and hashes a received piece.
    fn write_chunk(&mut self, data: &[u8]) -> Result<()> {
        self.writer.write_all(data).context("cannot write it")?;
        self.hash.update(data);
        self.received += data.len() as u64;
        Ok(())
    }
}
