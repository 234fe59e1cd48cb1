//! The history of an agent as one stream.

use std::time::Duration;

use tokio::time::sleep;

use super::{Answer, Client, encode, parse};
use crate::error::Error;
use crate::event::Event;

/// Time before a connection that broke is opened again.
const PAUSE: Duration = Duration::from_millis(100);

/// The lines of the agent's history, also after a connection that broke. An agent ends one whose reader is too slow.
#[derive(Debug)]
pub(crate) struct Lines<'a> {
    client: &'a Client,
    what: &'a str,
    stream: Answer,
    last: Option<u64>,
}

impl<'a> Lines<'a> {
    /// Opens a stream of lines of some kinds, after the line with a number or from now on.
    pub(crate) async fn open(client: &'a Client, what: &'a str, after: Option<u64>) -> Result<Self, Error> {
        let after_text = after.map(|after| format!("&after={after}")).unwrap_or_default();
        let stream = client.stream("GET", &format!("/api/events?what={}{after_text}", encode(what)), "").await?;
        Ok(Self { client, what, stream, last: after })
    }

    /// Waits for the next line, as JSON and as a value.
    pub(crate) async fn next(&mut self) -> Result<(String, Event), Error> {
        loop {
            if let Some(line) = self.stream.next().await {
                let event: Event = parse(&line)?;
                self.last = Some(event.id);
                return Ok((line, event));
            }
            sleep(PAUSE).await;
            // Without a line so far, all that the next agent has is new.
            *self = Self::open(self.client, self.what, self.last.or(Some(0))).await?;
        }
    }
}
