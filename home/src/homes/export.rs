//! Implements `hearsay-home homes export`, which downloads a home's data from the provider as JSON Lines, and checks
//! that the download is complete.

use std::fmt::Display;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use axum::http::Method;
use futures_util::StreamExt as _;
use hearsay_base::stored::is_missing;
use serde_json::Value;
use tokio::time::timeout;

use super::OperatorClient;
use crate::client::rest::RESPONSE_TIMEOUT;
use crate::server;
use crate::store::backup::DraftFile;

/// The number of bytes that are kept from the end of the download. The last line is shorter than this.
const TAIL_BYTES: usize = 1024;

/// Writes the export of the home `name` to a new file, or to standard output if `file` is missing or `-`. With
/// `partial`, it goes on even if part of the history may be in a database that the home's region used earlier.
pub(super) async fn export_home(
    operator: &OperatorClient,
    name: &str,
    partial: bool,
    file: Option<&Path>,
) -> Result<()> {
    let path = format!("/api/homes/{name}/export?partial={partial}");
    let Some(file) = file.filter(|file| file.as_os_str() != "-") else {
        return download(operator, &path, io::stdout()).await.map(drop);
    };

    let write_error = |error: &dyn Display| anyhow!("cannot write {}: {error}", file.display());
    if !is_missing(file) {
        return Err(write_error(&"the file exists. Name another, or delete it"));
    }

    // This call makes new files private, and catches SIGINT and SIGTERM. At either signal, the draft is dropped and so
    // deleted.
    let stop_signal = server::prepare_process()?;
    let (draft, output) = DraftFile::create(file).map_err(|error| write_error(&error))?;
    let closing_line = tokio::select! {
        closing_line = download(operator, &path, output) => closing_line?,
        () = stop_signal => bail!("interrupted"),
    };
    draft.publish(file).map_err(|error| write_error(&error))?;

    let [readings, hours, commands] = ["readings", "hours", "commands"].map(|field| &closing_line[field]);
    let result = format!("exported {readings} readings, {hours} hourly summaries and {commands} commands");
    operator.print_result(&Value::Null, name, &result)
}

/// Copies the export to `output`, and returns its last line, which counts the exported items. Fails if that closing
/// line is missing.
async fn download(operator: &OperatorClient, path: &str, mut output: impl Write) -> Result<Value> {
    let response = operator
        .rest
        .send(&operator.key, Method::GET, path, &Value::Null)
        .await?;
    let incomplete = || anyhow!("the export is incomplete: see the provider's log, and repeat it");

    let mut chunks = response.into_body().into_data_stream();
    let mut tail = Vec::new();
    while let Some(chunk) = timeout(RESPONSE_TIMEOUT, chunks.next())
        .await
        .map_err(|_| incomplete())?
    {
        let chunk = chunk.map_err(|_| incomplete())?;
        let written = output.write_all(&chunk).and_then(|()| output.flush());
        written.context("cannot write the export")?;
        tail.extend_from_slice(&chunk);
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
    }

    let last = String::from_utf8_lossy(&tail)
        .lines()
        .next_back()
        .and_then(|line| line.parse::<Value>().ok());
    last.filter(|line| line["type"] == "end").ok_or_else(incomplete)
}
