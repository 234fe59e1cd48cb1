//! `gossip-sim verify` checks that the records of an experiment's result are complete and match its manifest.

use std::path::PathBuf;
use std::process::ExitCode;

use hearsay_seeds::print_line;

use crate::run::verify::verify;

/// Checks that a result is complete and unmodified, without running it. Exits with 1 if it is not.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArguments {
    /// A result folder or its log.
    result: PathBuf,
}

pub(crate) fn run(args: &VerifyArguments) -> anyhow::Result<ExitCode> {
    let findings = verify(&args.result)?;
    for finding in &findings {
        print_line(&finding.to_string());
    }
    Ok(if findings.iter().all(|finding| finding.good) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
