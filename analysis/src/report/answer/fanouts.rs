//! Shows the measured times beside those of larger simulated clusters, which ran the same protocol code with constant
//! fan-outs and with the growing one. `gossip-sim fanouts` simulates these clusters for a result.

use event_log::plan::Backend;

use crate::estimate::Estimate;
use crate::fanouts::{GROWING, SimulatedFanout};
use crate::plot::sweep::{Measurement, SweepAxis, SweepFigure};
use crate::plot::trend::position_or_push;
use crate::plot::{Figure, PlotError};
use crate::report::format::ms;
use crate::report::overview::range_cell;
use crate::report::sheet::{Cell, Sheet, SheetBuilder};
use crate::study::Study;

/// The reason why small clusters cannot show what the growing fan-out gains.
const SAME_UP_TO_64: &str = "Up to 64 nodes the growing fan-out is 2, so it differs from a constant 2 only beyond one \
    machine's containers.";

/// Returns the times at the largest simulated size in words, or `None` if nothing was simulated.
pub(in crate::report) fn summary(simulated: &[SimulatedFanout]) -> Option<String> {
    let largest = simulated.iter().map(|row| row.size).max()?;
    let describe = |row: &SimulatedFanout| {
        let time_ms = row.all_know_ms().value;
        let time = if time_ms.is_finite() {
            format!("{} ms", ms(time_ms))
        } else {
            "longer than the limit".to_owned()
        };

        match row.fanout.as_str() {
            GROWING => format!("{time} with the growing one ({} calls)", row.calls),
            fanout => format!("{time} with the fan-out {fanout}"),
        }
    };
    let times: Vec<String> = simulated
        .iter()
        .filter(|row| row.size == largest)
        .map(describe)
        .collect();

    Some(format!(
        "{SAME_UP_TO_64} The same protocol code was therefore simulated for this report: informing {largest} nodes \
         took {}.",
        times.join(", ")
    ))
}

/// Draws the times of the result's first setting and of the simulated fan-outs against N.
pub(in crate::report) fn figure(
    simulated: &[SimulatedFanout],
    study: &Study,
    backend: Backend,
) -> Result<Figure, PlotError> {
    let mut sizes: Vec<u32> = Vec::new();
    let mut point = |size: u32, Estimate { value, interval }| Measurement {
        value: Some(position_or_push(&mut sizes, size)),
        y: value,
        interval,
    };

    let first_setting = study.groups.iter().filter(|group| group.setting == 0);
    let measured = first_setting.filter_map(|group| Some(point(group.key.size, Estimate::mean_of(&group.clusters)?)));
    let measured_name = match backend {
        Backend::Sim => "this run",
        Backend::Docker => "this run's containers",
        _ => "this run's real nodes",
    };
    let mut lines = vec![(measured_name.to_owned(), measured.collect())];

    for rows in simulated.chunk_by(|a, b| a.fanout == b.fanout) {
        let name = match rows[0].fanout.as_str() {
            GROWING => "simulated, growing".to_owned(),
            fanout => format!("simulated, fan-out {fanout}"),
        };
        lines.push((
            name,
            rows.iter().map(|row| point(row.size, row.all_know_ms())).collect(),
        ));
    }

    let caption = "On this axis log N is a straight line, and log log N levels off. The first simulated line has this \
                   run's fan-out. Bars: 95 % intervals over clusters.";
    let figure = SweepFigure {
        name: "fanouts",
        title: "Constant and growing fan-out",
        quantity: "time until all know (ms)",
        is_percent: false,
        axis: &SweepAxis::of_sizes(&sizes),
        lines: &lines,
        references: &[],
    };
    figure.draw(caption.to_owned())
}

/// Returns the table with a row for each simulated fan-out and size.
pub(in crate::report) fn sheet(simulated: &[SimulatedFanout]) -> Sheet {
    SheetBuilder::new(simulated.iter().collect())
        .add("fan-out", "fanout", |row| Cell::text(&row.fanout))
        .add("N", "size", |row| Cell::integer(row.size as usize))
        .add("calls per round", "calls", |row| Cell::integer(row.calls as usize))
        .add("all know, ms", "all_know_ms", |row| {
            Cell::number(row.all_know_ms().value)
        })
        .add("95 % interval", "low_ms high_ms", |row| {
            Cell::maybe(row.all_know_ms().interval, range_cell)
        })
        .add("clusters", "clusters", |row| Cell::integer(row.clusters.len()))
        .sheet
}

#[cfg(test)]
mod tests {
    use event_log::protocol::Fanout;

    #[test]
    fn the_growing_fanout_is_two_for_the_sizes_that_the_text_names() {
        let calls = [8, 64, 65].map(|size| Fanout::Growing.calls_max(size));
        assert_eq!(calls, [2, 2, 3]);
    }
}
