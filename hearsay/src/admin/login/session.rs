//! `hearsay whoami` and `hearsay logout`, which show and end the saved login.

use std::fs;
use std::path::Path;

use hearsay_control::model::account::Roles;
use hearsay_control::model::time::Time;
use serde::Deserialize;

use super::file::Login;
use super::{file_path, read_saved_login};
use crate::admin::account::describe_roles;
use crate::client::{Client, RequestFailure, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct LogoutArguments {
    /// Only remove the file, and do not ask the server. Copies of the token stay valid.
    #[arg(long)]
    local: bool,
    /// Also end the token of a program, which stops every program that has a copy of it.
    #[arg(long, conflicts_with = "local")]
    force: bool,
}

/// The response of `GET /api/whoami`.
#[derive(Debug, Deserialize)]
struct Identity {
    name: String,
    roles: Roles,
    token: OwnToken,
}

#[derive(Debug, Deserialize)]
struct OwnToken {
    id: u64,
    purpose: String,
    name: Option<String>,
    expires_at: Time,
}

/// Prints the account, the roles and the token of the saved login, as the server knows them.
pub(crate) async fn whoami(json: bool) -> Result<(), Error> {
    let Login { url, trust, token, .. } = read_saved_login()?;
    let text = Client::server(url.clone(), trust, token).get("/api/whoami").await?;
    if json {
        return output::print_json(&text);
    }

    let Identity { name, roles, token } = parse(&text)?;
    let token_name = token.name.as_deref().map(|name| format!(" ({})", output::escape(name)));
    let token = format!(
        "{}{}, {}, valid until {}",
        token.id,
        token_name.unwrap_or_default(),
        token.purpose,
        token.expires_at
    );

    let rows = [
        ("account", name),
        ("roles", describe_roles(&roles)),
        ("server", url.to_string()),
        ("token", token),
        ("file", file_path()?.display().to_string()),
    ];
    output::print(output::table(&rows.map(|(label, value)| [label.to_owned(), value])))
}

impl LogoutArguments {
    /// Ends the token at the server, and then removes the file. The file stays if the token may still be valid, so that
    /// the command can be repeated.
    pub(crate) async fn run(self) -> Result<(), Error> {
        let path = file_path()?;
        let Some(Login { url, trust, account, token }) = Login::read_if_present(&path)? else {
            output::warn(format_args!("{} has no login", path.display()));
            return Ok(());
        };

        if self.local {
            remove_file(&path)?;
            output::warn("warning: the server was not told, so the token stays valid. `hearsay token rm` ends it");
            return Ok(());
        }

        match self.end_token(&Client::server(url.clone(), trust, token)).await {
            // With status 401, the token has ended before.
            Ok(()) | Err(RequestFailure { status: Some(401), .. }) => remove_file(&path)?,
            Err(RequestFailure { error, .. }) => {
                output::warn("the login is kept. `hearsay logout --local` removes its file without ending its token");
                return Err(error);
            }
        }
        output::print(format_args!("logged {account} out of {url}"))
    }

    async fn end_token(&self, client: &Client) -> Result<(), RequestFailure> {
        // HEARSAY_LOGIN may have been left pointing to the file of a program, whose token cannot be brought back.
        let Identity { token, .. } = parse(&client.send_bytes("GET", "/api/whoami", Vec::new()).await?)?;
        if token.purpose != "login" && !self.force {
            let detail = format!(
                "token {} belongs to a program: add --force to end it for all its users",
                token.id
            );
            return Err(Error::Failed(detail).into());
        }

        client.send_bytes("POST", "/api/logout", Vec::new()).await.map(drop)
    }
}

fn remove_file(path: &Path) -> Result<(), Error> {
    fs::remove_file(path).map_err(|error| Error::Failed(format!("cannot remove {}: {error}", path.display())))
}
