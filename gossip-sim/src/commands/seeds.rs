//! `gossip-sim seeds A..B` runs the chaos test of each seed in a range.

use std::process::ExitCode;

use hearsay_seeds::{SeedsArguments, search};

use crate::chaos::{plan_of, run as run_plan};

pub(crate) fn run(args: &SeedsArguments) -> ExitCode {
    search(args, "replay", |seed| {
        let outcome = run_plan(&plan_of(seed), None);
        (outcome.violation.map(|violation| violation.to_string()), outcome.tally)
    })
}
