//! From the URL of a database to a connection, with libpq's meaning of `sslmode` and `sslrootcert`.
//!
//! `tls` is rustls as a transport for the driver. `verify` judges the server's certificate as libpq does.

mod tls;
mod verify;

use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio::time::timeout;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config};
use tokio_rustls::rustls::pki_types::CertificateDer;

use tls::Connector;
use verify::Verifier;

/// Reason why PostgreSQL cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

type Result<T> = std::result::Result<T, Failure>;

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        // The error alone says only what kind it is.
        Self(error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")))
    }
}

/// Time for TCP to connect.
const PATIENCE: Duration = Duration::from_secs(5);

/// Time for the name server, TCP, TLS, the login and the first answer together, for each host of a URL.
pub const HANDSHAKE: Duration = Duration::from_secs(10);

/// Value of `sslrootcert` for the system's authorities.
const SYSTEM: &str = "system";

/// Values of `sslmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// A database, and the way to it.
pub struct Target {
    config: Config,
    mode: Mode,
    /// The value of `sslrootcert`.
    roots: Option<String>,
}

impl Target {
    /// Reads a URL.
    pub fn parse(url: &str) -> Result<Self> {
        // The driver knows neither `sslrootcert` nor all modes.
        let (url, [mode, roots]) = take_parameters(url, ["sslmode", "sslrootcert"]);
        let is_system = roots.as_deref() == Some(SYSTEM);
        let mut mode = match mode.as_deref() {
            None if is_system => Mode::VerifyFull,
            Some("verify-full") => Mode::VerifyFull,
            Some(_) if is_system => return Err(Failure("sslrootcert=system needs sslmode=verify-full".to_owned())),
            Some("disable") => Mode::Disable,
            Some("allow") => Mode::Allow,
            None | Some("prefer") => Mode::Prefer,
            Some("require") => Mode::Require,
            Some("verify-ca") => Mode::VerifyCa,
            Some(other) => {
                return Err(Failure(format!(
                    "sslmode {other:?} is none of disable, allow, prefer, require, verify-ca and verify-full"
                )));
            }
        };
        let mut config: Config = url.parse()?;
        let addresses = config.get_hostaddrs().to_vec();
        if config.get_hosts().is_empty() {
            // The driver begins TLS only with a host.
            for address in &addresses {
                config.host(address.to_string());
            }
        } else if addresses.is_empty() && config.get_hosts().iter().all(|host| matches!(host, Host::Unix(_))) {
            mode = Mode::Disable;
        }
        let (process, system) = (std::process::id(), rustix::system::uname());
        config
            .application_name(format!("process {process} on {}", system.nodename().to_string_lossy()))
            .connect_timeout(PATIENCE)
            .tcp_user_timeout(2 * PATIENCE)
            .keepalives_idle(2 * PATIENCE)
            .keepalives_interval(PATIENCE)
            .keepalives_retries(3);
        Ok(Self { config, mode, roots: roots.filter(|roots| !roots.is_empty()) })
    }

    /// Names the servers and the database, without the login.
    pub fn location(&self) -> String {
        let (config, ports) = (&self.config, self.config.get_ports());
        let server = |(index, host): (usize, &Host)| {
            let port = ports.get(index).or(ports.first()).unwrap_or(&5432);
            match host {
                Host::Tcp(name) => format!("{}:{port}", name.to_lowercase()),
                Host::Unix(folder) => format!("{}:{port}", folder.display()),
            }
        };
        let mut servers: Vec<_> = config.get_hosts().iter().enumerate().map(server).collect();
        servers.sort();
        format!("{}/{}", servers.join(","), config.get_dbname().or(config.get_user()).unwrap_or_default())
    }

    /// Connects. The connection runs as a task of the current runtime.
    pub async fn connect(&self) -> Result<Client> {
        let limit = HANDSHAKE * u32::try_from(self.config.get_hosts().len().max(1)).unwrap_or(1);
        let connect = async {
            let client = self.negotiate().await?;
            // A pooler accepts a login at once, and lets the first statement wait for a free session.
            client.batch_execute("SELECT 1").await?;
            Ok(client)
        };
        timeout(limit, connect).await.unwrap_or_else(|_| {
            Err(Failure(format!(
                "no answer within {} s: check its host and port, and that a pooler has free sessions",
                limit.as_secs()
            )))
        })
    }

