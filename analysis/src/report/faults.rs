//! Builds the report's section on faults, which sets the faults that the plan asked for beside the evidence that they
//! happened.
//!
//! The counts come from the fault shim of each node, and from the reflector.

use gossip_records::record::APPLICATION_FAULTS;

use crate::load::Order;
use crate::metrics::counters::{NetworkCounts, QueueCounts};
use crate::metrics::exposure::FaultExposure;
use crate::report::format::significant;
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, SheetBuilder};
use crate::study::Study;

/// Adds the section on faults: what was configured, and what happened.
pub(super) fn add_section(study: &Study, page: &mut ReportPage) {
    page.add_heading(2, "Configured faults and what happened");
    add_configured_faults(study, page);
    add_losses(study, page);
    add_delays(study, page);
    add_network(study, page);
    add_queues(study, page);
    add_reflector(study, page);
    add_application_faults(study, page);
    add_shim_counts(study, page);
}

/// Adds the table of the configured faults, each with the evidence that it happened and the events that met it.
fn add_configured_faults(study: &Study, page: &mut ReportPage) {
    let plan = study.experiment.plan();
    let runs = &study.experiment.runs;
    let fault_of = |&(run, index): &(usize, usize)| &study.metrics[run].faults.faults[index];
    let sheet = SheetBuilder::for_runs(study, &|run| {
        (0..study.metrics[run].faults.faults.len())
            .map(|index| (run, index))
            .collect()
    })
    .add("fault", "fault", |row| Cell::text(&fault_of(row).text))
    .add("ordered to", "nodes_ordered", |row| {
        Cell::integer(fault_of(row).ordered)
    })
    .add("took effect at", "nodes_affected", |row| {
        Cell::maybe(fault_of(row).applied, Cell::integer)
    })
    .add("evidence", "evidence", |row| Cell::text(&fault_of(row).evidence))
    .add("happened", "happened", |row| {
        if fault_of(row).happened {
            Cell::text("yes")
        } else {
            Cell::text("no").shown_as("NO")
        }
    })
    // The place is where the fault is injected: in the node or in the network.
    .add("place", "place", |(run, index)| {
        let fault = &plan.faults_of(&runs[*run].key.setting)[*index];
        Cell::text(&plan.place_of(fault).to_string())
    })
    .add("met by", "events_met events events_met_unnoticed", |(run, index)| {
        exposure_cell(study.exposure[*run][*index], runs[*run].events.len())
    })
    .sheet;

    if sheet.values.is_empty() {
        let networks = plan
            .settings
            .iter()
            .filter_map(|setting| setting.network.as_ref())
            .chain(&plan.network);
        let networks: Vec<String> = networks.map(ToString::to_string).collect();
        page.add_text(&match networks.as_slice() {
            [] => "The plan has no faults.".to_owned(),
            _ => format!("The plan orders no fault. Its network has: {}.", networks.join("; ")),
        });
    }

    let text = "The configured faults and the evidence that they happened. Counts are those of the nodes' fault shims \
                and the reflector over the whole run; faults of one kind share them. A node cannot report its own \
                goodbye or crash as taking effect. An event met a fault if that was in effect at some node while the \
                event spread. A leave or crash is in effect while its node is away.";
    page.add_explained_table("", text, "faults", sheet);
}

/// Returns a cell that says how many of a run's `events` met a fault, that is, spread while it was in effect.
fn exposure_cell(exposure: FaultExposure, events: usize) -> Cell {
    let note = exposure
        .unnoticed
        .map_or_default(|count| format!(", {count} before all nodes knew of it"));
    let values: Vec<f64> = [exposure.met, events]
        .into_iter()
        .chain(exposure.unnoticed)
        .map(|count| count as f64)
        .collect();
    Cell::new(format!("{} of {events} events{note}", exposure.met), &values)
}

