//! Saves the items of a new batch in the database, for `POST /api/batches`.
//!
//! The items are saved in chunks. A long list takes many short transactions, and a list from a file is never in memory
//! as a whole.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::sync::Arc;

use hearsay_control::model::batch::{self, ITEM_BYTES_MAX, LIST_BYTES_MAX};
use hearsay_control::model::digest::Digest;
use hearsay_web::Problem;

use crate::driver::{DriverMessage, batches};
use crate::files::{disk_problem, run_blocking};
use crate::secret;
use crate::service::App;
use crate::service::access::Account;
use crate::store::batches::{CHUNK_ITEMS_MAX, ListChunk};

/// The total size of its items, in bytes, at which a chunk is full.
const FULL_CHUNK_BYTES: usize = 32 << 10;

/// The largest number of chunks in one transaction.
const TRANSACTION_CHUNKS_MAX: usize = 16;

/// The length of the longest valid line: the longest item with a byte order mark, CR and LF.
const LINE_BYTES_MAX: usize = ITEM_BYTES_MAX + 5;

/// An iterator over the items in a file, which has one item on each line that is not blank.
struct ItemLines {
    file: BufReader<File>,
    /// The number of lines read so far.
    line_count: usize,
    /// The number of items read so far.
    item_count: usize,
}

/// Saves the items that a request contains. Returns the name of the list in the database, and the number of items.
pub(super) async fn save_items(app: &App, items: Vec<String>) -> Result<(String, u32), Problem> {
    let name = secret::hash(&serde_json::to_string(&items).unwrap_or_default());
    save_list(app, format!("items {name}"), items.into_iter().map(Ok)).await
}

/// Like [`save_items`], but takes the items from the lines of an artifact, which is a file that the account has
/// uploaded.
pub(super) async fn save_artifact(
    app: &Arc<App>,
    account: &Account,
    sha256: &Digest,
) -> Result<(String, u32), Problem> {
    // This fails if the artifact is unknown or the account may not use it. The string is the field to blame.
    app.check_artifact(account, sha256, "artifact").await?;

    let path = app.artifacts.path(sha256);
    let opened = run_blocking(move || File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)))).await;
    let (size, file) = opened.map_err(|error| disk_problem(&error))?;
    if size > LIST_BYTES_MAX as u64 {
        return Err(invalid_list(format!(
            "the list has more than {} MiB: split the batch",
            LIST_BYTES_MAX >> 20
        )));
    }

    let items = ItemLines {
        file: BufReader::new(file),
        line_count: 0,
        item_count: 0,
    };
    save_list(app, format!("lines {sha256}"), items).await
}

/// Saves the items under the name `list`, one transaction after another. Returns that name and the number of items.
async fn save_list<I>(app: &App, list: String, mut items: I) -> Result<(String, u32), Problem>
where
    I: Iterator<Item = Result<String, Problem>> + Send + 'static,
{
    let mut count = 0;
    loop {
        let name = list.clone();
        let read = run_blocking(move || Ok((next_chunks(&mut items, &name, count), items))).await;
        let chunks;
        (chunks, items) = read.map_err(|error| disk_problem(&error))?;
        let chunks = chunks?;

        let Some(last) = chunks.last() else { break };
        count = last.start + last.items.len() as u32;
        app.ask_driver(|reply| DriverMessage::Batch(batches::BatchMessage::SaveItems(chunks), reply))
            .await?;
    }

    batch::check_count("the list", count as usize).map_err(invalid_list)?;
    Ok((list, count))
}

/// Takes the items for one transaction from the iterator. The first item gets the number `start`. The result is empty
/// if no items are left.
fn next_chunks(
    items: &mut impl Iterator<Item = Result<String, Problem>>,
    list: &str,
    mut start: u32,
) -> Result<Vec<ListChunk>, Problem> {
    let mut chunks = Vec::new();
    while chunks.len() < TRANSACTION_CHUNKS_MAX {
        let mut chunk = ListChunk { list: list.to_owned(), start, items: Vec::new() };
        let mut bytes = 0;
        while chunk.items.len() < CHUNK_ITEMS_MAX
            && bytes < FULL_CHUNK_BYTES
            && let Some(item) = items.next().transpose()?
        {
            start += 1;
            bytes += item.len();
            chunk.items.push(item);
        }

        if chunk.items.is_empty() {
            break;
        }
        chunks.push(chunk);
    }
    Ok(chunks)
}

impl ItemLines {
    /// Reads and validates the next item. Returns `None` at the end of the file.
    fn read_item(&mut self) -> Result<Option<String>, Problem> {
        loop {
            let mut bytes = Vec::new();
            let read = self
                .file
                .by_ref()
                .take(LINE_BYTES_MAX as u64 + 1)
                .read_until(b'\n', &mut bytes);
            if read.map_err(|error| disk_problem(&error))? == 0 {
                return Ok(None);
            }

            self.line_count += 1;
            let at_line = |detail: &str| invalid_list(format!("line {} of the list: {detail}", self.line_count));
            if bytes.len() > LINE_BYTES_MAX {
                return Err(at_line(&format!("the item has more than {ITEM_BYTES_MAX} bytes")));
            }

            let text = str::from_utf8(&bytes).map_err(|_| at_line("this is not UTF-8: save it as such"))?;
            if let Some(item) = batch::item_of_line(text) {
                batch::check_item(item).map_err(|detail| at_line(&format!("{detail:#}")))?;
                self.item_count += 1;
                batch::check_count("the list", self.item_count).map_err(invalid_list)?;
                return Ok(Some(item.to_owned()));
            }
        }
    }
}

impl Iterator for ItemLines {
    type Item = Result<String, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_item().transpose()
    }
}

fn invalid_list(detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}")).at("artifact")
}
