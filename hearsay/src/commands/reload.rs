//! Implements `hearsay reload`, which makes the local agent read its settings again, and prints what has changed.

use serde::Deserialize;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Deserialize)]
struct ReloadResponse {
    /// The settings whose new values are in use.
    changed: Vec<String>,
    /// The settings whose new values take effect only after a restart.
    restart: Vec<String>,
}

pub(crate) async fn run(client: &Client, json: bool) -> Result<(), Error> {
    let answer = client.send("POST", "/api/reload", "").await?;
    if json {
        return output::print_json(&answer);
    }

    let ReloadResponse { changed, restart } = parse(&answer)?;
    for (label, keys) in [("changed", changed), ("at the next start", restart)] {
        if !keys.is_empty() {
            output::print(format!("{label}: {}", keys.join(", ")))?;
        }
    }
    Ok(())
}
