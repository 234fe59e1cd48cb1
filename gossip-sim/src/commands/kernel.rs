//! `gossip-sim kernel` computes how many synchronous rounds a rumor needs to spread if every node can call every other
//! node.

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args, Subcommand, ValueEnum};

use crate::kernel::{Cap, Detail, HeavyTail, Options, Outcome, Spec, Strategy, simulate_chain, simulate_nodes};

/// What the kernel can be asked for.
#[derive(Debug, Subcommand)]
pub(crate) enum KernelCommand {
    /// Simulates one strategy and prints one line per run.
    Run(Box<KernelRunArguments>),
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum StrategyName {
    /// Informed nodes tell the nodes that they call.
    Push,
    /// Uninformed nodes ask the nodes that they call.
    Pull,
    /// Both push and pull.
    PushPull,
    /// Push-pull whose fan-out grows with the cluster.
    Grow,
    /// Push-pull whose fan-out doubles with the age of the rumor, up to √N and 64. After twice the rounds that this
    /// growth needs to inform all nodes, it returns to 1.
    Aging,
    /// Push-pull with a fan-out per node from a power law.
    HeavyTail,
    /// Push-pull that falls silent by counters. Only with --method nodes, up to 1.2·10⁹ nodes.
    MedianCounter,
    /// Push-pull where only one incoming call is answered. With --method nodes, up to 2·10⁸ nodes.
    OneAnswer,
    /// Push-pull with Poisson clocks. With --method nodes, up to 2·10⁸ nodes, on one thread.
    Poisson,
    /// A √N-split tree with push-pull beside it. Only with --method nodes, up to 2·10⁸ nodes.
    SqrtTree,
    /// The clusters of Haeupler and Malkhi. Only with --method nodes, up to 5·10⁷ nodes, on one thread.
    Cluster,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum MethodName {
    /// The exact chain, to 10¹⁸ nodes.
    Exact,
    /// Every node, to 4·10⁹ for most strategies.
    Nodes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DetailName {
    /// Calls that can change nothing are counted, not drawn.
    Fast,
    /// Every call is drawn.
    EveryCall,
    /// Every call is drawn, and the load of each node counted.
    Loads,
}

/// Arguments of `kernel run`.
#[derive(Debug, Args)]
pub(crate) struct KernelRunArguments {
    /// How nodes spread the rumor.
    #[arg(long, value_enum)]
    strategy: StrategyName,
    /// Calls per node and round, for push, pull and push-pull.
    #[arg(long)]
    fanout: Option<u32>,
    /// Nodes: 1000, 1_000 or 1e3.
    #[arg(long, value_parser = parse_count)]
    nodes: u64,
    /// Probability that a datagram is lost.
    #[arg(long, default_value_t = 0.0)]
    loss: f64,
    /// The master seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Independent runs.
    #[arg(long, default_value = "1", value_parser = parse_count)]
    runs: u64,
    /// How to simulate.
    #[arg(long, value_enum, default_value = "exact")]
    method: MethodName,
    /// Threads for --method nodes; they change nothing but the time. Default: as many as the machine has.
    #[arg(long)]
    threads: Option<NonZeroUsize>,
    /// How much --method nodes draws and counts; "fast" where not given.
    #[arg(long, value_enum)]
    detail: Option<DetailName>,
    /// Exponent of the heavy tail.
    #[arg(long)]
    beta: Option<f64>,
    /// Greatest fan-out of the heavy tail: a number, "natural" for N^(1/(β−1)), or "none".
    #[arg(long, value_parser = parse_cap)]
    cap: Option<Cap>,
    /// Mean fan-out to rescale the heavy tail to.
    #[arg(long)]
    budget: Option<f64>,
    /// Most sub-ranges that a node of the tree splits its range into.
    #[arg(long)]
    smax: Option<u32>,
    /// The tree without push-pull beside it.
    #[arg(long)]
    no_repair: bool,
    /// One JSON object per line.
    #[arg(long)]
    json: bool,
    /// The number informed after each round as well.
    #[arg(long)]
    curve: bool,
}

pub(crate) fn run(command: KernelCommand) -> anyhow::Result<ExitCode> {
    match command {
        KernelCommand::Run(run) => run.run(),
    }
}

impl KernelRunArguments {
    fn run(&self) -> anyhow::Result<ExitCode> {
        if self.method == MethodName::Exact && (self.threads.is_some() || self.detail.is_some()) {
            bail!("--threads and --detail are for --method nodes: the exact chain needs neither");
        }

        let spec = Spec {
            strategy: self.build_strategy()?,
            nodes: self.nodes,
            loss: self.loss,
            seed: self.seed,
        };
        let mut out = std::io::stdout().lock();
        for run in 0..self.runs {
            let outcome = match self.method {
                MethodName::Exact => simulate_chain(&spec, run),
                MethodName::Nodes => {
                    simulate_nodes(&spec, run, &self.node_options(), &mut progress_printer(&spec, run))
                }
            };
            let outcome = outcome?;

            let line = if self.json {
                self.json_line(outcome_json(&spec, run, &outcome), &outcome)
            } else {
                self.text_line(&spec, run, &outcome)
            };
            // Writing fails if the reader of a pipe has exited, and further runs would then be wasted.
            if writeln!(out, "{line}").is_err() {
                break;
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn node_options(&self) -> Options {
        let threads = self.threads.or_else(|| std::thread::available_parallelism().ok());
        let detail = match self.detail {
            None | Some(DetailName::Fast) => Detail::Fast,
            Some(DetailName::EveryCall) => Detail::EveryCall,
            Some(DetailName::Loads) => Detail::Loads,
        };
        Options {
            threads: threads.map_or(1, NonZeroUsize::get),
            detail,
        }
    }

    /// Returns the chosen strategy with its parameters. Fails if a parameter was given that this strategy does not
    /// have.
    fn build_strategy(&self) -> anyhow::Result<Strategy> {
        let check_flag = |is_given: bool, flag: &str, applies: bool, strategies: &str| {
            if is_given && !applies {
                Err(anyhow!("{flag} is a parameter of {strategies} alone"))
            } else {
                Ok(())
            }
        };

        let has_fanout = matches!(
            self.strategy,
            StrategyName::Push | StrategyName::Pull | StrategyName::PushPull
        );
        check_flag(
            self.fanout.is_some(),
            "--fanout",
            has_fanout,
            "push, pull and push-pull",
        )?;
        let is_heavy_tail = matches!(self.strategy, StrategyName::HeavyTail);
        check_flag(self.beta.is_some(), "--beta", is_heavy_tail, "heavy-tail")?;
        check_flag(self.cap.is_some(), "--cap", is_heavy_tail, "heavy-tail")?;
        check_flag(self.budget.is_some(), "--budget", is_heavy_tail, "heavy-tail")?;
        let is_tree = matches!(self.strategy, StrategyName::SqrtTree);
        check_flag(self.smax.is_some(), "--smax", is_tree, "sqrt-tree")?;
        check_flag(self.no_repair, "--no-repair", is_tree, "sqrt-tree")?;

        let fanout = self.fanout.unwrap_or(1);
        Ok(match self.strategy {
            StrategyName::Push => Strategy::Push { fanout },
            StrategyName::Pull => Strategy::Pull { fanout },
            StrategyName::PushPull => Strategy::PushPull { fanout },
            StrategyName::Grow => Strategy::PushPullGrow,
            StrategyName::Aging => Strategy::PushPullAging,
            StrategyName::HeavyTail => Strategy::HeavyTail(HeavyTail {
                beta: self.beta.unwrap_or(2.5),
                cap: self.cap.unwrap_or(Cap::None),
                budget: self.budget,
            }),
            StrategyName::MedianCounter => Strategy::MedianCounter,
            StrategyName::OneAnswer => Strategy::OneAnswer,
            StrategyName::Poisson => Strategy::Poisson,
            StrategyName::Cluster => Strategy::Cluster,
            StrategyName::SqrtTree => Strategy::SqrtTree { split_max: self.smax, repair: !self.no_repair },
        })
    }

    /// Formats a run as one human-readable line. The peaks are the most datagrams of one node in one round: sent of its
    /// own accord, sent as answers, and received.
    fn text_line(&self, spec: &Spec, run: u64, outcome: &Outcome) -> String {
        let reached = &outcome.reached;
        let traffic = &outcome.traffic;
        let format_rounds = |rounds: Option<f64>| rounds.map_or("never".to_owned(), |rounds| format!("{rounds}"));
        let format_peak = |peak: Option<u64>| peak.map_or("-".to_owned(), |peak| peak.to_string());
        let mut line = format!(
            "run {run}: {}, N = {}, loss {}: rounds to 50 % {}, 90 % {}, 99 % {}, all {}; per node {:.3} copies, {:.3} \
             datagrams; greatest per round: out {}, answers {}, in {}",
            spec.strategy,
            spec.nodes,
            spec.loss,
            format_rounds(reached.half),
            format_rounds(reached.ninety),
            format_rounds(reached.ninety_nine),
            format_rounds(reached.all),
            traffic.rumor as f64 / spec.nodes as f64,
            traffic.datagrams as f64 / spec.nodes as f64,
            traffic.out_max,
            format_peak(traffic.answers_max),
            format_peak(traffic.in_max),
        );

        if self.curve {
            let curve: Vec<String> = outcome.curve.iter().map(u64::to_string).collect();
            line.push_str(&format!("; informed {}", curve.join(" ")));
        }
        line
    }

    /// Serialises the JSON object of a run. With `--curve`, adds the number of informed nodes after each round.
    fn json_line(&self, mut value: serde_json::Value, outcome: &Outcome) -> String {
        if self.curve {
            value["informed"] = outcome.curve.clone().into();
        }
        value.to_string()
    }
}

/// Returns a run as a JSON object, for other programs.
fn outcome_json(spec: &Spec, run: u64, outcome: &Outcome) -> serde_json::Value {
    let reached = &outcome.reached;
    let traffic = &outcome.traffic;
    serde_json::json!({
        "strategy": spec.strategy.to_string(), "nodes": spec.nodes, "loss": spec.loss, "seed": spec.seed, "run": run,
        "rounds_50": reached.half, "rounds_90": reached.ninety, "rounds_99": reached.ninety_nine,
        "rounds_all": reached.all,
        "copies_per_node": traffic.rumor as f64 / spec.nodes as f64,
        "datagrams_per_node": traffic.datagrams as f64 / spec.nodes as f64,
        "out_max": traffic.out_max, "answers_max": traffic.answers_max, "in_max": traffic.in_max,
    })
}

/// Returns a callback that prints the progress of each round to standard error, if the run has at least 10⁸ nodes.
fn progress_printer(spec: &Spec, run: u64) -> impl FnMut(u64, u64) + use<> {
    let nodes = spec.nodes;
    move |round, informed| {
        if nodes >= 100_000_000 {
            let percent = informed as f64 / nodes as f64 * 100.0;
            let _ = writeln!(
                std::io::stderr(),
                "run {run}, round {round}: {informed} informed ({percent:.4} %)"
            );
        }
    }
}

/// Parses a count, written as 1000000, 1_000_000 or 1e6.
fn parse_count(text: &str) -> anyhow::Result<u64> {
    let plain: String = text.chars().filter(|&c| c != '_').collect();
    if let Ok(count) = plain.parse() {
        return Ok(count);
    }

    let invalid = || anyhow!("\"{text}\" is not a whole number such as 1000, 1_000 or 1e3");
    let (digits, exponent) = plain.split_once(['e', 'E']).ok_or_else(invalid)?;
    let exponent: u32 = exponent.parse().map_err(|_| invalid())?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mantissa: u64 = format!("{whole}{fraction}").parse().map_err(|_| invalid())?;
    let zeros = u32::try_from(fraction.len())
        .ok()
        .and_then(|places| exponent.checked_sub(places))
        .ok_or_else(invalid)?;
    10_u64
        .checked_pow(zeros)
        .and_then(|power| mantissa.checked_mul(power))
        .with_context(|| format!("{text} is too large"))
}

/// Parses the value of `--cap`, the limit on the fan-out of the strategy `heavy-tail`.
fn parse_cap(text: &str) -> anyhow::Result<Cap> {
    match text {
        "none" => Ok(Cap::None),
        "natural" => Ok(Cap::Natural),
        _ => parse_count(text)
            .map(Cap::At)
            .map_err(|_| anyhow!("\"{text}\" is neither a number nor \"natural\" nor \"none\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_as_people_write_them() {
        let read = [
            ("1000", 1000),
            ("1_000", 1000),
            ("1e3", 1000),
            ("2.5e3", 2500),
            ("1E18", 1_000_000_000_000_000_000),
        ];
        for (text, value) in read {
            assert_eq!(parse_count(text).unwrap(), value);
        }

        for text in ["", "1.5", "1e-3", "2.55e1", "x", "1e99", "-1"] {
            assert!(parse_count(text).is_err(), "{text}");
        }
    }
}
