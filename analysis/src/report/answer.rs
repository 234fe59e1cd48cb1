//! Provides the text and the figures with which a report answers the laboratory's research question: can gossip inform
//! N nodes in O(log log N) rounds? The answer comes from models, not from the reported experiment.

pub(super) mod fanouts;

use crate::plot::{Figure, PlotError, answer};
use crate::report::page::ReportPage;
use crate::study::Study;

/// The rounds that each strategy needs in the models. `docs/lab/findings.md` is based on the same table.
const ROUNDS_CSV: &str = include_str!("../../../experiments/answer/rounds.csv");

/// The answer. `README.md` and `docs/lab/findings.md` open with the same sentence.
const SENTENCE: &str = "Gossip can inform N nodes in about log log N rounds instead of log N, if each node makes more \
    calls as the cluster grows: 10,000 nodes need 6 calls per node and round, and a billion need 34.";

/// The terms that the answer and the figures use.
const TERMS: &str = "In a call, a node exchanges news with one other. A round is the interval at which each node \
    makes its calls, and the fan-out is their number.";

/// Returns the answer with its source.
pub(super) fn text() -> String {
    format!("{SENTENCE} This comes from models: see docs/lab/findings.md. {TERMS}")
}

/// Returns true if the report should include the answer. That is the case if the experiment measures how Hearsay's time
/// grows with N: it ran no other program, is not about a published result, and at least one setting has several cluster
/// sizes. `study.groups` has an entry for each size of each setting, ordered by setting.
pub(super) fn is_relevant(study: &Study) -> bool {
    let has_several_sizes = study.groups.windows(2).any(|pair| pair[0].setting == pair[1].setting);
    has_several_sizes && !study.has_programs() && study.experiment.plan().published.is_empty()
}

/// Draws the models' rounds against N.
pub(super) fn figure() -> Result<Figure, PlotError> {
    let points = crate::answer::parse_rounds("rounds.csv", ROUNDS_CSV.as_bytes()).map_err(|error| PlotError::Draw {
        name: "rounds".to_owned(),
        message: format!("{error:#}"),
    })?;
    answer::model_rounds_figure(&points)
}

/// Adds the section with the models' figure and the table of the simulated fan-outs, if the result has any. Their own
/// figure takes the place of the models' at the top of the report.
pub(super) fn add_section(study: &Study, page: &mut ReportPage) -> Result<(), PlotError> {
    let simulated = study.simulated_fanouts();
    if simulated.is_empty() {
        return Ok(());
    }

    page.add_heading(2, "Beyond one machine");
    page.add_figure_row(vec![figure()?]);

    let text = "The simulator ran the protocol of the first setting without its faults, once for each fan-out, on \
                nodes that knew each other from the start. \"All know\" is the mean of the clusters' medians, and the \
                interval is Student's over the clusters.";
    page.add_explained_table("", text, "fanouts", fanouts::sheet(simulated));
    Ok(())
}

#[cfg(test)]
mod tests {
    use gossip_core::protocol::Fanout;

    use super::*;

    #[test]
    fn the_readme_and_the_findings_open_with_the_sentence_of_the_report() {
        for file in ["README.md", "docs/lab/findings.md"] {
            let text = std::fs::read_to_string(format!("{}/../{file}", env!("CARGO_MANIFEST_DIR"))).expect(file);
            let below_title = text.split("\n\n").nth(1).expect("a paragraph");
            let opening = below_title.replace('\n', " ");
            assert!(opening.starts_with(&format!("**{SENTENCE}**")), "{file}: {opening}");
        }
    }

    #[test]
    fn the_sentence_gives_the_calls_of_the_growing_fanout() {
        let calls = Fanout::Growing.calls_max(10_000);
        assert!(SENTENCE.contains(&format!("10,000 nodes need {calls} calls")));
        let calls = Fanout::Growing.calls_max(1_000_000_000);
        assert!(SENTENCE.contains(&format!("a billion need {calls}.")));
    }
}
