//! Compares Hearsay's agent with another gossip agent, such as Serf, in experiments with the same plans. It writes the
//! report of `gossip-analysis peers`, which has the times and costs of both agents, and the ratios of their times.

use std::path::{Path, PathBuf};

use gossip_plan::RunKey;

use crate::curves::Curve;
use crate::load::{Experiment, Run};
use crate::metrics::RunMetrics;
use crate::metrics::detection::Departure;
use crate::metrics::times::{Summary, summarise};
use crate::plot::PlotError;
use crate::plot::peers::{Line, times};
use crate::report::format::{NONE, bytes, interval, ms, significant};
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, Sheet, SheetBuilder};
use crate::report::{Block, Options, ReportError};
use crate::stats::{Interval, bootstrap_medians, median, percentile_interval, rng};

/// The minimum number of events that a run needs to appear in the figure. Runs with fewer events, and runs with
/// crashes, appear only in the tables, because they study something other than the spread of events.
const FIGURE_EVENTS_MIN: usize = 5;

/// The indices, among the times of a run, of the times to inform 50 % and 100 % of the nodes.
const T50_INDEX: usize = 0;
const T100_INDEX: usize = 3;

/// The names of the CSV columns for a ratio and the two ends of its interval.
const RATIO_COLUMNS: &str = "ratio ratio_low ratio_high";

/// Describes a pair of columns, one for each agent: their heading on the page, the names of their values in the CSV
/// file (separated by spaces), and the function that computes a cell.
type ColumnPair<'a> = (&'a str, &'a str, &'a dyn Fn(&PairedRun, &AgentResults) -> Cell);

/// Results of one agent in one run.
#[derive(Debug, Clone)]
struct AgentResults {
    /// True if the cluster converged, so that the run began.
    begun: bool,
    /// Time that joining took in milliseconds, and the number of new nodes.
    joining: Option<(f64, u32)>,
    metrics: RunMetrics,
}

/// The results of both agents at one cluster size, under one setting of one plan.
#[derive(Debug, Clone)]
struct PairedRun {
    plan: String,
    size: u32,
    setting: String,
    /// The results of our agent and of the other agent. `None` if that agent has no such run.
    sides: [Option<AgentResults>; 2],
}

/// Returns the index of the row for the next run of the agent `side` with this plan and key. Adds the row if there is
/// none yet. The rows of repeated runs have the number of the repetition after the setting's name.
fn find_or_add_row(rows: &mut Vec<PairedRun>, plan: &str, key: &RunKey, side: usize) -> usize {
    let mut setting = key.setting.clone();
    let mut repetition = 1;

    while let Some(index) = rows
        .iter()
        .position(|row| row.plan == plan && row.size == key.size && row.setting == setting)
    {
        if rows[index].sides[side].is_none() {
            return index;
        }
        repetition += 1;
        setting = format!("{} · repetition {repetition}", key.setting);
    }

    rows.push(PairedRun {
        plan: plan.to_owned(),
        size: key.size,
        setting,
        sides: [None, None],
    });
    rows.len() - 1
}

/// Results of both agents under the same plans.
#[derive(Debug, Clone)]
pub(crate) struct Peers {
    names: [String; 2],
    rows: Vec<PairedRun>,
    /// A line for each result that names its plan, seed, backend, start time, machine load and commit.
    circumstances: Vec<String>,
    /// The seed of the bootstrap, which is taken from the first result.
    seed: u64,
}

impl Peers {
    /// Pairs the runs of the two agents by plan, size and setting. `names` are the names of the agents. If an agent has
    /// several runs of the same kind, each gets a row of its own, and they are paired in their order.
    #[must_use]
    pub(crate) fn of(names: [String; 2], sides: [&[Experiment]; 2]) -> Self {
        let mut rows: Vec<PairedRun> = Vec::new();
        for (side_index, side) in sides.into_iter().enumerate() {
            for experiment in side {
                let plan = &experiment.manifest.plan.name;
                // A run has the size 0 if neither the log nor the plan says which run it is.
                for run in experiment.runs.iter().filter(|run| run.key.size > 0) {
                    let row = find_or_add_row(&mut rows, plan, &run.key, side_index);
                    rows[row].sides[side_index] = Some(AgentResults::from_run(experiment, run));
                }
            }
        }

        let circumstances = sides
            .into_iter()
            .zip(&names)
            .flat_map(|(side, name)| side.iter().map(move |experiment| (experiment, name)))
            .map(|(experiment, name)| {
                let manifest = &experiment.manifest;
                format!(
                    "{name}, plan {}, seed {}: {}, {}, load {}, commit {}{}.",
                    manifest.plan.name,
                    manifest.seed,
                    manifest.backend,
                    manifest.started,
                    manifest.machine.load,
                    manifest.commit,
                    if manifest.dirty { " with local changes" } else { "" }
                )
            })
            .collect();

        let seed = sides
            .into_iter()
            .flatten()
            .next()
            .map_or(1, |experiment| experiment.manifest.seed);
        Self { names, rows, circumstances, seed }
    }

