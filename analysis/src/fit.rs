//! Fits two laws of growth, one in log2 N and one in log2 log2 N, to the measured times against the cluster size N. It
//! also computes whether the measured sizes can tell the two laws apart. The appendix of a report shows the result.
//!
//! The points are the medians over the events at each size, each with the bootstrap variance of its median. Both laws
//! have two parameters and are fitted by weighted least squares, so the difference of their AIC (Akaike's information
//! criterion) is the difference of their χ². The intervals of the coefficients come from fits to events that are
//! resampled within each size.
//!
//! The statistical power is estimated by a parametric bootstrap. Data sets are drawn from one fitted law with the
//! measured scatter, both laws are fitted to each of them, and the data sets for which the wrong law is preferred are
//! counted.

use rand_core::Rng;

use crate::stats::{
    Interval, Line, aic, below, bootstrap_medians, mean_sd, median, percentile_interval, rng, weighted_line,
};

/// A law of growth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Law {
    /// t = a + b·log2 N.
    Log,
    /// t = a + b·log2 log2 N.
    LogLog,
}

impl Law {
    /// Returns the term that the law is linear in, log2 N or log2 log2 N, for N = `nodes`.
    #[must_use]
    pub(crate) fn variable(self, nodes: f64) -> f64 {
        match self {
            Self::Log => nodes.log2(),
            Self::LogLog => nodes.log2().log2(),
        }
    }

    /// Returns the law's formula, for the report.
    #[must_use]
    pub fn formula(self) -> &'static str {
        match self {
            Self::Log => "a + b·log2 N",
            Self::LogLog => "a + b·log2 log2 N",
        }
    }

    /// Returns the law's short name, for the report.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log N",
            Self::LogLog => "log log N",
        }
    }
}

/// The times of all events at one size.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SizeTimes {
    /// The number of nodes, N.
    pub size: u32,
    /// One time per event, in milliseconds. It is infinite if the event never reached the required share of the nodes.
    pub times_ms: Vec<f64>,
}

/// A fitted law.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Fitted {
    /// The law.
    pub law: Law,
    /// Intercept, slope (milliseconds) and χ².
    pub line: Line,
    /// 95 % bootstrap interval of the intercept.
    pub a: Interval,
    /// 95 % bootstrap interval of the slope.
    pub b: Interval,
    /// Akaike's information criterion. The law with the lower value fits better.
    pub aic: f64,
}

impl Fitted {
    /// Returns the fitted time at N nodes, milliseconds.
    #[must_use]
    pub fn at(&self, nodes: f64) -> f64 {
        self.line.at(self.law.variable(nodes))
    }
}

/// Both fitted laws and what the data say about them.
#[derive(Debug, Clone, PartialEq)]
pub struct Comparison {
    /// The points of the fit. Each is a size, the median time at that size, and the median's standard error, both in
    /// milliseconds.
    pub points: Vec<(u32, f64, f64)>,
    /// The sizes that were left out because they have too few events or an infinite median.
    pub left_out: Vec<u32>,
    /// The log law.
    pub log: Fitted,
    /// The log log law.
    pub loglog: Fitted,
    /// AIC of log log minus AIC of log. A positive value is evidence for log.
    pub delta_aic: f64,
    /// Greatest distance between the two fitted curves over the measured range of N, milliseconds.
    pub gap_ms: f64,
    /// Typical scatter of one event's time (root mean square of the sizes' standard deviations), milliseconds.
    pub spread_ms: f64,
    /// Largest standard error of a median, milliseconds.
    pub error_ms: f64,
    /// Share of the data sets drawn from the log law for which log log was preferred.
    pub log_mistaken: f64,
    /// Share of the data sets drawn from the log log law for which log was preferred.
    pub loglog_mistaken: f64,
}

/// The number of bootstrap replicates for the coefficients, and also the number of data sets that are drawn from each
/// law to estimate the power.
pub(crate) const REPLICATES: usize = 1000;

/// The minimum number of events that a size needs to take part in the fit.
const EVENTS_MIN: usize = 3;

/// The lower bound on the standard error of a median, in milliseconds. The nodes' timers have no finer resolution.
const ERROR_FLOOR_MS: f64 = 0.1;

