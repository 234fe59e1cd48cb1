//! Provides the text and the figure with which the top of a report answers the laboratory's research question: can
//! gossip inform N nodes in O(log log N) rounds? The answer comes from models, not from the reported experiment.

use crate::plot::{Figure, PlotError, answer};
use crate::result::StudySupplement;

/// The rounds that each strategy needs in the models. `experiments/FINDINGS.md` is based on the same table.
const ROUNDS_CSV: &str = include_str!("../../../experiments/answer/rounds.csv");

/// The question and its answer.
pub(super) const TEXT: &str = "Can gossip inform all N nodes in O(log log N) rounds? Yes, but only if some node \
    informs N^Ω(1/log log N) others per round, by calls or by answers. With a fixed number of calls to uniformly \
    random partners it takes log N. This comes from models, not from this run: see experiments/FINDINGS.md.";

/// Returns true if the report should include the answer. That is the case if the experiment measures how Hearsay's time
/// grows with N: it ran no other program, and at least one setting has several cluster sizes. `supplement.groups` has
/// an entry for each size of each setting (a variant of the experiment), ordered by setting.
pub(super) fn is_relevant(supplement: &StudySupplement) -> bool {
    !supplement.has_programs()
        && supplement
            .groups
            .windows(2)
            .any(|pair| pair[0].setting == pair[1].setting)
}

/// Draws the models' rounds against N.
pub(super) fn figure() -> Result<Figure, PlotError> {
    let points = crate::answer::parse_rounds("rounds.csv", ROUNDS_CSV.as_bytes())
        .map_err(|message| PlotError::Draw { name: "rounds".to_owned(), message })?;
    answer::model_rounds_figure(&points)
}
