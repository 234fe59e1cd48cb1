//! Implements `hearsay query`, which sends a query to members of the cluster through the local agent, and prints their
//! answers as they arrive.

use std::time::Duration;

use gossip_node::Tags;
use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::event::{Payload, payload_body};
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct QueryArguments {
    /// Name of the query.
    name: String,
    /// Text for the applications. With - it is read from standard input.
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Names or addresses of the members that shall answer, separated by commas. An unknown name is an error. With
    /// --tag, only those of them are asked that have the tags. Default: all.
    #[arg(long, value_delimiter = ',', value_name = "MEMBERS")]
    to: Vec<String>,
    /// Ask only members whose tag has exactly this value. If it is repeated, all must match.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_tag)]
    tag: Vec<(String, String)>,
    #[command(flatten)]
    literal: super::tags::LiteralFlag,
    /// Longest time to wait for answers.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "5s", value_name = "TIME")]
    timeout: Duration,
    /// Succeed although some of the members that --to or --tag select do not answer, or are not alive. A query
    /// without any answer still fails.
    #[arg(long)]
    partial: bool,
}

/// The first message in the stream of a query's answers.
#[derive(Debug, Deserialize)]
struct QueryStarted {
    /// The number of members that were asked.
    members: usize,
    /// The members of `--to` that were not asked, because they are dead or have left.
    #[serde(default)]
    not_alive: Vec<String>,
}

/// The answer of one member.
#[derive(Debug, Deserialize)]
struct QueryAnswer {
    who: String,
    /// The address of the member.
    from: Option<String>,
    #[serde(flatten)]
    payload: Payload,
}

impl QueryArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        self.literal.check(&self.tag, "--tag ")?;

        let timeout = humantime::format_duration(self.timeout).to_string();
        let tags: Tags = self.tag.iter().cloned().collect();
        if let Some((key, _)) = self.tag.iter().find(|(key, value)| tags[key] != *value) {
            return Err(Error::Usage(format!(
                "--tag: no member has two values for {key:?}: send a query for each"
            )));
        }

        // Without tags the field is null, so `payload_body` leaves it out.
        let tags = json!((!tags.is_empty()).then_some(tags));
        let payload = super::read_payload(self.payload)?;
        let start = async |partial: bool| {
            let fields = [
                ("name", json!(self.name)),
                ("to", json!(self.to)),
                ("tags", tags.clone()),
                ("timeout", json!(timeout)),
                ("partial", json!(partial.then_some(true))),
            ];
            let body = payload_body(&payload, fields);
            client.open_event_stream("POST", "/api/queries", &body).await
        };

        let mut answers = match start(self.partial).await {
            // An agent of 0.1.4 refuses the field. Without it, it still asks members that are all alive.
            Err(Error::Failed(reason)) if reason.contains("unknown field `partial`") => start(false).await?,
            answers => answers?,
        };
        let QueryStarted { members, not_alive } = parse(&answers.next_event().await.unwrap_or_default())?;
        let mut silent = self.to.clone();
        silent.retain(|member| !not_alive.contains(member));
        if members == 0 {
            return Err(Error::Failed(why_nobody_was_asked(&silent, &not_alive)));
        }

        let mut answered = 0;
        while let Some(line) = answers.next_event().await {
            let QueryAnswer { who, from, payload } = parse(&line)?;
            answered += 1;
            silent.retain(|member| *member != who && Some(member) != from.as_ref());
            if json {
                output::print(line)?;
            } else {
                output::print(format!("{}  {payload}", output::escape(&who)).trim_end())?;
            }
        }
        if answered >= members && not_alive.is_empty() {
            return Ok(());
        }

        let mut summary = format!("{answered} of {} members answered", members + not_alive.len());
        // With tags, a named member may not have been asked.
        if answered > 0 && !silent.is_empty() && self.tag.is_empty() {
            summary = format!("{summary}, but not {}", output::escape(&silent.join(", ")));
        }
        if !not_alive.is_empty() {
            summary = format!("{summary}; {}", describe_not_alive(&not_alive));
        }

        // Among all members, it is normal that some have no handler for a query.
        let needs_all = !(self.partial || (self.to.is_empty() && self.tag.is_empty()));
        if answered == 0 || needs_all {
            return Err(Error::Failed(summary));
        }
        output::warn(summary);
        Ok(())
    }
}

/// Explains why a query has selected no member, given the live members that it names and the others.
fn why_nobody_was_asked(live: &[String], not_alive: &[String]) -> String {
    let remedy = "\"hearsay members\" lists the exact values";
    let names = output::escape(&live.join(", "));
    match (live, not_alive) {
        ([], []) => format!("no live member has these tags: {remedy}"),
        ([], _) => format!("nobody was asked, because {}", describe_not_alive(not_alive)),
        (_, []) => format!("no member of --to ({names}) has these tags: {remedy}"),
        _ => format!(
            "{}, and no other member of --to ({names}) has these tags: {remedy}",
            describe_not_alive(not_alive)
        ),
    }
}

fn describe_not_alive(members: &[String]) -> String {
    let state = if members.len() == 1 {
        "is dead or has left"
    } else {
        "are dead or have left"
    };
    format!("{} {state}", output::escape(&members.join(", ")))
}

/// Parses an argument of the form `KEY=VALUE`.
pub(super) fn parse_tag(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("a tag is KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