    async fn negotiate(&self) -> Result<Client> {
        let connector = Connector::new(Verifier::new(self.authorities()?, self.mode == Mode::VerifyFull))?;
        let attempt = async |mode| {
            let (client, connection) = self.config.clone().ssl_mode(mode).connect(connector.clone()).await?;
            tokio::spawn(connection);
            Ok::<_, tokio_postgres::Error>(client)
        };
        let first = match self.mode {
            Mode::Disable | Mode::Allow => SslMode::Disable,
            Mode::Prefer => SslMode::Prefer,
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
        };
        let error = match attempt(first).await {
            Ok(client) => return Ok(client),
            Err(error) => error,
        };
        let (second, how) = match self.mode {
            Mode::Allow if error.as_db_error().is_some() => (SslMode::Require, "with"),
            Mode::Prefer if connector.was_used() => (SslMode::Disable, "without"),
            _ => return Err(error.into()),
        };
        let both = |other| Failure(format!("{}; and {how} TLS: {}", Failure::from(error), Failure::from(other)));
        attempt(second).await.map_err(both)
    }

    /// Reads the authorities, anew for each connection. Without any, the certificate is not checked.
    fn authorities(&self) -> Result<Option<Vec<CertificateDer<'static>>>> {
        let default = || Some(std::env::home_dir()?.join(".postgresql/root.crt")).filter(|file| file.exists());
        let file = match self.roots.as_deref() {
            _ if self.mode == Mode::Disable => return Ok(None),
            Some(SYSTEM) => return Ok(Some(base::pem::system_authorities())),
            named => named.map(PathBuf::from).or_else(default),
        };
        if file.is_none() && self.mode >= Mode::VerifyCa {
            return Err(Failure("this sslmode needs an authority: add sslrootcert=FILE or sslrootcert=system".into()));
        }
        file.as_deref().map(read_authorities).transpose()
    }
}

fn read_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    base::pem::read_certificates(file).map_err(|error| {
        Failure(format!("sslrootcert {}: {error}. Name a PEM file with the database's authority", file.display()))
    })
}

/// Returns a URL without some parameters, and their last values.
fn take_parameters<const N: usize>(url: &str, names: [&str; N]) -> (String, [Option<String>; N]) {
    let mut values = [const { None }; N];
    // As for the driver, a password may have a question mark.
    let host = url.find('@').unwrap_or(0);
    let Some(query) = url[host..].find('?').map(|mark| host + mark + 1) else { return (url.to_owned(), values) };
    let mut others = Vec::new();
    for parameter in url[query..].split('&') {
        let (name, value) = parameter.split_once('=').unwrap_or_default();
        match names.iter().position(|&known| known == name) {
            Some(index) => values[index] = Some(percent_decode_str(value).decode_utf8_lossy().into_owned()),
            None => others.push(parameter),
        }
    }
    (format!("{}{}", &url[..query], others.join("&")), values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_ignores_the_login_and_the_spelling() {
        for url in ["postgres://u:secret@a,b:7/d", "postgresql://d@B:7,a:5432?sslmode=require"] {
            assert_eq!(Target::parse(url).unwrap().location(), "a:5432,b:7/d");
        }
    }

    #[test]
    fn the_parameters_of_libpq_are_read_beside_those_of_the_driver() {
        let target = Target::parse("postgres://u:a?b@h/d?sslrootcert=%2Fa%20b&port=7&sslmode=verify-ca").unwrap();
        assert_eq!((target.mode, target.roots.as_deref()), (Mode::VerifyCa, Some("/a b")));
        assert_eq!((target.config.get_password(), target.config.get_ports()), (Some(&b"a?b"[..]), &[5432, 7][..]));
        for (url, mode) in [
            ("postgres://h/d", Mode::Prefer),
            ("postgres://h/d?sslrootcert=system", Mode::VerifyFull),
            ("postgres:///d?host=/run/postgresql&sslmode=verify-full", Mode::Disable),
            ("postgres:///d?hostaddr=127.0.0.1&sslmode=require", Mode::Require),
        ] {
            assert_eq!(Target::parse(url).unwrap().mode, mode, "{url}");
        }
    }

    #[test]
    fn mistakes_do_not_weaken_the_check() {
        for (query, reason) in [
            ("sslmode=verify_full", "is none of disable"),
            ("sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
            ("sslmode=require&sslrootcert=/no/such/file", "sslrootcert /no/such/file: "),
            ("sslmode=verify-ca&sslrootcert=/dev/null", "no certificate in it"),
            ("sslmod=require", "unknown option `sslmod`"),
        ] {
            let read = Target::parse(&format!("postgres://h/d?{query}")).and_then(|target| target.authorities());
            assert!(read.as_ref().is_err_and(|error| error.0.contains(reason)), "{query}: {read:?}");
        }
    }
}
