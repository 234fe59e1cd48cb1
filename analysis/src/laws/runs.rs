//! Reads the output of `gossip-sim kernel sweep` for the command `gossip-analysis laws`.
//!
//! The kernel is the part of the simulator that spreads one rumor in synchronous rounds. Each line of its output
//! describes one such run.

use std::io::{BufRead, BufReader, Read};

use serde_json::Value;

/// The result of one run: the rounds until given shares of the nodes were informed, and the cost. A number of rounds is
/// infinite if its share was never reached.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Run {
    /// Rounds to 50 %.
    pub half: f64,
    /// Rounds to 90 %.
    pub ninety: f64,
    /// Rounds to 99 %.
    pub ninety_nine: f64,
    /// Rounds to all.
    pub all: f64,
    /// Copies of the rumor sent, per node.
    pub copies: f64,
    /// Datagrams sent, per node.
    pub datagrams: f64,
    /// The greatest number of calls that one node made in one round.
    pub out_max: f64,
    /// The greatest number of datagrams that one node received in one round, if the kernel counted them.
    pub in_max: Option<f64>,
}

/// A number of rounds that is studied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quantity {
    /// Rounds to all.
    All,
    /// Rounds to 99 %.
    NinetyNine,
    /// Rounds to 90 %.
    Ninety,
    /// Rounds to 50 %: the growth phase.
    Half,
    /// Rounds from 50 % to all: the end phase.
    End,
}

impl Quantity {
    /// Returns the quantity's value in `run`.
    #[must_use]
    pub fn of(self, run: &Run) -> f64 {
        match self {
            Self::All => run.all,
            Self::NinetyNine => run.ninety_nine,
            Self::Ninety => run.ninety,
            Self::Half => run.half,
            Self::End => run.all - run.half,
        }
    }

    /// Returns the quantity's name, which follows the word "Rounds" in the report.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "to all",
            Self::NinetyNine => "to 99 %",
            Self::Ninety => "to 90 %",
            Self::Half => "to 50 %",
            Self::End => "from 50 % to all",
        }
    }
}

/// All runs of one strategy at one size.
#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    /// Number of nodes.
    pub nodes: f64,
    /// The runs.
    pub runs: Vec<Run>,
}

/// The runs of one strategy at one probability of loss, by size.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    /// The strategy's name with its parameters.
    pub strategy: String,
    /// Probability that a datagram is lost.
    pub loss: f64,
    /// Runs by size, the smallest first.
    pub cells: Vec<Cell>,
}

impl Series {
    /// Returns strategy and loss in words.
    #[must_use]
    pub fn title(&self) -> String {
        // The title spells out the root sign, as plans do, because not every font has it.
        let strategy = self.strategy.replace("√-", "sqrt-");
        if self.loss == 0.0 {
            strategy
        } else {
            format!("{strategy}, p={}", self.loss)
        }
    }
}

/// Reads one run from each line of JSON, and groups the runs by strategy and loss. The series are in the order of their
/// first lines.
///
/// # Errors
/// Returns a message with the line number and the problem, or a message that there are no runs.
pub fn read(input: impl Read) -> Result<Vec<Series>, String> {
    let mut all_series: Vec<Series> = Vec::new();
    for (line_index, line) in BufReader::new(input).lines().enumerate() {
        let line_error = |problem: &str| format!("line {}: {problem}", line_index + 1);
        let line = line.map_err(|error| line_error(&error.to_string()))?;
        if line.trim().is_empty() {
            continue;
        }

        let value: Value = serde_json::from_str(&line).map_err(|error| line_error(&error.to_string()))?;
        let missing_key = |key: &str| {
            line_error(&format!(
                "no \"{key}\": this is not a line of `gossip-sim kernel sweep`"
            ))
        };
        let number = |key: &str| {
            value[key]
                .as_f64()
                .filter(|number| number.is_finite())
                .ok_or_else(|| missing_key(key))
        };
        // The value is null if the share was never reached.
        let rounds = |key: &str| match &value[key] {
            Value::Null if value.get(key).is_some() => Ok(f64::INFINITY),
            _ => number(key),
        };

        let run = Run {
            half: rounds("rounds_50")?,
            ninety: rounds("rounds_90")?,
            ninety_nine: rounds("rounds_99")?,
            all: rounds("rounds_all")?,
            copies: number("copies_per_node")?,
            datagrams: number("datagrams_per_node")?,
            out_max: number("out_max")?,
            in_max: value["in_max"].as_f64(),
        };
        let strategy = value["strategy"].as_str().ok_or_else(|| missing_key("strategy"))?;
        let nodes = number("nodes")?;
        let loss = number("loss")?;
        if nodes < 2.0 {
            return Err(line_error("fewer than two nodes"));
        }

        let series_index = all_series
            .iter()
            .position(|series| series.strategy == strategy && series.loss == loss);
        let series_index = series_index.unwrap_or_else(|| {
            all_series.push(Series {
                strategy: strategy.to_owned(),
                loss,
                cells: Vec::new(),
            });
            all_series.len() - 1
        });

        let cells = &mut all_series[series_index].cells;
        let cell_index = cells.partition_point(|cell| cell.nodes < nodes);
        if cells.get(cell_index).is_none_or(|cell| cell.nodes != nodes) {
            cells.insert(cell_index, Cell { nodes, runs: Vec::new() });
        }
        cells[cell_index].runs.push(run);
    }

    if all_series.is_empty() {
        Err("there are no runs".to_owned())
    } else {
        Ok(all_series)
    }
}
