//! Serves web pages whose files are embedded in the program, and need no build step.

use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};

/// The content security policy of all pages. It allows nothing from other origins. It needs `unsafe-eval`, because Vue
/// compiles the templates in the browser.
const SECURITY_POLICY: &str = "default-src 'self'; script-src 'self' 'unsafe-eval'; img-src data:; base-uri 'none'; \
                               form-action 'none'; frame-ancestors 'none'";

/// A static file of a web page: its URL path, its media type and its contents.
pub type PageFile = (&'static str, &'static str, &'static str);

/// Files that all pages use.
pub const SHARED_FILES: [PageFile; 3] = [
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
        let sum = hex::encode(vue);
        assert!(list.contains(&format!("`{sum}`")), "vue.js has the sum {sum}");
    }
}
