//! Batches, which run one command for each of many items, on whichever host is free.
//!
//! An *item* is a number or a line of text, and replaces `{}` in the command. This module has the request for a batch,
//! its checks, and the rows that the server stores.

mod template;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::action::{Action, Exec};
use super::digest::Digest;
use super::field::{Blame as _, FieldError};
use super::job::{JobId, NewStage, State};
use super::options::{HostOptions, is_default};
use super::select::Select;
use super::text;
use super::time::Time;
#[cfg(feature = "schema")]
use crate::schema::{DurationText, omit_none};
use template::Replacement;
pub use template::Template;

/// The number of a batch. Batches are numbered separately from jobs.
pub type BatchId = u64;

/// The maximum number of items in a batch.
pub const ITEMS_MAX: u32 = 1_000_000;

/// The maximum length of an item, in bytes.
pub const ITEM_BYTES_MAX: usize = 4096;

/// The maximum size of a list of items, in bytes, counting a line end for each item.
pub const LIST_BYTES_MAX: usize = 256 << 20;

/// The maximum number of times that an item may be retried.
const RETRIES_MAX: u32 = 100;

/// The text in an argument that stands for the item.
pub const PLACEHOLDER: &str = "{}";

/// The end of the reason of a batch that has failed only because some of its items did. Stored rows and the API have
/// no other sign of this cause, so the text is a format.
const FAILED_ITEMS_SUFFIX: &str = "items did not succeed";

/// Returns the reason of a batch in which `missing` of `count` items did not succeed.
pub(crate) fn failed_items_reason(missing: u32, count: u32) -> String {
    format!("{missing} of {count} {FAILED_ITEMS_SUFFIX}")
}

/// Returns whether a batch's reason says only how many of its items did not succeed.
#[must_use]
pub fn is_failed_items_reason(reason: &str) -> bool {
    reason.ends_with(FAILED_ITEMS_SUFFIX)
}

/// The maximum length of a custom placeholder, in bytes.
const PLACEHOLDER_BYTES_MAX: usize = 64;

/// The environment variable that holds the item.
const ITEM_VARIABLE: &str = "HEARSAY_ITEM";

/// Programs that run the word after `-c` as shell code.
const SHELLS: [&str; 12] = [
    "ash", "bash", "csh", "dash", "fish", "flock", "ksh", "runuser", "sh", "su", "tcsh", "zsh",
];

/// A request for a batch. It has exactly one of `count`, `items` and `artifact`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewBatch {
    /// The hosts, as for a stage. They are chosen once, at the start.
    pub on: Select,
    /// Program and arguments. `{}` in an argument stands for the item, which is also in `HEARSAY_ITEM`. With a script
    /// in `options`, these are the script's name and its arguments.
    #[cfg_attr(feature = "schema", schemars(length(min = 1), example = vec!["factor", "{}"]))]
    pub command: Vec<String>,
    /// The number of items, up to a million, if the items are the numbers from 0 to `count - 1`. A batch has one of
    /// `count`, `items` and `artifact`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = ITEMS_MAX), example = 1000))]
    pub count: Option<u32>,
    /// The items, each of up to 4,096 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1), inner(length(max = ITEM_BYTES_MAX))))]
    pub items: Option<Vec<String>>,
    /// The SHA-256 of an uploaded file of UTF-8 text, with an item on each line that is not blank. Up to a million
    /// items and 256 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Digest>,
    /// Number of further attempts for an item that failed or was lost, up to 100. A lost attempt may still be running.
    /// Default: 0.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(range(max = RETRIES_MAX)))]
    pub retries: u32,
    /// Time that one attempt may take. Default: `1h`.
    #[serde(default, with = "super::duration::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "1h")))]
    pub timeout: Option<Duration>,
    /// The options of each item's command. The values of variables, standard input and the script are secret.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: HostOptions,
    /// A file on each host with environment variables for the command.
    #[serde(default, skip_serializing_if = "is_default")]
    pub env_file: Option<String>,
    /// The text that stands for the item.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = PLACEHOLDER_BYTES_MAX)))]
    #[cfg_attr(feature = "schema", schemars(extend("default" = PLACEHOLDER)))]
    pub placeholder: Option<String>,
    /// Also replaces GNU parallel's `{.}`, `{/}`, `{//}`, `{/.}`, `{#}` and `{%}`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expand: bool,
    /// The number of items that may fail, after their retries, until the waiting items are cancelled. Default: no
    /// limit.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub max_failures: Option<u32>,
}

