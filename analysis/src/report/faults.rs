//! The sections of the report on faults and on failure detection.

use event_log::record::APPLICATION_FAULTS;

use crate::load::{Extras, Run};
use crate::metrics::RunMetrics;
use crate::metrics::detection::FalseDeath;
use crate::report::format::{NONE, count, interval, or_none, percent, significant};
use crate::report::sections::run_label;
use crate::report::{Block, Table};
use crate::study::Study;

/// Most false declarations of death that are listed one by one.
const LISTED: usize = 30;

fn runs(study: &Study) -> impl Iterator<Item = (&Run, &RunMetrics)> {
    study.experiment.runs.iter().zip(&study.metrics)
}

/// Adds the section on faults: what was configured, and what happened.
pub fn faults(study: &Study, blocks: &mut Vec<Block>) {
    with_places(study, &Extras::plain(&study.experiment.manifest), blocks);
}

/// Same as [`faults`], with the place of each fault and the reflector's own numbers.
pub(super) fn with_places(study: &Study, extras: &Extras, blocks: &mut Vec<Block>) {
    blocks.push(Block::Heading(2, "Configured faults and what happened".to_owned()));
    let mut table = Table::new(&["run", "fault", "ordered to", "took effect at", "evidence", "happened", "place"]);
    for (run, metrics) in runs(study) {
        for (index, fault) in (0..).zip(&metrics.faults.faults) {
            let burst = extras.plan.burst(&run.key.setting, index).map(netem::Burst::length);
            table.row(vec![
                run_label(study, run),
                burst.map_or_else(|| fault.text.clone(), |burst| format!("{}, in bursts of {burst}", fault.text)),
                fault.ordered.to_string(),
                or_none(fault.applied, |applied| applied.to_string()),
                fault.evidence.clone(),
                if fault.happened { "yes" } else { "NO" }.to_owned(),
                extras.plan.place(&run.key.setting, index).to_string(),
            ]);
        }
    }
    if table.rows.is_empty() {
        blocks.push(Block::Text("The plan has no faults.".to_owned()));
    } else {
        blocks.push(Block::Text(
            "The configured faults and the evidence that they happened. Counts are those of the nodes' fault shims and \
             the reflector over the whole run; faults of one kind share them. A node cannot report its own goodbye or \
             crash as taking effect."
                .to_owned(),
        ));
        blocks.push(Block::Table(table));
    }
    losses(study, blocks);
    delays(study, blocks);
    reflector(study, extras, blocks);
    applications(study, blocks);
    drops(study, blocks);
}

fn reflector(study: &Study, extras: &Extras, blocks: &mut Vec<Block>) {
    let mut table = Table::new(&["run", "frames", "lost by the reflector", "late, median µs", "late, 99 % µs"]);
    for (run, _) in runs(study) {
        let Some(reflected) = extras.reflected.get(&run.index) else { continue };
        let counter = |name: &str| reflected.counters.get(name).copied();
        let micros = |name: &str| or_none(counter(name), |ns| significant(ns as f64 / 1e3));
        table.row(vec![
            run_label(study, run),
            or_none(counter("frames"), count),
            or_none(counter("frames_dropped"), count),
            micros("lateness_median_ns"),
            micros("lateness_p99_ns"),
        ]);
    }
    if !table.rows.is_empty() {
        blocks.push(Block::Heading(3, "The reflector".to_owned()));
        blocks.push(Block::Text(
            "Every frame of these runs passed the reflector, also without a fault. Lateness is the time that it added \
             to the delay that was asked for."
                .to_owned(),
        ));
        blocks.push(Block::Table(table));
    }
}

fn applications(study: &Study, blocks: &mut Vec<Block>) {
    let mut table = Table::new(&["run", "node", "fault", "ms after the run's start"]);
    for (run, _) in runs(study) {
        for order in run.orders.iter().filter(|order| order.fault >= APPLICATION_FAULTS) {
            let at = significant((order.at - run.from) as f64 / 1e6);
            table.row(vec![run_label(study, run), order.target.clone(), order.text.clone(), at]);
        }
    }
    if !table.rows.is_empty() {
        blocks.push(Block::Heading(3, "Ordered by applications".to_owned()));
        blocks.push(Block::Table(table));
    }
}

