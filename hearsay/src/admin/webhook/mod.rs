//! Implements `hearsay webhook`, which manages the URLs to which the server posts events, such as a failed job or a
//! lost host.

mod refused;

use std::io;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use clap::builder::PossibleValuesParser;
use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;
use refused::MessageChoice;

/// The kinds of events that a webhook receives by default.
const ALERTS: [&str; 9] = [
    "job.failed",
    "batch.failed",
    "update.rollback",
    "update.incomplete",
    "component.unhealthy",
    "component.drifted",
    "host.lost",
    "host.cloned",
    "schedule.skipped",
];

/// The kinds of events that a webhook receives only if it names them.
const GOOD_NEWS: [&str; 5] = [
    "job.succeeded",
    "batch.succeeded",
    "update.succeeded",
    "backup.succeeded",
    "host.returned",
];

#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Send future events to a URL, and print the secret that signs them.
    ///
    /// USER:PASSWORD@ in the URL is sent as basic authentication. The server connects without a proxy, and follows no
    /// redirect. It may have 32 webhooks.
    Add {
        /// Name of the webhook.
        name: String,
        /// URL that gets a POST for each event. `-` reads it from standard input, which keeps it out of `ps`.
        url: String,
        #[command(flatten)]
        settings: WebhookSettings,
    },
    /// Change a webhook. Events that were not delivered yet are sent with the new settings.
    Set {
        /// Name of the webhook.
        name: String,
        /// New URL. `-` reads it from standard input.
        #[arg(long)]
        url: Option<String>,
        /// Replace the signing secret by a random one, and print it.
        #[arg(long, conflicts_with = "secret_file")]
        new_secret: bool,
        /// Also sign with the replaced secret for this long, such as 24h. Later, 0s ends that early.
        #[arg(long, value_name = "TIME")]
        keep_old_secret: Option<String>,
        #[command(flatten)]
        settings: WebhookSettings,
    },
    /// List the webhooks, and why they fail.
    Ls,
    /// Send a test message now, and fail unless the receiver accepts it.
    Test {
        /// Name of the webhook.
        name: String,
    },
    /// Enable a disabled webhook, and make its next attempt now.
    Resume {
        /// Name of the webhook.
        name: String,
    },
    /// List the messages that a webhook has set aside, because its receiver refused them.
    Refused {
        /// Name of the webhook.
        name: String,
    },
    /// Send messages again that were set aside.
    Resend(MessageChoice),
    /// Delete messages that were set aside.
    Discard(MessageChoice),
    /// Remove a webhook, and drop the events that it has not delivered.
    Rm {
        /// Name of the webhook.
        name: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct WebhookSettings {
    /// Events to send, separated by commas. A new webhook has all but those of a success or a return by default.
    ///
    /// job.failed includes the jobs of updates and services, whereas job.succeeded does not. Neither reports the items
    /// of a batch. host.lost is sent once for each absence, and host.returned only after it.
    ///
    /// The `data` of job.succeeded and batch.succeeded is like that of a failure. update.succeeded has `kind`, `id`,
    /// `name` and `schedule`, and host.returned has `host`. In update.rollback, `requested_by` is null if a failure
    /// has caused the rollback.
    #[arg(long, value_name = "EVENTS", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = PossibleValuesParser::new(ALERTS.into_iter().chain(GOOD_NEWS)))]
    events: Option<Vec<String>>,
    /// Report only the jobs, updates and skips of these schedules, separated by commas. '' removes the limit.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    schedules: Option<Vec<String>>,
    /// File with the signing secret: `whsec_` and the base64 of 24 to 64 bytes. A new webhook gets a random one by
    /// default.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// PEM file with the authorities that an https:// receiver's certificate must come from. Default: the system's.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Send only the field `text`, for receivers that refuse other fields.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    text_only: Option<bool>,
    /// Pauses after a failure. quick, the default: 1 s to 30 s, without end. standard: 5 s to a day, and the status
    /// 410 or the tenth failure disables the webhook.
    ///
    /// The pauses of standard are 5 s, 5 and 30 minutes, and 2, 5, 10, 14, 20 and 24 hours, each within 20 %.
    /// Retry-After lengthens a pause to at most 10 minutes with quick, and a day with standard.
    #[arg(long, value_name = "KIND", value_parser = ["quick", "standard"], ignore_case = true)]
    backoff: Option<String>,
    /// Set a message aside if the receiver refuses it, so that later ones flow. That is the default, and =false
    /// repeats it instead.
    ///
    /// A refusal is the status 400, 413 or 422, or 500 five times in a row. At most 1,000 messages are set aside.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    set_aside: Option<bool>,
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
    #[serde(default)]
    schedules: Vec<String>,
    #[serde(default)]
    set_aside_count: u64,
    /// A lower bound of the messages that a failing webhook has yet to send.
    #[serde(default)]
    waiting_count: u64,
    last_delivered_at: Option<Time>,
    /// The time until which a replaced secret also signs.
    old_secret_until: Option<Time>,
    #[serde(default)]
    disabled: bool,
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

/// The outcome of a single attempt to send a message.
#[derive(Deserialize)]
struct DeliveryOutcome {
    /// The reason why the message was not delivered, or `None` if it was.
    detail: Option<String>,
}

impl WebhookSettings {
    /// Reads the files and the standard input that the arguments refer to, and returns the JSON body of the request. It
    /// leaves out the settings that were not given.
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
        let schedules: Option<Vec<_>> = self.schedules.as_ref().map(|names| {
            let names = names.iter().map(|name| name.trim());
            names.filter(|name| !name.is_empty()).collect()
        });

        let mut body = json!({
            "url": url,
            "events": events,
            "schedules": schedules,
            "secret": read(self.secret_file)?,
            "ca": read(self.ca)?,
            "text_only": self.text_only,
            "backoff": self.backoff.map(|backoff| backoff.to_lowercase()),
            "set_aside": self.set_aside,
        });
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        Ok(body)
    }
}

impl WebhookCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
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

            Self::Set { name, url, new_secret, keep_old_secret, settings } => {
                let mut body = settings.into_body(url)?;
                if new_secret {
                    body["new_secret"] = true.into();
                }
                if let Some(time) = keep_old_secret {
                    body["keep_old_secret"] = time.into();
                }
                change_webhook(client, &name, &body, json).await
            }

            Self::Ls => print_webhooks(&client.get("/api/webhooks").await?, json),
            Self::Test { name } => {
                let text = client
                    .send("POST", &format!("{}/test", webhook_path(&name)), "")
                    .await?;
                if json {
                    output::print_json(&text)?;
                }

                match parse::<DeliveryOutcome>(&text)?.detail {
                    Some(detail) => Err(Error::failed(format!("not delivered: {}", output::escape(&detail)))),
                    None if json => Ok(()),
                    None => output::print("delivered"),
                }
            }

            Self::Resume { name } => {
                let text = client
                    .send("POST", &format!("{}/resume", webhook_path(&name)), "")
                    .await?;
                if json {
                    return output::print_json(&text);
                }
                output::print(format_args!(
                    "resumed the webhook {name}: `hearsay webhook ls` shows whether it works"
                ))
            }

            Self::Refused { name } => refused::print_messages(client, &name, json).await,
            Self::Resend(choice) => choice.resend(client, json).await,
            Self::Discard(choice) => choice.discard(client).await,
            Self::Rm { name } => client.send("DELETE", &webhook_path(&name), "").await.map(drop),
        }
    }
}

