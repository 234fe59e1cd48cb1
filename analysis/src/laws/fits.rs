//! Fits laws of growth to the number of gossip rounds against the number of nodes N, by weighted least squares. It also
//! computes which laws the measured sizes can tell apart. The command `gossip-analysis laws` uses these fits.
//! Its input is a `Series`, the runs of one gossip strategy, which has one *cell* of runs for each size. A `Quantity`
//! selects which rounds of a run are studied, such as those until all nodes know.
//!
//! A point is the mean over the R runs at one size. Its variance is s²/R + 0.1², where s is the standard deviation of
//! the runs. The second term allows for the fact that the mean rises in steps, since rounds are whole numbers. Without
//! it the points at large N, which hardly vary, would outweigh all others. The errors are taken as known, so the
//! information criteria AIC and BIC are χ² plus a penalty.

use rand_core::Rng;
use rand_distr::{Distribution as _, StandardNormal};

use super::runs::{Quantity, Series};
use crate::stats::{Interval, below, mean_sd, percentile_interval};

/// The function f of a law a + b·f(N). These candidates were chosen before the data were seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// No growth.
    Constant,
    /// log₂ log₂ N.
    LogLog,
    /// √log₂ N.
    SqrtLog,
    /// log₂ N / log₂ log₂ N.
    LogOverLogLog,
    /// log₂ N.
    Log,
}

impl Form {
    /// All laws, the slowest growth first.
    pub(crate) const ALL: [Self; 5] = [
        Self::Constant,
        Self::LogLog,
        Self::SqrtLog,
        Self::LogOverLogLog,
        Self::Log,
    ];

    /// Returns f(N) for N > 2.
    #[must_use]
    pub fn of(self, nodes: f64) -> f64 {
        let log = nodes.log2();
        match self {
            Self::Constant => 0.0,
            Self::LogLog => log.log2(),
            Self::SqrtLog => log.sqrt(),
            Self::LogOverLogLog => log / log.log2(),
            Self::Log => log,
        }
    }

    /// Returns the formula of f(N), for the report.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Constant => "constant",
            Self::LogLog => "log log N",
            Self::SqrtLog => "√log N",
            Self::LogOverLogLog => "log N / log log N",
            Self::Log => "log N",
        }
    }

    /// Returns the law's row of the design matrix for a cluster of `nodes` nodes: 1 for the constant, then f(N).
    fn design_row(self, nodes: f64) -> Vec<f64> {
        if self == Self::Constant {
            vec![1.0]
        } else {
            vec![1.0, self.of(nodes)]
        }
    }
}

/// The mean number of rounds over the runs at one size.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Point {
    /// Number of nodes.
    pub nodes: f64,
    /// The mean number of rounds.
    pub mean: f64,
    /// Standard deviation of one run.
    pub sd: f64,
    /// Number of runs.
    pub runs: usize,
}

/// The error that is added in quadrature to the standard error of every mean, because rounds are whole numbers.
const DISCRETISATION_ERROR: f64 = 0.1;

impl Point {
    /// Returns the variance of the mean.
    #[must_use]
    pub(crate) fn variance(&self) -> f64 {
        self.sd * self.sd / self.runs as f64 + DISCRETISATION_ERROR * DISCRETISATION_ERROR
    }
}

/// Returns the mean of `quantity` at each size. A size is used only if it is above 4 (where log log N > 1), has at
/// least two runs, and has a finite value in every run.
#[must_use]
pub fn points(series: &Series, quantity: Quantity) -> Vec<Point> {
    let point = |cell: &super::runs::Cell| {
        let rounds: Vec<f64> = cell.runs.iter().map(|run| quantity.of(run)).collect();
        let is_usable = cell.nodes > 4.0 && rounds.iter().all(|rounds| rounds.is_finite());
        let (mean, sd) = mean_sd(&rounds).filter(|_| is_usable)?;
        Some(Point { nodes: cell.nodes, mean, sd, runs: rounds.len() })
    };
    series.cells.iter().filter_map(point).collect()
}

/// A fitted law.
#[derive(Debug, Clone, PartialEq)]
pub struct Fit {
    /// The coefficients, the constant first.
    pub coefficients: Vec<f64>,
    /// Σ (residual² / variance).
    pub chi2: f64,
    /// Akaike's information criterion, up to a constant.
    pub aic: f64,
    /// Schwarz's (Bayesian) information criterion, up to the same constant.
    pub bic: f64,
}