/// Fits both laws to `sizes` and compares them. `seed` and `label` seed the bootstrap.
///
/// # Errors
/// Returns the reason why nothing can be fitted, as a sentence for the report.
pub(crate) fn compare(sizes: &[SizeTimes], seed: u64, label: &str) -> Result<Comparison, String> {
    let mut rng = rng(seed, &format!("analysis/fit/{label}"));

    let mut used: Vec<&SizeTimes> = Vec::new();
    let mut left_out: Vec<u32> = Vec::new();
    for size in sizes {
        let is_usable =
            size.size >= 2 && size.times_ms.len() >= EVENTS_MIN && median(&size.times_ms).is_some_and(f64::is_finite);
        if is_usable {
            used.push(size);
        } else {
            left_out.push(size.size);
        }
    }

    // The laws need N ≥ 2. N = 2 itself is usable, because log2 log2 2 = 0.
    let points: Vec<(u32, f64, f64)> = used.iter().map(|size| median_point(size, &mut rng)).collect();
    if points.len() < 2 {
        return Err(match (points.len(), left_out.is_empty()) {
            (_, false) => format!(
                "No law is fitted: fewer than two sizes have a finite median of at least {EVENTS_MIN} events (left out: N = {}).",
                format_sizes(&left_out)
            ),
            (1, true) => format!(
                "No law is fitted: N = {} is the only size, and one size says nothing about growth.",
                points[0].0
            ),
            _ => "No law is fitted: there are no times.".to_owned(),
        });
    }

    let errors: Vec<f64> = points.iter().map(|(_, _, error)| *error).collect();
    let resampled: Vec<Vec<f64>> = (0..REPLICATES).map(|_| resample_medians(&used, &mut rng)).collect();
    let fitted = |law| fit_law(law, &points, &errors, &resampled);
    let (Some(log), Some(loglog)) = (fitted(Law::Log), fitted(Law::LogLog)) else {
        return Err("No law is fitted: the sizes do not differ enough to fix a line.".to_owned());
    };

    let scatter: Vec<f64> = used.iter().filter_map(|size| finite_sd(&size.times_ms)).collect();
    let mean_variance = scatter.iter().map(|sd| sd * sd).sum::<f64>() / scatter.len().max(1) as f64;
    let mistaken = |truth: &Fitted, rng: &mut _| mistaken_share(truth, &used, &points, rng);
    Ok(Comparison {
        delta_aic: loglog.aic - log.aic,
        gap_ms: largest_gap_ms(&log, &loglog, &points),
        spread_ms: mean_variance.sqrt(),
        error_ms: errors.iter().copied().fold(0.0, f64::max),
        log_mistaken: mistaken(&log, &mut rng),
        loglog_mistaken: mistaken(&loglog, &mut rng),
        points,
        left_out,
        log,
        loglog,
    })
}

/// The conclusion from comparing the two laws.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conclusion {
    /// There are only two sizes, and both laws pass exactly through them.
    TwoSizes,
    /// Data like these would prefer the wrong law too often.
    CannotTell,
    /// The data could tell the laws apart, but the fits are too close (AIC difference below 4).
    TooClose,
    /// The data prefer this law over the other one.
    Prefers(Law),
}

/// A caveat that holds for every comparison.
pub(crate) const CAVEAT: &str = "Even where the data decide between these two curves, they do not decide about the law \
    as such: over a few doublings of N a third law, or a log N spread with a log log N end phase, can lie closer to \
    either curve than the curves lie to each other. More events sharpen the medians; only larger N separate the laws.";

impl Comparison {
    /// Concludes which law the data prefer, or why they cannot decide.
    #[must_use]
    pub(crate) fn conclusion(&self) -> Conclusion {
        if self.points.len() == 2 {
            Conclusion::TwoSizes
        } else if self.log_mistaken.max(self.loglog_mistaken) > 0.05 {
            Conclusion::CannotTell
        } else if self.delta_aic.abs() < 4.0 {
            Conclusion::TooClose
        } else if self.delta_aic > 0.0 {
            Conclusion::Prefers(Law::Log)
        } else {
            Conclusion::Prefers(Law::LogLog)
        }
    }

    /// Returns the smallest and the largest size that were used.
    #[must_use]
    pub fn range(&self) -> (u32, u32) {
        (
            self.points.first().map_or(0, |point| point.0),
            self.points.last().map_or(0, |point| point.0),
        )
    }