/// The part of a batch that never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The batch's number. Later batches have higher numbers.
    pub id: BatchId,
    /// Account that started it.
    pub author: String,
    /// Program and arguments, with their placeholders.
    pub command: Vec<String>,
    /// The hosts that were chosen at its start, each with its cluster at that time.
    pub hosts: BTreeMap<String, String>,
    /// Number of items.
    pub count: u32,
    /// The name of the list of items in the database. Without a list, each item is its own number.
    pub list: Option<String>,
    /// Number of further attempts for an item that failed or was lost.
    pub retries: u32,
    /// Time that one attempt may take.
    #[serde(with = "super::duration")]
    pub timeout: Duration,
    /// Time at which it was submitted.
    pub created_at: Time,
    /// The options of each item's command. The values of variables, standard input and the script are secret.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: HostOptions,
    /// A file on each host with environment variables for the command.
    #[serde(default, skip_serializing_if = "is_default")]
    pub env_file: Option<String>,
    /// The text that stands for the item, in place of [`PLACEHOLDER`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub placeholder: Option<String>,
    /// True if GNU parallel's other replacement strings, such as `{.}`, are replaced too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expand: bool,
    /// The number of failed items at which the waiting items are cancelled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_failures: Option<u32>,
}

/// The state of a batch, and the number of its items in each state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// State. A batch is successful only if all its items are.
    pub state: State,
    /// The reason why the batch is waiting, or did not succeed.
    pub reason: Option<String>,
    /// Items that wait for their first or a further attempt.
    pub pending: u32,
    /// Items that run.
    pub running: u32,
    /// Items that succeeded.
    pub successful: u32,
    /// Items whose last attempt failed.
    pub failed: u32,
    /// Items that were cancelled, before or after their start.
    pub canceled: u32,
    /// The number of the first item that has not had its turn since the batch was started or retried.
    pub next: u32,
    /// The number of the first item that has never started. Items from this number on have no row in the database.
    pub fresh: u32,
    /// Time at which it was cancelled.
    pub cancelled_at: Option<Time>,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
}

/// An item that has started at least once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "BatchItem", transform = omit_none))]
pub struct Item {
    /// The item's position in the batch, from 0.
    pub number: u32,
    /// The text that replaces the placeholder in the command.
    pub item: String,
    /// State.
    // A stored row may be behind: see `Progress::state_of`.
    pub state: State,
    /// The reason why the item's last attempt did not succeed.
    pub reason: Option<String>,
    /// Job of its last attempt.
    pub job: JobId,
    /// Host of its last attempt.
    pub host: String,
    /// Hosts of its earlier attempts since the batch was started or retried, in order.
    pub earlier_hosts: Vec<String>,
    /// The value that replaced `{%}`, GNU parallel's job slot, in the item's last attempt, if the command has `{%}`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub slot: Option<u32>,
}

impl NewBatch {
    /// Returns a batch that has no items yet.
    #[must_use]
    pub fn new(on: Select, command: Vec<String>) -> Self {
        Self {
            on,
            command,
            count: None,
            items: None,
            artifact: None,
            retries: 0,
            timeout: None,
            options: HostOptions::default(),
            env_file: None,
            placeholder: None,
            expand: false,
            max_failures: None,
        }
    }

