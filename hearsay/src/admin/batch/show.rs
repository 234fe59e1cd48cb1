//! `hearsay batch ls` and `hearsay batch show`, and the formatting of batches that the other batch commands share.

use hearsay_control::model::batch::{BatchId, Item, PLACEHOLDER, is_failed_items_reason};
use hearsay_control::model::job::State;
use hearsay_control::model::secret::SecretReferences;
use hearsay_control::model::time::Time;
use serde::Deserialize;

use crate::admin::secret::describe_references;
use crate::admin::view::{format_duration, shell_quote};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The largest numbers of batches and of items in one response of the server.
const BATCHES_PER_PAGE: usize = 100;
const ITEMS_PER_PAGE: usize = 1000;

/// The largest number of characters of a command or an item that a list shows.
const SHOWN_CHARS_MAX: usize = 50;

/// A batch as the API shows it.
#[derive(Debug, Deserialize)]
pub(super) struct Batch {
    pub(super) id: BatchId,
    pub(super) state: State,
    pub(super) reason: Option<String>,
    pub(super) count: u32,
    pub(super) pending: u32,
    pub(super) running: u32,
    pub(super) successful: u32,
    pub(super) failed: u32,
    canceled: u32,
    author: String,
    command: Vec<String>,
    hosts: Vec<String>,
    retries: u32,
    timeout: String,
    pub(super) created_at: Time,
    ended_at: Option<Time>,
    /// True if the request's idempotency key belonged to this earlier batch, so that nothing new was started.
    #[serde(default)]
    pub(super) replayed: bool,
    #[serde(default)]
    pub(super) options: BatchOptions,
    env_file: Option<String>,
    placeholder: Option<String>,
    /// True if GNU parallel's other replacement strings, such as `{.}`, are replaced too.
    #[serde(default)]
    expand: bool,
    max_failures: Option<u32>,
}

/// The options with which the hosts run the command, as the API shows them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct BatchOptions {
    user: Option<String>,
    cwd: Option<String>,
    env_names: Vec<String>,
    secrets: SecretReferences,
    stdin_bytes: Option<u64>,
    script_bytes: Option<u64>,
    /// True if the log of a successful command contains only its standard output.
    pub(super) stdout_only: bool,
}

impl Batch {
    /// Returns the command as one quoted line that is safe on a terminal.
    fn command_line(&self) -> String {
        let quote_word = |word: &String| if word == "{}" { word.clone() } else { shell_quote(word) };
        let words: Vec<String> = self.command.iter().map(quote_word).collect();
        escape(&words.join(" "))
    }

    /// Returns a line break and a line with the options that are set, or an empty string if none is.
    fn settings_line(&self) -> String {
        let BatchOptions {
            user,
            cwd,
            env_names,
            secrets,
            stdin_bytes,
            script_bytes,
            stdout_only,
        } = &self.options;
        let settings = [
            user.as_ref().map(|user| format!("user {user}")),
            cwd.as_ref().map(|cwd| format!("cwd {cwd}")),
            (!env_names.is_empty()).then(|| format!("env {}", env_names.join(" "))),
            describe_references(secrets).map(|references| format!("secrets {references}")),
            self.env_file.as_ref().map(|path| format!("env file {path}")),
            stdin_bytes.map(|bytes| format!("stdin of {bytes} bytes")),
            script_bytes.map(|bytes| format!("script of {bytes} bytes")),
            self.placeholder
                .as_ref()
                .filter(|text| *text != PLACEHOLDER)
                .map(|text| format!("placeholder {text}")),
            self.expand.then(|| "expand".to_owned()),
            stdout_only.then(|| "stdout only".to_owned()),
            self.max_failures.map(|max| format!("max failures {max}")),
        ];

        let line = escape(&settings.into_iter().flatten().collect::<Vec<_>>().join(" · "));
        if line.is_empty() { line } else { format!("\n{line}") }
    }

    /// Returns how long the batch took, or `None` if it has not ended.
    fn duration_text(&self) -> Option<String> {
        Some(format_duration(self.ended_at?.since(self.created_at)))
    }

    /// Returns a line with the batch's state and counts, such as `batch 3 FAILED: 998 successful, 2 failed in 4.1s`.
    pub(super) fn summary(&self) -> String {
        let Self {
            id, successful, failed, canceled, running, pending, ..
        } = *self;
        let others = [
            (failed, "failed"),
            (canceled, "canceled"),
            (running, "running"),
            (pending, "pending"),
        ];
        let others = others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, name)| format!(", {count} {name}"));
        let took = self.duration_text().map_or_default(|took| format!(" in {took}"));

        // The usual reason, that some items did not succeed, is left out because the counts already say so.
        let reason = self.reason.as_ref().filter(|reason| !is_failed_items_reason(reason));
        let reason = reason.map_or_default(|reason| format!(" ({})", escape(reason)));

        format!(
            "batch {id} {}: {successful} successful{}{took}{reason}",
            self.state.name(),
            others.collect::<String>()
        )
    }
}

