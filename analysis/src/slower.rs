//! Decides whether a candidate's results are slower than those of a baseline by more than a tolerance. `gossip-analysis
//! compare --fail-if-slower` uses this as a check in CI.
//!
//! Each cluster contributes one value: the median time until all nodes knew an event. The candidate is slower at a size
//! and setting only if the whole 95 % interval of the ratio is beyond the tolerance, so that chance alone seldom fails
//! a check.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, bail};
use gossip_plan::RunKey;
use gossip_records::read::ReadError;

use crate::clusters::{CLUSTERS_MIN, geometric_mean_ratio};
use crate::load::{Experiment, Outcome, load};
use crate::metrics::timely::TimelyDeliveries;
use crate::stats::{Interval, median};
use crate::unfinished::Unfinished;

/// The share by which results may be slower than their baseline, written `10%`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Tolerance(f64);

impl FromStr for Tolerance {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let percent = text
            .trim()
            .strip_suffix('%')
            .and_then(|number| number.trim().parse::<f64>().ok());
        let percent = percent.filter(|percent| percent.is_finite() && *percent >= 0.0);
        percent
            .map(|percent| Self(percent / 100.0))
            .context("expected a percentage from 0 on, such as 10%")
    }
}

/// The experiment results on one side of a comparison, either the baseline or the candidate.
#[derive(Debug, Clone)]
pub struct Side {
    experiments: Vec<Experiment>,
}

impl Side {
    /// Reads the results at `paths`.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if a result cannot be read.
    pub fn read(paths: &[PathBuf]) -> Result<Self, ReadError> {
        let experiments = paths.iter().map(|path| load(path)).collect::<Result<_, _>>()?;
        Ok(Self { experiments })
    }

    /// Returns the results.
    #[must_use]
    pub fn experiments(&self) -> &[Experiment] {
        &self.experiments
    }

    /// Returns true if all results share their random draws with other runs of the same seed.
    fn is_paired(&self) -> bool {
        self.experiments
            .iter()
            .all(|experiment| experiment.manifest.is_paired())
    }

    /// Checks that the results are whole, and of one kind.
    ///
    /// # Errors
    /// Names the result that is not, and the remedy.
    pub fn check(&self) -> anyhow::Result<()> {
        for experiment in &self.experiments {
            let name = &experiment.manifest.name;
            if let Some(reason) = experiment.incompleteness() {
                bail!("{name} is incomplete, finish it with --resume: {reason}");
            }
            if !experiment.manifest.is_paired() && self.experiments.iter().any(|other| other.manifest.is_paired()) {
                bail!(
                    "{name} is of release {}, whose runs are drawn differently from the others of its side: leave it \
                     out, or run its plan again",
                    experiment.manifest.version
                );
            }
        }
        Ok(())
    }

    /// Returns the seed and the median time (milliseconds) of each cluster whose run is complete, by size and setting.
    /// Every planned size and setting has an entry, even if it has no such cluster.
    fn cluster_medians(&self) -> BTreeMap<&RunKey, Vec<(u64, f64)>> {
        let planned = self.experiments.iter().flat_map(|experiment| &experiment.planned_runs);
        let mut clusters: BTreeMap<_, _> = planned.map(|run| (&run.key, Vec::new())).collect();

        for experiment in &self.experiments {
            for run in experiment.runs.iter().filter(|run| run.outcome == Outcome::Complete) {
                // An event that did not reach all nodes in time has an infinite time.
                let median_ms = median(&TimelyDeliveries::from_run(experiment, run).all_know_ms());
                clusters
                    .entry(&run.key)
                    .or_default()
                    .extend(median_ms.map(|ms| (experiment.cluster_seed(run.index), ms)));
            }
        }

        clusters
    }
}

/// The judgement of one size and setting.
#[derive(Debug, Clone, PartialEq)]
pub struct Verdict {
    /// The counts of the events that did not reach all nodes in time, on each side.
    pub(crate) unfinished: Unfinished,
    /// The numbers of clusters of the baseline and of the candidate.
    clusters: [usize; 2],
    /// The largest ratio that the tolerance allows.
    limit: f64,
    /// The candidate's time divided by the baseline's, with its 95 % interval. It is `None` if the median event of one
    /// of the candidate's clusters did not reach all nodes in time.
    pub(crate) ratio: Option<(f64, Interval)>,
}

