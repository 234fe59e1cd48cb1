//! Saves the agent's tags as a JSON object in the file that Serf's setting `tags_file` names.

use std::io;
use std::path::Path;

use hearsay_base::stored::is_missing;
use serde_json::{Map, Value};
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::{Agent, DRAINING_TAG, Error, Tags, file};

/// The maximum size of the file that is read, in bytes. A longer file counts as edited by the user.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Saves the new tags before they are announced, if the agent has a file for them. `former` has the tags before the
/// change, which show whether the user has edited the file.
pub(crate) async fn save(agent: &Agent, mut former: Tags, mut tags: Tags) -> Result<(), Error> {
    let Some(path) = agent.with(|driver| driver.config.serf.tags_file.clone()).await? else {
        return Ok(());
    };

    // An agent drains before it is restarted, and must own keys again afterwards.
    let is_draining_changed = former.remove(DRAINING_TAG) != tags.remove(DRAINING_TAG);
    if is_draining_changed && former == tags {
        return Ok(());
    }

    let write = move || {
        let failure =
            |error, remedy| Error::config("tags", format!("cannot write {}: {error}. {remedy}", path.display()));
        let unwritable = |error| failure(error, "Make the tags_file writable");

        file::check_writable(&path).map_err(unwritable)?;
        back_up_if_edited(&path, [&former, &tags]).map_err(|error| {
            failure(
                error,
                "The file was edited, and no copy of it can be kept: reload the agent first",
            )
        })?;
        file::replace(&path, format!("{:#}\n", serde_json::json!(tags)).as_bytes()).map_err(unwritable)
    };

    spawn_blocking(write).await.map_err(|_| Error::Ended)?
}

/// Keeps a copy of the file if it has tags that the agent has not loaded, so that a user's edit is not lost.
/// The copy is named `FILE.replaced-N`.
fn back_up_if_edited(path: &Path, loaded: [&Tags; 2]) -> io::Result<()> {
    if is_missing(path) || read_tags(path).is_some_and(|tags| tags.is_empty() || loaded.contains(&&tags)) {
        return Ok(());
    }

    let copy = file::copy_replaced(path)?;
    warn!(
        "{} was edited without a reload, and is replaced: the edited file is now {}",
        path.display(),
        copy.display()
    );
    Ok(())
}

/// Reads the tags from the file. Returns `None` if it cannot be read or is not a JSON object.
fn read_tags(path: &Path) -> Option<Tags> {
    let text = hearsay_base::text::read(file::open(path).ok()?, FILE_BYTES_MAX).ok()?;
    if text.trim().is_empty() {
        return Some(Tags::new());
    }

    let tag = |(key, value)| match value {
        Value::String(text) => (key, text),
        Value::Null => (key, String::new()),
        other => (key, other.to_string()),
    };
    let object: Map<String, Value> = serde_json::from_str(&text).ok()?;
    Some(object.into_iter().map(tag).collect())
}
