//! The order of the report: the first screen, the evidence, and the appendix. Also the headline numbers of each run.

use crate::load::{Experiment, Run};
use crate::metrics::RunMetrics;
use crate::metrics::timely::Timely;
use crate::plot::PlotError;
use crate::report::format::{NEVER, NONE, count, ms, or_none, percent, significant};
use crate::report::html::Layout;
use crate::report::{Block, Report, Table, cost, delivery, faults, growth, method, overview, spread, warnings};
use crate::result::Supplement;
use crate::stats::median;
use crate::study::{Study, by_size, pooled};

/// Builds the report of `study`. [`Analysis`](crate::result::Analysis) also knows the simulated band, idle traffic
/// and the reflector.
///
/// # Errors
/// Fails if a figure cannot be drawn.
pub fn report(study: &Study) -> Result<Report, PlotError> {
    laid_out(study, &Supplement::plain(study)).map(|(report, _)| report)
}

/// Builds the report, and says which of its blocks are shown in a special way.
pub(super) fn laid_out(study: &Study, supplement: &Supplement) -> Result<(Report, Layout), PlotError> {
    let plan = &study.experiment.manifest.plan;
    let mut blocks = Vec::new();
    if !plan.question.is_empty() {
        blocks.push(Block::Text(format!("Question: {}", plan.question)));
    }
    let result = blocks.len();
    blocks.push(Block::Text(overview::sentence(supplement)));
    blocks.extend(warnings::warnings(study, supplement).into_iter().map(Block::Warning));
    let figures = overview::figures(supplement)?;
    let beside = blocks.len()..blocks.len() + figures.len();
    blocks.extend(figures.into_iter().map(Block::Figure));
    if !supplement.groups.is_empty() {
        blocks.push(Block::Table(overview::table(supplement)));
        blocks.push(Block::Text(overview::explanation(supplement)));
    }
    blocks.push(Block::Text(origin(&study.experiment, supplement.extras.awaited.as_deref())));
    faults::with_places(study, &supplement.extras, &mut blocks);
    cost::cost(study, &supplement.extras, &mut blocks);
    faults::detection(study, &mut blocks);
    delivery::deliveries(study, &mut blocks);
    spread::applications(study, &mut blocks)?;

    let appendix = blocks.len();
    blocks.push(Block::Heading(2, "Headline numbers of each run".to_owned()));
    blocks.push(Block::List(summary(study)));
    blocks.push(Block::Table(headline(study)));
    blocks.push(Block::Text(
        "Times are medians over the events of a run, milliseconds from the event's start at its origin until that \
         share of the nodes was informed (nodes that were in the cluster and awake throughout), even after the wait \
         for the event. Datagrams and bytes are what a node gave to its kernel, everything included: failure detection \
         and idle rounds as well as events. \"Delivered\" counts late deliveries, and sleepers, who may catch up until \
         the end; \"in time\" counts neither."
            .to_owned(),
    ));
    growth::growth(study, &mut blocks)?;
    spread::spread(study, &mut blocks)?;
    spread::paths(study, &mut blocks)?;
    method::method(study, &mut blocks);
    method::manifest(&study.experiment, &mut blocks);
    let layout = Layout { result: Some(result), beside, appendix: Some(appendix) };
    Ok((Report { title: format!("{}: how events spread by gossip", plan.name), blocks }, layout))
}

/// Returns the name of a run in tables.
#[must_use]
pub fn run_name(run: &Run) -> String {
    format!("N = {} · {}", run.key.size, run.key.setting)
}

/// Same as [`run_name`], with the number of the run if others have the same size and setting.
pub(super) fn run_label(study: &Study, run: &Run) -> String {
    let is_repeated = study.experiment.runs.iter().any(|other| other.key == run.key && other.index != run.index);
    if is_repeated { format!("{} · run {}", run_name(run), run.index) } else { run_name(run) }
}

