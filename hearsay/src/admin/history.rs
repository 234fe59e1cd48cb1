use std::time::Instant;

use control::fleet::Event;
use tokio::time::{sleep, timeout};

use super::follow::stream::{READ_TIMEOUT, RECONNECT_PAUSE, RECONNECT_TIMEOUT};
use super::pages;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only what belongs to this host.
    #[arg(long)]
    host: Option<String>,
    /// Only what belongs to this job.
    #[arg(long)]
    job: Option<u64>,
    /// Most lines, counted from the newest. 0: all. Default: 100, and all for a job.
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
    /// Go on with what happens.
    #[arg(long)]
    follow: bool,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let host = self.host.map(|host| format!("host={}&", encode(&host))).unwrap_or_default();
        let job = self.job.map(|job| format!("job={job}&")).unwrap_or_default();
        let path = format!("/api/events?kinds=all&{host}{job}");
        let limit = self.limit.unwrap_or(if self.job.is_some() { 0 } else { pages::LIMIT });
        let (events, has_more) = pages::newest(client, &path, "before", limit).await?;
        let mut last = 0;
        for event in events.iter().rev() {
            last = show(event.get(), json)?;
        }
        if self.follow {
            return follow(client, &path, last, json).await;
        }
        if has_more {
            output::complain(format_args!("these are the newest {limit} lines: --limit 0 prints all"));
        }
        Ok(())
    }
}

/// Prints the events after a number for ever, also across restarts of the server.
async fn follow(client: &Client, path: &str, mut last: u64, json: bool) -> Result<(), Error> {
    let mut connected_at = Instant::now();
    loop {
        match client.lines(&format!("{path}follow=true&heartbeat=true&after={last}")).await {
            Ok(mut lines) => {
                while let Ok(Ok(line)) = timeout(READ_TIMEOUT, lines.bytes()).await
                    && line.ends_with(b"\n")
                {
                    if !line.trim_ascii().is_empty() {
                        last = show(String::from_utf8_lossy(&line).trim(), json)?;
                    }
                }
                connected_at = Instant::now();
            }
            Err(Error::Lost(_) | Error::NoServer(..)) if connected_at.elapsed() < RECONNECT_TIMEOUT => {}
            Err(error) => return Err(error),
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

/// Prints an event, and returns its number.
fn show(text: &str, json: bool) -> Result<u64, Error> {
    let event: Event = parse(text)?;
    if json { output::print(text) } else { print(&event) }.map(|()| event.id)
}

fn print(event: &Event) -> Result<(), Error> {
    let job = event.job.map(|job| format!("job {job}"));
    let parts = [
        Some(event.at.to_string()),
        Some(event.who.clone()),
        Some(output::escape(&event.what)),
        event.host.clone(),
        job,
    ];
    let parts = parts.into_iter().flatten().chain([output::escape(&event.detail)]).collect::<Vec<_>>();
    output::print(parts.join("  ").trim_end())
}
