//! Writes the report of `gossip-analysis laws`, which shows how the number of gossip rounds grows with the number of
//! nodes N. Each `Study` holds the runs and fitted laws of one strategy at one probability of loss. Its fields
//! `half`, `all` and `end` describe the rounds until half of the nodes know, until all know, and between the two. A
//! `Cell` holds the runs of one size. `KNOWN` is the largest N that a law is fitted to before it predicts larger sizes.

use std::path::{Path, PathBuf};

use super::figures::{Cost, Price, end_phase, growth, trade_off};
use super::fits::{Form, Window};
use super::runs::{Cell, Quantity, Run};
use super::study::{Growth, KNOWN, Study, Verdict};
use crate::plot::PlotError;
use crate::report::comparison::p_value;
use crate::report::format::{NONE, or_none};
use crate::report::{Block, Report, ReportError, Table, write_pages};
use crate::stats::{Interval, mean_sd};

/// Number of nodes at which the costs of the strategies are compared.
const COST_COMPARISON_NODES: f64 = 1e6;

/// Writes `laws.html`, `laws.md` and the plots into `folder`. Returns the path of the HTML page.
///
/// # Errors
/// [`ReportError`].
pub fn write(studies: &[Study], folder: &Path) -> Result<PathBuf, ReportError> {
    write_pages(&report(studies)?, folder, "laws")
}

/// Builds the report.
///
/// # Errors
/// [`PlotError`].
pub fn report(studies: &[Study]) -> Result<Report, PlotError> {
    let mut blocks = vec![Block::Text(
        "Rounds until a rumor that one node started has reached the nodes, by strategy and N. Synchronous rounds on the complete graph; what real \
         clusters do is in the other reports."
            .to_owned(),
    )];

    blocks.push(Block::Heading(2, "Growth by strategy".to_owned()));
    blocks.push(Block::Table(verdicts_table(studies)));
    blocks.push(Block::Text(format!(
        "Slope ratio: the slope in log₂ N over 10¹⁴ to 10¹⁸ as a share of that over 10² to 10⁵; 1 for log N, 0 for bounded growth. b and \
         c: a + b·log₂ N + c·log₂ log₂ N over all sizes, with 95 % intervals (bootstrap of the runs within each size), and b over the last \
         window. Predicts: the law of one term that, fitted on N ≤ {KNOWN:e}, misses the larger sizes least, and by how much."
    )));

    let mut shown: Vec<&Study> = studies.iter().filter(|study| study.all.points.len() > 2).collect();
    // This order puts the loss-free strategies that grow more slowly than log N into the first figure, beside the
    // strategies that they beat. The slope ratio compares the growth at the largest sizes with that at the smallest.
    shown.sort_by_key(|study| {
        (
            study.series.loss > 0.0,
            study.all.verdict() != Verdict::BelowLog,
            study.all.slope_ratio.is_none(),
        )
    });

    for axis in [Form::LogLog, Form::Log] {
        for (part, chunk) in shown.chunks(FIGURE_LINES_MAX).enumerate() {
            let mut figure = growth(chunk, axis)?;
            if part > 0 {
                figure.name = format!("{}-{}", figure.name, part + 1);
            }
            blocks.push(Block::Figure(figure));
        }
    }

    blocks.push(Block::Heading(2, "The end phase by itself".to_owned()));
    // This section shows push-pull at every loss, and its two halves, push and pull.
    let end_phase_studies: Vec<&Study> = shown
        .iter()
        .copied()
        .filter(|study| study.end.points.len() > 2 && END_PHASE_STRATEGIES.contains(&study.series.strategy.as_str()))
        .collect();
    if !end_phase_studies.is_empty() {
        blocks.push(Block::Figure(end_phase(
            &end_phase_studies[..end_phase_studies.len().min(FIGURE_LINES_MAX)],
        )?));
        blocks.push(Block::Table(phases_table(&end_phase_studies)));
    }

    blocks.push(Block::Heading(2, "Laws of one term".to_owned()));
    blocks.push(Block::Table(aic_table(studies)));
    blocks.push(Block::Text(
        "How much worse than the best of the five each law is by Akaike's criterion (0: the best). A heavy tail is in Θ(log log N) by its \
         theorem, and yet √log N lies closer to these sizes: none of the five is its exact law, and a criterion only ranks the wrong ones. \
         That is why the slope ratio decides."
            .to_owned(),
    ));

    for study in studies.iter().filter(|study| study.all.windows.len() > 1) {
        blocks.push(Block::Heading(3, format!("{}: windows", study.series.title())));
        blocks.push(Block::Table(windows_table(&study.all)));
    }

    add_cost_section(studies, &mut blocks)?;

    blocks.push(Block::Heading(2, "Rounds".to_owned()));
    for quantity in [Quantity::Half, Quantity::Ninety, Quantity::NinetyNine, Quantity::All] {
        blocks.push(Block::Heading(3, format!("Rounds {}", quantity.name())));
        blocks.push(Block::Table(rounds_table(studies, quantity)));
    }

    Ok(Report { title: "How rounds grow with N".to_owned(), blocks })
}