/// Returns the headline table with one row per run.
#[must_use]
pub fn headline(study: &Study) -> Table {
    let mut table = Table::new(&[
        "N",
        "setting",
        "events",
        "delivered",
        "exactly once",
        "t50 ms",
        "t90 ms",
        "t99 ms",
        "t100 ms",
        "datagrams per node and s",
        "bytes per node and s",
        "datagrams per node and event",
        "bytes per node and event",
        "crashes found",
        "false deaths",
        "in time",
        "late",
    ]);
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        let delivery = &metrics.delivery;
        let time = |share: usize| or_none(metrics.times.summary.get(share), |summary| ms(summary.median));
        let traffic = metrics.traffic.as_ref();
        let detection = &metrics.detection;
        let found = format!("{} of {}", detection.crashes_found(), detection.crashes.len());
        let timely = Timely::of(&study.experiment, run);
        table.row(vec![
            run.key.size.to_string(),
            run.key.setting.clone(),
            delivery.events.to_string(),
            percent(delivery.delivered(), delivery.expected()),
            if delivery.exactly_once() { "yes" } else { "no" }.to_owned(),
            time(0),
            time(1),
            time(2),
            time(3),
            or_none(traffic, |t| significant(t.datagrams_per_second)),
            or_none(traffic, |t| significant(t.bytes_per_second)),
            or_none(traffic.and_then(|t| t.datagrams_per_event), significant),
            or_none(traffic.and_then(|t| t.bytes_per_event), significant),
            if detection.crashes.is_empty() { NONE.to_owned() } else { found },
            detection.false_deaths_awake().to_string(),
            percent(timely.in_time, timely.due),
            timely.late.to_string(),
        ]);
    }
    table
}

fn origin(experiment: &Experiment, awaited: Option<&str>) -> String {
    let manifest = &experiment.manifest;
    format!(
        "Result {} of plan {}, run on {}, started {}, seed {}, commit {}{}.",
        manifest.name,
        manifest.plan.name,
        awaited.map_or_else(|| format!("backend {}", manifest.backend), str::to_owned),
        manifest.started,
        manifest.seed,
        manifest.commit,
        if manifest.dirty { " with local changes" } else { "" }
    )
}

fn summary(study: &Study) -> Vec<String> {
    let metrics = &study.metrics;
    let with_events: Vec<&RunMetrics> = metrics.iter().filter(|metrics| metrics.delivery.events > 0).collect();
    let sum = |of: fn(&RunMetrics) -> u64| metrics.iter().map(of).sum::<u64>();
    let once = with_events.iter().filter(|metrics| metrics.delivery.exactly_once()).count();
    let mut lines = vec![format!(
        "Exactly once: in {once} of {} runs with events every event reached every node that was expected exactly once. \
         {} of {} deliveries were made, {} were missed, {} were made twice.",
        with_events.len(),
        count(sum(|m| m.delivery.delivered())),
        count(sum(|m| m.delivery.expected())),
        count(sum(|m| m.delivery.missed())),
        count(sum(|m| m.delivery.duplicates))
    )];
    let crashes: usize = metrics.iter().map(|m| m.detection.crashes.len()).sum();
    let found: usize = metrics.iter().map(|m| m.detection.crashes_found()).sum();
    let awake: usize = metrics.iter().map(|m| m.detection.false_deaths_awake()).sum();
    let asleep: usize = metrics.iter().map(|m| m.detection.false_deaths.len()).sum::<usize>() - awake;
    let killed = match crashes {
        0 => "no node was killed".to_owned(),
        _ => format!("{found} of {crashes} crashes were detected by every survivor"),
    };
    lines.push(format!(
        "Failure detection: {killed}; living nodes were declared dead {awake} times while awake, {asleep} times while \
         asleep."
    ));
    for setting in &study.settings {
        let sizes: Vec<(u32, &[usize])> = by_size(&study.experiment, &setting.runs).collect();
        if let (Some(first), Some(last)) = (sizes.first(), sizes.last()) {
            let time = |(_, places): &(u32, &[usize]), share: usize| {
                or_none(median(&pooled(metrics, places, share)), |median| {
                    if median.is_finite() { format!("{} ms", ms(median)) } else { NEVER.to_owned() }
                })
            };
            let size = |(size, _): &(u32, &[usize])| *size;
            let mut line = format!(
                "Setting \"{}\": median time to reach all expected nodes {} at N = {}",
                setting.name,
                time(first, 3),
                size(first)
            );
            if first != last {
                line.push_str(&format!(", {} at N = {}", time(last, 3), size(last)));
            }
            line.push_str(". ");
            line.push_str(&growth::law(setting));
            line.push_str(&growth::agreement(setting));
            lines.push(line);
        }
    }
    lines
}
