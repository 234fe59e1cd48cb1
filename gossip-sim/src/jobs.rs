//! Runs independent jobs on several threads and shows their progress.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;

use crate::meter::{ProgressMeter, REFRESH_INTERVAL};
use crate::run::Show;

/// Options of a batch of jobs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Batch<'a> {
    /// The word for the jobs in the progress display, in the plural.
    pub noun: &'a str,
    /// Number of parallel jobs.
    pub threads: usize,
    /// Whether the progress is shown.
    pub show: Show,
}

impl Batch<'_> {
    /// Returns the result of `work` for each job, in the order of the jobs. `cost` is a job's relative duration.
    ///
    /// # Errors
    /// Returns the error of the earliest job that failed. No job begins after a failure.
    pub(crate) fn map<J: Sync, R: Send, E: Send>(
        self,
        jobs: &[J],
        cost: impl Fn(&J) -> f64,
        work: impl Fn(&J) -> Result<R, E> + Sync,
    ) -> Result<Vec<R>, E> {
        let next_job = AtomicUsize::new(0);
        let failed = AtomicBool::new(false);
        let (sender, receiver) = mpsc::channel();
        let mut results: Vec<Option<Result<R, E>>> = jobs.iter().map(|_| None).collect();

        std::thread::scope(|scope| {
            for _ in 0..self.threads.clamp(1, jobs.len().max(1)) {
                let sender = sender.clone();
                let next_job = &next_job;
                let failed = &failed;
                let work = &work;
                scope.spawn(move || {
                    while !failed.load(Ordering::Relaxed) {
                        let index = next_job.fetch_add(1, Ordering::Relaxed);
                        let Some(result) = jobs.get(index).map(work) else {
                            return;
                        };
                        failed.fetch_or(result.is_err(), Ordering::Relaxed);
                        let _ = sender.send((index, result));
                    }
                });
            }

            // With this sender dropped, the channel disconnects as soon as all workers have ended.
            drop(sender);
            let total_cost: f64 = jobs.iter().map(&cost).sum();
            let mut meter = ProgressMeter::new(self.show);
            let mut done_cost = 0.0;
            let mut done_jobs = 0;
            loop {
                match receiver.recv_timeout(REFRESH_INTERVAL) {
                    Ok((index, result)) => {
                        results[index] = Some(result);
                        done_cost += cost(&jobs[index]);
                        done_jobs += 1;
                    }
                    Err(mpsc::RecvTimeoutError::Timeout) => {}
                    Err(mpsc::RecvTimeoutError::Disconnected) => break,
                }
                meter.update(
                    done_cost / total_cost,
                    &format!("{done_jobs} of {} {}", jobs.len(), self.noun),
                );
            }
        });

        results.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_and_a_failure_ends_the_batch() {
        let batch = Batch { noun: "squares", threads: 3, show: Show::No };
        let jobs: Vec<u32> = (0..100).collect();
        let squares = batch.map(&jobs, |_| 1.0, |job| Ok::<_, ()>(job * job));
        assert_eq!(squares, Ok(jobs.iter().map(|job| job * job).collect()));
        assert_eq!(
            batch.map(&jobs, |_| 1.0, |&job| if job < 7 { Ok(job) } else { Err(job) }),
            Err(7)
        );
    }
}
