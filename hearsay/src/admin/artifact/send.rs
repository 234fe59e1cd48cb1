//! Sends content to the server in parts. After any interruption it goes on at the offset that the server names.

use std::time::{Duration, Instant};

use control::model::digest::Digest;
use indicatif::ProgressBar;
use serde::Deserialize;

use super::bar;
use super::source::Source;
use crate::client::{Client, Failure, parse};
use crate::error::Error;
use crate::output;

/// Bytes of the smallest part, of the first one, and of the largest.
const PART_MIN: usize = 16 << 10;
const PART_FIRST: usize = 256 << 10;
const PART_MAX: usize = 8 << 20;

/// Parts grow while they take less time than this, and shrink when they take four times as long.
const QUICK: Duration = Duration::from_secs(1);

/// Longest time from a failure to the next progress.
const PATIENCE: Duration = Duration::from_secs(120);

/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
struct Status {
    size: u64,
    received: u64,
}

/// The interruptions of a transfer.
#[derive(Default)]
pub(in crate::admin) struct Outage(Option<Instant>);

struct Upload<'a> {
    client: &'a Client,
    source: &'a Source,
    path: String,
    /// Bytes of the next part, and the most that a proxy may accept.
    part: usize,
    part_max: usize,
    /// True after the server found another checksum. The part of an earlier command may have been damaged.
    has_restarted: bool,
    outage: Outage,
    bar: ProgressBar,
}

/// Uploads what the server lacks of some content.
pub(in crate::admin) async fn send(client: &Client, source: &Source) -> Result<Digest, Error> {
    let (path, bar) = (format!("/api/artifacts/{}", source.sha256), bar::new("uploading", Some(source.size)));
    let (part, part_max, outage) = (PART_FIRST, PART_MAX, Outage::default());
    let mut upload = Upload { client, source, path, part, part_max, has_restarted: false, outage, bar };
    // A server that is not there at the start is not waited for.
    let mut next = Ok(upload.ask().await.map_err(|failure| failure.error)?);
    loop {
        next = match next {
            Ok(offset) => match upload.put(offset).await {
                // Also if the server had it all: the empty last part has renewed its time of retention.
                Ok(received) if received == source.size => return Ok(source.sha256.clone()),
                next => next,
            },
            Err(failure) => {
                upload.recover(failure).await?;
                upload.ask().await
            }
        };
    }
}

impl Upload<'_> {
    /// Returns the number of bytes that the server has.
    async fn ask(&mut self) -> Result<u64, Failure> {
        let received = match self.client.call("GET", &self.path, Vec::new()).await {
            Err(Failure { status: Some(404), .. }) => 0,
            text => match parse(&text?)? {
                Status { size, received } if size == self.source.size => received.min(size),
                _ => 0,
            },
        };
        self.advance(received);
        self.bar.reset_eta();
        Ok(received)
    }

    /// Sends the part at an offset, and returns the next offset.
    async fn put(&mut self, offset: u64) -> Result<u64, Failure> {
        let (size, begin) = (self.source.size, Instant::now());
        let length = usize::try_from(size - offset).map_or(self.part, |rest| rest.min(self.part));
        let (path, body) = (format!("{}?offset={offset}&size={size}", self.path), self.source.read(offset, length)?);
        let Status { received, .. } = parse(&self.client.call("PUT", &path, body).await?)?;
        if received != offset + length as u64 {
            return Err(Error::Failed(format!("{} has not taken the bytes from {offset} on", self.client)).into());
        }
        self.advance(received);
        self.part = match begin.elapsed() {
            time if time < QUICK => self.part_max.min(self.part * 2),
            time if time > QUICK * 4 => PART_MIN.max(self.part / 2),
            _ => self.part,
        };
        Ok(received)
    }

    fn advance(&mut self, received: u64) {
        if received > self.bar.position() {
            self.outage.end();
        }
        self.bar.set_position(received);
    }

    /// Prepares the next attempt, or returns the error if there is no point in one.
    async fn recover(&mut self, failure: Failure) -> Result<(), Error> {
        let Failure { status, error } = failure;
        let shorter = PART_MIN.max(self.part / 2);
        match (status, &error) {
            (Some(413), _) if self.part > PART_MIN => (self.part, self.part_max) = (shorter, shorter),
            (Some(400), _) if !self.has_restarted => self.has_restarted = true,
            (Some(408 | 409 | 429), _) | (_, Error::Lost(_) | Error::NoServer(..)) => {
                self.part = shorter;
                let what = format!("the upload of {}", self.source.name);
                self.outage.wait(&what, error, &self.bar).await?;
            }
            (Some(_), _) => return Err(Error::Failed(format!("cannot upload {}: {error}", self.source.name))),
            (None, _) => return Err(error),
        }
        Ok(())
    }
}

impl Outage {
    pub(in crate::admin) fn end(&mut self) {
        self.0 = None;
    }

    /// Waits for the next attempt, or returns the error after too long without progress.
    pub(in crate::admin) async fn wait(&mut self, what: &str, error: Error, bar: &ProgressBar) -> Result<(), Error> {
        let since = *self.0.get_or_insert_with(|| {
            let cause = match &error {
                Error::NoServer(place, cause) => format!("{place}: {cause}"),
                error => error.to_string(),
            };
            let seconds = PATIENCE.as_secs();
            bar.suspend(|| {
                output::complain(format_args!("{what} is interrupted, and retried for {seconds} s: {cause}"));
            });
            Instant::now()
        });
        if since.elapsed() > PATIENCE {
            return Err(error);
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}