    /// Returns the command as a template for items. The batch must have passed its check.
    #[must_use]
    pub fn template(&self) -> Template<'_> {
        Template {
            command: &self.command,
            placeholder: self.placeholder.as_deref().unwrap_or(PLACEHOLDER),
            expand: self.expand,
        }
    }

    /// Checks a batch that somebody sent.
    ///
    /// # Errors
    /// The batch is incomplete or exceeds a limit. The error is a [`FieldError`] if it blames a field.
    pub fn check(&self) -> Result<()> {
        match (self.count, &self.items, &self.artifact) {
            (Some(count), None, None) => check_count("`count`", count as usize).blame("count")?,
            (None, Some(items), None) => {
                check_count("`items`", items.len()).blame("items")?;
                for (i, item) in items.iter().enumerate() {
                    if let Err(error) = check_item(item) {
                        let field = format!("items[{i}]");
                        bail!(FieldError::new(&field, format!("`{field}`: {error:#}")));
                    }
                }
            }
            (None, None, Some(_)) => {}
            _ => bail!(FieldError::new(
                "count",
                "a batch needs exactly one of `count`, `items` and `artifact`"
            )),
        }

        self.check_command(self.count.is_none())
    }

    /// Checks everything except the items. `has_list` is false if the items are numbers.
    pub(crate) fn check_command(&self, has_list: bool) -> Result<()> {
        let action = self.action();
        action.check()?;

        let mut variables = self.options.variables().chain(&self.options.secrets);
        if variables.any(|(name, _)| name == ITEM_VARIABLE) {
            bail!(FieldError::about(
                "env",
                format!("has {ITEM_VARIABLE}, which the batch sets itself: choose another name")
            ));
        }

        // The options must stay within their limits even with the longest item in the environment.
        let mut options = self.options.clone();
        options.env.insert(ITEM_VARIABLE.to_owned(), "x".repeat(ITEM_BYTES_MAX));
        options.check(&action)?;

        self.check_template(has_list)?;
        self.check_length()?;

        if self.retries > RETRIES_MAX {
            bail!(FieldError::about(
                "retries",
                format!("is {}, and may be at most {RETRIES_MAX}", self.retries)
            ));
        }
        if self.max_failures == Some(0) {
            bail!(FieldError::about(
                "max_failures",
                "is 0: leave it out, or write 1 to stop at the first failure"
            ));
        }
        if self.timeout.is_some_and(|timeout| timeout.is_zero()) {
            bail!(FieldError::about(
                "timeout",
                "is 0: leave it out, or give an item some time"
            ));
        }
        Ok(())
    }

    /// Checks the placeholder, and refuses commands in which an item could become the program or shell code.
    fn check_template(&self, has_list: bool) -> Result<()> {
        let template = self.template();
        if template.placeholder.is_empty() {
            bail!(FieldError::about(
                "placeholder",
                "is empty: write a text that the command has nowhere else, such as @"
            ));
        }
        text::check("`placeholder`", template.placeholder, PLACEHOLDER_BYTES_MAX).blame("placeholder")?;

        let program = &self.command[0];
        let in_program = template.replacements_in(program).next().map(|(text, _)| text);
        let is_assignment = program.contains('=') && self.options.script.is_none();
        if in_program.is_some() || is_assignment {
            bail!(FieldError::about(
                "command",
                format!(
                    "must begin with the name of a program, without `{}` or `=`. To set variables, begin with: \
                 env NAME=VALUE",
                    text::clean(in_program.unwrap_or(template.placeholder), PLACEHOLDER_BYTES_MAX)
                )
            ));
        }

        if let Some((found, _)) = template
            .all_replacements()
            .find(|&(_, field)| field == Replacement::Unsupported)
        {
            bail!(FieldError::about(
                "command",
                format!(
                    "has `{}`, which cannot be expanded: an item is one column, and no Perl code runs. Use \
                 {{}}, {{.}}, {{/}}, {{//}}, {{/.}}, {{#}} or {{%}}",
                    text::clean(found, PLACEHOLDER_BYTES_MAX)
                )
            ));
        }

        // Left as it is, `mv {} {.}.done` would move all files to one name.
        if let Some(found) = template.unexpanded().first().filter(|_| self.placeholder.is_none()) {
            bail!(FieldError::about(
                "command",
                format!(
                    "has `{}`, which GNU parallel would replace: add --expand to replace it, or -I '{{}}' to pass \
                 it on as it is. The API calls them `expand` and `placeholder`",
                    text::clean(found, PLACEHOLDER_BYTES_MAX)
                )
            ));
        }

        let mut in_code = shell_code(&self.command).flat_map(|code| template.replacements_in(code));
        match in_code.find(|(_, field)| has_list && field.has_item_text()) {
            None => Ok(()),
            Some((found, field)) => {
                let remedy = match field {
                    Replacement::Item => format!("write \"${ITEM_VARIABLE}\" there"),
                    _ => format!("pass it as an argument, as in sh -c 'echo \"$1\"' sh {found}"),
                };
                Err(FieldError::about(
                    "command",
                    format!("has `{found}` in shell code, where an item could run as a command: {remedy}"),
                )
                .into())
            }
        }
    }

    /// Refuses a command that the longest item would make too long.
    fn check_length(&self) -> Result<()> {
        // The item also appears once in the prefix `env HEARSAY_ITEM=…`, which is put before the command.
        let template = self.template();
        let prefix = "env".len() + ITEM_VARIABLE.len() + 1;
        let uses = 1 + template.all_replacements().count();
        // This is the length of the command for an empty item, with 0 as the item's number and as its slot.
        let length: usize = template.fill("", 0, 0).iter().map(String::len).sum();

        if prefix + length + uses * ITEM_BYTES_MAX > Action::BYTES_MAX {
            bail!(FieldError::about(
                "command",
                format!(
                    "could exceed {} bytes with an item: shorten it, or use `{{}}` less often",
                    Action::BYTES_MAX
                )
            ));
        }
        Ok(())
    }

    /// Returns the action with its placeholders still unreplaced.
    pub(crate) fn action(&self) -> Action {
        Action::Exec(Exec {
            command: self.command.clone(),
            env_file: self.env_file.clone(),
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(NewStage::TIMEOUT)
    }
}

/// Checks the number of items. `what` names their source in the error.
///
/// # Errors
/// There are none, or too many.
pub fn check_count(what: &str, count: usize) -> Result<()> {
    match count {
        0 => Err(anyhow!("{what} gives no item: a batch needs at least one")),
        _ if count > ITEMS_MAX as usize => Err(anyhow!("{what} gives more than {ITEMS_MAX} items: split the batch")),
        _ => Ok(()),
    }
}

/// Checks an item.
///
/// # Errors
/// The item contains U+0000, which no argument can hold, or it is too long.
pub fn check_item(item: &str) -> Result<()> {
    text::check("the item", item, ITEM_BYTES_MAX)
}

/// Returns the item on a line of a list, without the line end and any byte order mark. Returns `None` for a blank line.
#[must_use]
pub fn item_of_line(line: &str) -> Option<&str> {
    let line = line.strip_suffix('\n').unwrap_or(line);
    let line = line.strip_suffix('\r').unwrap_or(line).trim_start_matches('\u{feff}');
    (!line.trim().is_empty()).then_some(line)
}

/// Returns the words of a command that a shell in it would run as code.
fn shell_code(command: &[String]) -> impl Iterator<Item = &String> {
    let is_shell = |word: &String| SHELLS.contains(&word.rsplit('/').next().unwrap_or(word));
    let is_flag_c = |word: &&String| {
        *word == "--command"
            || word
                .strip_prefix('-')
                .is_some_and(|flags| !flags.starts_with('-') && flags.contains('c'))
    };

    let shell_positions = (0..command.len()).filter(move |&i| is_shell(&command[i]));
    shell_positions.filter_map(move |i| {
        command[i..]
            .iter()
            .skip_while(|word| !is_flag_c(word))
            .find(|word| !word.starts_with(['-', '+']))
    })
}

impl Batch {
    pub(crate) fn template(&self) -> Template<'_> {
        Template {
            command: &self.command,
            placeholder: self.placeholder.as_deref().unwrap_or(PLACEHOLDER),
            expand: self.expand,
        }
    }

    /// Returns the action that runs one item, with its options. `number` is the item's position, and `slot` is the
    /// value of `{%}`.
    pub(crate) fn item_action(&self, item: &str, number: u32, slot: u32) -> (Action, HostOptions) {
        let mut command = self.template().fill(item, number, slot);
        let mut options = self.options.clone();
        if options.script.is_some() {
            // The command cannot get a prefix here, because its first word is the script's name.
            options.env.insert(ITEM_VARIABLE.to_owned(), item.to_owned());
        } else {
            // Unlike the values of `options.env`, the command is shown with the job, and so is its item.
            command.splice(..0, ["env".to_owned(), format!("{ITEM_VARIABLE}={item}")]);
        }
        (Action::Exec(Exec { command, env_file: self.env_file.clone() }), options)
    }
}

