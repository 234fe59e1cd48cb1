//! The control server's settings. Those of a source of jobs and of the language model behind `hearsay ask` may contain
//! passwords, so their `Debug` omits addresses and keys.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use hearsay_control::model::text;

/// The settings of a server.
#[derive(Debug, Clone)]
pub struct Config {
    /// Folder for the database, logs and keys. No other server may use it.
    pub data: PathBuf,
    /// The URL of a PostgreSQL database, which replaces the SQLite database in the data folder.
    pub database: Option<String>,
    /// Address of the API.
    pub http: SocketAddr,
    /// Address for agents: TCP for their sessions, UDP for gossip.
    pub listen: SocketAddr,
    /// The PEM files with the API's certificate and its key. Without them, an API that is not on loopback uses the
    /// server's self-signed certificate.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Members of an existing gossip network of the hosts, which the server joins. Without any, the server starts a
    /// network of its own.
    pub join: Vec<String>,
    /// File with the keys of that network, if it has keys.
    pub keyring: Option<PathBuf>,
    /// Allows joining a network without keys beyond loopback.
    pub open: bool,
    /// The `NAME` or `NAME:PORT` at which hosts reach `listen`, for join tokens and gossip. The default is an
    /// address of this machine.
    pub advertise: Option<String>,
    /// Serves the API without encryption on any address, for a proxy on another machine.
    pub plain_http: bool,
    /// A drop folder, from which the server takes jobs as files. It needs the feature `ftp`.
    pub drop: Option<Source>,
    /// The Kafka brokers from which the server takes jobs, as `kafka://HOST:PORT,…`. They need the feature `kafka`.
    pub kafka: Option<Source>,
    /// The Redis server from which the server takes jobs, as `redis://HOST:PORT`. It needs the feature `redis`.
    pub redis: Option<Source>,
    /// The age from which a message from the drop folder, Kafka or Redis is refused. The default is 10 minutes.
    pub inbox_max_age: Option<Duration>,
    /// The language model behind `hearsay ask`. It needs the feature `advice`.
    pub llm: Option<Model>,
    /// Erases the jobs and other rows of the database whose encryption key is missing from the data folder.
    pub erase_unreadable: bool,
    /// Makes a new identity if the data folder has none, although the database has hosts.
    pub new_identity: bool,
}

/// A source of jobs (Kafka, Redis or a drop folder), and the account in whose name its jobs are submitted.
#[derive(Clone)]
pub struct Source {
    /// A URL, or the path of a folder.
    location: String,
    account: String,
}

impl Source {
    /// Creates a source from a URL or the path of a folder. Anyone who can write there has the account's rights.
    #[must_use]
    pub fn new(place: String, account: String) -> Self {
        Self { location: place, account }
    }

    /// Validates the settings, and returns the result of `parse` for the location, together with the account's name.
    /// Errors name the command-line option `flag`.
    pub(crate) fn validate<T>(&self, flag: &str, parse: fn(&str) -> Result<T>) -> Result<(T, String)> {
        text::check_name(&format!("{flag}-account"), &self.account)?;
        let parsed = parse(&self.location).with_context(|| flag.to_owned())?;
        Ok((parsed, self.account.clone()))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source")
            .field("account", &self.account)
            .finish_non_exhaustive()
    }
}

/// A language model on a server that offers OpenAI's API for chat completions.
#[derive(Clone)]
pub struct Model {
    pub(crate) url: String,
    pub(crate) name: String,
    pub(crate) key: Option<String>,
}

impl Model {
    /// Creates the settings of a model. `url` is the base of the API, such as `http://127.0.0.1:8080/v1`.
    #[must_use]
    pub fn new(url: String, name: String, key: Option<String>) -> Self {
        Self { url, name, key }
    }
}

impl fmt::Debug for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Model")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
