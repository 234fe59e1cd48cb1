//! Serf's `tags_file`: the agent's tags as a JSON object.

use tokio::task::spawn_blocking;

use crate::{Agent, Error, Tags, file};

/// Saves tags before they are announced, if the agent has a file for them.
pub(crate) async fn save(agent: &Agent, tags: &Tags) -> Result<(), Error> {
    let Some(path) = agent.with(|driver| driver.config.serf.tags_file.clone()).await? else { return Ok(()) };
    let text = format!("{:#}\n", serde_json::json!(tags));
    let write = move || {
        file::replace(&path, text.as_bytes()).map_err(|error| {
            Error::config("tags", format!("cannot write {}: {error}. Make the tags_file writable", path.display()))
        })
    };
    spawn_blocking(write).await.map_err(|_| Error::Ended)?
}
