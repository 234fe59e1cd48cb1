//! The progress of a transfer, on standard error. It shows only on a terminal, and leaves nothing behind.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// Returns a bar for so many bytes, or a counter if their number is unknown.
pub(in crate::admin) fn new(verb: &'static str, bytes: Option<u64>) -> ProgressBar {
    let template = match bytes {
        Some(_) => "{msg:9} [{wide_bar}] {percent:>3}% of {total_bytes}  {bytes_per_sec:>12}  {eta:>3}",
        None => "{msg:9} {bytes}  {bytes_per_sec}",
    };
    let style = ProgressStyle::with_template(template).expect("the template is valid").progress_chars("=> ");
    let bar = ProgressBar::with_draw_target(bytes, ProgressDrawTarget::stderr_with_hz(10));
    bar.with_style(style).with_message(verb).with_finish(ProgressFinish::AndClear)
}
