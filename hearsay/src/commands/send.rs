//! Implements `hearsay send`, which sends a message to one member through the local agent: in a datagram, or with
//! `--long` over TCP.

use serde_json::json;

use crate::client::{Client, LONG_MESSAGES_PATH, RequestFailure, encode};
use crate::error::Error;
use crate::event::payload_body;

#[derive(Debug, clap::Args)]
pub(crate) struct SendArguments {
    /// Name or address of the member.
    to: String,
    /// Text for its application. With - it is read from standard input.
    payload: String,
    /// Send up to 16 MiB over TCP, and wait until a program there has taken them. That agent needs --long-messages.
    #[arg(long)]
    long: bool,
}

impl SendArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        if self.long {
            let payload = super::read_payload_up_to(self.payload, gossip_node::LONG_MESSAGE_MAX)?;
            let path = format!("{LONG_MESSAGES_PATH}?to={}", encode(&self.to));
            return client
                .send_bytes("POST", &path, payload)
                .await
                .map(drop)
                .map_err(|failure| match failure {
                    // After a timeout or a lost response, the message may or may not have been delivered.
                    RequestFailure { status: Some(504), error }
                    | RequestFailure { error: error @ Error::Lost(_), .. } => Error::Unconfirmed(error.to_string()),
                    RequestFailure { error, .. } => error,
                });
        }

        let body = payload_body(&super::read_payload(self.payload)?, [("to", json!(self.to))]);
        client
            .send_bytes("POST", "/api/messages", body.into())
            .await
            .map(drop)
            .map_err(|failure| match failure {
                RequestFailure { status: Some(413), error } => Error::Failed(format!("{error}, or use --long")),
                RequestFailure { error, .. } => error,
            })
    }
}
