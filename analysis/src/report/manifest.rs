//! Builds the last section of the report from the *manifest*, the first line of an experiment's log. The section shows
//! where and how the experiment ran (machine, commit, seed), and what its plan asked for.

use event_log::plan::{ExtendedPlan, Setting, Start};
use event_log::protocol::Protocol;

use crate::label;
use crate::load::{Experiment, Extras};
use crate::report::format::{bytes, count, significant};
use crate::report::page::Page;
use crate::report::sheet::{Cell, Columns};

/// Adds the manifest as a table.
pub(super) fn manifest(experiment: &Experiment, extras: &Extras, page: &mut Page) {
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
    row(
        "commit",
        format!(
            "{}{}",
            manifest.commit,
            if manifest.dirty { " with local changes" } else { "" }
        ),
    );
    row("started", manifest.started.clone());
    row(
        "processor",
        format!("{}, {} processors", manifest.machine.cpu, manifest.machine.cores),
    );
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

    if let Some(program) = &extras.node_program {
        row("program", program.name.clone());
        row("program SHA-256", program.sha256.clone());
    }
    plan(extras, &mut row);

    let columns = Columns::of(rows).add("what", "what", |it| Cell::text(&it.0));
    page.table("manifest", columns.add("value", "value", |it| Cell::text(&it.1)).sheet);
}

/// Adds a row for each thing that the plan asks for, by calling `row` with the row's name and value.
fn plan(extras: &Extras, row: &mut dyn FnMut(&str, String)) {
    let plan = extras.plan.as_released();
    if let Some(network) = &plan.network {
        row("network", network.to_string());
    }
    for summary in extras.plan.describe_edge_files() {
        row("topology", summary);
    }
    if plan.cluster.start == Start::Preloaded {
        row("start", "the nodes know each other from the start".to_owned());
    }

    let sizes: Vec<String> = plan.cluster.sizes.iter().map(ToString::to_string).collect();
    row("sizes", sizes.join(", "));
    let events = &plan.events;
    let has_payload = plan
        .settings
        .iter()
        .any(|setting| extras.plan.program(&setting.name).is_none());
    let payload = if has_payload {
        format!(", {} bytes each", events.payload_bytes)
    } else {
        String::new()
    };
    row(
        "events",
        format!("{} per run{payload}, waited for {}", events.count, events.limit),
    );

    // The plan's own protocol is shown only if at least one setting runs Hearsay with it.
    let is_used = |setting: &Setting| {
        extras.program(&setting.name).is_none()
            && *extras.plan.protocol(&setting.name) == plan.protocol
            && !extras
                .plan
                .traffic(&setting.name)
                .is_some_and(|traffic| traffic.exclusive)
    };
    if let Some(config) = plan
        .protocol
        .config()
        .ok()
        .filter(|_| plan.settings.iter().any(is_used))
    {
        let (_, retired) = event_log::compat::manifest::split_question(plan);
        let removed = retired.into_iter().find(|setting| setting.key == "strategy");
        let strategy = removed.map_or_else(
            || format!("{:?}", config.strategy),
            |it| format!("{} (removed)", it.value),
        );
        row(
            "strategy",
            format!(
                "{strategy}, idle calls {}",
                if config.idle_calls { "on" } else { "off" }
            ),
        );
        row("gossip interval", format!("{} ms", config.gossip_interval.as_millis()));
        row(
            "probing",
            format!(
                "every {} ms, timeout {} ms",
                config.probe_interval.as_millis(),
                config.probe_timeout.as_millis()
            ),
        );
    }

    for setting in &plan.settings {
        let text = describe(&extras.plan, setting, extras.program(&setting.name));
        row("setting", format!("{}: {text}", label::setting(plan, &setting.name)));
    }
}

/// Describes a setting in one line: its faults, and any network, protocol, program, traffic or origin of its own.
fn describe(plan: &ExtendedPlan, setting: &Setting, program: Option<String>) -> String {
    let name = &setting.name;
    let mut parts = plan.describe_faults(name);
    if parts.is_empty() {
        parts.push("no fault is ordered".to_owned());
    }

    parts.extend(setting.network.as_ref().map(|network| format!("network: {network}")));
    let own = Some(plan.protocol(name)).filter(|own| **own != plan.as_released().protocol && program.is_none());
    parts.extend(own.map(|own| format!("protocol: {}", keys(own))));
    parts.extend(program.map(|program| format!("program: {program}")));
    parts.extend(plan.traffic(name).map(|traffic| format!("traffic: {traffic}")));
    parts.extend(plan.origin(name).map(|origin| format!("origin: {origin}")));

    parts.join("; ")
}

/// Lists the keys that a protocol sets, with their values, such as `fanout = 4, preset = "lan"`.
fn keys(protocol: &Protocol) -> String {
    let all = serde_json::to_value(protocol).unwrap_or_default();
    let given = all
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null());
    given
        .map(|(key, value)| format!("{key} = {value}"))
        .collect::<Vec<String>>()
        .join(", ")
}
