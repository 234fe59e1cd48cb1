//! `gossip-sim shrink SEED|PLAN` reduces the plan of a failing chaos test to a smaller plan that fails in the same way.
//!
//! Each candidate plan runs in a process of its own, because a broken invariant terminates the process, and an endless
//! run has to be killed.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hearsay_seeds::print_line;

use super::replay::load_plan;
use crate::chaos::Plan;
use crate::chaos::shrink::shrink;

/// Finds a smaller plan of a chaos test that still breaks the same promise.
#[derive(Debug, clap::Args)]
pub(crate) struct ShrinkArguments {
    /// A seed, or a file with a plan.
    plan: String,
    /// File for the smaller plan.
    #[arg(long, default_value = "small.toml")]
    out: PathBuf,
    /// Most runs.
    #[arg(long, default_value_t = 2_000)]
    runs: usize,
}

/// The timeout for running one candidate. A run that takes longer counts as endless, and is killed.
const CANDIDATE_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn run(args: &ShrinkArguments) -> anyhow::Result<ExitCode> {
    let plan = load_plan(&args.plan)?;
    let candidate_file = tempfile::NamedTempFile::new()?.into_temp_path();
    let failure = run_candidate(&plan, &candidate_file)?.context("the plan does not fail")?;
    print_line(&format!("fails: {failure}"));

    let mut runs = 0;
    let small = shrink(&plan, args.runs, |smaller| {
        runs += 1;
        run_candidate(smaller, &candidate_file).is_ok_and(|found| found.as_ref() == Some(&failure))
    });

    std::fs::write(&args.out, small.to_text()).with_context(|| args.out.display().to_string())?;
    print_line(&format!(
        "{} of {} acts and {} of {} nodes remain after {runs} runs\n    gossip-sim replay {}",
        small.acts.len(),
        plan.acts.len(),
        small.hosts().len(),
        plan.hosts().len(),
        args.out.display()
    ));
    Ok(ExitCode::SUCCESS)
}

/// Writes a plan to `file`, and runs it in a child process. Returns `None` if the plan passes. Otherwise returns the
/// name of the check that found a property of the protocol violated, or describes a timeout or a broken invariant.
#[expect(clippy::disallowed_methods, reason = "a run that does not end is killed")]
fn run_candidate(plan: &Plan, file: &Path) -> anyhow::Result<Option<String>> {
    std::fs::write(file, plan.to_text()).with_context(|| file.display().to_string())?;
    let program = std::env::current_exe()?;
    // Nobody reads a pipe while the child runs, so a long backtrace could block it there.
    let stderr_file = tempfile::NamedTempFile::new()?;
    let mut child = Command::new(program)
        .args(["replay", "--quiet"])
        .arg(file)
        .stdout(Stdio::piped())
        .stderr(stderr_file.reopen()?)
        .spawn()?;

    let started = Instant::now();
    while child.try_wait()?.is_none() {
        if started.elapsed() > CANDIDATE_TIMEOUT {
            let _ = child.kill();
            let _ = child.wait();
            return Ok(Some("it does not end".into()));
        }
        std::thread::sleep(Duration::from_millis(2));
    }

    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(None);
    }

    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = std::fs::read(&stderr_file)?;
    Ok(Some(name_failure(&stdout, &String::from_utf8_lossy(&stderr))))
}

/// Names the failure of a replay from its output. A smaller plan is kept only if its failure has the same name, so the
/// name leaves out times and values, which change as the plan shrinks.
fn name_failure(stdout: &str, stderr: &str) -> String {
    if let Some(checker) = stdout.strip_prefix("FAILED: ").and_then(|rest| rest.split(' ').next()) {
        return checker.to_owned();
    }

    // A broken invariant causes a panic, and the panic's place in the source tells the invariants apart.
    match stderr.lines().find_map(|line| line.split_once(" panicked at ")) {
        Some((_, place)) => format!("an invariant at {}", place.trim_end_matches(':')),
        None => "an invariant".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_in_different_places_are_different_failures() {
        let panic_at = |place: &str, values: &str| {
            let stderr = format!("\nthread 'main' (4711) panicked at {place}:\nassertion failed: {values}\n");
            name_failure("", &stderr)
        };

        assert_eq!(panic_at("src/a.rs:7:9", "1 < 0"), "an invariant at src/a.rs:7:9");
        assert_eq!(panic_at("src/a.rs:7:9", "1 < 0"), panic_at("src/a.rs:7:9", "5 < 3"));
        assert_ne!(panic_at("src/a.rs:7:9", "1 < 0"), panic_at("src/a.rs:8:9", "1 < 0"));
    }
}