fn losses(study: &Study, blocks: &mut Vec<Block>) {
    let mut table = Table::new(&["run", "tried", "expected lost", "lost", "asked", "realised", "95 % interval", "z"]);
    for (run, metrics) in runs(study) {
        let Some(loss) = metrics.faults.loss else { continue };
        let bound = |share: f64| share * 100.0;
        table.row(vec![
            run_label(study, run),
            count(loss.trials),
            format!("{:.1}", loss.expected),
            count(loss.dropped),
            format!("{:.2} %", loss.expected / loss.trials as f64 * 100.0),
            percent(loss.dropped, loss.trials),
            format!("{:.2} to {:.2} %", bound(loss.interval.low), bound(loss.interval.high)),
            or_none(loss.z, |z| format!("{z:+.2}").replace('-', "−")),
        ]);
    }
    if !table.rows.is_empty() {
        blocks.push(Block::Heading(3, "Loss".to_owned()));
        blocks.push(Block::Text(
            "z is the number of standard deviations between lost and expected; beyond ±3 the shim does not do what was \
             configured. Losses in bursts scatter more, and z and the interval allow for that.".to_owned(),
        ));
        blocks.push(Block::Table(table));
    }
}

fn delays(study: &Study, blocks: &mut Vec<Block>) {
    let mut table = Table::new(&[
        "run",
        "delayed",
        "mean configured ms",
        "mean ms",
        "95 % interval",
        "sd configured ms",
        "sd ms",
        "timer late ms",
    ]);
    for (run, metrics) in runs(study) {
        let Some(delay) = metrics.faults.delay else { continue };
        table.row(vec![
            run_label(study, run),
            count(delay.delayed),
            or_none(delay.asked_ms, |(mean, _)| significant(mean)),
            significant(delay.mean_ms),
            interval(delay.interval),
            or_none(delay.asked_ms, |(_, sd)| significant(sd)),
            significant(delay.sd_ms),
            significant(delay.late_ms),
        ]);
    }
    if !table.rows.is_empty() {
        blocks.push(Block::Heading(3, "Delay".to_owned()));
        blocks.push(Block::Text(
            "Mean and sd are those that the shim drew; the lateness of the timer is added to them. With several delays \
             in one setting there is no single configured value."
                .to_owned(),
        ));
        blocks.push(Block::Table(table));
    }
}

fn drops(study: &Study, blocks: &mut Vec<Block>) {
    let mut table = Table::new(&[
        "run",
        "judged out",
        "judged in",
        "lost",
        "next dropped",
        "dropped asleep",
        "dropped at a partition",
        "queue full",
        "delayed",
    ]);
    for (run, metrics) in runs(study).filter(|(_, metrics)| metrics.faults.nodes > 0) {
        let counts = &metrics.faults.counts;
        table.row(vec![
            run_label(study, run),
            count(counts.judged_out),
            count(counts.judged_in),
            count(counts.loss_dropped),
            count(counts.next_dropped),
            count(counts.sleep_dropped),
            count(counts.partition_dropped),
            count(counts.queue_dropped),
            count(counts.delayed),
        ]);
    }
    if table.rows.is_empty() {
        blocks.push(Block::Text("The log holds no counts of the fault shim.".to_owned()));
    } else {
        blocks.push(Block::Heading(3, "All counts of the fault shim".to_owned()));
        blocks.push(Block::Table(table));
    }
}

