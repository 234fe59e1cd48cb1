//! Implements `hearsay-home homes`, the commands with which the operator of a provider manages its homes.
//!
//! The commands call the provider's REST API. `docs/home/homes.md` is their guide.

mod export;
mod list;
mod options;

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::client::output::{escape_controls, print, print_json};
use crate::client::printable;
use crate::client::rest::RestClient;
use crate::flags::usage_error;
pub(crate) use options::HomesOptions;
use options::{DeleteArguments, HomesAction};

/// Phrases in the API's error messages that name a parameter, each with a replacement that names the matching flag.
const FLAG_REPLACEMENTS: [(&str, &str); 4] = [
    ("with partial", "with --partial"),
    ("add ?retire=", "add --retire "),
    ("with without_history", "with --without-history"),
    ("with overwrite", "with --overwrite"),
];

/// A client of the provider's API that authenticates with the operator's key.
struct OperatorClient {
    rest: RestClient,
    key: String,
    json: bool,
}

pub(crate) async fn run(options: HomesOptions) -> Result<()> {
    let (rest, key) = options.connect()?;
    let operator = OperatorClient { rest, key, json: options.json };
    let result = operator
        .run_action(options.action.unwrap_or(HomesAction::List { sort: None }), options.sort)
        .await;
    result.map_err(|error| {
        let replace = |text: String, (phrase, flag): &(&str, &str)| text.replace(phrase, flag);
        anyhow!(FLAG_REPLACEMENTS.iter().fold(format!("{error:#}"), replace))
    })
}

/// Prints a line to standard error, so that it does not mix with the result.
fn print_notice(text: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(text));
}

impl OperatorClient {
    /// Sends a request to `path` below `/api/homes`, and returns the JSON response.
    async fn call(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        self.rest
            .call(&self.key, method, &format!("/api/homes{path}"), body)
            .await
    }

    /// Carries out a subcommand. `order` is the `--sort` that was given outside the subcommand.
    async fn run_action(&self, action: HomesAction, order: Option<list::SortColumn>) -> Result<()> {
        let post =
            async |name: &str, verb: &str| self.call(Method::POST, &format!("/{name}/{verb}"), &Value::Null).await;

        match action {
            HomesAction::List { sort } => {
                let homes = self.call(Method::GET, "", &Value::Null).await?;
                list::print_homes(homes, sort.or(order), self.json)
            }
            HomesAction::Add { home, region } => {
                let body = json!({ "name": home.name, "region": region });
                self.print_token(&self.call(Method::POST, "", &body).await?)
            }
            HomesAction::Token(home) => self.print_token(&post(&home.name, "token").await?),
            HomesAction::Suspend(home) => {
                self.print_result(&post(&home.name, "suspend").await?, &home.name, "suspended")
            }
            HomesAction::Resume(home) => self.print_result(&post(&home.name, "resume").await?, &home.name, "resumed"),
            HomesAction::Resync(home) => self.print_result(
                &post(&home.name, "resync").await?,
                &home.name,
                "asked to send everything again",
            ),
            // With `partial`, an export or move goes on although a former store of the region may have history too.
            HomesAction::Export { home, file, partial } => {
                export::export_home(self, &home.name, partial, file.as_deref()).await
            }
            HomesAction::Move { home, region, without_history, overwrite, partial } => {
                let body = json!({
                    "region": region, "without_history": without_history, "overwrite": overwrite, "partial": partial,
                });

                // While the move is unfinished, the response has a count of readings, and the request is repeated.
                loop {
                    let response = self.call(Method::POST, &format!("/{}/move", home.name), &body).await?;
                    let Some(readings) = response["readings"].as_i64() else {
                        return self.print_result(&response, &home.name, &format!("in the region {region}"));
                    };
                    print_notice(&format!(
                        "Copied {readings} readings. The move goes on if you interrupt this."
                    ));
                    self.check_move_continues(&home.name, &region).await?;
                }
            }
            HomesAction::Delete(deletion) => self.delete(deletion).await,
        }
    }

