use std::fs::DirBuilder;
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::{output, stored, tls};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Address of the server, such as http://127.0.0.1:7480 or https://10.0.0.1:7480.
    server: String,
    /// Name of the account.
    #[arg(long, default_value = "admin")]
    name: String,
}

/// The file of a login.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Login {
    /// HOST:PORT.
    server: String,
    /// The only certificate that the server may have, as base64. Without one the connection is not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate: Option<String>,
    account: String,
    token: String,
}

#[derive(Debug, Deserialize)]
struct Token {
    token: String,
}

impl Arguments {
    /// Logs in with a password from standard input.
    pub(crate) async fn run(self) -> Result<(), Error> {
        let Self { server, name } = self;
        let is_encrypted = server.starts_with("https://");
        let address = server.strip_prefix("http://").or(server.strip_prefix("https://")).unwrap_or(&server);
        let address = address.trim_end_matches('/').to_owned();
        if address.contains("://") || !address.contains(':') {
            return Err(Error::Usage(format!("{server} is no address of a server: write http://HOST:PORT")));
        }
        let path = file()?;
        let old = find(&path)?;
        let certificate = if is_encrypted { Some(certificate(&path, old, &address).await?) } else { None };
        let password = read_password(&format!("password of {name}: "))?;
        log_in(&path, Login { server: address, certificate, account: name, token: String::new() }, &password).await
    }
}

/// Asks a server for its certificate, and shows it to people.
async fn certificate(path: &Path, old: Option<Login>, address: &str) -> Result<String, Error> {
    let found = tls::certificate(address).await;
    let found = found.map_err(|error| Error::Failed(format!("{address} does not speak HTTPS: {error}")))?;
    let (certificate, fingerprint) = (STANDARD.encode(&found), tls::fingerprint(&found));
    if let Some(old) = old
        && old.server == address
        && old.certificate.is_some_and(|old| old != certificate)
    {
        let path = path.display();
        return Err(Error::Failed(format!(
            "{address} has another certificate than at your last login. If its log shows the fingerprint {fingerprint}, remove {path} and try again"
        )));
    }
    output::complain(format_args!("the fingerprint of {address} is {fingerprint}: compare it with the one in its log"));
    Ok(certificate)
}

/// Logs in to a server on this machine.
pub(crate) async fn log_in_here(path: &Path, address: &str, name: &str, password: &str) -> Result<(), Error> {
    let (server, account) = (address.to_owned(), name.to_owned());
    log_in(path, Login { server, certificate: None, account, token: String::new() }, password).await
}

/// Logs in, and writes the file of the login.
async fn log_in(path: &Path, login: Login, password: &str) -> Result<(), Error> {
    let body = json!({ "name": login.account, "password": password }).to_string();
    let Token { token } = parse(&login.client()?.send("POST", "/api/login", &body).await?)?;
    save(path, &Login { token, ..login }.text()?)
}

/// Logs in again if this account has a new password, since that has ended its logins.
pub(crate) async fn renew(name: &str, password: &str) -> Result<(), Error> {
    let path = file()?;
    let login = read(&path)?;
    if login.account == name { log_in(&path, login, password).await } else { Ok(()) }
}

/// Returns the file of a login for a program, which has a token of its own.
pub(crate) fn for_program(account: Option<String>, answer: &str) -> Result<String, Error> {
    let (login, Token { token }) = (read(&file()?)?, parse(answer)?);
    Login { account: account.unwrap_or(login.account), token, ..login }.text()
}

impl Login {
    fn text(&self) -> Result<String, Error> {
        toml::to_string(self).map_err(Error::failed)
    }

    fn client(&self) -> Result<Client, Error> {
        let certificate = self.certificate.as_ref().map(|text| STANDARD.decode(text)).transpose();
        let certificate =
            certificate.map_err(|error| Error::Failed(format!("the certificate of the login: {error}")))?;
        Ok(Client::Server { address: self.server.clone(), certificate, token: self.token.clone() })
    }
}

/// Writes the file of a login, which only its owner can read.
fn save(path: &Path, text: &str) -> Result<(), Error> {
    let folder = path.parent().unwrap_or(Path::new("."));
    let write = || {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        stored::write(path, text.as_bytes())
    };
    write().map_err(|error: io::Error| Error::Failed(format!("cannot write {}: {error}", path.display())))
}

/// Returns the place of the login.
pub(crate) fn file() -> Result<PathBuf, Error> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let usual = || {
        let folder = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
        Some(folder.join("hearsay/login.toml"))
    };
    let file = variable("HEARSAY_LOGIN").or_else(usual);
    file.ok_or_else(|| Error::Usage("there is no HOME for the login: name a file with HEARSAY_LOGIN".to_owned()))
}

/// Returns access to the server of the login.
pub(crate) fn client() -> Result<Client, Error> {
    read(&file()?)?.client()
}

fn read(path: &Path) -> Result<Login, Error> {
    find(path)?.ok_or_else(|| Error::Failed("no login yet: hearsay login http://HOST:PORT".to_owned()))
}

/// Returns whether a file holds a login. Fails if it holds anything else.
pub(crate) fn exists(path: &Path) -> Result<bool, Error> {
    Ok(find(path)?.is_some())
}

/// Reads a login, or returns `None` if its file is missing or blank.
fn find(path: &Path) -> Result<Option<Login>, Error> {
    let unreadable = |problem: &dyn std::fmt::Display| {
        Error::Failed(format!(
            "cannot read {}: {problem}. Move it away and log in again, or name another file with HEARSAY_LOGIN",
            path.display()
        ))
    };
    let Some(text) = stored::read_unless_blank(path).map_err(|error| unreadable(&error))? else { return Ok(None) };
    let login: Login = toml::from_str(&text).map_err(|error| unreadable(&error.message()))?;
    login.client().map_err(|error| unreadable(&error))?;
    Ok(Some(login))
}

/// Reads a new password: twice from a terminal, where nobody sees it.
pub(crate) fn read_new_password(name: &str) -> Result<String, Error> {
    let password = read_password(&format!("new password of {name}: "))?;
    if io::stdin().is_terminal() && read_password("the same again: ")? != password {
        return Err(Error::Failed("these were two different passwords: try again".to_owned()));
    }
    Ok(password)
}

fn read_password(question: &str) -> Result<String, Error> {
    read_secret(question).map_err(|error| Error::Failed(format!("cannot read a password: {error}")))
}

/// Reads a line, which a terminal does not show.
fn read_secret(question: &str) -> io::Result<String> {
    let input = io::stdin();
    let mut line = String::new();
    if !input.is_terminal() {
        input.read_line(&mut line)?;
        return Ok(line.trim_end_matches(['\r', '\n']).to_owned());
    }
    output::ask(question);
    let old = tcgetattr(&input)?;
    let mut hidden = old.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &hidden)?;
    let read = input.read_line(&mut line);
    tcsetattr(&input, OptionalActions::Flush, &old)?;
    output::ask("\n");
    read.map(|_| line.trim_end_matches(['\r', '\n']).to_owned())
}
