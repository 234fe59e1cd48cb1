//! Implements the commands for the messages that a webhook has set aside, because its receiver refused them.

use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::json;

use super::{DeliveryOutcome, webhook_path};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The largest number of messages that a webhook can have set aside, which one response can list.
const MESSAGES_MAX: usize = 1000;

/// A choice among the messages that a webhook has set aside.
#[derive(Debug, clap::Args)]
pub(crate) struct MessageChoice {
    /// Name of the webhook.
    name: String,
    /// Numbers of the messages' events, as `hearsay webhook refused` lists them.
    #[arg(required_unless_present = "all", value_name = "EVENT")]
    events: Vec<u64>,
    /// All messages that the webhook has set aside.
    #[arg(long, conflicts_with = "events")]
    all: bool,
}

/// A message that was set aside, as the API reports it.
#[derive(Deserialize)]
struct SetAsideMessage {
    event: u64,
    text: String,
    /// The time at which it was refused.
    at: Time,
    /// The receiver's refusal.
    detail: String,
}

impl MessageChoice {
    /// Sends each message once more. Fails if the receiver does not accept all of them.
    pub(super) async fn resend(self, client: &Client, json: bool) -> Result<(), Error> {
        let events = self.chosen_events(client).await?;
        let mut failures = 0;

        for &event in &events {
            let path = format!("{}/send", self.message_path(event));
            let DeliveryOutcome { detail } = parse(&client.send("POST", &path, "").await?)?;
            failures += usize::from(detail.is_some());

            match detail {
                _ if json => output::print(json!({ "event": event, "delivered": detail.is_none(), "detail": detail }))?,
                Some(detail) => output::print(format_args!("{event}  not delivered: {}", escape(&detail)))?,
                None => output::print(format_args!("{event}  delivered"))?,
            }
        }

        if failures > 0 {
            return Err(Error::failed(format!(
                "{failures} of {} messages were not delivered, and stay set aside",
                events.len()
            )));
        }
        Ok(())
    }

    pub(super) async fn discard(self, client: &Client) -> Result<(), Error> {
        for event in self.chosen_events(client).await? {
            client.send("DELETE", &self.message_path(event), "").await?;
        }
        Ok(())
    }

    async fn chosen_events(&self, client: &Client) -> Result<Vec<u64>, Error> {
        if !self.all {
            return Ok(self.events.clone());
        }

        let messages: Vec<SetAsideMessage> = client.get_json(&list_path(&self.name)).await?;
        if messages.is_empty() {
            output::warn(format_args!("{} has set aside no message", self.name));
        }
        Ok(messages.iter().map(|message| message.event).collect())
    }

    fn message_path(&self, event: u64) -> String {
        format!("{}/set-aside/{event}", webhook_path(&self.name))
    }
}

/// Runs `hearsay webhook refused`.
pub(super) async fn print_messages(client: &Client, webhook: &str, json: bool) -> Result<(), Error> {
    let text = client.get(&list_path(webhook)).await?;
    if json {
        return output::print_json(&text);
    }

    let row = |SetAsideMessage { event, text, at, detail }| {
        [event.to_string(), at.to_string(), escape(&detail), escape(&text)]
    };
    let messages: Vec<SetAsideMessage> = parse(&text)?;
    let head = ["EVENT", "REFUSED", "REASON", "MESSAGE"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(messages.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}

fn list_path(webhook: &str) -> String {
    format!("{}/set-aside?limit={MESSAGES_MAX}", webhook_path(webhook))
}