/// Adds the section that compares the strategies' costs: the calls of the busiest node, and the copies per node.
fn add_cost_section(studies: &[Study], blocks: &mut Vec<Block>) -> Result<(), PlotError> {
    let all_costs: Vec<Cost> = studies.iter().filter_map(mean_cost).collect();
    if !all_costs.is_empty() {
        blocks.push(Block::Heading(2, "What it costs".to_owned()));
        // Only the table includes the runs with loss, because the figures would have too many names.
        let lossless = studies.iter().filter(|study| study.series.loss == 0.0);
        let lossless_costs: Vec<Cost> = lossless.filter_map(mean_cost).collect();
        blocks.push(Block::Figure(trade_off(
            &lossless_costs,
            COST_COMPARISON_NODES,
            Price::Load,
        )?));
        blocks.push(Block::Figure(trade_off(
            &lossless_costs,
            COST_COMPARISON_NODES,
            Price::Copies,
        )?));
        blocks.push(Block::Table(costs_table(&all_costs)));
    }
    Ok(())
}

/// The strategies whose end phase (the rounds from half of the nodes to all) is shown.
const END_PHASE_STRATEGIES: [&str; 3] = ["push-pull, k=1", "pull, k=1", "push, k=1"];

/// The maximum number of lines in a figure, which is the number of colours in the palette.
const FIGURE_LINES_MAX: usize = 8;

/// Builds the table with the verdict on each strategy's growth, and the figures behind it.
fn verdicts_table(studies: &[Study]) -> Table {
    let mut table = Table::new(&[
        "strategy",
        "verdict",
        "N",
        "slope ratio",
        "b",
        "c",
        "b, last window",
        "predicts",
        "log taken for log log",
        "the other way round",
    ]);

    for study in studies {
        let to_all = &study.all;
        let first = to_all.points.first();
        let last = to_all.points.last();
        let percent = |share: f64| {
            if share == 0.0 {
                "< 0.1 %".to_owned()
            } else {
                format!("{:.1} %", share * 100.0)
            }
        };
        table.row(vec![
            study.series.title(),
            to_all.verdict().words().to_owned(),
            or_none(first.zip(last), |(first, last)| {
                format!("{:e} to {:e}", first.nodes, last.nodes)
            }),
            or_none(to_all.slope_ratio, |ratio| format_rounded(ratio, 2)),
            or_none(to_all.windows.first(), |window| format_estimate(window.b)),
            or_none(to_all.windows.first(), |window| format_estimate(window.c)),
            or_none(to_all.last_window(), |window| format_estimate(window.b)),
            // This is the law that best predicts the larger sizes.
            or_none(to_all.predicts(), |(form, error)| {
                format!("{} (misses by {error:.2})", form.name())
            }),
            or_none(to_all.mistaken, |(log_taken_for_loglog, _)| {
                percent(log_taken_for_loglog)
            }),
            or_none(to_all.mistaken, |(_, loglog_taken_for_log)| {
                percent(loglog_taken_for_log)
            }),
        ]);
    }

    table
}

/// Formats a coefficient with its interval.
fn format_estimate((value, Interval { low, high }): (f64, Interval)) -> String {
    format!(
        "{} [{}, {}]",
        format_rounded(value, 3),
        format_rounded(low, 3),
        format_rounded(high, 3)
    )
}

/// Rounds to `decimals` places. A value that rounds to zero has no sign.
fn format_rounded(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    if text.bytes().all(|byte| b"-0.".contains(&byte)) {
        text.replace('-', "")
    } else {
        text.replace('-', "−")
    }
}

/// Builds the table of how much worse than the best law each law fits, by Akaike's information criterion.
fn aic_table(studies: &[Study]) -> Table {
    let headers: Vec<&str> = std::iter::once("strategy").chain(Form::ALL.map(Form::name)).collect();
    let mut table = Table::new(&headers);
    for study in studies.iter().filter(|study| study.all.points.len() > 2) {
        let cells = Form::ALL.map(|form| or_none(study.all.delta_aic(form), |delta| format!("{delta:.1}")));
        table.row(std::iter::once(study.series.title()).chain(cells).collect());
    }
    table
}

