//! Computes the measurements of a whole experiment log, from which the report is written.
//!
//! A `Study` has the metrics of every *run*, the measurement of one setting (a variant of the experiment) on one
//! cluster. For every setting it also has the times against the cluster size N, with fitted growth laws and the
//! prediction of a model.

use std::net::SocketAddr;

use event_log::plan::Setting;

use crate::fit::{Comparison, SizeTimes, compare};
use crate::label;
use crate::load::{Experiment, LogExtras, Run};
use crate::metrics::RunMetrics;
use crate::metrics::times::{SHARE_NAMES, SHARES};
use crate::plot::slug;
use crate::stats::{kolmogorov_smirnov, median, rng};
use crate::theory;
use crate::theory::phases::Model;

/// The log of an experiment, with the measurements that are computed from it.
#[derive(Debug, Clone)]
pub struct Study {
    /// The log.
    pub experiment: Experiment,
    /// The metrics of each run, in the order of [`Experiment::runs`].
    pub metrics: Vec<RunMetrics>,
    /// Each setting that has a run with events, in the order of the plan.
    pub settings: Vec<SettingStudy>,
}

/// The measurements of one setting over all cluster sizes.
#[derive(Debug, Clone)]
pub struct SettingStudy {
    /// Name of the setting.
    pub name: String,
    /// The name as a part of file names, different for each setting.
    pub slug: String,
    /// The indices of the setting's runs in [`Experiment::runs`], ordered by cluster size. Runs without events are left
    /// out. A plan with repetitions has several runs of each size.
    pub runs: Vec<usize>,
    /// For each share of the nodes (50, 90, 99 and 100 %), the comparison of the fits in log N and log log N, or the
    /// reason why there is none.
    pub fits: Vec<Result<Comparison, String>>,
    /// The prediction without fitted parameters, or the reason why there is none.
    pub prediction: Result<Prediction, String>,
}

/// The prediction for one setting, from the model in which each node gossips at its own random phase.
#[derive(Debug, Clone)]
pub struct Prediction {
    /// The model. All its parameters come from the plan.
    pub model: Model,
    /// The time that each doubling of N adds to the phase of exponential growth, in milliseconds, from the model's
    /// eigenvalue equation. It is `None` if that equation does not apply.
    pub doubling_ms: Option<f64>,
    /// One prediction per size.
    pub sizes: Vec<PredictedSize>,
}

/// The prediction at one size.
#[derive(Debug, Clone)]
pub struct PredictedSize {
    /// Number of nodes.
    pub size: u32,
    /// Medians of the simulated times in the order of [`SHARES`], milliseconds.
    pub medians_ms: [f64; 4],
    /// Kolmogorov-Smirnov distance between measured and simulated times, and its p-value, in the same order.
    pub tests: [(f64, f64); 4],
}

/// Returns how many events to simulate for a cluster size. Large clusters get fewer, since their events vary less and
/// cost more to simulate.
fn simulated_event_count(size: u32) -> usize {
    match size {
        0..=600 => 400,
        601..=1500 => 150,
        _ => 50,
    }
}

impl Study {
    /// Measures all runs of `experiment`. An `Experiment` does not hold all parts of a plan: it lacks a setting's own
    /// protocol or program, for example. Use [`Analysis`](crate::result::Analysis) to take them into account.
    #[must_use]
    pub fn of(experiment: Experiment) -> Self {
        let extras = LogExtras::without_extensions(&experiment.manifest);
        Self::with_extras(experiment, &extras)
    }

    /// Same as [`of`](Self::of), but also uses `extras`, the parts of the log that an `Experiment` does not hold.
    pub(crate) fn with_extras(experiment: Experiment, extras: &LogExtras) -> Self {
        let metrics: Vec<RunMetrics> = experiment
            .runs
            .iter()
            .map(|run| RunMetrics::with_extras(&experiment, extras, run))
            .collect();

        let mut names: Vec<String> = experiment
            .manifest
            .plan
            .settings
            .iter()
            .map(|s| s.name.clone())
            .collect();
        for run in &experiment.runs {
            if !names.contains(&run.key.setting) {
                names.push(run.key.setting.clone());
            }
        }

        let mut settings: Vec<SettingStudy> = Vec::new();
        for name in &names {
            // Different names can give the same slug, so a later setting gets a number appended.
            let is_taken = |candidate: &String| settings.iter().any(|setting| setting.slug == *candidate);
            let numbered = (2..).map(|number| format!("{}-{number}", slug(name)));
            let slug = std::iter::once(slug(name))
                .chain(numbered)
                .find(|candidate| !is_taken(candidate));
            settings.extend(slug.and_then(|slug| SettingStudy::measure(&experiment, extras, &metrics, name, slug)));
        }

        Self { experiment, metrics, settings }
    }
}

