//! Tabulates runs of the round model, as `gossip-sim kernel run --json` prints them.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use crate::report::format::{NONE, or_none, significant};
use crate::report::{Block, Report, Table, write_pages};
use crate::stats::mean_sd;

/// One line of the input. A number of rounds is `None` if that share of the nodes was never informed.
#[derive(Debug, Deserialize)]
struct Run {
    strategy: String,
    loss: f64,
    nodes: u64,
    rounds_50: Option<f64>,
    rounds_90: Option<f64>,
    rounds_99: Option<f64>,
    rounds_all: Option<f64>,
    copies_per_node: f64,
    datagrams_per_node: f64,
    /// The most calls that one node made in one round.
    out_max: u64,
    /// The most datagrams that one node received in one round, if they were counted.
    in_max: Option<u64>,
}

/// Writes `kernel.html` and `kernel.md` into `folder`, and returns the path of the former.
///
/// # Errors
/// Fails if a line of `file` is no run, or if the pages cannot be written.
pub(crate) fn write(file: &Path, folder: &Path) -> anyhow::Result<PathBuf> {
    let runs = read(file).with_context(|| file.display().to_string())?;
    let explanation = "Means over the runs. Rounds have their standard error, which is valid if all runs of a row are \
                       independent: give each command of the same strategy and N another seed.";
    let report = Report {
        title: "Rounds on the complete graph".to_owned(),
        blocks: vec![Block::Text(explanation.to_owned()), Block::Table(table(runs))],
    };
    Ok(write_pages(&report, folder, "kernel")?)
}

fn read(file: &Path) -> anyhow::Result<Vec<Run>> {
    let text = gossip_plan::file::read_text(file)?;
    let runs: Vec<Run> = serde_json::Deserializer::from_str(&text)
        .into_iter()
        .collect::<Result<_, _>>()
        .context("this is not the output of `gossip-sim kernel run --json`")?;

    ensure!(!runs.is_empty(), "there are no runs");
    Ok(runs)
}

/// Returns a row for each strategy, loss and size.
fn table(mut runs: Vec<Run>) -> Table {
    let order = |a: &Run, b: &Run| {
        let by_loss = a.loss.total_cmp(&b.loss);
        a.strategy.cmp(&b.strategy).then(by_loss).then(a.nodes.cmp(&b.nodes))
    };
    runs.sort_by(order);

    let mut table = Table::new(&[
        "strategy",
        "loss",
        "N",
        "runs",
        "rounds to 50 %",
        "to 90 %",
        "to 99 %",
        "to all",
        "copies per node",
        "datagrams per node",
        "most calls in a round",
        "most received in a round",
    ]);
    for group in runs.chunk_by(|a, b| order(a, b).is_eq()) {
        table.row(row(group));
    }
    table
}

fn row(runs: &[Run]) -> Vec<String> {
    let rounds = |select: fn(&Run) -> Option<f64>| describe_rounds(&Vec::from_iter(runs.iter().map(select)));
    let mean = |select: fn(&Run) -> f64| significant(runs.iter().map(select).sum::<f64>() / runs.len() as f64);
    let most = |select: fn(&Run) -> Option<u64>| or_none(runs.iter().filter_map(select).max(), |most| most.to_string());

    vec![
        runs[0].strategy.clone(),
        runs[0].loss.to_string(),
        runs[0].nodes.to_string(),
        runs.len().to_string(),
        rounds(|run| run.rounds_50),
        rounds(|run| run.rounds_90),
        rounds(|run| run.rounds_99),
        rounds(|run| run.rounds_all),
        mean(|run| run.copies_per_node),
        mean(|run| run.datagrams_per_node),
        most(|run| Some(run.out_max)),
        most(|run| run.in_max),
    ]
}

/// A mean of only the runs that got there would flatter the strategy, so one run that did not leaves no mean.
fn describe_rounds(rounds: &[Option<f64>]) -> String {
    let reached: Vec<f64> = rounds.iter().flatten().copied().collect();
    if reached.len() < rounds.len() {
        return format!("never in {} of {}", rounds.len() - reached.len(), rounds.len());
    }

    match (&reached[..], mean_sd(&reached)) {
        ([only], _) => format!("{only:.2}"),
        (_, Some((mean, sd))) => format!("{mean:.2} ± {:.2}", sd / (reached.len() as f64).sqrt()),
        (_, None) => NONE.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_have_a_mean_only_if_every_run_got_there() {
        assert_eq!(describe_rounds(&[Some(4.0), Some(6.0)]), "5.00 ± 1.00");
        assert_eq!(describe_rounds(&[Some(4.0)]), "4.00");
        assert_eq!(describe_rounds(&[Some(4.0), None, Some(6.0)]), "never in 1 of 3");
    }
}