    /// Writes `peers.html`, `peers.md`, plots and tables into `folder`. Returns the path of the HTML page.
    ///
    /// # Errors
    /// [`ReportError`].
    pub(crate) fn write(&self, folder: &Path, options: Options) -> Result<PathBuf, ReportError> {
        self.build_page()?.write(self.title(), folder, "peers", options)
    }

    fn title(&self) -> String {
        self.names.join(" beside ")
    }

    /// Builds the contents of the report, with sections on events, membership and cost.
    fn build_page(&self) -> Result<ReportPage, PlotError> {
        let [a, b] = &self.names;
        let mut page = ReportPage::from(vec![Block::List(self.circumstances.clone())]);

        page.add_heading(2, "Events");
        let lines: Vec<Line> = self.figure_lines();
        if !lines.is_empty() {
            page.add_figure(times(&self.names, &lines)?);
        }
        page.add_table("peers-events", self.events_sheet());
        page.add_text(&format!(
            "Median over events until 50 and 100 % of the nodes knew, with its 95 % bootstrap interval. An event that \
             did not reach everybody within the plan's limit counts as later than all others. Ratio: {b}'s median by \
             {a}'s, its interval from drawing the events of both again."
        ));

        page.add_heading(2, "Joining, crashes, false alarms");
        page.add_table("peers-membership", self.membership_sheet());
        page.add_text(
            "Median over the crashes of a run until the first and until all of the others declared the crashed one \
             dead, with its 95 % bootstrap interval; a crash that some node never detected counts as later than all \
             others.",
        );

        page.add_heading(2, "What they cost");
        page.add_table("peers-cost", self.costs_sheet());
        page.add_text(
            "Bytes are those of UDP payload, and for a peer's streams the bytes beyond 28 bytes of headers per packet. \
             All traffic of the run, events included. Memory is the median over the nodes of what is resident at the \
             end.",
        );

        Ok(page)
    }

    /// Returns the lines of the figure that plots the time until all nodes know against the cluster size. There is one
    /// line for each agent, plan and setting that has at least two points.
    fn figure_lines(&self) -> Vec<Line> {
        let mut lines: Vec<Line> = Vec::new();
        for row in &self.rows {
            for (side, measured) in row.sides.iter().enumerate() {
                let plottable = measured.as_ref().filter(|side| {
                    side.metrics.times.events.len() >= FIGURE_EVENTS_MIN && side.metrics.detection.crashes.is_empty()
                });
                let Some(summary) = plottable.and_then(|measured| measured.time_summary(T100_INDEX)) else {
                    continue;
                };

                let is_same_line =
                    |line: &Line| line.side == side && line.setting == row.setting && line.plan == row.plan;
                let index = lines.iter().position(is_same_line).unwrap_or_else(|| {
                    lines.push(Line {
                        side,
                        plan: row.plan.clone(),
                        setting: row.setting.clone(),
                        points: Vec::new(),
                    });
                    lines.len() - 1
                });
                lines[index].points.push((row.size, *summary));
            }
        }

        lines.retain(|line| line.points.len() > 1);
        lines
    }

