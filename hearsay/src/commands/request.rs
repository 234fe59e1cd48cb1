//! Implements `hearsay request`, which sends a request to one member through the local agent, and writes the response
//! to standard output.

use std::time::Duration;

use serde_json::json;

use crate::client::{Client, REQUESTS_PATH, parse};
use crate::error::Error;
use crate::event::{Payload, payload_body};
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct RequestArguments {
    /// Name or address of the member.
    to: String,
    /// Name of the request, by which its handlers select it.
    name: String,
    /// Text for the application, of up to 1 MiB. With - it is read from standard input.
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Longest time to wait for the response, at most 55s. If the handler may have run without one, the exit code is 4.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "5s", value_name = "TIME")]
    timeout: Duration,
    /// Has no effect, since every request may be long.
    #[arg(long = "long")]
    _long: bool,
    /// Has no effect, since every request waits for room.
    #[arg(long = "wait")]
    _wait: bool,
}

impl RequestArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let timeout = humantime::format_duration(self.timeout).to_string();
        let fields = [
            ("to", json!(self.to)),
            ("name", json!(self.name)),
            ("timeout", json!(timeout)),
        ];
        let payload = super::read_payload_up_to(self.payload, gossip_node::REQUEST_MAX)?;
        let body = payload_body(&payload, fields);

        let response = match client.send("POST", REQUESTS_PATH, &body).await {
            // The agent may have passed the request on before its connection broke.
            Err(Error::Lost(reason)) => return Err(Error::Unconfirmed(reason)),
            result => result?,
        };
        if json {
            output::print(response)
        } else {
            output::write(&parse::<Payload>(&response)?.bytes())
        }
    }
}
