//! `gossip-sim kernel table` runs the round model of rumor spreading for all strategies. It prints two Markdown tables:
//! the rounds by cluster size, and the traffic at one size.

use std::io::Write;

use clap::Args;
use gossip_sim::kernel::{
    Detail, HeavyTail, KernelError, Options, Outcome, Spec, Strategy, simulate_chain, simulate_nodes,
};

/// Arguments of `kernel table`.
#[derive(Debug, Args)]
pub(crate) struct TableArguments {
    /// The master seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs per cell of the exact chains.
    #[arg(long, default_value_t = 1000)]
    runs: u64,
    /// Threads for what is played node by node.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Largest cluster that is played node by node; greater ones are left out of its rows.
    #[arg(long, default_value = "1e6", value_parser = super::parse_count)]
    nodes_max: u64,
}

/// The cluster sizes that form the columns of the table of rounds.
const SIZES: [u64; 8] = [
    100,
    1_000,
    10_000,
    100_000,
    1_000_000,
    10_000_000,
    1_000_000_000_000,
    1_000_000_000_000_000_000,
];

/// Returns the rows of the tables, each a strategy and a probability of loss.
pub(super) fn strategy_rows() -> Vec<(Strategy, f64)> {
    let tree = |repair| Strategy::SqrtTree { split_max: None, repair };
    vec![
        (Strategy::Push { fanout: 1 }, 0.0),
        (Strategy::Pull { fanout: 1 }, 0.0),
        (Strategy::PushPull { fanout: 1 }, 0.0),
        (Strategy::PushPull { fanout: 1 }, 0.05),
        (Strategy::Push { fanout: 3 }, 0.0),
        (Strategy::PushPull { fanout: 3 }, 0.0),
        (Strategy::HeavyTail(HeavyTail::new(2.5)), 0.0),
        (Strategy::PushPullGrow, 0.0),
        (Strategy::PushPullGrow, 0.05),
        (Strategy::PushPullAging, 0.0),
        (Strategy::PushPullAging, 0.05),
        (Strategy::OneAnswer, 0.0),
        (Strategy::Poisson, 0.0),
        (Strategy::MedianCounter, 0.0),
        (tree(false), 0.0),
        (tree(true), 0.05),
        (Strategy::Cluster, 0.0),
    ]
}

/// The size at which traffic and loads are shown.
const TRAFFIC_NODES: u64 = 1_000_000;

impl TableArguments {
    pub(crate) fn run(&self, out: &mut impl Write) -> Result<(), String> {
        self.write_rounds(out)
            .and_then(|()| self.write_traffic(out))
            .map_err(|error| error.to_string())
    }

    /// Writes the table of rounds by strategy and size.
    fn write_rounds(&self, out: &mut impl Write) -> std::io::Result<()> {
        writeln!(out, "Rounds to all ± standard error (to 99 %), seed {}.\n", self.seed)?;
        let sizes: Vec<String> = SIZES.iter().map(|&size| format!("10^{}", size.ilog10())).collect();
        writeln!(out, "| strategy | runs | {} |", sizes.join(" | "))?;
        writeln!(out, "|---|---|{}", "---|".repeat(sizes.len()))?;

        for (strategy, loss) in strategy_rows() {
            let mut cells = Vec::new();
            let mut runs_max = 0;
            for nodes in SIZES {
                let spec = Spec { strategy, nodes, loss, seed: self.seed };
                let outcomes = self.outcomes(&spec);
                runs_max = runs_max.max(outcomes.len());
                cells.push(rounds_cell(&outcomes));
                let _ = writeln!(std::io::stderr(), "{strategy}, p = {loss}, N = {nodes}: done");
            }

            writeln!(
                out,
                "| {} | {runs_max} | {} |",
                row_title(strategy, loss),
                cells.join(" | ")
            )?;
        }
        Ok(())
    }

