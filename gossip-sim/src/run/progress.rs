//! Passes the progress of a simulated run from the thread that executes it to the thread that displays it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The progress of one run. The run's thread writes it, and the display reads it.
#[derive(Debug, Default)]
pub struct Gauge {
    virtual_ns: AtomicU64,
    steps: AtomicU64,
    /// The fraction of the run's work that is done, in millionths.
    done_ppm: AtomicU64,
    phase: Mutex<String>,
}

impl Gauge {
    /// Sets the description of the present phase.
    pub fn phase(&self, text: &str) {
        text.clone_into(&mut self.phase.lock().expect("no holder of this lock panics"));
    }

    /// Sets the virtual time and the number of steps.
    pub fn at(&self, now: Duration, steps: u64) {
        self.virtual_ns.store(now.as_nanos() as u64, Ordering::Relaxed);
        self.steps.store(steps, Ordering::Relaxed);
    }

    /// Sets the fraction of the run that is done, from 0 to 1.
    pub fn share(&self, share: f64) {
        self.done_ppm.store((share * 1e6) as u64, Ordering::Relaxed);
    }

    /// Returns the fraction of the run that is done, from 0 to 1.
    pub(super) fn fraction_done(&self) -> f64 {
        self.done_ppm.load(Ordering::Relaxed) as f64 / 1e6
    }

    /// Describes the current phase. Returns `None` before the run has begun and after it has ended.
    pub(super) fn describe(&self) -> Option<String> {
        let seconds = self.virtual_ns.load(Ordering::Relaxed) as f64 / 1e9;
        let steps = self.steps.load(Ordering::Relaxed) as f64 / 1e6;
        let phase = self.phase.lock().expect("no holder of this lock panics");
        (!phase.is_empty()).then(|| format!("{phase}, {seconds:.1} s of virtual time, {steps:.1} M steps"))
    }
}

/// Selects whether progress is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Show {
    /// Progress is shown on standard error.
    Yes,
    /// Progress is not shown, as in tests.
    No,
}
