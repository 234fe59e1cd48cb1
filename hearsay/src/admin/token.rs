//! Implements `hearsay token`, which creates API tokens for programs, and lists and removes the server's tokens.

use clap::Subcommand;
use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::json;

use super::login;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Print a login for a program. Save it as a file that only the program can read, and name that with HEARSAY_LOGIN.
    ///
    /// A token cannot change accounts, give grants or make tokens. The file trusts the same certificates as your login.
    Add {
        /// Time for which it can be used.
        #[arg(long, default_value = "90d", value_name = "TIME")]
        valid: String,
        /// Account as which the program acts. Default: your own.
        #[arg(long)]
        account: Option<String>,
        /// Name by which `token ls` shows it, such as that of the program.
        #[arg(long)]
        name: Option<String>,
    },
    /// List the logins and tokens that you can remove, with their last use.
    Ls,
    /// Make tokens valid again after a restore. Their accounts must be confirmed too.
    #[command(group = clap::ArgGroup::new("tokens").required(true))]
    Confirm {
        /// Numbers of the tokens.
        #[arg(group = "tokens")]
        ids: Vec<u64>,
        /// All that are held.
        #[arg(long, group = "tokens")]
        all: bool,
    },
    /// Remove a login or token. The schedules of its account go on running.
    Rm {
        /// Number of the token, as `hearsay token ls` shows it.
        id: u64,
    },
}

/// A token as the API lists it. It either belongs to an account, or lets hosts join a cluster.
#[derive(Debug, Deserialize)]
struct Token {
    id: u64,
    purpose: String,
    account: Option<String>,
    cluster: Option<String>,
    host: Option<String>,
    expires_at: Time,
    name: Option<String>,
    last_used_at: Option<Time>,
    #[serde(default)]
    held: bool,
}

impl TokenCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Add { valid, account, name } => {
                let body = json!({ "valid": valid, "account": account, "name": name });
                let text = client.send("POST", "/api/tokens", &body.to_string()).await?;
                if json {
                    output::print_json(&text)
                } else {
                    // This prints a login file: a copy of the current login with the new token.
                    output::print(login::text_for_program(account, &text)?.trim_end())
                }
            }
            Self::Ls => print_tokens(&client.get("/api/tokens?limit=1000").await?, json),
            Self::Confirm { mut ids, all } => {
                if all {
                    let tokens: Vec<Token> = client.get_json("/api/tokens?limit=1000").await?;
                    ids.extend(tokens.iter().filter(|token| token.held).map(|token| token.id));
                }
                for id in ids {
                    client.send("POST", &format!("/api/tokens/{id}/confirm"), "").await?;
                    output::print(format_args!("confirmed token {id}"))?;
                }
                Ok(())
            }
            Self::Rm { id } => client.send("DELETE", &format!("/api/tokens/{id}"), "").await.map(drop),
        }
    }
}

fn print_tokens(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let tokens: Vec<Token> = parse(text)?;
    let row = |Token {
                   id,
                   purpose,
                   account,
                   cluster,
                   host,
                   expires_at,
                   name,
                   last_used_at,
                   held,
               }: Token| {
        let cluster = cluster.map(|cluster| format!("{} in {cluster}", host.unwrap_or_else(|| "new hosts".to_owned())));
        [
            id.to_string(),
            if held { format!("{purpose}, HELD") } else { purpose },
            account.or(cluster).unwrap_or_default(),
            expires_at.to_string(),
            last_used_at.map_or_else(|| "-".to_owned(), |time| time.to_string()),
            output::escape(&name.unwrap_or_default()),
        ]
    };
    let head = ["TOKEN", "PURPOSE", "FOR", "VALID UNTIL", "LAST USE", "NAME"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(tokens.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}
