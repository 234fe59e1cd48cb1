//! Fits the laws of growth to the runs of each gossip strategy, and concludes whether its rounds grow like log N or
//! more slowly, where N is the number of nodes. The report of `gossip-analysis laws` shows these results.

use super::fits::{Fit, Form, Point, Window, fit, mistaken, out_of_sample, points, slope_ratio, windows};
use super::runs::{Quantity, Series};
use crate::stats::rng;

/// The growth with N of one quantity, such as the rounds until all nodes are informed, for one strategy.
#[derive(Debug, Clone, PartialEq)]
pub struct Growth {
    /// The quantity.
    pub quantity: Quantity,
    /// The mean of the quantity at each size.
    pub points: Vec<Point>,
    /// The fits of the laws a + b·f(N), in the order of `Form::ALL`. Laws that cannot be fitted are omitted.
    pub fits: Vec<(Form, Fit)>,
    /// The fits of a + b·log₂ N + c·log₂ log₂ N over windows, which are ranges of sizes that begin at ever larger N.
    pub windows: Vec<Window>,
    /// The slope in log N at the largest sizes, divided by the slope at the smallest: see `slope_ratio` in `fits.rs`.
    pub slope_ratio: Option<f64>,
    /// The error with which each law predicts the sizes above `KNOWN`: see `out_of_sample` in `fits.rs`.
    pub out_of_sample: Vec<(Form, f64)>,
    /// The probability that growth like log N is mistaken for log log N, and the probability of the reverse mistake.
    pub mistaken: Option<(f64, f64)>,
}

/// The largest N to which the laws are fitted when they are tested on predicting the larger sizes.
pub(crate) const KNOWN: f64 = 1e6;

impl Growth {
    /// Fits all laws to one quantity of `series`. `seed` seeds the bootstrap.
    #[must_use]
    pub fn of(series: &Series, quantity: Quantity, seed: u64) -> Self {
        let mut rng = rng(seed, &format!("laws/{}/{}", series.title(), quantity.name()));
        let points = points(series, quantity);
        let fits: Vec<(Form, Fit)> = Form::ALL
            .into_iter()
            .filter_map(|form| Some((form, fit(form, &points)?)))
            .collect();

        let log_mistaken = mistaken(Form::Log, Form::LogLog, &points, &mut rng);
        let loglog_mistaken = mistaken(Form::LogLog, Form::Log, &points, &mut rng);

        Self {
            quantity,
            windows: windows(series, quantity, &mut rng),
            slope_ratio: slope_ratio(&points),
            out_of_sample: out_of_sample(&points, KNOWN),
            mistaken: log_mistaken.zip(loglog_mistaken).filter(|_| points.len() > 2),
            fits,
            points,
        }
    }

    /// Returns the law that Akaike's information criterion (AIC) prefers.
    #[must_use]
    pub(crate) fn preferred(&self) -> Option<Form> {
        self.fits
            .iter()
            .min_by(|a, b| a.1.aic.total_cmp(&b.1.aic))
            .map(|(form, _)| *form)
    }

    /// Returns the AIC of the law `form` minus the AIC of the best law. Returns `None` if `form` was not fitted.
    #[must_use]
    pub(crate) fn delta_aic(&self, form: Form) -> Option<f64> {
        let best = self.fits.iter().map(|(_, fit)| fit.aic).min_by(f64::total_cmp)?;
        self.fits
            .iter()
            .find(|(other, _)| *other == form)
            .map(|(_, fit)| fit.aic - best)
    }

    /// Returns the law with the smallest prediction error, and this error.
    #[must_use]
    pub(crate) fn predicts(&self) -> Option<(Form, f64)> {
        self.out_of_sample.iter().copied().min_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// Returns the last window, which covers only the largest sizes.
    #[must_use]
    pub(crate) fn last_window(&self) -> Option<&Window> {
        self.windows.last()
    }

    /// Concludes how the quantity grows.
    ///
    /// A slope ratio of at least 0.8 means log N. A ratio below 0.5 means slower growth, provided that the coefficient
    /// of log N falls over the windows or that AIC prefers another law than log N.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let Some(ratio) = self.slope_ratio else {
            return Verdict::TooSmall;
        };
        let log_term_falls = self
            .windows
            .first()
            .zip(self.windows.last())
            // `b.0` is a window's estimate of the coefficient of log N.
            .is_some_and(|(first, last)| last.b.0 < 0.6 * first.b.0);

        match ratio {
            ratio if ratio >= 0.8 => Verdict::Log,
            ratio if ratio < 0.5 && (log_term_falls || self.preferred() != Some(Form::Log)) => Verdict::BelowLog,
            _ => Verdict::Undecided,
        }
    }
}

/// Conclusion about a strategy's growth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The slope in log N is about the same near 10¹⁸ nodes as below 10⁵, so the growth is Θ(log N).
    Log,
    /// The slope in log N keeps falling, so the growth is o(log N).
    BelowLog,
    /// The criteria support neither conclusion clearly.
    Undecided,
    /// The sizes are too small to separate the laws.
    TooSmall,
}

impl Verdict {
    /// Returns the conclusion in words.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Log => "grows like log N",
            Self::BelowLog => "grows more slowly than log N",
            Self::Undecided => "undecided",
            Self::TooSmall => "sizes too small to tell",
        }
    }
}

/// A strategy and its growth.
#[derive(Debug, Clone, PartialEq)]
pub struct Study {
    /// The runs.
    pub series: Series,
    /// The growth of the rounds until all nodes are informed.
    pub all: Growth,
    /// The growth of the rounds until half of the nodes are informed.
    pub half: Growth,
    /// The growth of the rounds from half of the nodes to all, which is the end phase.
    pub end: Growth,
}

impl Study {
    /// Fits the laws to the runs of one strategy. `seed` seeds the bootstrap.
    #[must_use]
    pub fn of(series: Series, seed: u64) -> Self {
        let growth = |quantity| Growth::of(&series, quantity, seed);
        Self {
            all: growth(Quantity::All),
            half: growth(Quantity::Half),
            end: growth(Quantity::End),
            series,
        }
    }
}
