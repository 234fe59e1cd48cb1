//! The answer to the project's question, on the first screen of a report. It comes from models, not from the result.

use crate::plot::{Figure, PlotError, answer};
use crate::result::Supplement;

/// The table behind `experiments/FINDINGS.md`.
const ROUNDS: &str = include_str!("../../../experiments/answer/rounds.csv");

/// The question and its answer.
pub(super) const TEXT: &str = "Can gossip inform all N nodes in O(log log N) rounds? Yes, but only if some node \
    informs N^Ω(1/log log N) others per round, by calls or by answers. With a fixed number of calls to uniformly \
    random partners it takes log N. This comes from models, not from this run: see experiments/FINDINGS.md.";

/// Returns true if the report has the answer: the result asks how Hearsay's time grows with N.
pub(super) fn belongs(supplement: &Supplement) -> bool {
    !supplement.has_programs() && supplement.groups.windows(2).any(|pair| pair[0].setting == pair[1].setting)
}

/// Draws the models' rounds against N.
pub(super) fn figure() -> Result<Figure, PlotError> {
    let points = crate::answer::rounds("rounds.csv", ROUNDS.as_bytes());
    answer::laws(&points.map_err(|message| PlotError::Draw { name: "rounds".to_owned(), message })?)
}