/// Adds the section on crashes, goodbyes and suspicions.
pub fn detection(study: &Study, blocks: &mut Vec<Block>) {
    blocks.push(Block::Heading(2, "Failure detection".to_owned()));
    let (crashes, goodbyes) = (crashes(study), goodbyes(study));
    if crashes.rows.is_empty() {
        blocks.push(Block::Text("No node was killed.".to_owned()));
    } else {
        blocks.push(Block::Text(
            "Crashes: time from the kill to the first and to the last survivor that declared the node dead. Survivors \
             are the nodes that stayed until the end of the run."
                .to_owned(),
        ));
        blocks.push(Block::Table(crashes));
    }
    if !goodbyes.rows.is_empty() {
        blocks.push(Block::Text(
            "Goodbyes: time from the order to leave to the survivors that recorded the node as having left.".to_owned(),
        ));
        blocks.push(Block::Table(goodbyes));
    }
    blocks.push(Block::Text("Suspicions and false alarms:".to_owned()));
    blocks.push(Block::Table(suspicions(study)));
    let mut deaths = false_deaths(study);
    let hidden = deaths.len().saturating_sub(LISTED);
    deaths.truncate(LISTED);
    if !deaths.is_empty() {
        blocks.push(Block::List(deaths));
    }
    if hidden > 0 {
        blocks.push(Block::Text(format!("{hidden} more false declarations of death are not listed.")));
    }
}

fn crashes(study: &Study) -> Table {
    let mut table = Table::new(&[
        "run",
        "killed",
        "survivors",
        "declared it dead",
        "first suspicion ms",
        "first death ms",
        "last death ms",
    ]);
    for (run, metrics) in runs(study) {
        for crash in &metrics.detection.crashes {
            table.row(vec![
                run_label(study, run),
                crash.name.clone(),
                crash.survivors.to_string(),
                crash.declared_dead.to_string(),
                or_none(crash.first_suspect_ms, significant),
                or_none(crash.first_ms, significant),
                or_none(crash.last_ms, significant),
            ]);
        }
    }
    table
}

fn goodbyes(study: &Study) -> Table {
    let mut table =
        Table::new(&["run", "left", "survivors", "heard the goodbye", "first ms", "last ms", "declared it dead"]);
    for (run, metrics) in runs(study) {
        for goodbye in &metrics.detection.goodbyes {
            table.row(vec![
                run_label(study, run),
                goodbye.name.clone(),
                goodbye.survivors.to_string(),
                goodbye.heard_left.to_string(),
                or_none(goodbye.first_ms, significant),
                or_none(goodbye.last_ms, significant),
                goodbye.declared_dead.to_string(),
            ]);
        }
    }
    table
}

fn suspicions(study: &Study) -> Table {
    let mut table = Table::new(&[
        "run",
        "suspicions",
        "of these, about living nodes",
        "refuted",
        "false deaths, awake",
        "false deaths, asleep",
        "about earlier nodes",
        "sleepers suspected",
    ]);
    for (run, metrics) in runs(study) {
        let detection = &metrics.detection;
        let awake = detection.false_deaths_awake();
        let (suspected, slept) = detection.sleepers_suspected;
        table.row(vec![
            run_label(study, run),
            count(detection.suspicions),
            count(detection.false_suspicions),
            count(detection.refutations),
            awake.to_string(),
            (detection.false_deaths.len() - awake).to_string(),
            count(detection.old_news),
            if slept == 0 { NONE.to_owned() } else { format!("{suspected} of {slept}") },
        ]);
    }
    table
}

/// Returns a sentence for each living member that was declared dead.
fn false_deaths(study: &Study) -> Vec<String> {
    let deaths =
        runs(study).flat_map(|(run, metrics)| metrics.detection.false_deaths.iter().map(move |death| (run, death)));
    let sentence = |(run, death): (&Run, &FalseDeath)| {
        let state = if death.asleep { "asleep" } else { "awake" };
        let side = if death.at_ms < 0 { "before" } else { "after" };
        format!(
            "Run {}, {} ms {side} its start: {} declared {} dead, which was alive and {state}.",
            run_label(study, run),
            death.at_ms.abs(),
            death.observer,
            death.member
        )
    };
    deaths.map(sentence).collect()
}
