//! `hearsay history`: prints the events that the control server has recorded, and can follow new ones.

use std::collections::BTreeSet;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use hearsay_control::model::duration;
use hearsay_control::model::event::Event;
use hearsay_control::model::job::{JobId, State};
use hearsay_control::model::time::Time;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::follow::stream::{READ_TIMEOUT, RECONNECT_DELAY, RECONNECT_TIMEOUT};
use super::pages;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

/// The number of files, packages and units that the line of a job names. Its JSON has all.
const DETAILS_SHOWN: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArguments {
    /// Only what belongs to this host, with one line for each job: who ran what, and whether it changed the host.
    ///
    /// With --job, the lines are those of the job's single tasks.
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
    /// With --host: only the lines with all these words, such as a path or a package, in any letter case.
    #[arg(long, value_name = "WORDS", requires = "host", conflicts_with = "job")]
    search: Option<String>,
    /// Most lines, counted from the newest. 0: all. Default: 100, and all with --job or --since.
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
    /// Go on with what happens.
    #[arg(long)]
    follow: bool,
}

/// An event, perhaps with the summary of its job.
#[derive(Deserialize)]
struct HistoryLine {
    #[serde(flatten)]
    event: Event,
    summary: Option<JobSummary>,
}

/// What a job has done on one host.
#[derive(Deserialize)]
struct JobSummary {
    who: String,
    name: String,
    schedule: Option<String>,
    state: State,
    reason: Option<String>,
    /// `changed`, `unchanged` or `would_change`, if it is known.
    effect: Option<String>,
    details: Vec<String>,
}

/// Prints the lines of the history.
struct HistoryPrinter {
    json: bool,
    /// The number of the last event.
    last_id: u64,
    /// The jobs that were printed as running. Each of their tasks brings another summary, which would say the same.
    running: BTreeSet<JobId>,
}

impl HistoryArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let summaries = if self.host.is_some() && self.job.is_none() {
            "summaries=true&"
        } else {
            ""
        };
        let search = self
            .search
            .map_or_default(|words| format!("search={}&", encode(&words)));
        let host = self.host.map_or_default(|host| format!("host={}&", encode(&host)));
        let job = self.job.map_or_default(|job| format!("job={job}&"));
        let who = self.who.map_or_default(|who| format!("who={}&", encode(&who)));
        let since = self.since.map_or_default(|Time(unix_ms)| format!("since={unix_ms}&"));
        // Without `kinds=all`, a server of release 0.1.4 leaves out most kinds.
        let path = format!("/api/events?kinds=all&{host}{job}{who}{since}{summaries}{search}");

        let is_bounded = self.job.is_some() || self.since.is_some();
        let limit = self.limit.unwrap_or(if is_bounded { 0 } else { pages::DEFAULT_LIMIT });
        // "before" is the query parameter that asks for the next page of older events.
        let (events, has_more) = pages::fetch_newest(client, &path, "before", limit).await?;

        let mut printer = HistoryPrinter { json, last_id: 0, running: BTreeSet::new() };
        for event in events.iter().rev() {
            printer.print(event.get())?;
        }

        if self.follow {
            return follow_events(client, &path, printer).await;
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

/// Prints the events after those of `printer` as they happen, without end, even across restarts of the server.
async fn follow_events(client: &Client, path: &str, mut printer: HistoryPrinter) -> Result<(), Error> {
    let mut connected_at = Instant::now();
    loop {
        let stream_path = format!("{path}follow=true&heartbeat=true&after={}", printer.last_id);
        match client.get_reader(&stream_path).await {
            Ok(mut lines) => {
                while let Ok(Ok(line)) = timeout(READ_TIMEOUT, lines.read_raw_line()).await
                    && line.ends_with(b"\n")
                {
                    if !line.trim_ascii().is_empty() {
                        printer.print(String::from_utf8_lossy(&line).trim())?;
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

impl HistoryPrinter {
    /// Prints a line that the server has sent as JSON.
    fn print(&mut self, text: &str) -> Result<(), Error> {
        let HistoryLine { event, summary } = parse(text)?;
        self.last_id = event.id;
        let Some((job, summary)) = event.job.zip(summary) else {
            return if self.json {
                output::print(text)
            } else {
                print_event_line(&event)
            };
        };

        if !summary.state.is_open() {
            self.running.remove(&job);
        } else if !self.running.insert(job) {
            return Ok(());
        }
        if self.json {
            output::print(text)
        } else {
            output::print(summary.line(event.at, job))
        }
    }
}

impl JobSummary {
    fn line(self, at: Time, job: JobId) -> String {
        let Self {
            who,
            name,
            schedule,
            state,
            reason,
            effect,
            mut details,
        } = self;
        let schedule = schedule.filter(|schedule| *schedule != name);
        let schedule = schedule.map_or_default(|schedule| format!(" (schedule {schedule})"));
        let effect = effect.map_or_default(|effect| format!(", {}", effect.replace('_', " ")));
        let reason = reason.map_or_default(|reason| format!(": {reason}"));

        let more = details.len().saturating_sub(DETAILS_SHOWN);
        details.truncate(DETAILS_SHOWN);
        details.extend((more > 0).then(|| format!("and {more} more")));

        let (state, details) = (state.name(), details.join("; "));
        output::escape(
            format!("{at}  {who}  job {job}  {name}{schedule}  {state}{effect}{reason}  {details}").trim_end(),
        )
    }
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
