//! Uploads local content to the control server in parts. After an interruption, the upload resumes at the offset that
//! the server reports.

use std::time::{Duration, Instant};

use hearsay_control::model::digest::Digest;
use indicatif::ProgressBar;
use serde::Deserialize;

use super::bar;
use super::source::UploadSource;
use crate::client::{Client, RequestFailure, parse};
use crate::error::Error;
use crate::output;

/// The sizes in bytes of the smallest part, the first part and the largest part.
const PART_BYTES_MIN: usize = 16 << 10;
const PART_BYTES_INITIAL: usize = 256 << 10;
const PART_BYTES_MAX: usize = 8 << 20;

/// Parts grow while they take less time than this, and shrink when they take four times as long.
const FAST_PART_TIME: Duration = Duration::from_secs(1);

/// How long an interrupted transfer is retried without progress before it fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The server's report on an upload: its total size, and the number of bytes that have arrived.
#[derive(Deserialize)]
struct UploadStatus {
    size: u64,
    received: u64,
}

/// Tracks the current interruption of a transfer. It holds the time of the first failure since the last progress.
#[derive(Default)]
pub(in crate::admin) struct TransferOutage(Option<Instant>);

struct ResumableUpload<'a> {
    client: &'a Client,
    source: &'a UploadSource,
    /// The artifact's path in the API.
    path: String,
    /// The size of the next part, in bytes.
    part_bytes: usize,
    /// The limit to which parts may grow. It is lowered when a proxy refuses a part as too large.
    part_bytes_max: usize,
    /// True once the server has reported a checksum mismatch. The upload then starts again once, because the bytes that
    /// an earlier command uploaded may have been damaged.
    has_restarted: bool,
    outage: TransferOutage,
    bar: ProgressBar,
}

/// Uploads the bytes of `source` that the server does not have yet, and returns the content's SHA-256.
pub(in crate::admin) async fn send(client: &Client, source: &UploadSource) -> Result<Digest, Error> {
    let mut upload = ResumableUpload {
        client,
        source,
        path: format!("/api/artifacts/{}", source.sha256),
        part_bytes: PART_BYTES_INITIAL,
        part_bytes_max: PART_BYTES_MAX,
        has_restarted: false,
        outage: TransferOutage::default(),
        bar: bar::new("uploading", Some(source.size)),
    };

    // The first request is not retried, so the command fails at once if no server answers.
    let mut next = Ok(upload.fetch_offset().await.map_err(|failure| failure.error)?);
    loop {
        next = match next {
            Ok(offset) => match upload.send_part(offset).await {
                // Even if the server already had all bytes, an empty last part is sent, which renews the artifact's
                // retention time.
                Ok(received) if received == source.size => return Ok(source.sha256.clone()),
                next => next,
            },
            Err(failure) => {
                upload.recover(failure).await?;
                upload.fetch_offset().await
            }
        };
    }
}

impl ResumableUpload<'_> {
    /// Asks the server how many bytes of the content it has.
    async fn fetch_offset(&mut self) -> Result<u64, RequestFailure> {
        let received = match self.client.send_bytes("GET", &self.path, Vec::new()).await {
            Err(RequestFailure { status: Some(404), .. }) => 0,
            text => match parse(&text?)? {
                UploadStatus { size, received } if size == self.source.size => received.min(size),
                _ => 0,
            },
        };

        self.record_progress(received);
        self.bar.reset_eta();
        Ok(received)
    }

    /// Sends the part at an offset, and returns the next offset.
    async fn send_part(&mut self, offset: u64) -> Result<u64, RequestFailure> {
        let size = self.source.size;
        let started_at = Instant::now();
        let length = usize::try_from(size - offset).map_or(self.part_bytes, |rest| rest.min(self.part_bytes));
        let path = format!("{}?offset={offset}&size={size}", self.path);
        let body = self.source.read_at(offset, length)?;

        let UploadStatus { received, .. } = parse(&self.client.send_bytes("PUT", &path, body).await?)?;
        if received != offset + length as u64 {
            return Err(Error::Failed(format!("{} has not taken the bytes from {offset} on", self.client)).into());
        }

        self.record_progress(received);
        self.part_bytes = match started_at.elapsed() {
            time if time < FAST_PART_TIME => self.part_bytes_max.min(self.part_bytes * 2),
            time if time > FAST_PART_TIME * 4 => PART_BYTES_MIN.max(self.part_bytes / 2),
            _ => self.part_bytes,
        };
        Ok(received)
    }

    /// Updates the progress bar. Any progress also ends the current outage.
    fn record_progress(&mut self, received: u64) {
        if received > self.bar.position() {
            self.outage.end();
        }
        self.bar.set_position(received);
    }

    /// Prepares the next attempt after a failure, or returns the error if a retry cannot help.
    async fn recover(&mut self, failure: RequestFailure) -> Result<(), Error> {
        let RequestFailure { status, error } = failure;
        let halved = PART_BYTES_MIN.max(self.part_bytes / 2);

        match (status, &error) {
            (Some(413), _) if self.part_bytes > PART_BYTES_MIN => {
                self.part_bytes = halved;
                self.part_bytes_max = halved;
            }
            (Some(400), _) if !self.has_restarted => self.has_restarted = true,
            (Some(408 | 409 | 429), _) | (_, Error::Lost(_) | Error::NoServer(..)) => {
                self.part_bytes = halved;
                let what = format!("the upload of {}", self.source.name);
                self.outage.wait_before_retry(&what, error, &self.bar).await?;
            }
            (Some(_), _) => return Err(Error::Failed(format!("cannot upload {}: {error}", self.source.name))),
            (None, _) => return Err(error),
        }
        Ok(())
    }
}

impl TransferOutage {
    /// Records that the transfer has made progress, so that the next failure starts a new timeout.
    pub(in crate::admin) fn end(&mut self) {
        self.0 = None;
    }

    /// Pauses before the next attempt, or returns `error` after too long without progress. The first failure of an
    /// outage is reported on standard error, where `transfer` names the transfer.
    pub(in crate::admin) async fn wait_before_retry(
        &mut self,
        transfer: &str,
        error: Error,
        bar: &ProgressBar,
    ) -> Result<(), Error> {
        let failing_since = *self.0.get_or_insert_with(|| {
            let cause = match &error {
                Error::NoServer(place, cause) => format!("{place}: {cause}"),
                error => error.to_string(),
            };
            let seconds = STALL_TIMEOUT.as_secs();
            bar.suspend(|| {
                output::warn(format_args!(
                    "{transfer} is interrupted, and retried for {seconds} s: {cause}"
                ));
            });
            Instant::now()
        });

        if failing_since.elapsed() > STALL_TIMEOUT {
            return Err(error);
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }
}
