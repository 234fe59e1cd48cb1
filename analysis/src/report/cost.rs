//! The section on the cost per node.

use event_log::plan::Backend;

use crate::load::Extras;
use crate::metrics::traffic::Idle;
use crate::report::format::{bytes, count, or_none, significant};
use crate::report::sections::run_label;
use crate::report::{Block, Table};
use crate::study::Study;

/// Adds the section to the report.
pub(super) fn cost(study: &Study, extras: &Extras, blocks: &mut Vec<Block>) {
    blocks.push(Block::Heading(2, "Cost per node".to_owned()));
    let mut table = Table::new(&[
        "run",
        "nodes",
        "over s",
        "datagrams/s",
        "busiest node/s",
        "bytes/s",
        "bytes/datagram",
        "processor %",
        "memory, median",
        "memory, most",
        "receive buffer overflows",
        "idle datagrams/s",
        "idle bytes/s",
    ]);
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        let Some(traffic) = &metrics.traffic else { continue };
        let idle = Idle::of(&study.experiment, extras, run);
        table.row(vec![
            run_label(study, run),
            traffic.nodes.to_string(),
            significant(traffic.seconds),
            significant(traffic.datagrams_per_second),
            significant(traffic.datagrams_per_second_max),
            significant(traffic.bytes_per_second),
            significant(traffic.bytes_per_datagram),
            or_none(traffic.cpu_share, |share| significant(share * 100.0)),
            or_none(traffic.resident_median, bytes),
            or_none(traffic.resident_max, bytes),
            count(traffic.overflows),
            or_none(idle, |idle| significant(idle.datagrams_per_second)),
            or_none(idle, |idle| significant(idle.bytes_per_second)),
        ]);
    }
    if table.rows.is_empty() {
        blocks.push(Block::Text("The log holds no traffic counts.".to_owned()));
    } else {
        blocks.push(Block::Text(
            "Sent datagrams and their UDP payload, processor time (user and system) and resident memory of a node's \
             process, between the first and the last count of a run; means over the nodes unless said otherwise. Idle \
             traffic is that of the same cluster just before the run, without events and faults; a dash means that the \
             log has no idle time."
                .to_owned(),
        ));
        if study.experiment.manifest.backend == Backend::Sim {
            blocks.push(Block::Text(
                "A simulated node has no process of its own, so that its processor time and its memory are not known; \
                 nor is there a kernel: datagrams and bytes are what it gave to the simulated network."
                    .to_owned(),
            ));
        }
        blocks.push(Block::Table(table));
    }
}
