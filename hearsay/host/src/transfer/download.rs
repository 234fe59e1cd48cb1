//! An artifact on its way to this host.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use control::model::digest::Digest;
use control::session::grpc::transfer::{FetchReply, FetchRequest};
use sha2::{Digest as _, Sha256};

use super::{Attempts, Trouble, connect};

/// Bytes that a file leaves free, for logs and results.
const RESERVE: u64 = 8 << 20;

struct Download<'a, W, A> {
    artifact: &'a Digest,
    into: W,
    /// Taken when the size is known.
    admit: Option<A>,
    received: u64,
    hash: Sha256,
    attempts: Attempts,
}

/// Writes an artifact, and verifies it. `admit` gets its size before the first byte is written, and may refuse it.
pub(super) async fn download(
    data: &Path,
    artifact: &Digest,
    into: impl Write,
    admit: impl FnOnce(u64) -> Result<(), String>,
    say: &mut dyn FnMut(&str),
) -> Result<(), String> {
    let (admit, attempts) = (Some(admit), Attempts::new());
    let mut download = Download { artifact, into, admit, received: 0, hash: Sha256::new(), attempts };
    let failed = |reason| format!("cannot fetch the artifact {}: {reason}", &artifact.as_str()[..12]);
    while let Err(trouble) = download.attempt(data, say).await {
        download.attempts.pause(trouble, say).await.map_err(failed)?;
    }
    if Digest::from(<[u8; 32]>::from(download.hash.finalize())) != *artifact {
        let remedy = format!("run `hearsay artifact rm {artifact}`, and upload the file again");
        return Err(failed(format!("the server's copy is damaged: {remedy}")));
    }
    Ok(())
}

/// Fails unless the disk of a file has room for so many bytes. `path` is for the message.
pub(super) fn check_room(file: &File, bytes: u64, path: &Path) -> Result<(), String> {
    // Some file systems report no sizes. Writing then finds a full disk.
    let Some(disk) = rustix::fs::fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0) else { return Ok(()) };
    let blocks = if rustix::process::geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
    let (free, needed) = (blocks.saturating_mul(disk.f_frsize), bytes.saturating_add(RESERVE.min(bytes)));
    if free < needed {
        let (path, needed, free) = (path.display(), needed.div_ceil(1 << 20), free >> 20);
        return Err(format!("{path} needs {needed} MiB, and its disk has {free} MiB free: make room"));
    }
    Ok(())
}

impl<W: Write, A: FnOnce(u64) -> Result<(), String>> Download<'_, W, A> {
    /// Fetches the rest over one connection. The server sends a section for each call.
    async fn attempt(&mut self, data: &Path, say: &mut dyn FnMut(&str)) -> Result<(), Trouble> {
        let mut client = self.attempts.wait(connect(data)).await?;
        loop {
            let offset = self.received;
            let request = FetchRequest { sha256: self.artifact.to_string(), offset };
            let mut replies = self.attempts.wait(client.fetch(request)).await?.into_inner();
            while let Some(FetchReply { size, data }) = self.attempts.wait(replies.message()).await? {
                if self.attempts.is_told {
                    say(&format!("resuming at byte {} of {size}", self.received));
                }
                // A reply without data says that the server is busy with other hosts.
                self.attempts = Attempts::new();
                self.take(size, &data).map_err(Trouble::Final)?;
                if self.received >= size {
                    return Ok(());
                }
            }
            if self.received == offset {
                return Err(Trouble::Final("the server ends it early: see the server's log".to_owned()));
            }
        }
    }

    fn take(&mut self, size: u64, data: &[u8]) -> Result<(), String> {
        self.admit.take().map_or(Ok(()), |admit| admit(size))?;
        self.into.write_all(data).map_err(|error| format!("cannot write it: {error}"))?;
        self.hash.update(data);
        self.received += data.len() as u64;
        Ok(())
    }
}
