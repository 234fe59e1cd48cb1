//! Shows the progress of an experiment on standard error: a bar for the current phase, and a table of the nodes by
//! state. If standard error is not a terminal, plain lines are printed instead.

use std::io::{IsTerminal, Write};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use gossip_plan::node_name;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use crate::fleet::{Fleet, State};

/// The minimum time between two updates of the table.
const TABLE_INTERVAL: Duration = Duration::from_millis(100);

/// The minimum time between two progress lines of a phase, if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The width of the list of node names in the table, in columns.
const NAMES_WIDTH: usize = 60;

/// The progress output of the master.
#[derive(Debug)]
pub struct Display {
    /// The live bar and table. It is `None` if there is no terminal, and after `finish`.
    screen: Option<Screen>,
    phase: String,
    /// The number of steps in the current phase.
    total_steps: u64,
    /// True if nothing is printed at all.
    quiet: bool,
    /// The time at which the current phase began.
    phase_start: Instant,
    /// The time of the last progress line, counted from the beginning of the phase.
    last_line_at: Mutex<Duration>,
}

/// The progress bar and the table on a terminal.
#[derive(Debug)]
struct Screen {
    bars: MultiProgress,
    phase_bar: ProgressBar,
    /// The rows of the table, one for each node state.
    rows: Vec<ProgressBar>,
    /// The time at which the table was last updated.
    last_drawn: Option<Instant>,
}

impl Display {
    /// Creates a live display if standard error is a terminal, and a display of plain lines otherwise.
    #[must_use]
    pub fn new() -> Self {
        let screen = std::io::stderr().is_terminal().then(Screen::new);
        Self { screen, quiet: false, ..Self::silent() }
    }

    /// Creates a display that shows nothing, for tests.
    #[must_use]
    pub fn silent() -> Self {
        Self {
            screen: None,
            phase: String::new(),
            total_steps: 0,
            quiet: true,
            phase_start: Instant::now(),
            last_line_at: Mutex::default(),
        }
    }

    /// Begins a phase of `total` steps.
    pub fn phase(&mut self, text: &str, total: u64) {
        tracing::info!("{text}");
        self.phase = text.to_owned();
        self.total_steps = total;
        self.phase_start = Instant::now();
        self.last_line_at = Mutex::default();

        match &self.screen {
            Some(screen) => {
                screen.phase_bar.reset();
                screen.phase_bar.set_length(total);
                screen.phase_bar.set_message(text.to_owned());
            }
            None => self.print_line(&format!("{text} …")),
        }
    }

    /// Sets the number of steps that are done.
    pub(crate) fn progress(&self, done: u64) {
        let done = done.min(self.total_steps);
        let elapsed = self.phase_start.elapsed();
        let can_estimate = 0 < done && done < self.total_steps;
        let remaining = can_estimate.then(|| elapsed.mul_f64((self.total_steps - done) as f64 / done as f64));

        if let Some(screen) = &self.screen {
            screen.phase_bar.set_position(done);
            screen.phase_bar.set_prefix(remaining.map_or_default(format_time_left));
            return;
        }

        let mut last_line_at = self.last_line_at.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(remaining) = remaining
            && elapsed >= *last_line_at + LINE_INTERVAL
        {
            *last_line_at = elapsed;
            self.print_line(&format!(
                "  {done} of {}, {}",
                self.total_steps,
                format_time_left(remaining)
            ));
        }
    }

    /// Updates the table from `fleet`, unless the last update was less than `TABLE_INTERVAL` ago.
    pub fn table(&mut self, fleet: &Fleet) {
        let Some(screen) = &mut self.screen else { return };
        if screen.last_drawn.is_some_and(|drawn| drawn.elapsed() < TABLE_INTERVAL) {
            return;
        }

        screen.last_drawn = Some(Instant::now());
        for ((row, name), nodes) in screen.rows.iter().zip(State::NAMES).zip(fleet.table()) {
            row.set_message(table_row(name, &nodes));
        }
    }

    /// Prints a line that stays on the screen.
    pub fn note(&self, text: &str) {
        tracing::info!("{text}");
        self.print_line(text);
    }

