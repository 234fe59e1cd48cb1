//! `hearsay batch run`: builds a batch from the arguments, submits it to the control server, and follows it.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use hearsay_control::model::batch::{self, ITEMS_MAX, LIST_BYTES_MAX, NewBatch};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::duration;
use hearsay_control::model::select::Select;

use super::dry_run;
use super::follow::BatchFollower;
use crate::admin::exec::{LaunchFlags, is_standard_input};
use crate::admin::{artifact, input, submit, target};
use crate::client::Client;
use crate::error::Error;
use crate::output;

/// The size in bytes up to which the list of items is sent within the request. A longer list is uploaded as a file.
/// JSON's escapes may make the list six times as long.
const INLINE_LIST_BYTES_MAX: usize = 64 << 10;

const EXAMPLES: &str = "\
Examples:
  hearsay batch run --on all --count 1000 -- factor {}
  hearsay batch run --on role=worker --each inputs.txt --retries 2 --detach -- gzip {}
  hearsay batch run --on all --each videos.txt --expand --dry-run -- ffmpeg -i {} {.}.mp3
  ls /shared/*.wav | hearsay batch run --on all --each - -- sh -c 'flac \"$HEARSAY_ITEM\"'";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, group(clap::ArgGroup::new("items").required(true)))]
pub(crate) struct BatchRunArguments {
    /// Program and its arguments, in which {} stands for the item. It is also in the variable HEARSAY_ITEM.
    #[arg(last = true, required_unless_present_any = ["shell", "script"])]
    command: Vec<String>,
    /// Choice of hosts, as for `hearsay exec`. Each runs one item per processor, or as many as its label `slots` says.
    #[arg(long, value_name = "HOSTS")]
    on: String,
    /// The items are the numbers below this one, from 0.
    #[arg(long, group = "items", value_name = "NUMBER")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(ITEMS_MAX)))]
    count: Option<u32>,
    /// The items are the lines of this file, or of standard input for `-`. Blank lines are dropped, and spaces around
    /// an item are kept. Up to 256 MiB, and 4,096 bytes for each item.
    #[arg(long, group = "items", value_name = "FILE")]
    each: Option<PathBuf>,
    /// Further attempts for an item that failed or was lost, on other hosts if possible. A lost attempt may still be
    /// running.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    retries: u32,
    /// Time that one attempt may take. Default: 1h.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    timeout: Option<Duration>,
    /// Start no further item when this many have failed, after their retries. Running ones go on.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    max_failures: Option<u32>,
    /// Also replace GNU parallel's {.} (without extension), {/} (name), {//} (folder), {/.}, {#} (number from 1) and
    /// {%} (slot). {1} means the item too. Other columns and Perl code are refused.
    #[arg(long)]
    expand: bool,
    /// Text that stands for the item in place of {}, which then stays as it is. Without --expand, so do {.} and
    /// its relatives, which are otherwise refused: -I '{}'.
    #[arg(long, short = 'I', value_name = "TEXT")]
    placeholder: Option<String>,
    /// Keep standard error out of the output. For an item that fails, its last lines are shown on standard error, and
    /// its log has the last 8 KiB. An item fails if a secret was masked in its output. Hosts by SSH cannot take part.
    #[arg(long)]
    stdout_only: bool,
    /// Only print the command of each item, quoted for a shell, and the hosts. With --json, each line has the keys
    /// number, item and command. The slot {%} is printed as 1.
    #[arg(long)]
    dry_run: bool,
    /// Key of the request. The same key means the same batch, so a repeated command starts nothing twice.
    #[arg(long, value_parser = submit::key)]
    key: Option<String>,
    /// Print the batch's number, and do not wait. `hearsay batch output --follow` waits for it later.
    #[arg(long)]
    detach: bool,
    /// Print only the result, without the output of the items.
    #[arg(long, short, conflicts_with = "detach")]
    quiet: bool,
    #[command(flatten, next_help_heading = "Command")]
    launch: LaunchFlags,
}

impl BatchRunArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            command,
            on,
            count,
            each,
            key,
            detach,
            quiet,
            launch,
            ..
        } = self;
        if launch.reads_input() && each.as_deref().is_some_and(is_standard_input) {
            let remedy = "write the items into a file";
            return Err(Error::Usage(format!(
                "--each cannot share standard input with --stdin or --script: {remedy}"
            )));
        }

        if !each.as_deref().is_some_and(is_standard_input) {
            launch.refuse_unused_input()?;
        }

        // The first value is a name for a job, which a batch does not need.
        let (_, exec, options) = launch.into_exec(command)?;
        // Each `@FILE` is replaced by the hosts that it lists. The empty path stands for the working directory.
        let on = Select::try_from(target::expand_host_files(&on, Path::new(""))?).map_err(Error::usage)?;
        let mut batch = NewBatch::new(on, exec.command);
        batch.count = count;
        batch.retries = self.retries;
        batch.timeout = self.timeout;
        batch.options = options;
        batch.options.stdout_only = self.stdout_only;
        batch.env_file = exec.env_file;
        batch.max_failures = self.max_failures;
        batch.placeholder = self.placeholder;
        batch.expand = self.expand;

        // The batch is checked with a dummy item, so that a mistake shows before a long list is read and uploaded.
        batch.items = each.is_some().then(|| vec![String::new()]);
        batch.check().map_err(Error::usage)?;

        let uses_item_variable = batch
            .command
            .iter()
            .chain(&batch.options.script)
            .any(|text| text.contains("HEARSAY_ITEM"));
        if each.is_some() && !uses_item_variable && !batch.template().has_item() {
            let placeholder = batch.placeholder.as_deref().unwrap_or(batch::PLACEHOLDER);
            output::warn(format_args!(
                "warning: the command has no {placeholder}, so it gets the item only in HEARSAY_ITEM"
            ));
        }

        let list = each.as_deref().map(read_item_list).transpose()?;
        if self.dry_run {
            return dry_run::print(client, &batch, list.as_deref(), json).await;
        }

        // A batch has its list either in `items` or in `artifact`, a file that is stored at the server.
        if let Some(text) = list {
            let items = text.lines().filter_map(batch::item_of_line);
            if text.len() <= INLINE_LIST_BYTES_MAX {
                batch.items = Some(items.map(str::to_owned).collect());
                batch.artifact = None;
            } else {
                batch.items = None;
                batch.artifact = Some(upload_items(client, items).await?);
            }
        }

        let follower = BatchFollower::new(detach, !quiet, json)?;
        let body = serde_json::to_string(&batch).map_err(Error::failed)?;
        let response = submit::post_idempotent(client, "/api/batches", &body, key).await?;
        follower.run(client, &response).await
    }
}

/// Reads the file of items, checks each item and their number, and returns the file's text.
fn read_item_list(path: &Path) -> Result<String, Error> {
    let name = if path == "-" { Path::new("standard input") } else { path };
    let remedy = "split the batch";
    let bytes = if path == "-" {
        input::read_limited(Ok(io::stdin()), name, LIST_BYTES_MAX, remedy)?
    } else {
        input::read_limited(File::open(path), name, LIST_BYTES_MAX, remedy)?
    };

    // UTF-16 text contains NUL bytes too, but is recognised by its byte order mark.
    if bytes.contains(&0) && !hearsay_base::text::is_utf_16(&bytes) {
        let remedy = r"write an item on each line, as UTF-8. `tr '\0' '\n'` converts the output of `find -print0`";
        return Err(Error::Usage(format!("{} has NUL characters: {remedy}", name.display())));
    }

    let text = input::decode(&bytes, name)?;
    let mut count = 0;
    let mut first_padded_line = None;
    for (content, line) in text.lines().zip(1..) {
        let Some(item) = batch::item_of_line(content) else {
            continue;
        };
        batch::check_item(item).map_err(|detail| Error::Usage(format!("{}:{line}: {detail:#}", name.display())))?;
        if first_padded_line.is_none() && item != item.trim() {
            first_padded_line = Some(line);
        }
        count += 1;
    }

    if let Some(line) = first_padded_line {
        let name = name.display();
        output::warn(format_args!(
            "warning: {name}:{line}: the spaces around the item are part of it"
        ));
    }

    batch::check_count(&name.display().to_string(), count).map_err(Error::usage)?;
    Ok(text)
}

/// Uploads the items to the server as a file with one item on each line, and returns the file's SHA-256.
async fn upload_items(client: &Client, mut items: impl Iterator<Item = &str>) -> Result<Digest, Error> {
    let mut write = || {
        let mut file = BufWriter::new(tempfile::tempfile()?);
        items.try_for_each(|item| writeln!(file, "{item}"))?;
        file.into_inner().map_err(io::Error::from)
    };
    let file = write().map_err(|error| {
        let folder = std::env::temp_dir();
        Error::Failed(format!(
            "cannot copy the list to {}: {error}. Set TMPDIR to another folder",
            folder.display()
        ))
    })?;

    // The file has no name, so nothing is left of it if this process is killed.
    let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
    artifact::upload(client, Path::new(&path)).await
}
