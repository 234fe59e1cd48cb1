//! Implements `hearsay webhook`, which manages the URLs to which the server posts events that need attention, such as a
//! failed job or a lost host.

use std::io;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use control::model::time::Time;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

/// The kinds of events that a webhook can receive.
const EVENTS: [&str; 6] = [
    "job.failed",
    "batch.failed",
    "update.rollback",
    "component.unhealthy",
    "host.lost",
    "schedule.skipped",
];

#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Send future events to a URL, and print the secret that signs them.
    Add {
        name: String,
        /// URL that gets a POST for each event. `-` reads it from standard input, which keeps it out of `ps`.
        url: String,
        #[command(flatten)]
        settings: WebhookSettings,
    },
    /// Change a webhook. Events that were not delivered yet are sent with the new settings.
    Set {
        name: String,
        /// New URL. `-` reads it from standard input.
        #[arg(long)]
        url: Option<String>,
        #[command(flatten)]
        settings: WebhookSettings,
    },
    /// List the webhooks, and why they fail.
    Ls,
    /// Send a test message now, and fail unless the receiver accepts it.
    Test { name: String },
    /// Remove a webhook, and drop the events that it has not delivered.
    Rm { name: String },
}

#[derive(Debug, clap::Args)]
pub(crate) struct WebhookSettings {
    /// Events to send, separated by commas. A new webhook has all by default.
    #[arg(long, value_name = "EVENTS", value_delimiter = ',', value_parser = EVENTS, ignore_case = true)]
    events: Option<Vec<String>>,
    /// File with the signing secret, `whsec_` and base64. A new webhook gets a random one by default.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// PEM file with the authorities that an https:// receiver's certificate must come from. Default: the system's.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Send only the field `text`, for receivers that refuse other fields.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    text_only: Option<bool>,
}

/// A webhook as the API reports it.
#[derive(Deserialize)]
struct Webhook {
    name: String,
    /// The scheme and server of the webhook's URL, which are safe to show.
    #[serde(default)]
    origin: String,
    #[serde(default)]
    events: Vec<String>,
    state: String,
    /// The reason why deliveries are failing, if they are.
    problem: Option<DeliveryProblem>,
    secret: Option<String>,
}

/// A failure to deliver events, with the time at which it began.
#[derive(Deserialize)]
struct DeliveryProblem {
    at: Time,
    detail: String,
}

impl WebhookSettings {
    /// Reads the files and the standard input that the arguments refer to, and returns the JSON body of the request. A
    /// setting that was not given is null.
    fn into_body(self, url: Option<String>) -> Result<Value, Error> {
        let url = match url {
            Some(url) if url == "-" => {
                let name = Path::new("standard input");
                let bytes = input::read_limited(Ok(io::stdin()), name, input::FILE_BYTES_MAX, "give one URL")?;
                Some(input::decode(&bytes, name)?)
            }
            url => url,
        };

        let read = |path: Option<PathBuf>| {
            path.map(|path| input::read_text(&path, input::FILE_BYTES_MAX))
                .transpose()
        };
        let events: Option<Vec<_>> = self
            .events
            .map(|events| events.iter().map(|event| event.to_lowercase()).collect());
        let secret = read(self.secret_file)?;
        let ca = read(self.ca)?;
        Ok(json!({ "url": url, "events": events, "secret": secret, "ca": ca, "text_only": self.text_only }))
    }
}

impl WebhookCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let path = |name: &str| format!("/api/webhooks/{}", encode(name));
        match self {
            Self::Add { name, url, settings } => {
                let is_secret_generated = settings.secret_file.is_none();
                let mut body = settings.into_body(Some(url))?;
                body["name"] = name.as_str().into();
                let text = client.send("POST", "/api/webhooks", &body.to_string()).await?;

                if json {
                    return output::print_json(&text);
                }

                let note = if is_secret_generated {
                    " Its secret is shown only now."
                } else {
                    ""
                };
                output::warn(format_args!(
                    "added the webhook {name}: `hearsay webhook test {name}` tries it.{note}"
                ));
                // The secret is printed only if the server has generated it.
                parse::<Webhook>(&text)?
                    .secret
                    .filter(|_| is_secret_generated)
                    .map_or(Ok(()), output::print)
            }

            Self::Set { name, url, settings } => {
                let body = settings.into_body(url)?;
                let changes_nothing = body
                    .as_object()
                    .is_some_and(|fields| fields.values().all(Value::is_null));
                if changes_nothing {
                    return Err(Error::Usage(
                        "name what to change, such as --url or --events".to_owned(),
                    ));
                }

                let text = client.send("PATCH", &path(&name), &body.to_string()).await?;
                if json {
                    output::print_json(&text)
                } else {
                    output::print(format_args!("changed the webhook {name}"))
                }
            }

            Self::Ls => print_webhooks(&client.get("/api/webhooks").await?, json),
            Self::Test { name } => {
                let text = client.send("POST", &format!("{}/test", path(&name)), "").await?;
                if json {
                    output::print_json(&text)?;
                }

                match parse::<Value>(&text)?["detail"].as_str() {
                    Some(detail) => Err(Error::failed(format!("not delivered: {}", output::escape(detail)))),
                    None if json => Ok(()),
                    None => output::print("delivered"),
                }
            }

            Self::Rm { name } => client.send("DELETE", &path(&name), "").await.map(drop),
        }
    }
}

fn print_webhooks(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let webhooks: Vec<Webhook> = parse(text)?;
    let row = |Webhook { name, origin, events, state, .. }: &Webhook| {
        let events = if events.len() == EVENTS.len() {
            "all".to_owned()
        } else {
            events.join(",")
        };
        [name.clone(), origin.clone(), state.clone(), events]
    };
    let head = ["WEBHOOK", "TO", "STATE", "EVENTS"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(webhooks.iter().map(row)).collect();
    output::print(output::table(&rows))?;

    for Webhook { name, problem, .. } in &webhooks {
        if let Some(DeliveryProblem { at, detail }) = problem {
            output::print(format_args!(
                "{name} has been failing since {at}: {}",
                output::escape(detail)
            ))?;
        }
    }
    Ok(())
}
