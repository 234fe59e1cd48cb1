//! Shows the progress of a long computation of the simulator on standard error. A terminal gets a progress bar, and any
//! other output gets an occasional line.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::run::Show;

/// The delay before the first progress line if there is no terminal. Shorter computations print no such line.
const FIRST_LINE_DELAY: Duration = Duration::from_secs(3);
/// The minimum time between two progress lines. The actual gap grows with the elapsed time, so that the log of a long
/// job stays short.
const LINE_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Interval at which a caller should update the meter.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// The progress display of one computation.
#[derive(Debug)]
pub(crate) struct ProgressMeter {
    /// The choice between showing and hiding the progress.
    show: Show,
    /// The progress bar. `None` if progress is hidden or standard error is not a terminal.
    bar: Option<ProgressBar>,
    started: Instant,
    /// The elapsed time at which the next progress line is due, if there is no bar.
    next_line_at: Duration,
}

impl ProgressMeter {
    #[expect(clippy::disallowed_methods, reason = "progress is shown in real time")]
    pub(crate) fn new(show: Show) -> Self {
        let bar = (show == Show::Yes && std::io::stderr().is_terminal()).then(|| {
            let style = ProgressStyle::with_template("{bar:24} {wide_msg}").expect("the template is valid");
            ProgressBar::new(1_000).with_style(style.progress_chars("█▉ "))
        });
        Self {
            show,
            bar,
            started: Instant::now(),
            next_line_at: FIRST_LINE_DELAY,
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Shows the fraction that is `done` (from 0 to 1), the estimated time left, and the text `detail`.
    pub(crate) fn update(&mut self, done: f64, detail: &str) {
        let elapsed = self.elapsed();
        let text = progress_text(done, elapsed, detail);

        if let Some(bar) = &self.bar {
            bar.set_position((done * 1e3) as u64);
            bar.set_message(text);
        } else if elapsed >= self.next_line_at {
            self.next_line_at = elapsed + LINE_INTERVAL_MIN.max(elapsed / 10);
            self.print_line(&text);
        }
    }

    /// Prints a line that later updates do not overwrite.
    pub(crate) fn print_line(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.println(text),
            // A write error is ignored, so that the computation continues when nobody reads its output.
            None if self.show == Show::Yes => drop(writeln!(std::io::stderr(), "{text}")),
            None => {}
        }
    }
}

impl Drop for ProgressMeter {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Formats the progress text. The time left is extrapolated from the time that the fraction `done` has taken.
fn progress_text(done: f64, elapsed: Duration, detail: &str) -> String {
    let left = if done > 0.001 {
        format!(
            "about {} left",
            format_duration(elapsed.as_secs_f64() * (1.0 - done) / done)
        )
    } else {
        "time left unknown".to_owned()
    };
    format!("{:.0} %, {left}: {detail}", (done * 100.0).floor())
}

/// Formats a duration for people, as in `6 s`, `1 min 01 s` or `2 h 01 min`.
fn format_duration(seconds: f64) -> String {
    match seconds.ceil() as u64 {
        s @ 0..60 => format!("{s} s"),
        s @ 60..3600 => format!("{} min {:02} s", s / 60, s % 60),
        s => format!("{} h {:02} min", s / 3600, s % 3600 / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_the_share_and_the_time_left() {
        let after = Duration::from_secs(2);
        assert_eq!(progress_text(0.25, after, "chains"), "25 %, about 6 s left: chains");
        assert_eq!(progress_text(0.0, after, "chains"), "0 %, time left unknown: chains");
        assert_eq!(
            (format_duration(60.2), format_duration(7_260.0)),
            ("1 min 01 s".to_owned(), "2 h 01 min".to_owned())
        );
    }
}