    /// Builds a table of `rows`. The first columns give the plan, size and setting, and each of `pairs` adds one column
    /// per agent.
    fn build_columns<'a>(&self, rows: Vec<&'a PairedRun>, pairs: &[ColumnPair<'_>]) -> SheetBuilder<&'a PairedRun> {
        let mut columns = SheetBuilder::new(rows)
            .add("plan", "plan", |row| Cell::text(&row.plan))
            .add("N", "size", |row| Cell::integer(row.size as usize))
            .add("setting", "setting", |row| Cell::text(&row.setting));
        for pair in pairs {
            columns = self.add_column_pair(columns, pair);
        }
        columns
    }

    /// Adds one column per agent to `columns`.
    fn add_column_pair<'a>(
        &self,
        mut columns: SheetBuilder<&'a PairedRun>,
        (heading, names, cell): &ColumnPair<'_>,
    ) -> SheetBuilder<&'a PairedRun> {
        for (side, prefix) in ["ours", "theirs"].into_iter().enumerate() {
            let names: Vec<String> = names.split(' ').map(|name| format!("{prefix}_{name}")).collect();
            columns = columns.add(&format!("{heading}, {}", self.names[side]), &names.join(" "), |row| {
                Cell::maybe(row.sides[side].as_ref(), |side| cell(row, side))
            });
        }
        columns
    }

    /// Builds the table of the events' times, for the runs that have events.
    fn events_sheet(&self) -> Sheet {
        let rows = self
            .rows
            .iter()
            .filter(|row| row.sides.iter().flatten().any(|side| !side.metrics.curves.is_empty()));
        let time = |side: &AgentResults, share: usize| {
            Cell::maybe(
                side.time_summary(share),
                |Summary { median, interval: range, .. }| {
                    Cell::new(
                        format!("{} {}", ms(*median), interval(*range)),
                        &[*median, range.low, range.high],
                    )
                },
            )
        };

        let pairs: [ColumnPair<'_>; 3] = [
            ("complete", "complete events", &|_, side| side.complete_cell()),
            ("t50 ms", "t50_ms t50_low_ms t50_high_ms", &|_, side| {
                time(side, T50_INDEX)
            }),
            ("t100 ms", "t100_ms t100_low_ms t100_high_ms", &|_, side| {
                time(side, T100_INDEX)
            }),
        ];

        let columns = self.build_columns(rows.collect(), &pairs);
        columns
            .add("ratio of t100", RATIO_COLUMNS, |row| {
                self.ratio_cell(row, "t100", |side| side.metrics.times.column(T100_INDEX))
            })
            .sheet
    }

    /// Returns a cell with the ratio of the second agent's median to the first agent's, and its bootstrap interval.
    /// `select` selects the values, and `quantity` names them in the seed of the bootstrap.
    fn ratio_cell(&self, row: &PairedRun, quantity: &str, select: fn(&AgentResults) -> Vec<f64>) -> Cell {
        let [ours, theirs] = [0, 1].map(|side| row.sides[side].as_ref().map_or_default(select));
        let Some((our_median, their_median)) = median(&ours)
            .zip(median(&theirs))
            .filter(|(our_median, _)| our_median.is_finite())
        else {
            return Cell::none();
        };
        if their_median.is_infinite() {
            return Cell::new("∞".to_owned(), &[their_median]);
        }

        let mut rng = rng(
            self.seed,
            &format!("analysis/peers/{quantity}/{}/{}/{}", row.plan, row.size, row.setting),
        );
        let replicates = 2_000;
        let mut their_replicates = bootstrap_medians(&theirs, replicates, &mut rng);
        // The replicates come back sorted. One side's are shuffled, because two sorted lists would not form independent
        // pairs.
        for index in (1..their_replicates.len()).rev() {
            their_replicates.swap(index, crate::stats::below(&mut rng, index + 1));
        }

        let our_replicates = bootstrap_medians(&ours, replicates, &mut rng);
        let mut ratios: Vec<f64> = their_replicates
            .iter()
            .zip(&our_replicates)
            .map(|(theirs, ours)| theirs / ours)
            .collect();
        ratios.sort_unstable_by(f64::total_cmp);

        Cell::maybe(percentile_interval(&ratios), |range| {
            Cell::new(
                format!("{} {}", significant(their_median / our_median), interval(range)),
                &[their_median / our_median, range.low, range.high],
            )
        })
    }

    /// Builds the table of the time to join, the detection of crashes, and false declarations of death.
    fn membership_sheet(&self) -> Sheet {
        let crash_cell = |row: &PairedRun, quantity: &str, times: &[f64]| {
            let label = format!("analysis/peers/{quantity}/{}/{}/{}", row.plan, row.size, row.setting);
            Cell::maybe(summarise(times, self.seed, &label).as_ref(), seconds_cell)
        };

        let pairs: [ColumnPair<'_>; 4] = [
            ("joined in, s", "joined_s new_nodes", &|_, side| side.joined_cell()),
            ("crashes", "crashes", &|_, side| side.crashes_cell()),
            (
                "crash known to the first, s",
                "first_s first_low_s first_high_s first_never",
                &|row, side| crash_cell(row, "first", &side.first_detection_ms()),
            ),
            (
                "crash known to all, s",
                "all_s all_low_s all_high_s all_never",
                &|row, side| crash_cell(row, "last", &side.last_detection_ms()),
            ),
        ];

        let columns =
            self.build_columns(self.rows.iter().collect(), &pairs)
                .add("ratio of the last", RATIO_COLUMNS, |row| {
                    self.ratio_cell(row, "crash", AgentResults::last_detection_ms)
                });
        let deaths = |_: &PairedRun, side: &AgentResults| Cell::integer(side.metrics.detection.false_deaths_awake());
        self.add_column_pair(columns, &("living declared dead", "false_deaths", &deaths))
            .sheet
    }

    /// Builds the table of traffic, processor time and memory.
    fn costs_sheet(&self) -> Sheet {
        let bytes_cell = |value: Option<f64>| Cell::maybe(value, |value| Cell::new(bytes(value), &[value]));
        let pairs: [ColumnPair<'_>; 4] = [
            ("bytes per node and s", "bytes_per_s", &|_, side| {
                bytes_cell(side.metrics.traffic.map(|traffic| traffic.bytes_per_second))
            }),
            ("datagrams per node and s", "datagrams_per_s", &|_, side| {
                Cell::optional(side.metrics.traffic.map(|traffic| traffic.datagrams_per_second))
            }),
            ("processor, share of one", "processor_percent", &|_, side| {
                let percent = side
                    .metrics
                    .traffic
                    .and_then(|traffic| traffic.cpu_share)
                    .map(|share| share * 100.0);
                Cell::maybe(percent, |percent| {
                    Cell::new(format!("{} %", significant(percent)), &[percent])
                })
            }),
            ("memory", "memory_bytes", &|_, side| {
                bytes_cell(side.metrics.traffic.and_then(|traffic| traffic.resident_median))
            }),
        ];

        self.build_columns(self.rows.iter().collect(), &pairs).sheet
    }
}