    /// Describes what these sizes can and cannot tell apart.
    #[must_use]
    pub fn verdict(&self) -> String {
        let (first, last) = self.range();
        let mut text = match self.conclusion() {
            Conclusion::TwoSizes => {
                return format!(
                    "Two sizes (N = {first} and {last}) fix any law of two parameters exactly: nothing can be compared. Measure more sizes."
                );
            }
            Conclusion::CannotTell => "These sizes cannot tell log N from log log N with 95 % confidence. ".to_owned(),
            Conclusion::TooClose => {
                "These sizes could tell the laws apart, but the fits came out too close to call. ".to_owned()
            }
            Conclusion::Prefers(law) => format!("Of these two curves the data prefer {}. ", law.name()),
        };

        let (better, worse) = if self.delta_aic > 0.0 {
            (Law::Log, Law::LogLog)
        } else {
            (Law::LogLog, Law::Log)
        };
        text.push_str(&format!(
            "Over N = {first} to {last} the two fitted curves are at most {:.1} ms apart, while single events scatter by {:.1} ms (standard \
             deviation) and the least certain median is known to ±{:.1} ms (standard error). AIC prefers {} over {} by {:.1}. If log N were \
             true, data like these would make log log N look better in {} of repetitions; if log log N were true, log N would look better in {}.",
            self.gap_ms,
            self.spread_ms,
            self.error_ms,
            better.name(),
            worse.name(),
            self.delta_aic.abs(),
            format_percent(self.log_mistaken),
            format_percent(self.loglog_mistaken)
        ));

        if let Some((finding, remark)) = self.describe_residuals() {
            text.push_str(&format!(
                " The residuals (χ² {:.1} for log N, {:.1} for log log N with {} degrees of freedom) say that \
                 {finding}{remark}.",
                self.log.line.chi2,
                self.loglog.line.chi2,
                self.points.len() - 2
            ));
        }

        text
    }

    /// Describes whether each law fits, as two parts of a sentence. A law fits if its χ² is at most two standard
    /// deviations above the mean of the χ² distribution. Returns `None` if the fit has no degrees of freedom.
    fn describe_residuals(&self) -> Option<(&'static str, &'static str)> {
        let freedom = self.points.len().checked_sub(2).filter(|freedom| *freedom > 0)? as f64;
        let chi2_max = freedom + 2.0 * (2.0 * freedom).sqrt();
        let log_misses = self.log.line.chi2 > chi2_max;
        let loglog_misses = self.loglog.line.chi2 > chi2_max;

        Some(match (log_misses, loglog_misses) {
            (false, false) => ("both laws fit within the errors", ""),
            (true, false) => (
                "log N misses the points by more than their errors",
                ", log log N does not",
            ),
            (false, true) => (
                "log log N misses the points by more than their errors",
                ", log N does not",
            ),
            (true, true) => (
                "both laws miss the points by more than their errors",
                ": neither is the whole truth here",
            ),
        })
    }
}

