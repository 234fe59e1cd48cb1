//! Builds the report's section on reliability: the share of the nodes that an event reached, and the share of the
//! events that reached all nodes.

use crate::metrics::quantities::{Observations, Quantity};
use crate::plot::PlotError;
use crate::report::format::{share, share_range};
use crate::report::overview::{add_quantity_figures, group_sheet};
use crate::report::page::ReportPage;
use crate::report::sheet::Cell;
use crate::study::Study;

/// The two measures of reliability.
pub(in crate::report) const QUANTITIES: [Quantity<'static>; 2] = [Quantity::NodesReached, Quantity::CompleteEvents];

const EXPLANATION: &str = "An event is complete if it reached every node that stayed and was awake, within the plan's \
    limit. The intervals take the events as independent: that of complete events is Clopper and Pearson's, and that of \
    nodes reached is Student's, widened for a rare event that dies at once. With 3 clusters or more, each also \
    includes Student's interval over the clusters. With fewer, they do not show how much clusters differ.";

/// Adds the section, unless every event is complete and the plan neither sweeps a key nor cites a reliability.
pub(in crate::report) fn add_section(study: &Study, page: &mut ReportPage) -> Result<(), PlotError> {
    let plan = study.experiment.plan();
    let is_cited = plan
        .published
        .iter()
        .filter_map(Quantity::of_published)
        .any(Quantity::is_share);
    let is_of_interest = study.has_unfinished_events() || plan.swept_key.is_some() || is_cited;
    if !is_of_interest || study.groups.is_empty() {
        return Ok(());
    }

    page.add_heading(2, "Reliability");
    add_quantity_figures(study, &QUANTITIES, page)?;

    let value_cell = |group: &Observations, quantity| {
        Cell::maybe(group.estimate(quantity), |estimate| {
            Cell::new(format!("{} %", share(estimate.value)), &[100.0 * estimate.value])
        })
    };
    let interval_cell = |group: &Observations, quantity| {
        let interval = group.estimate(quantity).and_then(|estimate| estimate.interval);
        Cell::maybe(interval, |interval| {
            Cell::new(share_range(interval), &[100.0 * interval.low, 100.0 * interval.high])
        })
    };

    let sheet = group_sheet(study, |group| group.event_count() > 0)
        .add("nodes reached", "reached_percent", |group| {
            value_cell(group, Quantity::NodesReached)
        })
        .add("95 % interval", "reached_low_percent reached_high_percent", |group| {
            interval_cell(group, Quantity::NodesReached)
        })
        .add("complete events", "complete_percent", |group| {
            value_cell(group, Quantity::CompleteEvents)
        })
        .add("95 % interval", "complete_low_percent complete_high_percent", |group| {
            interval_cell(group, Quantity::CompleteEvents)
        })
        .add("events", "complete events", |group| {
            Cell::part_of(group.complete_event_count(), group.event_count())
        })
        .add("clusters", "clusters", |group| Cell::integer(group.cluster_count()))
        .sheet;

    page.add_explained_table("", EXPLANATION, "reliability", sheet);
    Ok(())
}
