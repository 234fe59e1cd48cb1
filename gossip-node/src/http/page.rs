//! Serves the agent's web page. Its files are embedded in the program, and need no build step.
//!
//! The pages of the control server and of the smart home are served with `page_routes` too.

use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};

/// The content security policy of all pages. It allows nothing from other origins. It needs `unsafe-eval`, because Vue
/// compiles the templates in the browser.
const SECURITY_POLICY: &str = "default-src 'self'; script-src 'self' 'unsafe-eval'; img-src data:; base-uri 'none'; \
                               form-action 'none'; frame-ancestors 'none'";

/// A static file of a web page: its URL path, its media type and its contents.
pub type PageFile = (&'static str, &'static str, &'static str);

/// The files of the agent's own page.
const AGENT_FILES: [PageFile; 2] = [
    ("/", "text/html", include_str!("page/index.html")),
    ("/app.js", "text/javascript", include_str!("page/app.js")),
];

/// Files that all pages use.
const SHARED_FILES: [PageFile; 3] = [
    ("/parts.js", "text/javascript", include_str!("page/parts.js")),
    ("/style.css", "text/css", include_str!("page/style.css")),
    ("/vendor/vue.js", "text/javascript", include_str!("page/vendor/vue.js")),
];

/// Returns the routes that serve `files`, and the shared files `parts.js`, `style.css` and `vendor/vue.js`.
pub fn page_routes<S: Clone + Send + Sync + 'static>(
    files: &[PageFile],
) -> impl Iterator<Item = (&'static str, MethodRouter<S>)> {
    files
        .iter()
        .copied()
        .chain(SHARED_FILES)
        .map(|(path, media_type, text)| (path, get(async move || file_response(media_type, text))))
}

/// Returns the routes of the agent's own page.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> impl Iterator<Item = (&'static str, MethodRouter<S>)> {
    page_routes(&AGENT_FILES)
}

/// Returns true if `path` is a file of the agent's page. These files contain no secrets, so they need no token.
pub(super) fn is_page_file(path: &str) -> bool {
    AGENT_FILES.iter().chain(&SHARED_FILES).any(|&(file, ..)| file == path)
}

fn file_response(media_type: &str, text: &'static str) -> impl IntoResponse + use<> {
    let headers = [
        (CONTENT_TYPE, format!("{media_type}; charset=utf-8")),
        (CONTENT_SECURITY_POLICY, SECURITY_POLICY.to_owned()),
    ];
    (headers, text)
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    #[test]
    fn the_vendored_files_are_those_that_their_list_names() {
        let list = include_str!("page/vendor/VENDORED.md");
        let vue = Sha256::digest(include_bytes!("page/vendor/vue.js"));
        let sum: String = vue.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(list.contains(&format!("`{sum}`")), "vue.js has the sum {sum}");
    }
}
