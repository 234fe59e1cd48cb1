//! The web UI. Its files are a part of the program, and need no build step.

use gossip_node::http::PageFile;

/// The files to serve with [`gossip_node::http::page_routes`].
pub(crate) const FILES: &[PageFile] = &[
    ("/", "text/html", include_str!("index.html")),
    ("/home.css", "text/css", include_str!("home.css")),
    ("/activity.js", "text/javascript", include_str!("activity.js")),
    ("/api.js", "text/javascript", include_str!("api.js")),
    ("/app.js", "text/javascript", include_str!("app.js")),
    ("/chart.js", "text/javascript", include_str!("chart.js")),
    ("/commands.js", "text/javascript", include_str!("commands.js")),
    ("/device.js", "text/javascript", include_str!("device.js")),
    ("/devices.js", "text/javascript", include_str!("devices.js")),
    ("/history.js", "text/javascript", include_str!("history.js")),
    ("/house.js", "text/javascript", include_str!("house.js")),
    ("/keys.js", "text/javascript", include_str!("keys.js")),
    ("/point.js", "text/javascript", include_str!("point.js")),
    ("/readings.js", "text/javascript", include_str!("readings.js")),
    ("/rules.js", "text/javascript", include_str!("rules.js")),
    ("/texts.js", "text/javascript", include_str!("texts.js")),
    ("/widgets.js", "text/javascript", include_str!("widgets.js")),
    ("/vendor/uplot.css", "text/css", include_str!("vendor/uplot.css")),
    ("/vendor/uplot.js", "text/javascript", include_str!("vendor/uplot.js")),
    ("/vendor/uplot-license.txt", "text/plain", include_str!("vendor/uplot-license.txt")),
];

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    #[test]
    fn the_vendored_files_are_those_that_their_list_names() {
        let list = include_str!("vendor/VENDORED.md");
        let files = [("uplot.js", include_str!("vendor/uplot.js")), ("uplot.css", include_str!("vendor/uplot.css"))];
        for (name, text) in files {
            let sum: String = Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect();
            assert!(list.contains(&format!("`{sum}`")), "{name} has the sum {sum}");
        }
    }
}
