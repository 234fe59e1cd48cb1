//! Implements `hearsay members`, which lists the members of the gossip cluster that the local agent knows.

use std::time::Duration;

use clap::ValueEnum;
use gossip_node::Tags;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// The longest time for which `--wait` waits for members.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest time to wait for the names of live members. It is short because a member need not have a name.
const NAMES_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which `--wait` polls the list of members.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(crate) struct MembersArguments {
    /// List only members in these states, separated by commas.
    #[arg(long, value_delimiter = ',')]
    state: Vec<MemberState>,
    /// Wait until the agent answers and this number of members are alive, at most 30 s.
    #[arg(long, value_name = "NUMBER")]
    wait: Option<usize>,
    /// Ask each live member which release it runs, and add the column VERSION. It has - for a member that has not
    /// responded within 10 s.
    #[arg(long)]
    versions: bool,
    #[command(flatten)]
    sync: super::sync::SyncFlag,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum MemberState {
    Alive,
    Dead,
    Left,
}

#[derive(Debug, Deserialize)]
struct Member {
    name: String,
    address: String,
    state: String,
    tags: Tags,
    version: Option<String>,
}

impl MembersArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        if let Some(number) = self.wait {
            wait_for_members(client, number).await?;
        }
        // With `--sync`, this waits until the agent knows all that another member knows.
        self.sync.wait(client).await?;

        let text = client.get(&self.request_path()).await?;
        if json {
            return output::print_json(&text);
        }

        let members: Vec<Member> = parse(&text)?;
        let mut rows = vec![["NAME", "ADDRESS", "STATE", "VERSION", "TAGS"].map(str::to_owned)];
        for Member { name, address, state, tags, version } in members {
            let tags: Vec<_> = tags.iter().map(|(key, value)| format_tag(key, value)).collect();
            let version = output::escape(version.as_deref().unwrap_or("-"));
            rows.push([
                output::escape(&name),
                address,
                state,
                version,
                output::escape(&tags.join(",")),
            ]);
        }

        if self.versions {
            return output::print(output::table(&rows));
        }
        let without_versions: Vec<_> = rows
            .into_iter()
            .map(|[name, address, state, _, tags]| [name, address, state, tags])
            .collect();
        output::print(output::table(&without_versions))
    }

    /// Returns the path of the request.
    fn request_path(&self) -> String {
        let mut parameters = Vec::new();
        if !self.state.is_empty() {
            let states: Vec<_> = self
                .state
                .iter()
                .map(|state| format!("{state:?}").to_lowercase())
                .collect();
            parameters.push(format!("state={}", states.join(",")));
        }
        if self.versions {
            parameters.push("versions=true".to_owned());
        }

        if parameters.is_empty() {
            "/api/members".to_owned()
        } else {
            format!("/api/members?{}", parameters.join("&"))
        }
    }
}

/// Waits until the agent answers and knows at least `number` live members, and then waits briefly for their names.
async fn wait_for_members(client: &Client, number: usize) -> Result<(), Error> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut names_deadline = None;

    loop {
        let alive = client.get_json::<Vec<Member>>("/api/members?state=alive").await;
        let now = Instant::now();
        match alive {
            Ok(alive) if alive.len() >= number => {
                // The agent lists a member's address as its name until the name has arrived.
                let named = alive.iter().filter(|member| member.name != member.address).count();
                if named >= number || now >= *names_deadline.get_or_insert(deadline.min(now + NAMES_TIMEOUT)) {
                    return Ok(());
                }
            }
            _ if now >= deadline => {
                let alive = alive?.len();
                return Err(Error::Failed(format!(
                    "after 30 s {alive} of {number} members are alive"
                )));
            }
            _ => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Formats a tag for a list with commas. A value that would look like further tags is put in quotes.
fn format_tag(key: &str, value: &str) -> String {
    if gossip_node::looks_like_tag_list(value) {
        format!("{key}=\"{value}\"")
    } else {
        format!("{key}={value}")
    }
}