/// Builds the table of the two-term fits over windows, the ranges of sizes that begin at ever larger N.
fn windows_table(growth: &Growth) -> Table {
    let mut table = Table::new(&[
        "from N",
        "b (log₂ N)",
        "c (log₂ log₂ N)",
        "p, no log N",
        "p, no log log N",
    ]);
    let row = |window: &Window| {
        vec![
            format!("{:e}", window.from),
            format_estimate(window.b),
            format_estimate(window.c),
            p_value(window.p_no_log),
            p_value(window.p_no_loglog),
        ]
    };

    // Every second window is enough for the table.
    for window in growth.windows.iter().step_by(2) {
        table.row(row(window));
    }
    table
}

/// Builds the table that gives the best law separately for the rounds to half of the nodes, and from half to all.
fn phases_table(studies: &[&Study]) -> Table {
    let mut table = Table::new(&[
        "strategy",
        "to 50 %: best law",
        "slope in log₂ N",
        "50 % to all: best law",
        "ΔAIC of log N",
    ]);

    for study in studies {
        let slope = study
            .half
            .fits
            .iter()
            .find(|(form, _)| *form == Form::Log)
            .map(|(_, fit)| fit.coefficients[1]);
        table.row(vec![
            study.series.title(),
            or_none(study.half.preferred(), |form| form.name().to_owned()),
            or_none(slope, |slope| format!("{slope:.3}")),
            or_none(study.end.preferred(), |form| form.name().to_owned()),
            or_none(study.end.delta_aic(Form::Log), |delta| format!("{delta:.1}")),
        ]);
    }

    table
}

/// Returns a strategy's mean rounds and costs at `COST_COMPARISON_NODES` nodes. Returns `None` if it has no runs of
/// that size, or if a run never informed all nodes.
fn mean_cost(study: &Study) -> Option<Cost> {
    let cell: &Cell = study
        .series
        .cells
        .iter()
        .find(|cell| cell.nodes == COST_COMPARISON_NODES)?;
    let mean = |field: fn(&Run) -> f64| cell.runs.iter().map(field).sum::<f64>() / cell.runs.len() as f64;
    let rounds = mean(|run| run.all);
    let cost = Cost {
        name: study.series.title(),
        rounds,
        // `out_max` is the greatest number of calls that one node made in one round.
        load: mean(|run| run.out_max),
        copies: mean(|run| run.copies),
    };
    rounds.is_finite().then_some(cost)
}

/// Builds the table of each strategy's rounds and costs.
fn costs_table(costs: &[Cost]) -> Table {
    let mut table = Table::new(&["strategy", "rounds", "calls of the busiest node", "copies per node"]);
    for cost in costs {
        table.row(vec![
            cost.name.clone(),
            format!("{:.1}", cost.rounds),
            format!("{:.0}", cost.load),
            format!("{:.1}", cost.copies),
        ]);
    }
    table
}

/// Builds the table of the mean of `quantity` and its standard error, with a row per strategy and a column per size.
fn rounds_table(studies: &[Study], quantity: Quantity) -> Table {
    let mut sizes: Vec<f64> = studies
        .iter()
        .flat_map(|study| study.series.cells.iter().map(|cell| cell.nodes))
        .collect();
    sizes.sort_unstable_by(f64::total_cmp);
    sizes.dedup();

    let headers: Vec<String> = std::iter::once("strategy".to_owned())
        .chain(sizes.iter().map(|size| format!("{size:e}")))
        .collect();
    let mut table = Table::new(&headers.iter().map(String::as_str).collect::<Vec<_>>());

    for study in studies {
        let cell_text = |&size: &f64| {
            let cell = study.series.cells.iter().find(|cell| cell.nodes == size)?;
            let rounds: Vec<f64> = cell.runs.iter().map(|run| quantity.of(run)).collect();
            let (mean, sd) = mean_sd(&rounds)?;
            let error = sd / (rounds.len() as f64).sqrt();
            Some(if mean.is_finite() {
                format!("{mean:.2} ± {error:.2}")
            } else {
                "never in some".to_owned()
            })
        };
        let cells = sizes
            .iter()
            .map(|size| cell_text(size).unwrap_or_else(|| NONE.to_owned()));
        table.row(std::iter::once(study.series.title()).chain(cells).collect());
    }

    table
}
