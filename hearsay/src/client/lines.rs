//! Follows an agent's history as one stream, across reconnections. `hearsay watch` prints it.

use std::time::Duration;

use tokio::time::sleep;

use super::{Client, ResponseReader, encode, parse};
use crate::error::Error;
use crate::event::Event;

/// The delay before a broken connection is opened again.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// A stream of the lines of an agent's history. It resumes after a broken connection, because an agent closes the
/// connection of a reader that is too slow.
#[derive(Debug)]
pub(crate) struct HistoryStream<'a> {
    client: &'a Client,
    /// The API's filter for the kinds of lines.
    filter: &'a str,
    stream: ResponseReader,
    /// The number of the line after which the stream resumes.
    last_id: Option<u64>,
}

/// Returns the query string that selects lines of the history. It leaves the requests among them to the workers.
pub(crate) fn history_selection(filter: &str) -> String {
    // Only a filter that names queries would take requests.
    let observe = if filter.contains("query") { "&observe=true" } else { "" };
    format!("what={}{observe}", encode(filter))
}

impl<'a> HistoryStream<'a> {
    /// Opens a stream of the kinds of lines that `filter` selects. It begins after the line with the number `after`, or
    /// else with the next new line.
    pub(crate) async fn open(client: &'a Client, filter: &'a str, after: Option<u64>) -> Result<Self, Error> {
        let after_text = after.map_or_default(|after| format!("&after={after}"));
        let stream = client
            .open_event_stream(
                "GET",
                &format!("/api/events?{}{after_text}", history_selection(filter)),
                "",
            )
            .await?;
        Ok(Self { client, filter, stream, last_id: after })
    }

    /// Waits for the next line, and returns both its JSON text and the parsed event.
    pub(crate) async fn next(&mut self) -> Result<(String, Event), Error> {
        loop {
            if let Some(line) = self.stream.next_event().await {
                let event: Event = parse(&line)?;
                self.last_id = Some(event.id);
                return Ok((line, event));
            }

            sleep(RECONNECT_DELAY).await;
            // If no line has arrived yet, the stream resumes at the beginning, since the whole history of a restarted
            // agent is new.
            *self = Self::open(self.client, self.filter, self.last_id.or(Some(0))).await?;
        }
    }
}
