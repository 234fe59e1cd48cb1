//! `gossip-sim latency` measures the one-way latencies of a real cluster from the recordings of its nodes. It can write
//! them as a table of quantiles, which a plan uses as the latency of its simulated network.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use gossip_records::folder::RECORDS;
use gossip_records::read::manifest_of;
use netem::spec::Span;

use super::inputs::read_keys;
use crate::inputs::latency::{Collected, Measured, quantiles};
use crate::inputs::recordings;

/// Measures one-way times with the recordings of a result (`--record-inputs`), from the call that returned a datagram
/// to the call that passed it to the other node. Prints a table for the `[network]` of a plan.
#[derive(Debug, Args)]
pub(crate) struct LatencyArguments {
    /// A result folder with recordings, or a folder of recordings.
    path: PathBuf,
    /// Use only datagrams that were sent within this time after the start of an event.
    #[arg(long, value_name = "TIME")]
    after_events: Option<Span>,
    /// Number of quantiles in the table.
    #[arg(long, default_value_t = 1001, value_parser = clap::value_parser!(u16).range(2..=10_001))]
    quantiles: u16,
    /// File for the table.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// File with the keys of the nodes, in the agent's form.
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

pub(crate) fn run(arguments: &LatencyArguments) -> anyhow::Result<ExitCode> {
    refuse_drifting_clocks(&arguments.path)?;

    let keys = read_keys(arguments.keyring.as_deref())?;
    let mut collected = Collected::default();
    let paths = recordings(&arguments.path).with_context(|| arguments.path.display().to_string())?;
    if let Some(out) = &arguments.out {
        let inputs = [&paths, arguments.keyring.as_slice()].concat();
        super::output::check_not_input(out, &inputs, "--out")?;
    }

    for path in paths {
        collected.add(&path, &keys)?;
    }

    let after_events_ns = arguments
        .after_events
        .map(|span| u64::try_from(span.get().as_nanos()).unwrap_or(u64::MAX));
    let measured = collected.measure(after_events_ns);
    let summary = format_summary(&measured, collected.recordings);
    if measured.one_way.is_empty() {
        bail!("no datagram was both sent and received by recorded nodes");
    }

    print!("{summary}");
    if let Some(path) = &arguments.out {
        std::fs::write(
            path,
            network_section(&measured, &summary, usize::from(arguments.quantiles)),
        )
        .with_context(|| path.display().to_string())?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Refuses a result whose nodes had drifting clocks, because a one-way time is the difference of two nodes' clocks.
fn refuse_drifting_clocks(path: &Path) -> anyhow::Result<()> {
    // The path is a result, its folder of recordings, or one of these recordings.
    let mut logs = path.ancestors().take(3).map(|folder| folder.join(RECORDS));
    let Some(manifest) = logs.find_map(|log| manifest_of(&log).ok()) else {
        return Ok(());
    };

    let plan = &manifest.plan;
    if plan
        .settings
        .iter()
        .any(|setting| plan.network_of(&setting.name).drift_ppm > 0)
    {
        bail!(
            "{}: the clocks of its nodes drifted, so their times cannot be compared: record without drift_ppm",
            path.display()
        );
    }
    Ok(())
}

/// The quantiles that the summary shows, with their labels.
const SUMMARY_QUANTILES: [(f64, &str); 8] = [
    (0.0, "least"),
    (0.1, "10 %"),
    (0.5, "50 %"),
    (0.9, "90 %"),
    (0.99, "99 %"),
    (0.999, "99.9 %"),
    (0.9999, "99.99 %"),
    (1.0, "greatest"),
];

/// Formats the counts of datagrams, and the distributions of the one-way times and of the lateness of timers (how long
/// after its due time a node handled a timeout).
fn format_summary(measured: &Measured, recordings: usize) -> String {
    let mut text = format!(
        "{recordings} recordings; {} datagrams between them, {} of them not received, {} of unknown senders\n",
        measured.sent, measured.unmatched, measured.unknown
    );

    for (name, sorted) in [
        ("one-way time", &measured.one_way),
        ("lateness of timers", &measured.timers),
    ] {
        let Some(last) = sorted.len().checked_sub(1) else {
            continue;
        };
        let mean = sorted.iter().map(|ns| *ns as f64).sum::<f64>() / sorted.len() as f64;
        let _ = write!(text, "{name}, µs, n = {}: mean {:.0}", sorted.len(), mean / 1e3);
        for (q, label) in SUMMARY_QUANTILES {
            let value = sorted[(q * last as f64).round() as usize];
            let _ = write!(text, ", {label} {:.0}", value as f64 / 1e3);
        }
        text.push('\n');
    }
    text
}

/// Returns the `[network]` section of a plan in TOML, with `count` quantiles of the latency. The summary precedes it as
/// a comment.
fn network_section(measured: &Measured, summary: &str, count: usize) -> String {
    let mut text = String::new();
    for line in summary.lines() {
        let _ = writeln!(text, "# {line}");
    }

    let _ = write!(text, "[network]\nlatency = {{ table = [");
    for (index, ns) in quantiles(&measured.one_way, count).into_iter().enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        let _ = write!(
            text,
            "{comma}\"{}\"",
            humantime::format_duration(Duration::from_nanos(ns))
        );
    }
    text.push_str("] }\n");
    text
}
