//! The last sections of the report: clock and method, and the manifest.

use event_log::plan::{Plan, Start};

use crate::label;
use crate::load::Experiment;
use crate::report::Block;
use crate::report::format::{NEVER, bytes, count, significant};
use crate::report::page::Page;
use crate::report::sections::run_label;
use crate::report::sheet::{Cell, Columns};
use crate::study::Study;

/// Adds the section on clocks, statistics and joining.
pub(super) fn method(study: &Study, page: &mut Page) {
    let experiment = &study.experiment;
    page.heading(2, "Clock and method");
    let clocks = match experiment.foreign_clocks {
        0 => "all nodes read one clock, the master's".to_owned(),
        nodes => format!(
            "{nodes} nodes read other clocks than the master; their stamps are corrected by the latest offset measured \
             over the control connection"
        ),
    };
    page.text(&format!(
        "T0 is stamped by the node that starts an event, an arrival by the node that receives it, when the datagram \
         has been read and has passed the fault models; nothing is stamped at the master. In this log {clocks}. Clock \
         error bound: two stamps of different nodes are off by at most {} ms against each other{}.",
        significant(experiment.clock_error_ns as f64 / 1e6),
        if experiment.clock_error_ns == 0 { " (one shared clock)" } else { "" }
    ));
    page.text(&format!(
        "The time to a share q is the moment at which node number ⌈q·n⌉ of the n expected nodes is informed, the \
         origin counting as the first at time 0. An event that never got there ranks behind all others (censored): a \
         median is given as long as more than half of the events got there, and is \"{NEVER}\" otherwise; nothing is \
         dropped. Intervals of medians in this appendix are 95 % percentile bootstrap intervals ({} resamples of the \
         events). Fits are weighted by the inverse variance of each median; the laws have two parameters each and the \
         variances are known, so AIC is χ² + 4. Everything random is seeded by the log's seed: the same log gives the \
         same report.",
        crate::metrics::times::REPLICATES
    ));
    let joins: Vec<String> = experiment
        .runs
        .iter()
        .flat_map(|run| run.converged.iter().map(move |converged| (run, converged)))
        .map(|(run, converged)| {
            format!(
                "Run {}: {} new nodes, and all {} nodes saw each other after {} s (polled: an upper bound).",
                run_label(study, run),
                converged.joined,
                converged.size,
                significant(converged.took_ns as f64 / 1e9)
            )
        })
        .collect();
    if !joins.is_empty() {
        page.text("Joining:");
        page.blocks.push(Block::List(joins));
    }
}

/// Adds the manifest as a table.
pub(super) fn manifest(experiment: &Experiment, page: &mut Page) {
    let manifest = &experiment.manifest;
    page.heading(2, "Manifest");
    let mut rows = Vec::new();
    let mut row = |what: &str, value: String| rows.push((what.to_owned(), value));
    row("result", manifest.name.clone());
    row("plan", manifest.plan.name.clone());
    row("plan SHA-256", manifest.plan_sha256.clone());
    row("seed", manifest.seed.to_string());
    row("backend", manifest.backend.to_string());
    row("version", manifest.version.clone());
    row("commit", format!("{}{}", manifest.commit, if manifest.dirty { " with local changes" } else { "" }));
    row("started", manifest.started.clone());
    row("processor", format!("{}, {} processors", manifest.machine.cpu, manifest.machine.cores));
    row("memory", bytes(manifest.machine.memory_bytes as f64));
    row("kernel", manifest.machine.kernel.clone());
    row("load at the start", manifest.machine.load.clone());
    row("clock error bound", format!("{} ns", manifest.clock_error_ns));
    row("log schema", manifest.schema.to_string());
    if let Some(hash) = &manifest.trace_hash {
        row("records SHA-256", hash.clone());
    }
    if let Some(simulation) = manifest.simulation {
        let seconds = |ns: u64| significant(ns as f64 / 1e9);
        row(
            "simulation",
            format!(
                "{} s of virtual time in {} s on {} threads, {} steps, {} records",
                seconds(simulation.virtual_ns),
                seconds(simulation.wall_ns),
                simulation.threads,
                count(simulation.steps),
                count(simulation.records)
            ),
        );
    }
    plan(&manifest.plan, &mut row);
    let columns = Columns::of(rows).add("what", "what", |it| Cell::text(&it.0));
    page.table("manifest", columns.add("value", "value", |it| Cell::text(&it.1)).sheet);
}

/// Adds what the plan asks for to the manifest's table.
fn plan(plan: &Plan, row: &mut impl FnMut(&str, String)) {
    if let Some(network) = &plan.network {
        row("network", network.to_string());
    }
    if plan.cluster.start == Start::Preloaded {
        row("start", "the nodes know each other from the start".to_owned());
    }
    let sizes: Vec<String> = plan.cluster.sizes.iter().map(ToString::to_string).collect();
    row("sizes", sizes.join(", "));
    let events = &plan.events;
    row(
        "events",
        format!("{} per run, {} bytes each, waited for {}", events.count, events.payload_bytes, events.limit),
    );
    if let Ok(config) = plan.protocol.config() {
        let (_, retired) = event_log::compat::manifest::split_question(plan);
        let removed = retired.into_iter().find(|setting| setting.key == "strategy");
        let strategy = removed.map_or_else(|| format!("{:?}", config.strategy), |it| format!("{} (removed)", it.value));
        row("strategy", format!("{strategy}, idle calls {}", if config.idle_calls { "on" } else { "off" }));
        row("gossip interval", format!("{} ms", config.gossip_interval.as_millis()));
        row(
            "probing",
            format!("every {} ms, timeout {} ms", config.probe_interval.as_millis(), config.probe_timeout.as_millis()),
        );
    }
    for setting in &plan.settings {
        let faults: Vec<String> = setting.faults.iter().map(ToString::to_string).collect();
        let mut text = if faults.is_empty() { "no fault is ordered".to_owned() } else { faults.join("; ") };
        if let Some(network) = &setting.network {
            text.push_str(&format!("; network: {network}"));
        }
        row("setting", format!("{}: {text}", label::setting(plan, &setting.name)));
    }
}
