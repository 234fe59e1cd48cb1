//! Builds the report's section on the cost per node: datagrams, bytes, processor time and memory. If the nodes ran
//! another program than Hearsay, the section also counts that program's messages.

use event_log::plan::Backend;

use crate::load::Extras;
use crate::metrics::counters::Messages;
use crate::metrics::traffic::Idle;
use crate::report::format::bytes;
use crate::report::page::Page;
use crate::report::sheet::{Cell, Columns};
use crate::study::Study;

/// Adds the section to the report.
pub(super) fn cost(study: &Study, extras: &Extras, page: &mut Page) {
    page.heading(2, "Cost per node");

    let experiment = &study.experiment;
    let of = |run: usize| {
        Some((
            study.metrics[run].traffic?,
            Idle::of(experiment, extras, &experiment.runs[run]),
        ))
    };
    let memory = |value: Option<f64>| Cell::maybe(value, |value| Cell::new(bytes(value), &[value]));
    let sheet = Columns::of_runs(study, &|run| of(run).into_iter().collect())
        .add("nodes", "nodes", |it| Cell::whole(it.0.nodes))
        .add("over s", "duration_s", |it| Cell::number(it.0.seconds))
        .add("datagrams/s", "datagrams_per_s", |it| {
            Cell::number(it.0.datagrams_per_second)
        })
        .add("busiest node/s", "busiest_datagrams_per_s", |it| {
            Cell::number(it.0.datagrams_per_second_max)
        })
        .add("bytes/s", "bytes_per_s", |it| Cell::number(it.0.bytes_per_second))
        .add("bytes/datagram", "bytes_per_datagram", |it| {
            Cell::number(it.0.bytes_per_datagram)
        })
        .add("processor %", "processor_percent", |it| {
            Cell::optional(it.0.cpu_share.map(|share| share * 100.0))
        })
        .add("memory, median", "memory_median_bytes", |it| {
            memory(it.0.resident_median)
        })
        .add("memory, most", "memory_most_bytes", |it| memory(it.0.resident_max))
        .add("receive buffer overflows", "receive_buffer_overflows", |it| {
            Cell::count(it.0.overflows)
        })
        .add("idle datagrams/s", "idle_datagrams_per_s", |it| {
            Cell::optional(it.1.map(|idle| idle.datagrams_per_second))
        })
        .add("idle bytes/s", "idle_bytes_per_s", |it| {
            Cell::optional(it.1.map(|idle| idle.bytes_per_second))
        })
        .sheet;

    if sheet.values.is_empty() {
        return page.text("The log holds no traffic counts.");
    }

    page.text(
        "Sent datagrams and their UDP payload, processor time (user and system) and resident memory of a node's \
         process, between the first and the last count of a run; means over the nodes unless said otherwise. A \
         datagram that a fault drops at its sender is not counted. Idle traffic is that of the same cluster just \
         before the run, without events and faults; a dash means that the log has no idle time.",
    );
    if experiment.manifest.backend == Backend::Sim {
        page.text(
            "A simulated node has no process of its own, so that its processor time and its memory are not known; \
             nor is there a kernel: datagrams and bytes are what it gave to the simulated network.",
        );
    }
    page.table("cost", sheet);

    let sheet = Columns::of_runs(study, &|run| {
        Messages::of(experiment, extras, &experiment.runs[run])
            .into_iter()
            .collect()
    })
    .add("sent", "messages_sent", |it| Cell::count(it.sent))
    .add("received", "messages_received", |it| Cell::count(it.received))
    .add("messages per event", "messages_per_event", |it| {
        Cell::optional(it.per_event)
    })
    .add("reads", "reads", |it| Cell::count(it.reads))
    .add_if_any("ms per read", "read_ms", |it| Cell::maybe(it.read_ms, Cell::number))
    .sheet;
    let text = "Messages between the nodes of a program from the first event on, all nodes together. Reads are the \
                adapter's own requests, which do not use the network. Their mean time shows how long a program \
                needed to react.";
    page.explained("Messages of programs", text, "messages", sheet);
}