impl SettingStudy {
    /// Measures the setting called `name` over all its sizes. Returns `None` if it has no run with events.
    fn measure(
        experiment: &Experiment,
        extras: &LogExtras,
        metrics: &[RunMetrics],
        name: &str,
        slug: String,
    ) -> Option<Self> {
        let runs = &experiment.runs;
        let mut run_indices: Vec<usize> = (0..runs.len())
            .filter(|index| {
                let run = &runs[*index];
                run.key.setting == name && run.key.size > 0 && !run.events.is_empty()
            })
            .collect();
        if run_indices.is_empty() {
            return None;
        }
        run_indices.sort_by_key(|index| runs[*index].key.size);

        let seed = experiment.manifest.seed;
        let times = |share: usize| -> Vec<SizeTimes> {
            runs_by_size(experiment, &run_indices)
                .map(|(size, run_indices)| SizeTimes {
                    size,
                    times_ms: pooled_times(metrics, run_indices, share),
                })
                .collect()
        };
        let fits = (0..SHARES.len())
            .map(|share| compare(&times(share), seed, &format!("{name}/{}", SHARE_NAMES[share])))
            .collect();

        let label = label::setting(&experiment.manifest.plan, name);
        let prediction = match experiment.manifest.plan.setting(name) {
            Some(setting) => extras
                .plan_for_model(setting)
                .map_err(|what| {
                    format!("No prediction is drawn for setting \"{label}\": the model does not know {what}.")
                })
                .and_then(|plan| theory::model(&plan, &Setting { name: label, ..setting.clone() }))
                .map(|model| predict(model, &run_indices, experiment, metrics, name)),
            None => Err(format!("No prediction is drawn: the plan has no setting \"{name}\".")),
        };

        Some(Self {
            name: name.to_owned(),
            slug,
            runs: run_indices,
            fits,
            prediction,
        })
    }
}

/// Groups run indices by cluster size, and returns each size with its indices. `runs` must be sorted by size.
pub(crate) fn runs_by_size<'a>(
    experiment: &'a Experiment,
    runs: &'a [usize],
) -> impl Iterator<Item = (u32, &'a [usize])> {
    let size = |run: &usize| experiment.runs[*run].key.size;
    runs.chunk_by(move |a, b| size(a) == size(b))
        .map(move |runs| (size(&runs[0]), runs))
}

/// Returns the times to inform one share of the nodes, for all events of the runs whose indices are `runs`. `share`
/// is an index into [`SHARES`].
pub(crate) fn pooled_times(metrics: &[RunMetrics], runs: &[usize], share: usize) -> Vec<f64> {
    runs.iter().flat_map(|run| metrics[*run].times.column(share)).collect()
}

/// Simulates `model` at each cluster size of the runs whose indices are `runs`, and tests the measured times against
/// the simulated ones. `name` is the setting's name, which seeds the simulation.
fn predict(model: Model, runs: &[usize], experiment: &Experiment, metrics: &[RunMetrics], name: &str) -> Prediction {
    let sizes = runs_by_size(experiment, runs)
        .map(|(size, runs)| {
            let run = &experiment.runs[runs[0]];
            let node_calls = calls_per_round(&model, experiment, run);
            let simulated = simulate_events(&model, &node_calls, experiment.manifest.seed, name);

            let column = |share: usize| simulated.iter().map(|times| times[share]).collect::<Vec<f64>>();
            let shares: [usize; 4] = [0, 1, 2, 3];
            PredictedSize {
                size,
                medians_ms: shares.map(|share| median(&column(share)).unwrap_or(f64::INFINITY)),
                tests: shares.map(|share| {
                    kolmogorov_smirnov(&pooled_times(metrics, runs, share), &column(share)).unwrap_or((0.0, 1.0))
                }),
            }
        })
        .collect();

    Prediction { doubling_ms: model.doubling_ms(), model, sizes }
}

/// Returns how many gossip calls each node of `run` makes per round. With a heavy-tailed fan-out, that number depends
/// on the node's address.
pub(crate) fn calls_per_round(model: &Model, experiment: &Experiment, run: &Run) -> Vec<u32> {
    let unknown_addr = SocketAddr::from(([0, 0, 0, 0], 0));
    // A stay is the time of a node in the cluster, from one start to its end.
    let present = experiment.stays.iter().filter(|stay| stay.present(run.from));
    let addrs: Vec<SocketAddr> = present.map(|stay| stay.addr.unwrap_or(unknown_addr)).collect();

    (0..run.key.size as usize)
        .map(|node| {
            model
                .fanout
                .calls(addrs.get(node).unwrap_or(&unknown_addr), run.key.size)
        })
        .collect()
}

/// Simulates events in a cluster whose nodes make `calls` per round. Returns each event's times in the order of
/// [`SHARES`].
fn simulate_events(model: &Model, calls: &[u32], seed: u64, name: &str) -> Vec<[f64; 4]> {
    let size = calls.len();
    let mut rng = rng(seed, &format!("analysis/theory/{name}/{size}"));

    (0..simulated_event_count(size as u32))
        .map(|_| {
            let reached_ms = model.spread(calls, &mut rng);
            // Only `expected` and `reached_ms` matter for the times of the shares.
            let curve = crate::curves::Curve {
                event: 0,
                expected: size,
                all_ms: Vec::new(),
                reached_ms,
            };
            SHARES.map(|share| curve.time_to(share))
        })
        .collect()
}
