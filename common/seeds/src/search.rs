//! Runs the simulation of each seed in a range, on several threads, and reports the seeds that violate a property.

use std::cell::Cell;
use std::io::Write as _;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hearsay_base::terminal::program_name;

/// Runs random plans of faults, and stops at the first one that breaks a promise.
#[derive(Debug, clap::Args)]
pub struct SeedsArguments {
    /// Range of seeds, for example 0..200.
    #[arg(value_parser = parse_range)]
    seeds: Range<u64>,
    /// Number of threads. The results do not depend on it.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Continue after a failure.
    #[arg(long)]
    all: bool,
    /// Print what happened, by kind.
    #[arg(long)]
    report: bool,
}

/// Parses a non-empty range of the form `A..B`.
fn parse_range(text: &str) -> anyhow::Result<Range<u64>> {
    let parsed = text
        .split_once("..")
        .and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    parsed
        .filter(|range: &Range<u64>| !range.is_empty())
        .context("seeds are given as 0..200")
}

/// Statistics that can be summed over many runs.
pub trait RunStatistics: Default + Send {
    /// Adds the counts of another run.
    fn add(&mut self, other: &Self);
    /// Returns the number of runs.
    fn runs(&self) -> u64;
    /// Returns a one-line summary.
    fn summary(&self) -> String;
    /// Returns a report with all counts.
    fn report(&self) -> String;
}

/// State that the threads share.
struct SearchState<C> {
    /// The next seed to run.
    next_seed: AtomicU64,
    stop: AtomicBool,
    /// The number of seeds that have finished.
    finished_count: AtomicU64,
    tally: Mutex<C>,
    failed_seeds: Mutex<Vec<u64>>,
}

thread_local! {
    // The seed that this thread is running, for the panic hook.
    static CURRENT_SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Runs all seeds of the range and prints a summary. `run` runs one seed, and returns its violation, if any, and its
/// counts. `replay` is the subcommand that replays a seed, which is printed as a hint after a failure.
pub fn search<C: RunStatistics>(
    args: &SeedsArguments,
    replay: &str,
    run: impl Fn(u64) -> (Option<String>, C) + Sync,
) -> ExitCode {
    let replay = &format!("{} {replay}", program_name());
    install_panic_hook(replay.clone());
    let shared = SearchState {
        next_seed: AtomicU64::new(args.seeds.start),
        stop: AtomicBool::new(false),
        finished_count: AtomicU64::new(0),
        tally: Mutex::new(C::default()),
        failed_seeds: Mutex::new(Vec::new()),
    };

    let started = Instant::now();
    let total = args.seeds.end - args.seeds.start;
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..args.threads.max(1))
            .map(|_| scope.spawn(|| run_worker(&shared, args, replay, &run)))
            .collect();
        let mut last_progress = Instant::now();
        while workers.iter().any(|worker| !worker.is_finished()) {
            std::thread::sleep(Duration::from_millis(50));
            if last_progress.elapsed() > Duration::from_secs(5) {
                last_progress = Instant::now();
                print_progress(shared.finished_count.load(Ordering::Relaxed), total, started.elapsed());
            }
        }
    });

    let failed = shared
        .failed_seeds
        .into_inner()
        .expect("the scope passes on the panic of a thread");
    let tally = shared
        .tally
        .into_inner()
        .expect("the scope passes on the panic of a thread");
    let seconds = started.elapsed().as_secs_f64();
    print_line(&format!(
        "{} of {total} seeds ({}..{}) in {seconds:.1} s, {:.1} a second, {} failed; {}",
        tally.runs(),
        args.seeds.start,
        args.seeds.end,
        tally.runs() as f64 / seconds,
        failed.len(),
        tally.summary()
    ));
    if args.report {
        print_line(&tally.report());
    }

    if failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs seeds on one thread until none is left, or until a failure stops the search.
fn run_worker<C: RunStatistics>(
    shared: &SearchState<C>,
    args: &SeedsArguments,
    replay: &str,
    run: &impl Fn(u64) -> (Option<String>, C),
) {
    while !shared.stop.load(Ordering::Relaxed) {
        let seed = shared.next_seed.fetch_add(1, Ordering::Relaxed);
        if seed >= args.seeds.end {
            return;
        }

        CURRENT_SEED.set(Some(seed));
        let (violation, counts) = run(seed);
        CURRENT_SEED.set(None);

        if let Ok(mut tally) = shared.tally.lock() {
            tally.add(&counts);
        }
        shared.finished_count.fetch_add(1, Ordering::Relaxed);

        if let Some(violation) = violation {
            print_line(&format!("seed {seed} FAILED: {violation}\n    {replay} {seed}"));
            if let Ok(mut failed) = shared.failed_seeds.lock() {
                failed.push(seed);
            }
            shared.stop.store(!args.all, Ordering::Relaxed);
        }
    }
}

/// Installs a panic hook that prints the current seed first. A broken invariant causes a panic, which may terminate the
/// process.
fn install_panic_hook(replay: String) {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if let Some(seed) = CURRENT_SEED.get() {
            print_line(&format!("seed {seed} FAILED: invariants: {panic}\n    {replay} {seed}"));
        }
        previous_hook(panic);
    }));
}

fn print_progress(done: u64, total: u64, elapsed: Duration) {
    let rate = done as f64 / elapsed.as_secs_f64();
    let seconds_left = if rate > 0.0 {
        (total - done) as f64 / rate
    } else {
        f64::NAN
    };
    let _ = writeln!(
        std::io::stderr(),
        "{done} of {total} seeds, {rate:.1} a second, {seconds_left:.0} s left"
    );
}

/// Prints a line to standard output and ignores errors. `println!` would panic if the reader of a pipe has exited.
pub fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_seeds_is_read_or_refused() {
        assert_eq!(parse_range("5..9").unwrap(), 5..9);
        assert!(
            ["5", "9..5", "a..b", "3..3"]
                .iter()
                .all(|text| parse_range(text).is_err())
        );
    }
}
