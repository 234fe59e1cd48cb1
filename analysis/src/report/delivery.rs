//! The section on deliveries: exactly once, and how sleepers caught up.

use crate::report::format::{count, or_none, significant};
use crate::report::sections::run_label;
use crate::report::{Block, Table};
use crate::study::Study;

/// Adds the section to the report.
pub(super) fn deliveries(study: &Study, blocks: &mut Vec<Block>) {
    blocks.push(Block::Heading(2, "Exactly once".to_owned()));
    blocks.push(Block::Text(
        "A delivery is due to every node that was in the cluster from an event's start until the master stopped \
         waiting for it; nodes that crashed or left in between are not waited for. Sleepers are counted apart: they \
         have until the end of the log. A duplicate is a second delivery within one life of a node's process."
            .to_owned(),
    ));
    let mut table = Table::new(&[
        "run",
        "events",
        "due",
        "delivered",
        "missed",
        "due to sleepers",
        "delivered to sleepers",
        "duplicates",
        "after the wait",
        "to nodes that joined later",
        "events given up",
    ]);
    let mut misses = Vec::new();
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        let delivery = &metrics.delivery;
        table.row(vec![
            run_label(study, run),
            delivery.events.to_string(),
            count(delivery.expected_awake),
            count(delivery.delivered_awake),
            count(delivery.missed()),
            count(delivery.expected_asleep),
            count(delivery.delivered_asleep),
            count(delivery.duplicates),
            count(delivery.late),
            count(delivery.joined_later),
            delivery.unsettled.len().to_string(),
        ]);
        for (event, node) in &delivery.missing {
            misses.push(format!("Run {}, event {event}: {node} never received it.", run_label(study, run)));
        }
    }
    blocks.push(Block::Table(table));
    if !misses.is_empty() {
        blocks.push(Block::Text("Missed deliveries:".to_owned()));
        blocks.push(Block::List(misses));
    }
    let sleepers = sleepers(study);
    if !sleepers.rows.is_empty() {
        blocks.push(Block::Heading(3, "Late learners".to_owned()));
        blocks.push(Block::Text(
            "Each sleeper: the events that it had missed when it woke up, how many of them it received later, and how \
             long that took."
                .to_owned(),
        ));
        blocks.push(Block::Table(sleepers));
    }
}

/// Returns the table of sleepers, and how they caught up.
fn sleepers(study: &Study) -> Table {
    let mut table = Table::new(&[
        "run",
        "sleeper",
        "asked ms",
        "slept ms",
        "missed asleep",
        "caught up",
        "all after ms",
        "learnt asleep",
    ]);
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        for sleeper in &metrics.delivery.sleepers {
            table.row(vec![
                run_label(study, run),
                sleeper.name.clone(),
                significant(sleeper.asked_ms),
                or_none(sleeper.slept_ms, significant),
                sleeper.missed.to_string(),
                sleeper.caught_up.to_string(),
                or_none(sleeper.catch_up_ms, significant),
                sleeper.learnt_asleep.to_string(),
            ]);
        }
    }
    table
}
