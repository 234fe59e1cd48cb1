//! Implements `hearsay send`, which sends a message to one member through the local agent: in datagrams, or with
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
    /// The whole transfer may take 55 s.
    #[arg(long)]
    long: bool,
    /// Go through a third member if the direct link is blocked. This is the default without --long.
    #[arg(long)]
    relay: bool,
    /// Use only the direct link. Without --long, the message is then one datagram that may be lost.
    #[arg(long, conflicts_with = "relay")]
    no_relay: bool,
}

impl SendArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        let (path, body) = if self.long {
            let option = if self.relay { "&relay=true" } else { "" };
            let path = format!("{LONG_MESSAGES_PATH}?to={}{option}", encode(&self.to));
            (
                path,
                super::read_payload_up_to(self.payload, gossip_node::LONG_MESSAGE_MAX)?,
            )
        } else {
            let fields = [("to", json!(self.to)), ("relay", json!(!self.no_relay))];
            let body = payload_body(&super::read_payload(self.payload)?, fields);
            ("/api/messages".to_owned(), body.into())
        };

        let Err(RequestFailure { status, error }) = client.send_bytes("POST", &path, body).await else {
            return Ok(());
        };

        // After a timeout or a lost response, a message that is confirmed may or may not have been delivered.
        let is_outcome_unknown = status == Some(504) || matches!(error, Error::Lost(_));
        if (self.long || !self.no_relay) && is_outcome_unknown {
            Err(Error::Unconfirmed(error.to_string()))
        } else if !self.long && status == Some(413) {
            Err(Error::Failed(format!("{error}, or use --long")))
        } else {
            Err(error)
        }
    }
}
