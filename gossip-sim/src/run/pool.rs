//! Distributes the runs of a simulated experiment among threads, and shows their progress.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use gossip_plan::Run;

use super::progress::{Gauge, Show};
use crate::meter::{ProgressMeter, REFRESH_INTERVAL};

/// Names a run as in `N = 64 · loss · repetition 2`.
pub(super) fn run_name(run: &Run) -> String {
    let repetition = if run.repetition > 0 {
        format!(" · repetition {}", run.repetition + 1)
    } else {
        String::new()
    };
    format!("N = {} · {}{repetition}", run.key.size, run.key.setting)
}

/// Calls `work` for each run on a worker thread, and passes each result to `finished` on the calling thread as soon as
/// the run ends.
///
/// `finished` may return a line to print. Once it has returned an error, no further run begins.
pub(super) fn conduct_all<R: Send, E>(
    runs: &[Run],
    threads: usize,
    show: Show,
    work: impl Fn(&Run, &Gauge) -> R + Sync,
    mut finished: impl FnMut(&Run, R) -> Result<Option<String>, E>,
) -> Result<(), E> {
    // The largest runs of a repetition begin first, so that the last one to end is short.
    let mut runs: Vec<(&Run, Gauge)> = runs.iter().map(|run| (run, Gauge::default())).collect();
    runs.sort_by_key(|(run, _)| (run.repetition, std::cmp::Reverse(run.key.size), run.index));

    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        // The channel has no buffer, so each thread holds at most one result that has not been saved yet.
        let (sender, receiver) = mpsc::sync_channel(0);
        for _ in 0..threads.clamp(1, runs.len().max(1)) {
            let sender = sender.clone();
            let next = &next;
            let runs = &runs;
            let work = &work;
            scope.spawn(move || {
                while let Some((run, gauge)) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let outcome = work(run, gauge);
                    let fraction_done = 1.0;
                    gauge.share(fraction_done);
                    // The run has ended, so the description of its phase is cleared.
                    gauge.phase("");
                    if sender.send((run, outcome)).is_err() {
                        return;
                    }
                }
            });
        }

        // With this sender dropped, the channel disconnects when the last worker ends.
        drop(sender);

        let mut meter = ProgressMeter::new(show);
        let mut drawn_at = Duration::ZERO;
        let mut finished_count = 0;
        loop {
            match receiver.recv_timeout(REFRESH_INTERVAL) {
                Ok((run, outcome)) => {
                    finished_count += 1;
                    if let Some(line) = finished(run, outcome)? {
                        meter.print_line(&line);
                    }
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(()),
            }

            if meter.elapsed() >= drawn_at + REFRESH_INTERVAL {
                drawn_at = meter.elapsed();
                draw_progress(&mut meter, &runs, finished_count);
            }
        }
    })
}

/// Updates the progress display. Each run is weighted by its number of nodes, and the first active run is described in
/// detail.
fn draw_progress(meter: &mut ProgressMeter, runs: &[(&Run, Gauge)], finished: usize) {
    let total: f64 = runs.iter().map(|(run, _)| f64::from(run.key.size)).sum();
    let done: f64 = runs
        .iter()
        .map(|(run, gauge)| f64::from(run.key.size) * gauge.fraction_done())
        .sum();
    let active_run = runs
        .iter()
        .find_map(|(run, gauge)| Some(format!("; {}: {}", run_name(run), gauge.describe()?)));
    meter.update(
        done / total,
        &format!("{finished} of {} runs{}", runs.len(), active_run.unwrap_or_default()),
    );
}
