//! The text format of Prometheus.

use std::fmt::Write as _;

/// Appends a gauge with a value for each set of labels. Its name gets the prefix `hearsay_`.
pub fn gauge(text: &mut String, name: &str, about: &str, values: impl IntoIterator<Item = (impl AsRef<str>, usize)>) {
    let _ = writeln!(text, "# HELP hearsay_{name} {about}\n# TYPE hearsay_{name} gauge");
    for (labels, value) in values {
        let labels = labels.as_ref();
        let labels = if labels.is_empty() {
            String::new()
        } else {
            format!("{{{labels}}}")
        };
        let _ = writeln!(text, "hearsay_{name}{labels} {value}");
    }
}
