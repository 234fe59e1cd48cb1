//! `gossip-sim replay SEED|PLAN` runs one chaos test, given by its seed or by a file with its plan, and prints a trace.

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use gossip_plan::retired;
use hearsay_seeds::print_line;
use serde::Deserialize as _;

use super::output;
use crate::chaos::{Outcome, Plan, Trace, plan_of, run as run_plan};

/// Runs one chaos test again and prints what happens.
#[derive(Debug, clap::Args)]
pub(crate) struct ReplayArguments {
    /// A seed, or a file with a plan.
    plan: String,
    /// First virtual second of the trace.
    #[arg(long, default_value_t = 0.0)]
    from: f64,
    /// Last virtual second of the trace.
    #[arg(long, default_value_t = 1e9)]
    to: f64,
    /// Print only what concerns this node.
    #[arg(long)]
    node: Option<u32>,
    /// Print only the result.
    #[arg(long)]
    quiet: bool,
    /// Print the plan and do not run it.
    #[arg(long)]
    print: bool,
}

pub(crate) fn run(args: &ReplayArguments) -> anyhow::Result<ExitCode> {
    if args.print {
        print_line(&plan_text(&args.plan)?);
        return Ok(ExitCode::SUCCESS);
    }

    let plan = load_plan(&args.plan)?;
    let seconds = |value: f64| Duration::try_from_secs_f64(value).map_err(anyhow::Error::from);
    let from = seconds(args.from)?;
    let to = seconds(args.to)?;
    let trace = (!args.quiet).then(|| {
        let mut out = std::io::BufWriter::new(std::io::stdout());
        Trace::new(from, to, args.node, move |line| {
            let _ = writeln!(out, "{line}");
        })
    });

    let Outcome { violation, tally } = run_plan(&plan, trace);
    match violation {
        Some(violation) => {
            print_line(&format!("FAILED: {violation}"));
            Ok(ExitCode::FAILURE)
        }
        None => {
            print_line(&format!(
                "no violation in {} virtual seconds and {} datagrams",
                tally.virtual_time.as_secs(),
                tally.datagrams
            ));
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Returns the plan that `source` names: a number is a seed, and anything else is the path of a plan file.
pub(super) fn load_plan(source: &str) -> anyhow::Result<Plan> {
    if let Ok(seed) = source.parse() {
        return Ok(plan_of(seed));
    }

    let text = gossip_plan::file::read_text(Path::new(source)).with_context(|| source.to_owned())?;
    Plan::parse(&text).with_context(|| source.to_owned())
}

/// Checks the plan that `source` names, and returns its text. A file with retired keys cannot run, and is returned as
/// written, with a warning for each of them.
fn plan_text(source: &str) -> anyhow::Result<String> {
    let text = gossip_plan::file::read_text(Path::new(source)).unwrap_or_default();
    let retired_keys = retired::find(&text);
    if source.parse::<u64>().is_ok() || retired_keys.is_empty() {
        return Ok(load_plan(source)?.to_text());
    }

    let plan = retired::parse_without(&text).and_then(|rest| Plan::deserialize(toml::de::Deserializer::from(rest)));
    let plan = plan.with_context(|| source.to_owned())?;
    plan.check().with_context(|| source.to_owned())?;

    for (line, key) in retired_keys {
        output::warn(&format!("{source}:{line}: {}", key.message()));
    }
    Ok(text)
}
