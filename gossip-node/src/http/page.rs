//! Serves the agent's web page.

use axum::routing::MethodRouter;
use hearsay_web::{PageFile, SHARED_FILES, page_routes};

/// The files of the agent's own page.
const AGENT_FILES: [PageFile; 2] = [
    ("/", "text/html", include_str!("page/index.html")),
    ("/app.js", "text/javascript", include_str!("page/app.js")),
];

/// Returns the routes of the agent's own page.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> impl Iterator<Item = (&'static str, MethodRouter<S>)> {
    page_routes(&AGENT_FILES)
}

/// Returns true if `path` is a file of the agent's page. These files contain no secrets, so they need no token.
pub(super) fn is_page_file(path: &str) -> bool {
    AGENT_FILES.iter().chain(&SHARED_FILES).any(|&(file, ..)| file == path)
}