/// Fits `y` to the rows of `x` by weighted least squares, using the normal equations. Returns `None` if the rows do not
/// determine the coefficients.
#[must_use]
pub(crate) fn least_squares(x: &[Vec<f64>], y: &[f64], variance: &[f64]) -> Option<Fit> {
    let width = x.first()?.len();
    if x.len() < width {
        return None;
    }

    // The normal equations form the augmented matrix `[XᵀWX | XᵀWy]`, where W holds the weights 1 / variance.
    let mut system = vec![vec![0.0; width + 1]; width];
    for ((row, y), variance) in x.iter().zip(y).zip(variance) {
        for i in 0..width {
            for j in 0..width {
                system[i][j] += row[i] * row[j] / variance;
            }
            system[i][width] += row[i] * y / variance;
        }
    }

    // Gauss-Jordan elimination with partial pivoting solves the system. A pivot that is tiny beside the original
    // diagonal means that the system is singular.
    let scale: Vec<f64> = (0..width).map(|i| system[i][i]).collect();
    for column in 0..width {
        let pivot = (column..width).max_by(|&a, &b| system[a][column].abs().total_cmp(&system[b][column].abs()))?;
        system.swap(column, pivot);
        if system[column][column].abs() <= 1e-12 * scale[column] || scale[column] == 0.0 {
            return None;
        }

        let pivot_row = system[column].clone();
        for (index, row) in system.iter_mut().enumerate() {
            if index == column {
                continue;
            }

            let factor = row[column] / pivot_row[column];
            for (value, pivot_value) in row.iter_mut().zip(&pivot_row) {
                *value -= factor * pivot_value;
            }
        }
    }

    let coefficients: Vec<f64> = (0..width).map(|i| system[i][width] / system[i][i]).collect();
    let chi2 = x
        .iter()
        .zip(y)
        .zip(variance)
        .map(|((row, y), variance)| (y - dot(row, &coefficients)).powi(2) / variance)
        .sum::<f64>();

    let parameters = width as f64;
    Some(Fit {
        coefficients,
        chi2,
        aic: chi2 + 2.0 * parameters,
        bic: chi2 + parameters * (x.len() as f64).ln(),
    })
}

fn dot(a: &[f64], b: &[f64]) -> f64 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

/// Fits the law `form` to `points`. Returns `None` if they do not determine its coefficients.
#[must_use]
pub fn fit(form: Form, points: &[Point]) -> Option<Fit> {
    fit_rows(|nodes| form.design_row(nodes), points)
}

/// Fits the two-term law a + b·log₂ N + c·log₂ log₂ N. Returns `None` if the points do not determine its coefficients.
#[must_use]
pub(crate) fn fit_both(points: &[Point]) -> Option<Fit> {
    fit_rows(two_term_row, points)
}

/// Returns the row of the design matrix for the two-term law.
fn two_term_row(nodes: f64) -> Vec<f64> {
    vec![1.0, Form::Log.of(nodes), Form::LogLog.of(nodes)]
}

/// Fits the law whose row of the design matrix `row` computes from the number of nodes.
fn fit_rows(row: impl Fn(f64) -> Vec<f64>, points: &[Point]) -> Option<Fit> {
    let x: Vec<Vec<f64>> = points.iter().map(|point| row(point.nodes)).collect();
    let y: Vec<f64> = points.iter().map(|point| point.mean).collect();
    let variance: Vec<f64> = points.iter().map(Point::variance).collect();
    least_squares(&x, &y, &variance)
}

/// Returns the rounds that a fitted law predicts for a cluster of `nodes` nodes.
#[must_use]
pub(crate) fn predict(form: Form, fit: &Fit, nodes: f64) -> f64 {
    dot(&form.design_row(nodes), &fit.coefficients)
}

/// The two-term law a + b·log₂ N + c·log₂ log₂ N, fitted to a *window*: all sizes from a given one upwards.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Window {
    /// The smallest N of the window.
    pub from: f64,
    /// Coefficient of log₂ N and its 95 % interval (bootstrap within each size).
    pub b: (f64, Interval),
    /// Coefficient of log₂ log₂ N and its 95 % interval.
    pub c: (f64, Interval),
    /// The p-value of the likelihood ratio test against the nested law a + c·log₂ log₂ N. It is small if the term in
    /// log₂ N is needed. The variances include the allowance for whole rounds, so the p-value errs on the large side.
    pub p_no_log: f64,
    /// The p-value of the same test against a + b·log₂ N. It is small if the term in log₂ log₂ N is needed.
    pub p_no_loglog: f64,
}

/// The minimum number of sizes in a window. With fewer decades of N both coefficients depend on chance, because log N
/// and log log N then differ by less than the steps that whole rounds cause.
pub(crate) const WINDOW_MIN: usize = 9;

/// The number of bootstrap replicates for an interval, and also the number of data sets that are simulated to estimate
/// the statistical power.
pub(crate) const REPLICATES: usize = 1000;

