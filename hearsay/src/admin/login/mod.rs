//! `hearsay login`, and access to the saved login for the other commands. A login is a file with the control server's
//! address, the certificates to trust, and a token.

mod certificate;
mod file;
mod password;
mod session;

use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, Url, parse};
use crate::error::Error;
use crate::tls::Trust;
use certificate::TrustFlags;
use file::Login;
pub(crate) use password::{read_hidden, read_new_password, read_twice};
pub(crate) use session::{LogoutArguments, whoami};

/// The environment variable that names the login file.
const LOGIN_FILE_VARIABLE: &str = "HEARSAY_LOGIN";

#[derive(Debug, clap::Args)]
pub(crate) struct LoginArguments {
    /// Address of the server, such as http://127.0.0.1:7480, https://10.0.0.1:7480 or https://example.org/hearsay.
    #[allow(rustdoc::bare_urls, reason = "this is the help text")]
    server: String,
    /// Name of the account.
    #[arg(long, default_value = "admin")]
    name: String,
    /// Allow http:// beyond this machine, although the network can read the password.
    #[arg(long)]
    plain_http: bool,
    #[command(flatten)]
    proof: TrustFlags,
}

#[derive(Debug, Deserialize)]
struct TokenResponse {
    token: String,
}

impl LoginArguments {
    /// Logs in with a password from standard input.
    pub(crate) async fn run(self) -> Result<(), Error> {
        let Self { server, name, plain_http, proof } = self;
        let url: Url = server.parse().map_err(|reason| {
            Error::Usage(format!(
                "{server} is no address of a server: {reason:#}. Write http://HOST:PORT or https://HOST[:PORT][/PATH]"
            ))
        })?;

        let path = file_path()?;
        let old = Login::read_if_present(&path)?.filter(|old| old.url.is_https && old.url.address() == url.address());
        // `proof` is what the user's flags say about the server's certificate. The certificate is checked here, and
        // `trust` is the rule by which later commands accept it.
        let trust = proof.establish_trust(&url, old.map(|old| old.trust)).await?;

        if !url.is_https && !url.is_loopback() && !plain_http {
            return Err(Error::Usage(format!(
                "{url} is not encrypted, so the network could read the password: write https://, or add --plain-http"
            )));
        }
        let password = password::read_hidden(&format!("password of {name}: "), "password")?;
        let login = Login { url, trust, account: name, token: String::new() };
        log_in(&path, login, &password).await
    }
}

/// Logs in to a server on this machine, and saves the login at `path`.
pub(crate) async fn log_in_locally(path: &Path, url: Url, name: &str, password: &str) -> Result<(), Error> {
    let login = Login {
        url,
        trust: Trust::System,
        account: name.to_owned(),
        token: String::new(),
    };
    log_in(path, login, password).await
}

/// Exchanges the password for a token, and saves the login with that token at `path`.
async fn log_in(path: &Path, login: Login, password: &str) -> Result<(), Error> {
    let body = json!({ "name": login.account, "password": password }).to_string();
    let no_token = String::new();
    let client = Client::server(login.url.clone(), login.trust.clone(), no_token);
    let TokenResponse { token } = parse(&client.send("POST", "/api/login", &body).await?)?;
    Login { token, ..login }.save(path)
}

/// Logs in again with a new password if `name` is the account of the saved login, because changing a password ends the
/// account's logins.
pub(crate) async fn renew(name: &str, password: &str) -> Result<(), Error> {
    let login = read_saved_login()?;
    if login.account == name {
        log_in(&file_path()?, login, password).await
    } else {
        Ok(())
    }
}

/// Returns the text of a login file for a program. It is a copy of the current login with the token from `answer`, the
/// server's JSON response, and with another account if one is given.
pub(crate) fn text_for_program(account: Option<String>, answer: &str) -> Result<String, Error> {
    let login = read_saved_login()?;
    let TokenResponse { token } = parse(answer)?;
    Login {
        account: account.unwrap_or(login.account),
        token,
        ..login
    }
    .to_toml()
}

/// Returns the path of the login file: `HEARSAY_LOGIN` if it is set, and otherwise `hearsay/login.toml` in the user's
/// configuration folder.
pub(crate) fn file_path() -> Result<PathBuf, Error> {
    let default_path = || {
        let folder = path_from_env("XDG_CONFIG_HOME").or_else(|| Some(path_from_env("HOME")?.join(".config")))?;
        Some(folder.join("hearsay/login.toml"))
    };
    let file = path_from_env(LOGIN_FILE_VARIABLE).or_else(default_path);
    file.ok_or_else(|| {
        Error::Usage(format!(
            "there is no HOME for the login: name a file with {LOGIN_FILE_VARIABLE}"
        ))
    })
}

/// Returns the path in an environment variable, or `None` if the variable is unset or empty.
fn path_from_env(name: &str) -> Option<PathBuf> {
    std::env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

/// Returns a client for the server of the saved login.
pub(crate) fn client() -> Result<Client, Error> {
    let Login { url, trust, token, .. } = read_saved_login()?;
    Ok(Client::server(url, trust, token))
}

/// Returns whether a file holds a login. Fails if it holds anything else.
pub(crate) fn exists(path: &Path) -> Result<bool, Error> {
    Ok(Login::read_if_present(path)?.is_some())
}

/// Returns whether a file holds a login to this port on loopback.
pub(crate) fn is_at_port(path: &Path, port: u16) -> Result<bool, Error> {
    Ok(Login::read_if_present(path)?.is_some_and(|login| login.url.is_loopback() && login.url.port == port))
}

/// Reads the saved login, and fails with advice if there is none.
fn read_saved_login() -> Result<Login, Error> {
    let path = file_path()?;
    Login::read_if_present(&path)?.ok_or_else(|| {
        let state = if path.exists() { "is empty" } else { "does not exist" };
        let path = path.display();
        Error::Failed(match path_from_env(LOGIN_FILE_VARIABLE) {
            Some(_) => {
                format!(
                    "no login yet: {LOGIN_FILE_VARIABLE} names {path}, which {state}. Correct it, or: hearsay login URL"
                )
            }
            None => format!("no login yet: {path} {state}. Log in: hearsay login http://HOST:PORT"),
        })
    })
}