/// Joins the sizes with commas.
fn format_sizes(sizes: &[u32]) -> String {
    sizes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Formats a share of the drawn data sets as a percentage. A share of zero is shown as an upper bound, because it only
/// proves that the true share is below about one in `REPLICATES`.
fn format_percent(share: f64) -> String {
    if share == 0.0 {
        format!("fewer than {:.1} %", 100.0 / REPLICATES as f64)
    } else {
        format!("{:.1} %", share * 100.0)
    }
}

/// Returns the standard deviation of the finite times, or `None` if there are fewer than two.
fn finite_sd(times: &[f64]) -> Option<f64> {
    let finite: Vec<f64> = times.iter().copied().filter(|time| time.is_finite()).collect();
    mean_sd(&finite).map(|(_, sd)| sd)
}

/// Returns the size, the median time, and the median's standard error (the standard deviation of its bootstrap
/// replicates).
fn median_point(size: &SizeTimes, rng: &mut impl Rng) -> (u32, f64, f64) {
    let centre = median(&size.times_ms).expect("a size that is used has events");
    let medians = bootstrap_medians(&size.times_ms, REPLICATES, rng);
    let error = finite_sd(&medians).unwrap_or(0.0);
    (size.size, centre, error.max(ERROR_FLOOR_MS))
}

/// Resamples the events of each size with replacement, and returns the median of each size. A median may be infinite if
/// nearly half of the events have an infinite time.
fn resample_medians(sizes: &[&SizeTimes], rng: &mut impl Rng) -> Vec<f64> {
    sizes
        .iter()
        .map(|size| bootstrap_medians(&size.times_ms, 1, rng)[0])
        .collect()
}

/// Fits `law` to `medians` with the standard errors `errors`. Only the sizes are taken from `points`.
fn fit_line(law: Law, points: &[(u32, f64, f64)], medians: &[f64], errors: &[f64]) -> Option<Line> {
    let row = |((point, median), error): ((&(u32, f64, f64), &f64), &f64)| {
        (law.variable(f64::from(point.0)), *median, error * error)
    };
    weighted_line(&points.iter().zip(medians).zip(errors).map(row).collect::<Vec<_>>())
}

/// Fits `law` to `points`. The intervals of the coefficients come from further fits to each set of medians in
/// `resampled`.
fn fit_law(law: Law, points: &[(u32, f64, f64)], errors: &[f64], resampled: &[Vec<f64>]) -> Option<Fitted> {
    let medians: Vec<f64> = points.iter().map(|(_, median, _)| *median).collect();
    let best = fit_line(law, points, &medians, errors)?;

    let lines: Vec<Line> = resampled
        .iter()
        .filter_map(|medians| fit_line(law, points, medians, errors))
        .collect();
    let interval = |coefficient: fn(&Line) -> f64| {
        let mut values: Vec<f64> = lines.iter().map(coefficient).collect();
        values.sort_unstable_by(f64::total_cmp);
        percentile_interval(&values)
    };

    let parameter_count = 2;
    Some(Fitted {
        law,
        line: best,
        a: interval(|line| line.a)?,
        b: interval(|line| line.b)?,
        aic: aic(best.chi2, parameter_count),
    })
}

/// Returns the greatest distance between the two fitted curves in milliseconds, sampled over the measured range of N.
fn largest_gap_ms(log: &Fitted, loglog: &Fitted, points: &[(u32, f64, f64)]) -> f64 {
    let (Some(first), Some(last)) = (points.first(), points.last()) else {
        return 0.0;
    };
    let low = f64::from(first.0).log2();
    let high = f64::from(last.0).log2();
    (0..=100)
        .map(|step| 2f64.powf(low + (high - low) * f64::from(step) / 100.0))
        .map(|nodes| (log.at(nodes) - loglog.at(nodes)).abs())
        .fold(0.0, f64::max)
}

/// Draws data sets from the law `truth`, and returns the share of them that the other law fits better. The data sets
/// scatter as the measured events do around their medians.
fn mistaken_share(truth: &Fitted, sizes: &[&SizeTimes], points: &[(u32, f64, f64)], rng: &mut impl Rng) -> f64 {
    let residuals: Vec<Vec<f64>> = sizes
        .iter()
        .zip(points)
        .map(|(size, &(_, median_ms, _))| {
            size.times_ms
                .iter()
                .filter(|t| t.is_finite())
                .map(|t| t - median_ms)
                .collect()
        })
        .collect();
    let errors: Vec<f64> = points.iter().map(|(_, _, error)| *error).collect();
    let other = if truth.law == Law::Log { Law::LogLog } else { Law::Log };

    let mut wrong_count = 0;
    for _ in 0..REPLICATES {
        let medians: Vec<f64> = residuals
            .iter()
            .zip(points)
            .map(|(residuals, point)| {
                let draw: Vec<f64> = residuals
                    .iter()
                    .map(|_| residuals[below(rng, residuals.len())])
                    .collect();
                truth.at(f64::from(point.0)) + median(&draw).unwrap_or(0.0)
            })
            .collect();

        let chi2 = |law| fit_line(law, points, &medians, &errors).map_or(f64::INFINITY, |line| line.chi2);
        if chi2(other) < chi2(truth.law) {
            wrong_count += 1;
        }
    }

    f64::from(wrong_count) / REPLICATES as f64
}

#[cfg(test)]
#[path = "fit_tests.rs"]
mod tests;