/// Fits the two-term law to each window that holds at least [`WINDOW_MIN`] sizes, the widest window first. If the
/// series has fewer sizes, there is a single window with all of them.
#[must_use]
pub(crate) fn windows(series: &Series, quantity: Quantity, rng: &mut impl Rng) -> Vec<Window> {
    let measured = points(series, quantity);
    let replicates: Vec<Vec<Point>> = (0..REPLICATES)
        .map(|_| resample_points(series, quantity, &measured, rng))
        .collect();

    let window = |start: usize| {
        let fitted = fit_both(&measured[start..])?;
        let chi2_without = |form| fit(form, &measured[start..]).map(|fit| fit.chi2);

        let fits: Vec<Fit> = replicates
            .iter()
            .filter_map(|points| fit_both(&points[start..]))
            .collect();
        let interval = |coefficient: usize| {
            let mut values: Vec<f64> = fits.iter().map(|fit| fit.coefficients[coefficient]).collect();
            values.sort_unstable_by(f64::total_cmp);
            percentile_interval(&values)
        };

        Some(Window {
            from: measured[start].nodes,
            b: (fitted.coefficients[1], interval(1)?),
            c: (fitted.coefficients[2], interval(2)?),
            p_no_log: chi2_tail_one(chi2_without(Form::LogLog)? - fitted.chi2),
            p_no_loglog: chi2_tail_one(chi2_without(Form::Log)? - fitted.chi2),
        })
    };

    (0..=measured.len().saturating_sub(WINDOW_MIN))
        .filter_map(window)
        .collect()
}

/// Resamples the runs of each size with replacement, and returns `points` with the new means.
fn resample_points(series: &Series, quantity: Quantity, points: &[Point], rng: &mut impl Rng) -> Vec<Point> {
    let resample_point = |point: &Point| {
        let cell = series
            .cells
            .iter()
            .find(|cell| cell.nodes == point.nodes)
            .expect("a point is that of a cell");
        // `below` draws a random index below its bound.
        let sum: f64 = (0..cell.runs.len())
            .map(|_| quantity.of(&cell.runs[below(rng, cell.runs.len())]))
            .sum();
        Point { mean: sum / cell.runs.len() as f64, ..*point }
    };
    points.iter().map(resample_point).collect()
}

/// Returns P(χ² > x) with one degree of freedom.
#[must_use]
pub(crate) fn chi2_tail_one(x: f64) -> f64 {
    libm::erfc((x.max(0.0) / 2.0).sqrt())
}

/// Returns the slope of the rounds in log₂ N between 10¹⁴ and 10¹⁸ nodes, divided by the slope between 10² and 10⁵
/// nodes. The ratio is 1 for growth like log N, and 0 for bounded growth. Returns `None` if either range has fewer than
/// three points.
#[must_use]
pub(crate) fn slope_ratio(points: &[Point]) -> Option<f64> {
    let slope = |low: f64, high: f64| {
        let within: Vec<Point> = points
            .iter()
            .filter(|point| (low..=high * 1.001).contains(&point.nodes))
            .copied()
            .collect();
        fit(Form::Log, &within)
            .filter(|_| within.len() >= 3)
            .map(|fit| fit.coefficients[1])
    };
    Some(slope(1e14, 1e18)? / slope(1e2, 1e5)?)
}

/// Fits each law to the sizes up to `known`, and returns the root mean square error, in rounds, of its predictions for
/// the larger sizes. The list is empty if there are no larger sizes.
#[must_use]
pub(crate) fn out_of_sample(points: &[Point], known: f64) -> Vec<(Form, f64)> {
    let (training, held_out): (Vec<Point>, Vec<Point>) = points.iter().partition(|point| point.nodes <= known);
    let prediction_error = |form: Form| {
        let fit = fit(form, &training)?;
        let squared_error: f64 = held_out
            .iter()
            .map(|point| (point.mean - predict(form, &fit, point.nodes)).powi(2))
            .sum();
        Some((form, (squared_error / held_out.len() as f64).sqrt()))
    };

    if held_out.is_empty() {
        Vec::new()
    } else {
        Form::ALL.into_iter().filter_map(prediction_error).collect()
    }
}

/// Estimates the probability that the law `other` fits better by AIC although `truth` is the true law. The data sets
/// are drawn from `truth` with the sizes, scatter and numbers of runs of `points`. Returns `None` if a law cannot be
/// fitted.
#[must_use]
pub(crate) fn mistaken(truth: Form, other: Form, points: &[Point], rng: &mut impl Rng) -> Option<f64> {
    let fitted = fit(truth, points)?;

    let mut wrong_count = 0_usize;
    for _ in 0..REPLICATES {
        let synthetic: Vec<Point> = points
            .iter()
            .map(|point| {
                let normal: f64 = StandardNormal.sample(rng);
                Point {
                    mean: predict(truth, &fitted, point.nodes) + normal * point.variance().sqrt(),
                    ..*point
                }
            })
            .collect();
        wrong_count += usize::from(fit(other, &synthetic)?.aic < fit(truth, &synthetic)?.aic);
    }

    Some(wrong_count as f64 / REPLICATES as f64)
}