    /// Pauses briefly, and then fails if the move has been cancelled, because repeating the request would start it
    /// again.
    async fn check_move_continues(&self, name: &str, region: &str) -> Result<()> {
        tokio::time::sleep(Duration::from_millis(200)).await;

        let homes = self.call(Method::GET, "", &Value::Null).await?;
        let is_in_or_moving =
            |home: &Value| home["name"] == name && (home["moving_to"] == region || home["region"] == region);
        let continues = homes.as_array().is_some_and(|homes| homes.iter().any(is_in_or_moving));
        if continues {
            Ok(())
        } else {
            Err(anyhow!("another request has cancelled the move"))
        }
    }

    /// Prints a home's new token. Fails if standard output is closed, because the token cannot be shown again.
    fn print_token(&self, credentials: &Value) -> Result<()> {
        let token = credentials["token"].as_str().ok_or_else(unexpected_response)?;
        if !self.json {
            print_notice(
                "Start the module with --provider and this token. It is shown only once, and replaces any other.",
            );
        }

        let text = if self.json {
            escape_controls(credentials)
        } else {
            printable(token)
        };
        let lost = "the output is closed, so the new token is lost: get another with `homes token NAME`";
        if print(&(text + "\n"))? {
            Ok(())
        } else {
            Err(anyhow!(lost))
        }
    }

    /// Prints `result` for the home `name`, after checking that the provider's response is empty as expected.
    fn print_result(&self, response: &Value, name: &str, result: &str) -> Result<()> {
        match response {
            Value::Null if self.json => print_json(&json!({ "name": name, "result": result })),
            Value::Null => print(&format!("{name}: {}\n", printable(result))).map(drop),
            _ => Err(unexpected_response()),
        }
    }

    /// Deletes a home, or only the history of `device`. `retire` names storage places that are gone for good and are
    /// skipped. With `rewrite`, even a large SQLite file is rewritten, so that it keeps no fragment of the data.
    async fn delete(&self, DeleteArguments { home, device, yes, retire, rewrite }: DeleteArguments) -> Result<()> {
        let history = device
            .as_ref()
            .map(|device| format!("the history of the device {device:?}"));
        if !yes {
            confirm_deletion(
                &home.name,
                history.as_deref().unwrap_or("the token, the settings and the history"),
            )?;
        }

        let route = if device.is_some() { "/history" } else { "" };
        let query = [
            ("device", device),
            ("retire", retire),
            ("rewrite", rewrite.then(|| "true".to_owned())),
        ];
        let encode_parameter = |(name, value): (_, Option<String>)| {
            Some(format!("{name}={}", utf8_percent_encode(&value?, NON_ALPHANUMERIC)))
        };
        let query = Vec::from_iter(query.into_iter().filter_map(encode_parameter)).join("&");
        let path = format!("/{}{route}?{query}", home.name);

        let result = history.map_or_else(|| "deleted".to_owned(), |history| format!("deleted {history}"));
        let response = self.call(Method::DELETE, &path, &Value::Null).await?;
        self.print_result(&response, &home.name, &result)
    }
}

fn unexpected_response() -> anyhow::Error {
    anyhow!("the response is not that of a provider: check --url")
}

/// Asks the user to confirm the deletion of `data` by typing the home's name. Exits if there is no terminal.
fn confirm_deletion(name: &str, data: &str) -> Result<()> {
    let warning = format!("This deletes {data} of the home {name} for good");
    if !io::stdin().is_terminal() {
        usage_error(&format!("{warning}: confirm it with --yes"));
    }

    let _ = write!(io::stderr(), "{warning}.\nType the home's name to confirm: ");
    let answer = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    if answer.trim() == name {
        Ok(())
    } else {
        Err(anyhow!("the name differs, so nothing was deleted"))
    }
}