/// Returns the names of the hosts, or only their number if there are more than ten.
pub(super) fn describe_hosts(hosts: &[String]) -> String {
    if hosts.len() > 10 {
        format!("{} hosts", hosts.len())
    } else {
        hosts.join(" ")
    }
}

/// Truncates a text to `SHOWN_CHARS_MAX` characters, and escapes it for a terminal.
pub(super) fn shorten(text: &str) -> String {
    let ellipsis = if text.chars().nth(SHOWN_CHARS_MAX).is_some() {
        "..."
    } else {
        ""
    };
    escape(&text.chars().take(SHOWN_CHARS_MAX).collect::<String>()) + ellipsis
}

/// Runs `hearsay batch ls`. A limit of 0 lists all batches.
pub(super) async fn list(client: &Client, limit: usize, json: bool) -> Result<(), Error> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let mut batches = Vec::new();
    let mut after = String::new();
    while batches.len() <= limit {
        let page: Vec<Box<serde_json::value::RawValue>> = client.get_json(&format!("/api/batches{after}")).await?;
        for text in &page {
            let batch: Batch = parse(text.get())?;
            after = format!("?after={}", batch.id);
            batches.push((batch, text.clone()));
        }
        if page.len() < BATCHES_PER_PAGE {
            break;
        }
    }

    let shown = batches.iter().take(limit);
    if json {
        shown.map(|(_, text)| text).try_for_each(output::print)?;
    } else {
        let head = [
            "BATCH",
            "STATE",
            "SUCCESSFUL",
            "FAILED",
            "BY",
            "SUBMITTED (UTC)",
            "TOOK",
            "COMMAND",
        ];
        let rows = std::iter::once(head.map(str::to_owned)).chain(shown.map(|(batch, _)| batch_row(batch)));
        output::print(output::table(&rows.collect::<Vec<_>>()))?;
    }

    if batches.len() > limit {
        output::warn(format_args!(
            "these are the newest {limit} batches: --limit 0 lists all"
        ));
    }
    Ok(())
}

fn batch_row(batch: &Batch) -> [String; 8] {
    [
        batch.id.to_string(),
        batch.state.name().to_owned(),
        format!("{}/{}", batch.successful, batch.count),
        batch.failed.to_string(),
        batch.author.clone(),
        batch.created_at.to_string().replace(" UTC", ""),
        batch.duration_text().unwrap_or_else(|| "-".to_owned()),
        shorten(&batch.command_line()),
    ]
}

/// Runs `hearsay batch show`: prints a batch with up to `limit` running items and as many failed ones. A limit of 0
/// prints all of them.
pub(super) async fn details(client: &Client, id: BatchId, limit: usize, json: bool) -> Result<(), Error> {
    let text = client.get(&format!("/api/batches/{id}")).await?;
    if json {
        return output::print_json(&text);
    }

    let batch: Batch = parse(&text)?;
    let Batch {
        count, author, created_at, retries, timeout, hosts, ..
    } = &batch;
    let hosts = describe_hosts(hosts);
    output::print(format_args!(
        "{}\n{}\n{count} items on {hosts} · retries {retries} · timeout {timeout} · by {author} at {created_at}{}",
        batch.summary(),
        batch.command_line(),
        batch.settings_line()
    ))?;

    let limit = if limit == 0 { usize::MAX } else { limit };
    let mut rows = vec![["NUMBER", "STATE", "HOST", "JOB", "ATTEMPTS", "ITEM", "REASON"].map(str::to_owned)];
    for state in [State::Running, State::Failed] {
        rows.extend(fetch_items(client, id, state, limit).await?.into_iter().map(item_row));
    }
    if rows.len() > 1 {
        output::print(format_args!("\n{}", output::table(&rows)))?;
    }

    if batch.running.max(batch.failed) as usize > limit {
        output::warn(format_args!(
            "these are the first {limit} items of each state: --limit 0 lists all"
        ));
    }
    Ok(())
}

/// Returns the first `limit` items of a batch that are in the given state.
pub(super) async fn fetch_items(client: &Client, id: BatchId, state: State, limit: usize) -> Result<Vec<Item>, Error> {
    let mut items: Vec<Item> = Vec::new();
    loop {
        let from = items.last().map_or(0, |item| item.number + 1);
        let wanted = ITEMS_PER_PAGE.min(limit - items.len());
        let path = format!(
            "/api/batches/{id}/items?state={}&from={from}&limit={wanted}",
            state.name()
        );
        let page: Vec<Item> = client.get_json(&path).await?;
        let is_last = page.len() < ITEMS_PER_PAGE;
        items.extend(page);
        if is_last || items.len() >= limit {
            return Ok(items);
        }
    }
}

fn item_row(item: Item) -> [String; 7] {
    let Item {
        number,
        item,
        state,
        reason,
        job,
        host,
        earlier_hosts,
        ..
    } = item;
    let attempts = (earlier_hosts.len() + 1).to_string();
    let reason = escape(&reason.unwrap_or_default());
    [
        number.to_string(),
        state.name().to_owned(),
        host,
        job.to_string(),
        attempts,
        shorten(&item),
        reason,
    ]
}