    /// Returns the outcomes of the runs, from the exact Markov chain if the strategy has one. Otherwise simulates every
    /// node, with fewer runs for larger clusters and none above `--nodes-max`.
    fn outcomes(&self, spec: &Spec) -> Vec<Outcome> {
        let chain: Result<Vec<Outcome>, KernelError> = (0..self.runs).map(|run| simulate_chain(spec, run)).collect();
        chain.unwrap_or_else(|_| {
            let runs = if spec.nodes > self.nodes_max {
                0
            } else {
                // Aim at 2·10⁷ simulated nodes over all runs, within the limits on the number of runs.
                (20_000_000 / spec.nodes).clamp(5, self.runs.max(5))
            };
            (0..runs)
                .filter_map(|run| self.simulate_run(spec, run, Detail::Fast).ok())
                .collect()
        })
    }

    /// Simulates one run node by node, without watching its rounds. `Detail::Fast` only counts the calls that can have
    /// no effect, whereas `Detail::Loads` draws every call and counts the datagrams that arrive at each node.
    fn simulate_run(&self, spec: &Spec, run: u64, detail: Detail) -> Result<Outcome, KernelError> {
        simulate_nodes(spec, run, &Options { threads: self.threads, detail }, &mut |_, _| {})
    }

    /// Writes the table of traffic and peak loads by strategy.
    fn write_traffic(&self, out: &mut impl Write) -> std::io::Result<()> {
        let runs = 5;
        writeln!(
            out,
            "\nPer node and run at N = 10^6, {runs} runs node by node: copies of the rumor, all datagrams, and the \
             greatest"
        )?;
        writeln!(
            out,
            "number of calls, answers and arrivals of one node in one round of any run.\n"
        )?;
        writeln!(
            out,
            "| strategy | copies | datagrams | calls | answers | arrivals |\n|---|---|---|---|---|---|"
        )?;

        for (strategy, loss) in strategy_rows() {
            let spec = Spec {
                strategy,
                nodes: TRAFFIC_NODES,
                loss,
                seed: self.seed,
            };
            let outcomes: Vec<Outcome> = (0..runs)
                .filter_map(|run| self.simulate_run(&spec, run, Detail::Loads).ok())
                .collect();

            let per_node = |count: fn(&Outcome) -> u128| {
                let sum: u128 = outcomes.iter().map(count).sum();
                sum as f64 / outcomes.len() as f64 / spec.nodes as f64
            };
            let peak = |count: fn(&Outcome) -> Option<u64>| {
                outcomes
                    .iter()
                    .filter_map(count)
                    .max()
                    .map_or("-".to_owned(), |max| max.to_string())
            };

            writeln!(
                out,
                "| {} | {:.2} | {:.2} | {} | {} | {} |",
                row_title(strategy, loss),
                per_node(|outcome| outcome.traffic.rumor),
                per_node(|outcome| outcome.traffic.datagrams),
                peak(|outcome| Some(outcome.traffic.out_max)),
                peak(|outcome| outcome.traffic.answers_max),
                peak(|outcome| outcome.traffic.in_max),
            )?;
        }
        Ok(())
    }
}

fn row_title(strategy: Strategy, loss: f64) -> String {
    if loss == 0.0 {
        strategy.to_string()
    } else {
        format!("{strategy}, p={loss}")
    }
}

/// Formats the mean rounds until all nodes know, their standard error, and in brackets the mean rounds until 99 % know.
/// The cell is empty if no run reached all nodes.
fn rounds_cell(outcomes: &[Outcome]) -> String {
    let times = |time: fn(&Outcome) -> Option<f64>| -> Vec<f64> { outcomes.iter().filter_map(time).collect() };
    let to_all = times(|outcome| outcome.reached.all);
    let to_99_percent = times(|outcome| outcome.reached.ninety_nine);
    let mean = |times: &[f64]| times.iter().sum::<f64>() / times.len() as f64;
    if to_all.is_empty() {
        return String::new();
    }

    let mean_to_all = mean(&to_all);
    let variance =
        to_all.iter().map(|time| (time - mean_to_all).powi(2)).sum::<f64>() / (to_all.len() as f64 - 1.0).max(1.0);
    let standard_error = (variance / to_all.len() as f64).sqrt();
    let missed = outcomes.len() - to_all.len();
    let note = if missed > 0 {
        format!(", {missed} never")
    } else {
        String::new()
    };
    format!(
        "{mean_to_all:.2} ± {standard_error:.2} ({:.2}){note}",
        mean(&to_99_percent)
    )
}
