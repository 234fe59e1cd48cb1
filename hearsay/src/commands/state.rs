//! Implements `hearsay state`. Each member has a state of keys and values, which only it can change and all members can
//! read. The command changes the local agent's state, and reads the state of the others. With `--sync`, it first waits
//! until the agent knows all that another member knows.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::client::{Client, STATE_PATH, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The maximum size of a value that is read from standard input. It is the highest value of the setting `state_max`.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of characters of a value that `ls` and `watch` show.
const SHOWN_CHARS_MAX: usize = 100;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum StateCommand {
    /// Set a key of this agent, until the agent ends.
    Set {
        /// 1 to 255 bytes, without control characters.
        key: String,
        /// Its value. With - it is read from standard input.
        #[arg(allow_negative_numbers = true)]
        value: String,
        #[command(flatten)]
        seen: super::seen::WaitFlag,
    },
    /// Print the value of a key at each member that has it. Fails if none has it.
    Get {
        /// The key.
        key: String,
        /// Print only this member's value, byte for byte. A name or an address.
        #[arg(long)]
        member: Option<String>,
        #[command(flatten)]
        sync: super::sync::ReadFlags,
    },
    /// Delete a key of this agent. Fails if it has no such key.
    Rm {
        /// The key.
        key: String,
        #[command(flatten)]
        seen: super::seen::WaitFlag,
    },
    /// List the keys of all live members. Long values are shortened, except with --json.
    Ls {
        /// List only keys that begin with this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// List only this member's keys. A name or an address.
        #[arg(long)]
        member: Option<String>,
        #[command(flatten)]
        sync: super::sync::ReadFlags,
    },
    /// Print the keys of all live members, and then their changes.
    Watch {
        /// Print only keys that begin with this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
}

/// The agent's response to a request for keys.
#[derive(Debug, Deserialize)]
struct StateList {
    entries: Vec<Box<RawValue>>,
    /// The members whose state the agent has no room for.
    missing: Vec<String>,
}

/// One key of one member. Its value is in `value` as text or in `value_base64`, and in neither if the key is gone.
#[derive(Debug, Deserialize)]
struct StateEntry {
    /// The member that owns the key.
    who: String,
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
    /// True if the key's owner is no longer a live member.
    #[serde(default)]
    departed: bool,
}

impl StateEntry {
    fn owner_label(&self) -> String {
        format!(
            "{}{}",
            escape(&self.who),
            if self.departed { " (departed)" } else { "" }
        )
    }

    /// Returns the value, or `None` if the key is gone.
    fn value_bytes(&self) -> Option<Vec<u8>> {
        self.value
            .clone()
            .map(String::into_bytes)
            .or_else(|| BASE64_STANDARD.decode(self.value_base64.as_ref()?).ok())
    }

    /// Returns the whole value as printable text.
    fn value_text(&self) -> String {
        escape(&String::from_utf8_lossy(&self.value_bytes().unwrap_or_default()))
    }

    /// Returns the value as printable text. A long value is truncated, and followed by its size.
    fn value_summary(&self) -> String {
        let text = self.value_text();
        match text.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => format!(
                "{}… ({} bytes)",
                &text[..end],
                self.value_bytes().unwrap_or_default().len()
            ),
            None => text,
        }
    }
}

impl StateCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let member_parameter = |member: &Option<String>| {
            member
                .as_ref()
                .map_or_default(|member| format!("member={}", encode(member)))
        };

        match self {
            Self::Set { key, value, seen } => {
                let value = super::read_payload_up_to(value, VALUE_BYTES_MAX)?;
                let body = json!({ "value_base64": BASE64_STANDARD.encode(value) });
                client.send("PUT", &key_path(&key)?, &body.to_string()).await?;
                seen.wait(client).await
            }
            Self::Rm { key, seen } => {
                client.send("DELETE", &key_path(&key)?, "").await?;
                seen.wait(client).await
            }

            Self::Get { key, member, sync } => {
                let sync = sync.prepare(client).await?;
                let list = client
                    .get_json(&format!("{}?{}{sync}", key_path(&key)?, member_parameter(&member)))
                    .await?;
                print_list(list, json, |entries| {
                    entries.iter().try_for_each(|entry| match member {
                        Some(_) => output::write(&entry.value_bytes().unwrap_or_default()),
                        None => output::print(format!("{}  {}", entry.owner_label(), entry.value_text())),
                    })
                })
            }

            Self::Ls { prefix, member, sync } => {
                let sync = sync.prepare(client).await?;
                let list = client
                    .get_json(&format!(
                        "{STATE_PATH}?prefix={}&{}{sync}",
                        encode(&prefix),
                        member_parameter(&member)
                    ))
                    .await?;
                print_list(list, json, |entries| {
                    let rows = entries
                        .iter()
                        .map(|entry| [entry.owner_label(), escape(&entry.key), entry.value_summary()]);
                    let head = ["MEMBER", "KEY", "VALUE"].map(str::to_owned);
                    output::print(output::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>()))
                })
            }

            Self::Watch { prefix } => watch(client, &prefix, json).await,
        }
    }
}

/// Returns the path of a key in the agent's API.
fn key_path(key: &str) -> Result<String, Error> {
    if key.is_empty() {
        return Err(Error::Usage("the key is empty: it needs 1 to 255 bytes".to_owned()));
    }
    Ok(format!("{STATE_PATH}/{}", encode(key)))
}

/// Prints the entries as JSON or with `print_text`, and then fails if the list is incomplete.
fn print_list(
    list: StateList,
    json: bool,
    print_text: impl FnOnce(&[StateEntry]) -> Result<(), Error>,
) -> Result<(), Error> {
    if json {
        list.entries.into_iter().try_for_each(output::print)?;
    } else {
        let entries: Vec<StateEntry> = list
            .entries
            .iter()
            .map(|entry| parse(entry.get()))
            .collect::<Result<_, _>>()?;
        print_text(&entries)?;
    }

    if list.missing.is_empty() {
        return Ok(());
    }
    let names = escape(&list.missing.join(", "));
    Err(Error::Failed(format!(
        "the agent has no room for the state of {names}: raise --state-memory"
    )))
}

/// Prints the keys that begin with `prefix`, and then their changes. It fails when the agent closes the stream.
async fn watch(client: &Client, prefix: &str, json: bool) -> Result<(), Error> {
    let mut changes = client
        .open_event_stream("GET", &format!("{STATE_PATH}?prefix={}", encode(prefix)), "")
        .await?;
    while let Some(line) = changes.next_event().await {
        let entry: StateEntry = parse(&line)?;
        let who = escape(&entry.who);
        let key = escape(&entry.key);
        match entry.value_bytes() {
            _ if json => output::print(line)?,
            Some(_) => output::print(format!("{who}  set  {key}  {}", entry.value_summary()))?,
            None => output::print(format!("{who}  gone  {key}"))?,
        }
    }

    Err(Error::Lost(format!(
        "{client} has closed the stream: watch again, which begins with all keys"
    )))
}
