//! Holds the result of `hearsay-home load`, and prints it as a table or as JSON.

use std::collections::BTreeMap;
use std::io::{self, Write as _};

use anyhow::{Context as _, Result, bail};
use serde::Serialize;

use crate::client::printable;

#[derive(Default, Serialize)]
pub(super) struct LoadReport {
    pub(super) homes: usize,
    /// The number of points in each home.
    pub(super) points: i64,
    pub(super) seconds: f64,
    /// Readings that the homes produced.
    pub(super) readings: i64,
    /// Readings that the provider acknowledged during the run, per second.
    pub(super) stored_per_second: f64,
    /// Readings that the provider had not acknowledged when the wait for them ended.
    pub(super) unstored: i64,
    /// Acknowledged readings that were looked up in the history.
    pub(super) verified: usize,
    /// Readings among the `verified` ones that were missing or wrong.
    pub(super) missing: usize,
    /// Commands that the provider accepted.
    pub(super) commands: usize,
    /// Accepted commands that did not reach their home in time.
    pub(super) commands_lost: usize,
    /// The median time from a command's request until its arrival at the home.
    pub(super) command_p50_ms: Option<f64>,
    /// The 99th percentile of the time from a command's request until its arrival.
    pub(super) command_p99_ms: Option<f64>,
    /// The count of each error.
    pub(super) errors: BTreeMap<String, usize>,
}

impl LoadReport {
    pub(super) fn count_error(&mut self, error: String) {
        *self.errors.entry(error).or_default() += 1;
    }

    /// Computes the percentiles from the latencies of the commands that arrived. All other accepted commands count as
    /// lost.
    pub(super) fn set_latencies(&mut self, mut milliseconds: Vec<f64>) {
        milliseconds.sort_by(f64::total_cmp);
        let percentile = |rank: usize| {
            milliseconds
                .get((milliseconds.len() * rank).div_ceil(100).max(1) - 1)
                .copied()
        };
        self.command_p50_ms = percentile(50);
        self.command_p99_ms = percentile(99);
        self.commands_lost = self.commands - milliseconds.len();
    }

    /// Prints the report. Fails if the test lost readings or commands, or met an error.
    pub(super) fn print(&self, as_json: bool) -> Result<()> {
        let text = if as_json {
            format!("{}\n", serde_json::json!(self))
        } else {
            self.format_table()
        };
        io::stdout()
            .write_all(text.as_bytes())
            .context("cannot print the report")?;

        if self.unstored > 0 || self.missing + self.commands_lost + self.errors.len() > 0 {
            bail!("the provider lost readings or commands, or reported errors: see the report");
        }
        Ok(())
    }

    fn format_table(&self) -> String {
        let format_latency =
            |latency: Option<f64>| latency.map_or_else(|| "-".to_owned(), |latency| format!("{latency:.1} ms"));
        let rows = [
            (
                "homes",
                format!("{} of {} points, for {:.1} s", self.homes, self.points, self.seconds),
            ),
            (
                "readings",
                format!("{} produced, {} not acknowledged", self.readings, self.unstored),
            ),
            ("ingest", format!("{:.0} readings per second", self.stored_per_second)),
            (
                "history",
                format!("{} readings looked up, {} missing", self.verified, self.missing),
            ),
            (
                "commands",
                format!("{} accepted, {} lost", self.commands, self.commands_lost),
            ),
            (
                "latency",
                format!(
                    "p50 {}, p99 {}",
                    format_latency(self.command_p50_ms),
                    format_latency(self.command_p99_ms)
                ),
            ),
        ];

        let errors = self
            .errors
            .iter()
            .map(|(error, count)| ("error", format!("{count} times: {}", printable(error))));
        rows.into_iter()
            .chain(errors)
            .map(|(name, text)| format!("{name:<10}{text}\n"))
            .collect::<Vec<_>>()
            .concat()
    }
}
