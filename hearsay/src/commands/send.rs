//! Implements `hearsay send`, which sends a message to one member through the local agent: in a datagram, or with
//! `--long` over TCP.

use serde_json::json;

use crate::client::{Client, Failure, LONG_MESSAGES, encode};
use crate::error::Error;
use crate::event::body;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name or address of the member.
    to: String,
    /// Text for its application. With - it is read from standard input.
    payload: String,
    /// Send up to 16 MiB over TCP, and wait until a program there has taken them. That agent needs --long-messages.
    #[arg(long)]
    long: bool,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        if self.long {
            let payload = super::payload_up_to(self.payload, gossip_node::LONG_MESSAGE_MAX)?;
            let path = format!("{LONG_MESSAGES}?to={}", encode(&self.to));
            return client
                .call("POST", &path, payload)
                .await
                .map(drop)
                .map_err(|failure| match failure {
                    // After a timeout or a lost response, the message may or may not have been delivered.
                    Failure { status: Some(504), error } | Failure { error: error @ Error::Lost(_), .. } => {
                        Error::Unconfirmed(error.to_string())
                    }
                    Failure { error, .. } => error,
                });
        }

        let body = body(&super::payload(self.payload)?, [("to", json!(self.to))]);
        client
            .call("POST", "/api/messages", body.into())
            .await
            .map(drop)
            .map_err(|failure| match failure {
                Failure { status: Some(413), error } => Error::Failed(format!("{error}, or use --long")),
                Failure { error, .. } => error,
            })
    }
}
