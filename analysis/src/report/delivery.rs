//! Builds the report's section "Exactly once", which checks that every event was delivered exactly once to every node
//! that had to receive it. It also shows how nodes caught up after a sleep.

pub(super) mod reliability;

use gossip_plan::Action;

use crate::load::Run;
use crate::metrics::delivery::MISSES_SHOWN;
use crate::report::document::Block;
use crate::report::labels::run_label;
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, SheetBuilder};
use crate::study::Study;

/// Adds the section to the report.
pub(super) fn add_section(study: &Study, page: &mut ReportPage) {
    page.add_heading(2, "Exactly once");
    page.add_text(
        "A delivery is due to every node that was in the cluster while the event spread, whether it was reached or \
         not. Sleepers are counted apart: they have until the end of the log. A duplicate is a second delivery within \
         one life of a node's process.",
    );

    if study.experiment.has_pauses() {
        page.add_text(
            "A paused node is not awake, and counts among the sleepers. Its datagrams wait while its queue has room.",
        );
    }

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
        for (event, node) in metrics.delivery.missing.iter().take(MISSES_SHOWN - misses.len()) {
            misses.push(format!(
                "Run {}, event {event}: {node} never received it.",
                run_label(study, run)
            ));
        }
    }
    if !misses.is_empty() {
        let missed: u64 = study.metrics.iter().map(|metrics| metrics.delivery.missed()).sum();
        if missed > misses.len() as u64 {
            page.add_text(&format!("The first {} of {missed} missed deliveries:", misses.len()));
        } else {
            page.add_text("Missed deliveries:");
        }
        page.blocks.push(Block::List(misses));
    }

    add_sleepers(study, page);
}

/// Adds a table with a row for each sleep or pause of a node: the events that it missed, and how it caught up.
fn add_sleepers(study: &Study, page: &mut ReportPage) {
    let rows_of = |run: usize| {
        let kinds = nap_kinds(&study.experiment.runs[run]);
        study.metrics[run].delivery.sleepers.iter().zip(kinds).collect()
    };

    let unawake = study.experiment.unawake_word();
    let [node_heading, duration_heading, subject] = if study.experiment.has_pauses() {
        ["node", "lasted ms", "sleep or pause"]
    } else {
        ["sleeper", "slept ms", "sleep"]
    };

    let mut columns = SheetBuilder::for_runs(study, &rows_of)
        .add(node_heading, "node", |(sleeper, _)| Cell::text(&sleeper.name))
        .add("asked ms", "asked_ms", |(sleeper, _)| Cell::number(sleeper.asked_ms))
        .add(duration_heading, "slept_ms", |(sleeper, _)| {
            Cell::optional(sleeper.slept_ms)
        })
        .add(&format!("missed {unawake}"), "events_missed", |(sleeper, _)| {
            Cell::integer(sleeper.missed)
        })
        .add("caught up", "events_caught_up", |(sleeper, _)| {
            Cell::integer(sleeper.caught_up)
        })
        .add("all after ms", "caught_up_after_ms", |(sleeper, _)| {
            Cell::optional(sleeper.catch_up_ms)
        })
        .add(&format!("learnt {unawake}"), "events_learnt_asleep", |(sleeper, _)| {
            Cell::integer(sleeper.learnt_asleep)
        });
    if study.experiment.has_pauses() {
        columns = columns.add("fault", "fault", |(_, kind)| Cell::text(kind));
    }

    let text = format!(
        "Each {subject}: the events that the node had missed when it woke up, how many of them it received later, and \
         how long that took."
    );
    page.add_explained_table("Late learners", &text, "sleepers", columns.sheet);
}

/// Returns "sleep" or "pause" for each period of [`Run::naps`], in the same order.
fn nap_kinds(run: &Run) -> Vec<&'static str> {
    run.applied
        .iter()
        .filter(|applied| {
            applied.active && matches!(run.action(applied.fault), Some(Action::Sleep(_) | Action::Pause(_)))
        })
        .map(|applied| if run.is_pause(applied.fault) { "pause" } else { "sleep" })
        .collect()
}