fn webhook_path(name: &str) -> String {
    format!("/api/webhooks/{}", encode(name))
}

/// Runs `hearsay webhook set`, with the body of its request.
async fn change_webhook(client: &Client, name: &str, body: &Value, json: bool) -> Result<(), Error> {
    if *body == json!({}) {
        return Err(Error::Usage(
            "name what to change, such as --url or --events".to_owned(),
        ));
    }

    let text = client.send("PATCH", &webhook_path(name), &body.to_string()).await?;
    if json {
        return output::print_json(&text);
    }

    let webhook: Webhook = parse(&text)?;
    if webhook.disabled {
        output::warn(format_args!(
            "{name} stays disabled until `hearsay webhook resume {name}`"
        ));
    }
    match webhook.secret {
        Some(secret) => {
            output::warn(format_args!(
                "changed the webhook {name}. Its secret is shown only now."
            ));
            output::print(secret)
        }
        None => output::print(format_args!("changed the webhook {name}")),
    }
}

fn print_webhooks(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let webhooks: Vec<Webhook> = parse(text)?;
    let head = ["WEBHOOK", "TO", "STATE", "LAST DELIVERY", "EVENTS"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(webhooks.iter().map(Webhook::row)).collect();
    output::print(output::table(&rows))?;

    webhooks.iter().flat_map(Webhook::notes).try_for_each(output::print)
}

impl Webhook {
    fn row(&self) -> [String; 5] {
        let state = if self.disabled { "disabled" } else { &self.state };
        let mut events = if self.events == ALERTS {
            "default".to_owned()
        } else {
            self.events.join(",")
        };
        if !self.schedules.is_empty() {
            events = format!("{events} of {}", self.schedules.join(","));
        }

        let delivered = self
            .last_delivered_at
            .map_or_else(|| "-".to_owned(), |at| at.to_string());
        [
            self.name.clone(),
            self.origin.clone(),
            state.to_owned(),
            delivered,
            events,
        ]
    }

    /// Returns the lines that `webhook ls` prints below its table.
    fn notes(&self) -> Vec<String> {
        let name = &self.name;
        let mut notes = Vec::new();

        if let Some(DeliveryProblem { at, detail }) = &self.problem {
            notes.push(format!(
                "{name} has been failing since {at}: {}",
                output::escape(detail)
            ));
        }
        if self.waiting_count > 0 {
            notes.push(format!(
                "{name} has messages that wait (at least {})",
                self.waiting_count
            ));
        }
        if self.set_aside_count > 0 {
            let count = self.set_aside_count;
            notes.push(format!(
                "{name} has set messages aside ({count}): `hearsay webhook refused {name}` lists them"
            ));
        }
        if let Some(until) = self.old_secret_until {
            notes.push(format!("{name} also signs with its old secret until {until}"));
        }
        notes
    }
}