    /// Prints a warning.
    pub(crate) fn warn(&self, text: &str) {
        tracing::warn!("{text}");
        self.print_line(&format!("warning: {text}"));
    }

    /// Removes the bar and the table.
    pub fn finish(&mut self) {
        if let Some(screen) = self.screen.take() {
            screen.phase_bar.finish_and_clear();
            for row in &screen.rows {
                row.finish_and_clear();
            }
        }
    }

    fn print_line(&self, text: &str) {
        if self.quiet {
            return;
        }

        match &self.screen {
            Some(screen) => {
                // The error is ignored, because a closed terminal must not abort the experiment.
                let _ = screen.bars.println(text);
            }
            None => {
                let _ = writeln!(std::io::stderr(), "{text}");
            }
        }
    }
}

impl Default for Display {
    fn default() -> Self {
        Self::new()
    }
}

impl Screen {
    fn new() -> Self {
        let bars = MultiProgress::new();
        let rows_style = ProgressStyle::with_template("{msg}").expect("the template is valid");
        let rows: Vec<ProgressBar> = State::NAMES
            .iter()
            .map(|name| {
                let row = bars.add(ProgressBar::new(0).with_style(rows_style.clone()));
                row.set_message(table_row(name, &[]));
                row
            })
            .collect();

        let style = ProgressStyle::with_template("{bar:30} {pos}/{len}  {msg}  {elapsed}  {prefix}")
            .expect("the template is valid")
            .progress_chars("█▉ ");
        let phase = bars.add(ProgressBar::new(0).with_style(style));
        phase.enable_steady_tick(Duration::from_millis(200));

        Self { bars, phase_bar: phase, rows, last_drawn: None }
    }
}

/// Formats an estimate of the remaining time. Longer times get coarser units, because the estimate is rough.
pub(crate) fn format_time_left(left: Duration) -> String {
    match left.as_secs() + 1 {
        seconds @ ..100 => format!("about {seconds} s left"),
        seconds @ ..6_000 => format!("about {} min left", (seconds + 30) / 60),
        seconds => format!("about {:.1} h left", seconds as f64 / 3_600.0),
    }
}

fn table_row(state: &str, nodes: &[usize]) -> String {
    format!("  {state:<9}{:>5}  {}", nodes.len(), format_name_ranges(nodes))
}

/// Formats ascending node indices as ranges of names, such as `n001–n032, n040`, truncated to the width of the table.
fn format_name_ranges(nodes: &[usize]) -> String {
    let name = |index: usize| node_name(u32::try_from(index).unwrap_or(u32::MAX - 1));
    let mut text = String::new();
    let mut rest = nodes;

    while let Some(&first) = rest.first() {
        let run_length = rest
            .iter()
            .zip(first..)
            .take_while(|(node, expected)| **node == *expected)
            .count();
        let last = rest[run_length - 1];
        let range = match run_length {
            1 => name(first),
            2 => format!("{}, {}", name(first), name(last)),
            _ => format!("{}–{}", name(first), name(last)),
        };

        // The four extra columns are for the separator and an ellipsis.
        if text.chars().count() + range.chars().count() + 4 > NAMES_WIDTH {
            text.push_str(", …");
            break;
        }

        if !text.is_empty() {
            text.push_str(", ");
        }
        text.push_str(&range);
        rest = &rest[run_length..];
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_drawn_together() {
        assert_eq!(format_name_ranges(&[]), "");
        assert_eq!(format_name_ranges(&[0]), "n001");
        assert_eq!(format_name_ranges(&[0, 1]), "n001, n002");
        assert_eq!(format_name_ranges(&[0, 1, 2, 4, 6, 7]), "n001–n003, n005, n007, n008");
    }

    #[test]
    fn a_row_fits_the_screen_whatever_the_number_of_nodes() {
        let scattered: Vec<usize> = (0..4_000).step_by(2).collect();
        let row = table_row("crashed", &scattered);
        assert!(row.starts_with("  crashed   2000  n001, n003, "), "{row}");
        assert!(row.ends_with(", …") && row.chars().count() <= 80, "{row}");
    }
}