/// Adds the table that compares the lost datagrams with the number that the configured loss predicts.
fn add_losses(study: &Study, page: &mut ReportPage) {
    let sheet = SheetBuilder::for_runs(study, &|run| study.metrics[run].faults.loss.into_iter().collect())
        .add("tried", "datagrams_tried", |loss| Cell::count(loss.trials))
        .add("expected lost", "expected_lost", |loss| {
            Cell::new(format!("{:.1}", loss.expected), &[loss.expected])
        })
        .add("lost", "lost", |loss| Cell::count(loss.dropped))
        .add("asked", "asked_percent", |loss| {
            let percent = loss.expected / loss.trials as f64 * 100.0;
            Cell::new(format!("{percent:.2} %"), &[percent])
        })
        .add("realised", "realised_percent", |loss| {
            Cell::percent(loss.dropped, loss.trials)
        })
        .add("95 % interval", "low_percent high_percent", |loss| {
            let low = loss.interval.low * 100.0;
            let high = loss.interval.high * 100.0;
            Cell::new(format!("{low:.2} to {high:.2} %"), &[low, high])
        })
        .add("z", "z", |loss| {
            Cell::maybe(loss.z, |z| Cell::new(format!("{z:+.2}").replace('-', "−"), &[z]))
        })
        .sheet;

    let text = "z is the number of standard deviations between lost and expected; beyond ±3 the shim does not do what \
                was configured. Losses in bursts scatter more, and z and the interval allow for that.";
    page.add_explained_table("Loss", text, "loss", sheet);
}

/// Adds the table that compares the injected delays with the configured ones.
fn add_delays(study: &Study, page: &mut ReportPage) {
    let sheet = SheetBuilder::for_runs(study, &|run| study.metrics[run].faults.delay.into_iter().collect())
        .add("delayed", "datagrams_delayed", |delay| Cell::count(delay.delayed))
        .add("mean configured ms", "configured_mean_ms", |delay| {
            Cell::optional(delay.asked_ms.map(|(mean, _)| mean))
        })
        .add("mean ms", "mean_ms", |delay| Cell::number(delay.mean_ms))
        .add("95 % interval", "low_ms high_ms", |delay| {
            Cell::interval(delay.interval)
        })
        .add("sd configured ms", "configured_sd_ms", |delay| {
            Cell::optional(delay.asked_ms.map(|(_, sd)| sd))
        })
        .add("sd ms", "sd_ms", |delay| Cell::number(delay.sd_ms))
        .add("timer late ms", "timer_late_ms", |delay| Cell::number(delay.late_ms))
        .sheet;

    let text = "Mean and sd are those that the shim drew; the lateness of the timer is added to them. With several \
                delays in one setting there is no single configured value.";
    page.add_explained_table("Delay", text, "delay", sheet);
}

/// Adds the table of what real nodes did to apply the plan's network.
fn add_network(study: &Study, page: &mut ReportPage) {
    let experiment = &study.experiment;
    let sheet = SheetBuilder::for_runs(study, &|run| {
        NetworkCounts::from_run(experiment, &experiment.runs[run])
            .into_iter()
            .collect()
    })
    .add("delayed", "datagrams_delayed", |counts| Cell::count(counts.delayed))
    .add("timer late ms", "timer_late_ms", |counts| {
        Cell::optional(counts.mean_late_ms())
    })
    .add("lost", "datagrams_lost", |counts| Cell::count(counts.lost))
    .add("dropped, queue full", "datagrams_dropped", |counts| {
        Cell::count(counts.queue_dropped)
    })
    .sheet;

    let text = "The datagrams to which the nodes applied the plan's network, from the first event on. The lateness of \
                the timer is added to each latency.";
    page.add_explained_table("The network", text, "network", sheet);
}

/// Adds the table of the queues at the nodes whose bandwidth was limited.
fn add_queues(study: &Study, page: &mut ReportPage) {
    let experiment = &study.experiment;
    let sheet = SheetBuilder::for_runs(study, &|run| {
        QueueCounts::from_run(experiment, &experiment.runs[run])
            .into_iter()
            .collect()
    })
    .add("passed", "datagrams_passed", |queued| Cell::count(queued.passed))
    .add("dropped, queue full", "datagrams_dropped", |queued| {
        Cell::count(queued.dropped)
    })
    .add("mean wait ms", "mean_wait_ms", |queued| {
        Cell::optional(queued.mean_wait_ms())
    })
    .sheet;

    page.add_explained_table(
        "Bandwidth",
        "Datagrams in the queues of the nodes whose bandwidth was limited.",
        "bandwidth",
        sheet,
    );
}