impl AgentResults {
    fn from_run(experiment: &Experiment, run: &Run) -> Self {
        let joined = run
            .converged
            .last()
            .map(|convergence| (convergence.took_ns as f64 / 1e6, convergence.joined));
        Self {
            begun: run.begun,
            joining: joined,
            metrics: RunMetrics::of(experiment, run),
        }
    }

    /// Returns the summary of the time to inform a share of the nodes. `share` is 0, 1, 2 or 3 for 50, 90, 99 or 100 %.
    fn time_summary(&self, share: usize) -> Option<&Summary> {
        self.metrics.times.summary.get(share)
    }

    /// Returns a cell that says how many of the events reached all nodes that they had to reach.
    fn complete_cell(&self) -> Cell {
        let reached_all = |curve: &&Curve| curve.reached_ms.len() == curve.expected;
        let curves = &self.metrics.curves;
        Cell::part_of(curves.iter().filter(reached_all).count(), curves.len())
    }

    /// Returns a cell with the seconds that joining took and the number of new nodes. It says "never" if the cluster
    /// did not converge, and has no value unless several nodes joined.
    fn joined_cell(&self) -> Cell {
        if !self.begun {
            return Cell::new("never".to_owned(), &[f64::INFINITY]);
        }
        Cell::maybe(
            self.joining.filter(|(_, new_nodes)| *new_nodes > 1),
            |(took_ms, new_nodes)| {
                Cell::new(
                    format!("{} ({new_nodes})", significant(took_ms / 1e3)),
                    &[took_ms / 1e3, new_nodes.into()],
                )
            },
        )
    }

    fn crashes_cell(&self) -> Cell {
        let crashes = self.metrics.detection.crashes.len();
        if crashes == 0 {
            Cell::integer(0).shown_as(NONE)
        } else {
            Cell::integer(crashes)
        }
    }

    /// Returns the time until the first node detected each crash, in milliseconds. It is infinite if no node did.
    fn first_detection_ms(&self) -> Vec<f64> {
        self.metrics
            .detection
            .crashes
            .iter()
            .map(|crash| crash.first_ms.unwrap_or(f64::INFINITY))
            .collect()
    }

    /// Returns the time until all surviving nodes had detected each crash, in milliseconds. It is infinite if some node
    /// never did.
    fn last_detection_ms(&self) -> Vec<f64> {
        let known = |crash: &Departure| crash.last_ms.filter(|_| crash.declared_dead >= crash.survivors);
        self.metrics
            .detection
            .crashes
            .iter()
            .map(|crash| known(crash).unwrap_or(f64::INFINITY))
            .collect()
    }
}

/// Returns a cell that shows the median and interval of `summary` in seconds. The summary itself is in milliseconds.
fn seconds_cell(summary: &Summary) -> Cell {
    let range = Interval {
        low: summary.interval.low / 1e3,
        high: summary.interval.high / 1e3,
    };
    // `censored` counts the infinite times, which stand for something that never happened.
    let never = if summary.censored > 0 {
        format!(" ({} never)", summary.censored)
    } else {
        String::new()
    };
    let shown = format!("{} {}{never}", significant(summary.median / 1e3), interval(range));
    Cell::new(
        shown,
        &[summary.median / 1e3, range.low, range.high, summary.censored as f64],
    )
}