impl Verdict {
    /// Returns true if the results are slower than the tolerance allows.
    #[must_use]
    pub(crate) fn is_slower(&self) -> bool {
        self.ratio.is_none_or(|(_, interval)| interval.low > self.limit)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = self.limit;
        let [baseline, candidate] = self.clusters;
        write!(f, "{}: ", self.unfinished.title)?;

        let unfinished = if self.unfinished.is_any() {
            format!("; {}", self.unfinished.describe())
        } else {
            String::new()
        };
        let Some((ratio, Interval { low, high })) = self.ratio else {
            return write!(
                f,
                "SLOWER: a cluster's median event did not reach all nodes in time{unfinished}"
            );
        };

        let [_, candidate_events] = &self.unfinished.counts;
        let passes = if candidate_events.unfinished > 0 {
            "the median is not slower"
        } else {
            "passes"
        };
        let judgement = if self.is_slower() {
            format!("SLOWER: the whole interval exceeds {limit:.3}")
        } else if high > limit {
            format!("{passes}, but the interval reaches beyond {limit:.3}; more clusters would narrow it")
        } else {
            passes.to_owned()
        };

        write!(
            f,
            "ratio {ratio:.3}, 95 % interval {low:.3} to {high:.3} ({candidate} clusters against {baseline}): \
             {judgement}{unfinished}"
        )
    }
}

/// Judges `candidate` at each size and setting of `baseline`.
///
/// # Errors
/// Returns a message with the reason and the remedy if a size and setting cannot be judged.
pub(crate) fn judge(baseline: &Side, candidate: &Side, tolerance: Tolerance) -> anyhow::Result<Vec<Verdict>> {
    let candidates = candidate.cluster_medians();
    let unfinished = Unfinished::all(baseline, candidate);

    let can_pair = baseline.is_paired() && candidate.is_paired();

    let verdict = |(key, baseline): (&RunKey, Vec<(u64, f64)>)| {
        let unfinished = unfinished
            .iter()
            .find(|counts| counts.key == *key)
            .expect("every size and setting is counted")
            .clone();
        let title = &unfinished.title;

        let missing = "the candidate's plan lacks this size or setting: run the same plan on both sides";
        let candidate = candidates.get(key).with_context(|| format!("{title}: {missing}"))?;
        check_independent("baseline", &baseline).with_context(|| title.clone())?;
        check_independent("candidate", candidate).with_context(|| title.clone())?;
        if baseline.iter().any(|(_, ms)| ms.is_infinite()) {
            bail!("{title}: a median event of the baseline did not reach all nodes in time: raise the plan's limit");
        }

        let ratio = geometric_mean_ratio(&baseline, candidate, can_pair);
        if ratio.is_none() && candidate.iter().all(|(_, ms)| ms.is_finite()) {
            bail!("{title}: a cluster took no time, so there is no ratio: remove this size");
        }

        Ok(Verdict {
            unfinished,
            clusters: [baseline.len(), candidate.len()],
            limit: 1.0 + tolerance.0,
            ratio,
        })
    };

    baseline.cluster_medians().into_iter().map(verdict).collect()
}

/// Fails if two of `clusters`, which are pairs of seed and time, have the same seed, or if there are too few for an
/// interval. `side` names the side in the error message.
fn check_independent(side: &str, clusters: &[(u64, f64)]) -> anyhow::Result<()> {
    let remedy = "write repeat = 5 in the plan, or give more results with other seeds";

    let repeated =
        (1..clusters.len()).find(|index| clusters[..*index].iter().any(|(seed, _)| *seed == clusters[*index].0));
    if let Some(index) = repeated {
        bail!(
            "two clusters of the {side} have the seed {}, so they are not independent: {remedy}",
            clusters[index].0
        );
    }

    if clusters.len() < CLUSTERS_MIN {
        bail!(
            "an interval needs {CLUSTERS_MIN} complete clusters, and the {side} has {}: {remedy}",
            clusters.len()
        );
    }

    Ok(())
}
