//! Builds the report's section "Exactly once", which checks that every event was delivered exactly once to every node
//! that had to receive it. It also shows how *sleepers* caught up: nodes that a fault kept from sending and receiving
//! for a while.
//!
//! The *master* is the program that conducts the experiment. An event is *unsettled* if the master stopped waiting for
//! it before all nodes were informed.

use crate::report::document::Block;
use crate::report::labels::run_label;
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, SheetBuilder};
use crate::study::Study;

/// Adds the section to the report.
pub(super) fn add_section(study: &Study, page: &mut ReportPage) {
    page.add_heading(2, "Exactly once");
    page.add_text(
        "A delivery is due to every node that was in the cluster from an event's start until the master stopped \
         waiting for it, at most until its limit; nodes that crashed or left in between are not waited for. Sleepers \
         are counted apart: they have until the end of the log. A duplicate is a second delivery within one life of \
         a node's process.",
    );

    // Each column has a heading for the page, and a name for the table's CSV file.
    let sheet = SheetBuilder::for_runs(study, &|run| vec![&study.metrics[run].delivery])
        .add("events", "events", |delivery| Cell::integer(delivery.events))
        .add("due", "due", |delivery| Cell::count(delivery.expected_awake))
        .add("delivered", "delivered", |delivery| {
            Cell::count(delivery.delivered_awake)
        })
        .add("missed", "missed", |delivery| Cell::count(delivery.missed()))
        .add("due to sleepers", "due_to_sleepers", |delivery| {
            Cell::count(delivery.expected_asleep)
        })
        .add("delivered to sleepers", "delivered_to_sleepers", |delivery| {
            Cell::count(delivery.delivered_asleep)
        })
        .add("duplicates", "duplicates", |delivery| Cell::count(delivery.duplicates))
        .add("after the wait", "late", |delivery| Cell::count(delivery.late))
        .add("to nodes that joined later", "to_later_nodes", |delivery| {
            Cell::count(delivery.joined_later)
        })
        .add("events given up", "events_given_up", |delivery| {
            Cell::integer(delivery.unsettled.len())
        })
        .sheet;
    page.add_table("deliveries", sheet);

    let mut misses = Vec::new();
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        for (event, node) in &metrics.delivery.missing {
            misses.push(format!(
                "Run {}, event {event}: {node} never received it.",
                run_label(study, run)
            ));
        }
    }
    if !misses.is_empty() {
        page.add_text("Missed deliveries:");
        page.blocks.push(Block::List(misses));
    }

    add_sleepers(study, page);
}

/// Adds a table with a row for each sleep of a node: the events that it missed, and how it caught up with them.
fn add_sleepers(study: &Study, page: &mut ReportPage) {
    let sheet = SheetBuilder::for_runs(study, &|run| study.metrics[run].delivery.sleepers.iter().collect())
        .add("sleeper", "node", |sleeper| Cell::text(&sleeper.name))
        .add("asked ms", "asked_ms", |sleeper| Cell::number(sleeper.asked_ms))
        .add("slept ms", "slept_ms", |sleeper| Cell::optional(sleeper.slept_ms))
        .add("missed asleep", "events_missed", |sleeper| {
            Cell::integer(sleeper.missed)
        })
        .add("caught up", "events_caught_up", |sleeper| {
            Cell::integer(sleeper.caught_up)
        })
        .add("all after ms", "caught_up_after_ms", |sleeper| {
            Cell::optional(sleeper.catch_up_ms)
        })
        .add("learnt asleep", "events_learnt_asleep", |sleeper| {
            Cell::integer(sleeper.learnt_asleep)
        })
        .sheet;

    let text = "Each sleep: the events that the node had missed when it woke up, how many of them it received later, \
                and how long that took.";
    page.add_explained_table("Late learners", text, "sleepers", sheet);
}
