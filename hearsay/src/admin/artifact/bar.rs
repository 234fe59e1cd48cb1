//! The progress bar of a file transfer, on standard error. It appears only on a terminal, and is erased when it ends.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// Returns a progress bar for a total number of bytes, or a plain counter if the total is unknown. `verb` is its label,
/// such as `uploading`.
pub(in crate::admin) fn new(verb: &'static str, bytes: Option<u64>) -> ProgressBar {
    let template = match bytes {
        Some(_) => "{msg:9} [{wide_bar}] {percent:>3}% of {total_bytes}  {bytes_per_sec:>12}  {eta:>3}",
        None => "{msg:9} {bytes}  {bytes_per_sec}",
    };
    let style = ProgressStyle::with_template(template)
        .expect("the template is valid")
        .progress_chars("=> ");
    let bar = ProgressBar::with_draw_target(bytes, ProgressDrawTarget::stderr_with_hz(10));
    bar.with_style(style)
        .with_message(verb)
        .with_finish(ProgressFinish::AndClear)
}
