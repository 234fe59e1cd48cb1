//! `gossip-sim times` simulates many clusters of a plan, and writes how long an event takes to reach each number of
//! nodes. A report draws these times as a band, to compare a result with the simulation.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use gossip_plan::Plan;
use gossip_records::folder::{PLAN, RECORDS};
use netem::spec::Span;

use super::estimate::median;
use super::{output, plans};
use crate::run::Show;
use crate::run::measure::{Measured, measure};

/// The name of the output file in a result folder.
const OUTPUT_FILE: &str = "simulated.csv";
/// The maximum number of output rows for one cluster.
const ROWS_MAX: usize = 256;

/// Simulates many clusters of a plan, and writes as CSV when 1, 2, ... all nodes know an event.
///
/// Each time is the median over the events of one cluster, in milliseconds, or `inf` beyond the plan's limit.
/// The columns are `size,setting,cluster,informed,ms`. The origin is the first informed node, and a cluster has at most
/// 256 rows. Results with an application or with Serf's nodes are refused.
#[derive(Debug, Args)]
pub(crate) struct TimesArguments {
    /// File of a plan, or a result folder. The times of a result go to its file simulated.csv.
    plan: PathBuf,
    /// Number of clusters for each size and setting.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clusters: u32,
    /// Master seed instead of the plan's.
    #[arg(long)]
    seed: Option<u64>,
    /// One-way latency instead of the plan's. For a result of real nodes the default is 100us.
    #[arg(long, value_name = "TIME")]
    latency: Option<Span>,
    /// File for the times, instead of standard output or the result's.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Number of parallel runs, by default one per processor. The times do not depend on it.
    #[arg(long)]
    threads: Option<usize>,
}

pub(crate) fn run(arguments: &TimesArguments) -> anyhow::Result<ExitCode> {
    let is_result = arguments.plan.is_dir();
    let mut plan = if is_result {
        plans::load_from_result(&arguments.plan)?
    } else {
        plans::load(&arguments.plan)?
    };
    plan.seed = arguments.seed.unwrap_or(plan.seed);
    if let Some(latency) = arguments.latency {
        plans::set_latency(&mut plan, latency);
    }
    let plan = plans::comparison_plan(plan, arguments.clusters);

    let out = arguments
        .out
        .clone()
        .or_else(|| is_result.then(|| arguments.plan.join(OUTPUT_FILE)));
    if let Some(out) = &out {
        let source = &arguments.plan;
        let inputs = if is_result {
            vec![source.join(RECORDS), source.join(PLAN)]
        } else {
            Plan::inputs(source)?
        };
        output::check_not_input(out, &inputs, "--out")?;
        output::check_writable(out)?;
    }

    let threads = plans::threads_for(&plan, &plan.runs(), arguments.threads)?;
    let show_progress = Show::Yes;
    let mut curves = measure(&plan, threads, show_progress, |measured| spread_curve(&measured))?;
    // The rows are grouped by size and setting, and within each group by cluster.
    let key_count = (curves.len() / arguments.clusters as usize) as u32;
    curves.sort_by_key(|(run, _)| (run.index % key_count, run.repetition));

    let mut rows = vec![output::header_row("size,setting,cluster,informed,ms")];
    for (run, curve) in curves {
        let size = run.key.size.to_string();
        let cluster = (run.repetition + 1).to_string();
        rows.extend(curve.into_iter().map(|(informed, ms)| {
            vec![
                size.clone(),
                run.key.setting.clone(),
                cluster.clone(),
                informed.to_string(),
                format!("{ms:.3}"),
            ]
        }));
    }

    match out {
        Some(path) => {
            output::save(&path, &output::format_csv(&rows))?;
            output::print(&format!(
                "{} simulated clusters: {}\n",
                arguments.clusters,
                path.display()
            ))?;
        }
        None => output::print(&output::format_csv(&rows))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns pairs of a number of informed nodes and the median time until that many nodes knew an event. The last pair
/// has the time until all nodes knew, even for events that had more nodes to reach than others.
fn spread_curve(cluster: &Measured) -> Vec<(usize, f64)> {
    // Each item of `events` holds the sorted times, in milliseconds, until each awake node knew that event.
    let Some(node_count) = cluster.events.iter().map(Vec::len).min() else {
        return Vec::new();
    };
    let rows = node_count.min(ROWS_MAX);

    let point = |row: usize| {
        let informed = 1 + row * (node_count - 1) / (rows - 1).max(1);
        let times = if informed == node_count {
            cluster.all_know_ms()
        } else {
            cluster
                .events
                .iter()
                .map(|event_times| event_times[informed - 1])
                .collect()
        };
        (informed, median(times))
    };
    (0..rows).map(point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn curve_of(events: Vec<Vec<f64>>) -> Vec<(usize, f64)> {
        spread_curve(&Measured { events, ..Measured::default() })
    }

    #[test]
    fn the_last_row_waits_for_all_nodes_of_each_event() {
        let events = vec![
            vec![0.0, 1.0, 2.0],
            vec![0.0, 3.0, 4.0, 9.0],
            vec![0.0, 5.0, 6.0, f64::INFINITY],
        ];
        assert_eq!(curve_of(events), [(1, 0.0), (2, 3.0), (3, 9.0)]);
        assert_eq!(
            curve_of(vec![vec![0.0, 1.0], vec![0.0, f64::INFINITY]]),
            [(1, 0.0), (2, f64::INFINITY)]
        );
    }

    #[test]
    fn a_large_cluster_has_256_rows_from_the_origin_to_all() {
        let curve = curve_of(vec![(0..1_000).map(f64::from).collect()]);
        assert_eq!((curve.len(), curve[0], curve[255]), (256, (1, 0.0), (1_000, 999.0)));
        assert!(curve.windows(2).all(|pair| (3..=4).contains(&(pair[1].0 - pair[0].0))));
    }
}
