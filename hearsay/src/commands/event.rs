//! Implements `hearsay event`, which asks the local agent to spread an event to all members of the cluster.

use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::event::payload_body;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct EventArguments {
    /// Name of the event.
    name: String,
    /// Text for the applications. With - it is read from standard input.
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Let handlers and Serf's clients skip this event if a newer one of its name follows within a second.
    #[arg(long)]
    coalesce: bool,
}

impl EventArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let fields = [("name", json!(self.name)), ("coalesce", json!(self.coalesce))];
        let body = payload_body(&super::read_payload(self.payload)?, fields);
        let answer = client.send("POST", "/api/events", &body).await?;
        if json { output::print_json(&answer) } else { Ok(()) }
    }
}