impl Progress {
    /// Returns the state of an item, given the state in its database row, if it has one.
    ///
    /// The row alone is not enough, because cancelling or retrying a batch writes no rows for the items that have not
    /// had their turn.
    #[must_use]
    pub fn state_of(&self, number: u32, row: Option<State>) -> State {
        match row {
            Some(state) if number < self.next || state == State::Successful => state,
            _ if self.pending > 0 => State::Pending,
            _ => State::Canceled,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Checks a request for `gzip {}` on all hosts, after adding or replacing `fields`.
    fn check(fields: &Value) -> Result<()> {
        let mut batch = json!({"on": "all", "command": ["gzip", "{}"]});
        batch
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        serde_json::from_value::<NewBatch>(batch).unwrap().check()
    }

    /// Returns a batch from a row as release 0.1.2 stored it, extended by `fields`. Asserts that the batch serialises
    /// to the same JSON.
    fn stored_batch(fields: &Value) -> Batch {
        let mut row = json!({
            "id": 1, "author": "olga", "command": ["mv", "{}", "{.}"], "hosts": {"h1": "default"}, "count": 1,
            "list": null, "retries": 0, "timeout": "1h", "created_at": 5,
        });
        row.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());

        let batch: Batch = serde_json::from_value(row.clone()).unwrap();
        assert_eq!(json!(batch), row);
        batch
    }

    #[test]
    fn an_item_is_put_in_once_and_stays_one_argument() {
        let (action, _) = stored_batch(&json!({"command": ["cp", "{}", "out/{}.{}"]})).item_action("a {};", 0, 1);
        let expected = ["env", "HEARSAY_ITEM=a {};", "cp", "a {};", "out/a {};.a {};"];
        assert_eq!(json!(action), json!({"exec": {"command": expected}}));
    }

    #[test]
    fn stored_batches_keep_their_meaning() {
        let (action, options) = stored_batch(&json!({})).item_action("a.b", 0, 1);
        assert_eq!(
            json!(action)["exec"],
            json!({"command": ["env", "HEARSAY_ITEM=a.b", "mv", "a.b", "{.}"]})
        );
        assert_eq!(options, HostOptions::default());

        let (action, options) = stored_batch(&json!({
            "options": {"user": "olga", "env": {"A": "1"}, "script": "id", "stdout_only": true},
            "env_file": "/etc/a.env", "placeholder": "@", "expand": true, "max_failures": 3,
        }))
        .item_action("a.b", 0, 1);
        assert_eq!(
            json!(action)["exec"],
            json!({"command": ["mv", "{}", "a"], "env_file": "/etc/a.env"})
        );
        assert_eq!(json!(options)["env"], json!({"A": "1", "HEARSAY_ITEM": "a.b"}));
    }

    /// The server hashes this JSON for `Idempotency-Key`, and still holds hashes that earlier releases computed.
    #[test]
    fn a_request_without_options_keeps_its_json() {
        let text = r#"{"on":"all","command":["id"],"count":1,"retries":0}"#;
        assert_eq!(
            serde_json::to_string(&serde_json::from_str::<NewBatch>(text).unwrap()).unwrap(),
            text
        );
    }

    #[test]
    fn listed_items_never_become_shell_code_or_programs() {
        for command in [
            json!(["sh", "-c", "echo {}"]),
            json!(["nice", "/bin/bash", "-euo", "pipefail", "-xc", "--", "{}"]),
            json!(["su", "olga", "--command", "cat '{}'"]),
        ] {
            assert!(
                format!("{:#}", check(&json!({"items": ["a"], "command": command})).unwrap_err())
                    .contains("$HEARSAY_ITEM")
            );
            check(&json!({"count": 3, "command": command})).unwrap();
        }

        for command in [json!(["sh", "-c", "cat \"$1\"", "sh", "{}"]), json!(["wc", "-c", "{}"])] {
            check(&json!({"items": ["a"], "command": command})).unwrap();
        }

        for command in [json!(["{}"]), json!(["A=1", "{}"])] {
            assert!(
                format!("{:#}", check(&json!({"count": 1, "command": command})).unwrap_err())
                    .contains("name of a program")
            );
        }
    }

    #[test]
    fn limits_are_named() {
        for (fields, expected) in [
            (json!({}), "exactly one of"),
            (json!({"count": 1, "items": ["a"]}), "exactly one of"),
            (json!({"count": 0}), "`count` gives no item"),
            (json!({"count": 1_000_001}), "more than 1000000"),
            (
                json!({"items": ["a", "b\0"]}),
                "`items[1]`: the item has the character U+0000",
            ),
            (json!({"items": ["a".repeat(4097)]}), "may have 4096"),
            (json!({"count": 1, "command": []}), "`command` is empty"),
            (
                json!({"count": 1, "command": ["echo", "{}".repeat(40)]}),
                "could exceed",
            ),
            (json!({"count": 1, "retries": 101}), "at most 100"),
            (json!({"count": 1, "timeout": "0s"}), "`timeout` is 0"),
            (json!({"count": 1, "max_failures": 0}), "`max_failures` is 0"),
            (json!({"count": 1, "placeholder": ""}), "`placeholder` is empty"),
            (json!({"count": 1, "placeholder": "z"}), "without `z`"),
            (json!({"count": 1, "options": {"cwd": "srv"}}), "write an absolute path"),
            (
                json!({"count": 1, "options": {"env": {"HEARSAY_ITEM": ""}}}),
                "the batch sets itself",
            ),
            (
                json!({"count": 1, "expand": true, "command": ["echo", "{2}"]}),
                "`{2}`, which cannot be expanded",
            ),
            (
                json!({"items": ["a"], "expand": true, "command": ["sh", "-c", "echo {#} {/}"]}),
                "`{/}` in shell code",
            ),
        ] {
            let error = check(&fields).unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{error}");
        }
    }
}
