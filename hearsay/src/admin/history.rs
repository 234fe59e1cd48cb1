//! `hearsay history`: prints the events that the control server has recorded, and can follow new ones.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use hearsay_control::model::duration;
use hearsay_control::model::event::Event;
use hearsay_control::model::time::Time;
use tokio::time::{sleep, timeout};

use super::follow::stream::{READ_TIMEOUT, RECONNECT_DELAY, RECONNECT_TIMEOUT};
use super::pages;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArguments {
    /// Only what belongs to this host.
    #[arg(long)]
    host: Option<String>,
    /// Only what belongs to this job.
    #[arg(long)]
    job: Option<u64>,
    /// Only what this account or host did.
    #[arg(long, value_name = "NAME")]
    who: Option<String>,
    /// Only what happened in this time, such as 2h, or from a date or time in UTC on: 2026-12-18, "2026-12-18 10:42".
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<Time>,
    /// Most lines, counted from the newest. 0: all. Default: 100, and all with --job or --since.
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
    /// Go on with what happens.
    #[arg(long)]
    follow: bool,
}

impl HistoryArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let host = self.host.map_or_default(|host| format!("host={}&", encode(&host)));
        let job = self.job.map_or_default(|job| format!("job={job}&"));
        let who = self.who.map_or_default(|who| format!("who={}&", encode(&who)));
        let since = self.since.map_or_default(|Time(unix_ms)| format!("since={unix_ms}&"));
        // Without `kinds=all`, a server of release 0.1.4 leaves out most kinds.
        let path = format!("/api/events?kinds=all&{host}{job}{who}{since}");

        let is_bounded = self.job.is_some() || self.since.is_some();
        let limit = self.limit.unwrap_or(if is_bounded { 0 } else { pages::DEFAULT_LIMIT });
        // "before" is the query parameter that asks for the next page of older events.
        let (events, has_more) = pages::fetch_newest(client, &path, "before", limit).await?;

        let mut last_id = 0;
        for event in events.iter().rev() {
            last_id = print_event(event.get(), json)?;
        }

        if self.follow {
            return follow_events(client, &path, last_id, json).await;
        }
        if has_more {
            output::warn(format_args!("these are the newest {limit} lines: --limit 0 prints all"));
        }
        Ok(())
    }
}

/// Parses the value of `--since`: a duration before now, or a time in UTC as this command prints it. The seconds or the
/// whole time of day may be left out.
fn parse_since(text: &str) -> Result<Time> {
    let stamp = text.trim().to_uppercase();
    let stamp = stamp.trim_end_matches("UTC").trim_end_matches([' ', 'Z']);
    let completions = ["", ":00", " 00:00:00"].map(|rest| humantime::parse_rfc3339_weak(&format!("{stamp}{rest}")));
    let time = completions.into_iter().find_map(Result::ok).or_else(|| {
        let ago = duration::parse(text).ok()?;
        Some(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH))
    });

    let time = time.context("write a duration such as 2h, or a time in UTC such as \"2026-12-18 10:42\"")?;
    Ok(Time(0).after(time.duration_since(UNIX_EPOCH).unwrap_or_default()))
}

/// Prints the events after the number `last_id` as they happen, without end, even across restarts of the server.
async fn follow_events(client: &Client, path: &str, mut last_id: u64, json: bool) -> Result<(), Error> {
    let mut connected_at = Instant::now();
    loop {
        let stream_path = format!("{path}follow=true&heartbeat=true&after={last_id}");
        match client.get_reader(&stream_path).await {
            Ok(mut lines) => {
                while let Ok(Ok(line)) = timeout(READ_TIMEOUT, lines.read_raw_line()).await
                    && line.ends_with(b"\n")
                {
                    if !line.trim_ascii().is_empty() {
                        last_id = print_event(String::from_utf8_lossy(&line).trim(), json)?;
                    }
                }
                connected_at = Instant::now();
            }
            Err(Error::Lost(_) | Error::NoServer(..)) if connected_at.elapsed() < RECONNECT_TIMEOUT => {}
            Err(error) => return Err(error),
        }
        sleep(RECONNECT_DELAY).await;
    }
}

/// Prints an event, and returns its number.
fn print_event(text: &str, json: bool) -> Result<u64, Error> {
    let event: Event = parse(text)?;
    if json {
        output::print(text)?;
    } else {
        print_event_line(&event)?;
    }
    Ok(event.id)
}

fn print_event_line(event: &Event) -> Result<(), Error> {
    let job = event.job.map(|job| format!("job {job}"));
    let parts = [
        Some(event.at.to_string()),
        Some(event.who.clone()),
        Some(output::escape(&event.what)),
        event.host.clone(),
        job,
    ];
    let parts = parts
        .into_iter()
        .flatten()
        .chain([output::escape(&event.detail)])
        .collect::<Vec<_>>();
    output::print(parts.join("  ").trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_time_and_its_shorter_forms_are_read() {
        for (text, expected) in [
            ("2026-12-18 10:42:07 UTC", "2026-12-18 10:42:07 UTC"),
            ("2026-12-18t10:42:07z", "2026-12-18 10:42:07 UTC"),
            ("2026-12-18 10:42", "2026-12-18 10:42:00 UTC"),
            ("2026-12-18", "2026-12-18 00:00:00 UTC"),
        ] {
            assert_eq!(parse_since(text).unwrap().to_string(), expected);
        }
        assert!(parse_since("2h").unwrap() < parse_since("1h").unwrap());
        assert!(
            ["yesterday", "2026-13-01", "2026-12-18T10:42:07+02:00", ""]
                .iter()
                .all(|text| parse_since(text).is_err())
        );
    }
}