/// Adds the table of the frames that the reflector handled, and of the delay that it added.
fn add_reflector(study: &Study, page: &mut ReportPage) {
    let counters_of = |run: usize| {
        study
            .experiment
            .reflector_records
            .get(&study.experiment.runs[run].index)
            .map(|reflected| &reflected.counters)
    };
    let count = |value: Option<&u64>| Cell::maybe(value.copied(), Cell::count);
    let micros = |value: Option<&u64>| Cell::optional(value.map(|ns| *ns as f64 / 1e3));

    let sheet = SheetBuilder::for_runs(study, &|run| counters_of(run).into_iter().collect())
        .add("frames", "frames", |counters| count(counters.get("frames")))
        .add("lost by the reflector", "frames_lost", |counters| {
            count(counters.get("frames_dropped"))
        })
        .add("late, median µs", "late_median_us", |counters| {
            micros(counters.get("lateness_median_ns"))
        })
        .add("late, 99 % µs", "late_p99_us", |counters| {
            micros(counters.get("lateness_p99_ns"))
        })
        .add("unjudged packets", "unjudged_packets", |counters| {
            count(counters.get("unjudged_packets"))
        })
        .sheet;

    let text = "Every frame of these runs passed the reflector, also without a fault. Lateness is the time that it \
                added to the delay that was asked for. Unjudged packets are IP packets between nodes, other than UDP, \
                that no fault could touch.";
    page.add_explained_table("The reflector", text, "reflector", sheet);
}

/// Adds the table of the faults that were ordered by applications running beside the nodes, and not by the plan.
fn add_application_faults(study: &Study, page: &mut ReportPage) {
    let orders = |run: usize| -> Vec<(&Order, f64)> {
        let run = &study.experiment.runs[run];
        let by_applications = run.orders.iter().filter(|order| order.fault >= APPLICATION_FAULTS);
        by_applications
            .map(|order| (order, (order.at - run.from) as f64 / 1e6))
            .collect()
    };

    let sheet = SheetBuilder::for_runs(study, &orders)
        .add("node", "node", |(order, _)| Cell::text(&order.target))
        .add("fault", "fault", |(order, _)| Cell::text(&order.text))
        .add("ms after the run's start", "after_start_ms", |(_, after_ms)| {
            Cell::new(significant(*after_ms), &[*after_ms])
        })
        .sheet;
    page.add_explained_table("Ordered by applications", "", "application-faults", sheet);
}

/// Adds the table with all counters of the fault shim.
fn add_shim_counts(study: &Study, page: &mut ReportPage) {
    let counts_of = |run: usize| {
        let faults = &study.metrics[run].faults;
        (faults.nodes > 0).then_some(faults.counts)
    };
    let sheet = SheetBuilder::for_runs(study, &|run| counts_of(run).into_iter().collect())
        .add("judged out", "judged_out", |counts| Cell::count(counts.judged_out))
        .add("judged in", "judged_in", |counts| Cell::count(counts.judged_in))
        .add("lost", "lost", |counts| Cell::count(counts.loss_dropped))
        .add("next dropped", "next_dropped", |counts| {
            Cell::count(counts.next_dropped)
        })
        .add("dropped asleep", "dropped_asleep", |counts| {
            Cell::count(counts.sleep_dropped)
        })
        .add("dropped at a partition", "dropped_at_partition", |counts| {
            Cell::count(counts.partition_dropped)
        })
        .add("too many delayed", "too_many_delayed", |counts| {
            Cell::count(counts.queue_dropped)
        })
        .add("delayed", "delayed", |counts| Cell::count(counts.delayed))
        .sheet;

    if sheet.values.is_empty() {
        page.add_text("The log holds no counts of the fault shim.");
    }
    page.add_explained_table("All counts of the fault shim", "", "fault-counts", sheet);
}
