//! Implements `hearsay server`, which runs the control server that gives jobs to hosts.
//!
//! This module only handles the flags, the log, signals and systemd. The server itself is in the crate `server`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use hearsay_control::model::duration;
use hearsay_server::{Config, Model, Server, Source};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};

use super::server_backup;
use crate::agent::log::{self, Log};
use crate::error::Error;
use crate::output;

/// The message for a reload or check of the certificate when no certificate files are configured.
const NO_CERTIFICATE_MESSAGE: &str = "there is no --certificate to reload, and other settings need a restart";

#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct ServerArguments {
    #[command(subcommand)]
    command: Option<server_backup::BackupCommand>,
    /// Folder for the database, logs and keys. It is made if it is missing.
    #[arg(long, value_name = "DIR", required = true)]
    data: Option<PathBuf>,
    /// Database of PostgreSQL, such as postgres://hearsay:PASSWORD@db1/hearsay, in place of the one in the folder.
    ///
    /// Prefer the variable, since `ps` shows the flag. The URL has the form and most parameters of libpq, and may name
    /// several hosts with `target_session_attrs`. A Unix socket is `postgres:///hearsay?host=/run/postgresql`.
    ///
    /// On another machine, `sslmode` is verify-full by default, with the authorities of `sslrootcert` or else the
    /// system's. A password file and a client certificate count only if `passfile`, `sslcert` and `sslkey` name them.
    /// The variables PG..., `service`, `require_auth`, revocation lists and keys with a passphrase are not supported.
    #[arg(long, value_name = "URL", env = "HEARSAY_DATABASE", hide_env_values = true)]
    database: Option<String>,
    /// Address of the API for people and programs. Other machines get encrypted connections only.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7480", env = "HEARSAY_HTTP")]
    http: SocketAddr,
    /// Address for agents: TCP for their sessions, and UDP for gossip.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:7481", env = "HEARSAY_LISTEN")]
    listen: SocketAddr,
    /// Name or address at which hosts reach --listen, for join tokens and gossip. With a DNS name the server can move.
    /// Default: an address of this machine.
    #[arg(long, value_name = "NAME[:PORT]", env = "HEARSAY_ADVERTISE")]
    advertise: Option<String>,
    /// Do not encrypt the API on any address. Only for a proxy on another machine, in a network that you trust.
    #[arg(long, env = "HEARSAY_PLAIN_HTTP", value_parser = BoolishValueParser::new())]
    plain_http: bool,
    /// Certificate of the API, a file in the format PEM. SIGHUP reads it again. Default: one that the server makes.
    ///
    /// The certificates of its issuers may follow it. Hosts do not use it. After SIGHUP, the old one stays in use if
    /// the new one is unreadable, lacks its key or is not valid now.
    #[arg(long, value_name = "FILE", requires = "certificate_key", env = "HEARSAY_CERTIFICATE")]
    certificate: Option<PathBuf>,
    /// Key of this certificate.
    #[arg(long, value_name = "FILE", requires = "certificate", env = "HEARSAY_CERTIFICATE_KEY")]
    certificate_key: Option<PathBuf>,
    /// Only check that SIGHUP would accept the certificate and its key, and exit.
    #[arg(long)]
    check_certificate: bool,
    /// Members of the gossip network that the hosts have already, separated by commas. Default: the server begins one.
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', env = "HEARSAY_JOIN")]
    join: Vec<String>,
    /// File with the keys of that network, if it has keys.
    #[arg(long, value_name = "FILE", env = "HEARSAY_KEYRING")]
    keyring: Option<PathBuf>,
    /// Join that network although it has no keys, so that anybody who reaches it can join too.
    #[arg(long, env = "HEARSAY_OPEN", value_parser = BoolishValueParser::new())]
    open: bool,
    /// Erase the jobs and other rows whose encryption key is missing from the data folder. Only for a key that is lost.
    ///
    /// Their running commands are cancelled, and the event server.erased names them.
    #[arg(long, env = "HEARSAY_ERASE_UNREADABLE", value_parser = BoolishValueParser::new())]
    erase_unreadable: bool,
    /// Make a new identity if the data folder has lost its own. All hosts must then be enrolled again.
    #[arg(long, env = "HEARSAY_NEW_IDENTITY", value_parser = BoolishValueParser::new())]
    new_identity: bool,
    #[command(flatten)]
    integrations: IntegrationFlags,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Integrations")]
struct IntegrationFlags {
    /// Folder from which to take jobs. An FTP or SFTP server may serve it.
    #[arg(long, value_name = "DIR", requires = "drop_account", env = "HEARSAY_DROP")]
    drop: Option<String>,
    /// Account as which those jobs run. Anyone who can write to the folder has its rights.
    #[arg(long, value_name = "NAME", requires = "drop", env = "HEARSAY_DROP_ACCOUNT")]
    drop_account: Option<String>,
    /// Brokers from which to take jobs, and which get their status and output: kafka://b1:9092,b2:9092, or kafkas://
    /// for TLS.
    #[arg(
        long,
        value_name = "URL",
        requires = "kafka_account",
        env = "HEARSAY_KAFKA",
        hide_env_values = true
    )]
    kafka: Option<String>,
    /// Account as which those jobs run. Anyone who can write to the topics has its rights.
    #[arg(long, value_name = "NAME", requires = "kafka", env = "HEARSAY_KAFKA_ACCOUNT")]
    kafka_account: Option<String>,
    /// Redis from which to take jobs, and which gets their status and the state of hosts: redis://r1:6379, or rediss://
    /// for TLS.
    #[arg(
        long,
        value_name = "URL",
        requires = "redis_account",
        env = "HEARSAY_REDIS",
        hide_env_values = true
    )]
    redis: Option<String>,
    /// Account as which those jobs run. Anyone who can write to the stream has its rights.
    #[arg(long, value_name = "NAME", requires = "redis", env = "HEARSAY_REDIS_ACCOUNT")]
    redis_account: Option<String>,
    /// Age from which a job from the folder, Kafka or Redis is refused. Default: 10m.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, env = "HEARSAY_INBOX_MAX_AGE")]
    inbox_max_age: Option<Duration>,
    /// OpenAI-compatible server for `hearsay ask`, such as http://127.0.0.1:8080/v1. The variable HEARSAY_LLM_KEY has
    /// its key, if it needs one. Options after a `?`: format=json_object or format=text for a server that refuses JSON
    /// schemas, api-version= for Azure, key-header=, ca=.
    #[arg(
        long,
        value_name = "URL",
        requires = "llm_model",
        env = "HEARSAY_LLM",
        hide_env_values = true
    )]
    #[allow(rustdoc::bare_urls, reason = "this is the help text")]
    llm: Option<String>,
    /// Name of the model at that server.
    #[arg(long, value_name = "NAME", requires = "llm", env = "HEARSAY_LLM_MODEL")]
    llm_model: Option<String>,
}

impl ServerArguments {
    pub(crate) async fn run(self, json: bool) -> Result<(), Error> {
        if let Some(command) = self.command {
            return command.run(self.data, self.database, json).await;
        }

        let data = self.data.expect("clap requires it without a subcommand");
        let certificate = self.certificate.zip(self.certificate_key);
        if self.check_certificate {
            return check_certificate_files(certificate);
        }

        let mut hangup = signal(SignalKind::hangup()).map_err(Error::failed)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(Error::failed)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(Error::failed)?;
        let log = Log::start(log::parse_filter("info")?)?;

        // Raise the limit on open files as far as allowed, because each agent has a connection and the usual limit
        // is 1024.
        let open_files = getrlimit(Resource::Nofile);
        let _ = setrlimit(Resource::Nofile, Rlimit { current: open_files.maximum, ..open_files });

        let password_file = data.join("first-password");
        let flags = self.integrations;
        let source = |place: Option<String>, account| place.zip(account).map(|(place, name)| Source::new(place, name));
        let llm_key = std::env::var("HEARSAY_LLM_KEY").ok();
        let config = Config {
            data,
            database: self.database,
            http: self.http,
            listen: self.listen,
            certificate,
            join: self.join,
            keyring: self.keyring,
            open: self.open,
            advertise: self.advertise,
            plain_http: self.plain_http,
            drop: source(flags.drop, flags.drop_account),
            kafka: source(flags.kafka, flags.kafka_account),
            redis: source(flags.redis, flags.redis_account),
            inbox_max_age: flags.inbox_max_age,
            llm: flags
                .llm
                .zip(flags.llm_model)
                .map(|(url, name)| Model::new(url, name, llm_key)),
            erase_unreadable: self.erase_unreadable,
            new_identity: self.new_identity,
        };
        let mut server = Server::start(config).await.map_err(Error::failed)?;

        let http = server.http();
        // This is the address at which the server listens for agents.
        let agents = server.agents();
        let version = env!("CARGO_PKG_VERSION");
        match server.fingerprint() {
            Some(fingerprint) => info!(api = %format!("https://{http}"), fingerprint, agents, version, "serving"),
            None => info!(api = %format!("http://{http}"), agents, version, "serving"),
        }
        if password_file.exists() {
            info!(
                "the first account is admin, with its password in {}",
                password_file.display()
            );
        }
        // Errors are ignored, because without systemd there is nobody to notify.
        let _ = sd_notify::notify(&[NotifyState::Ready]);

        let result = loop {
            tokio::select! {
                _ = hangup.recv() => reload_certificate(&mut server).await,
                _ = interrupt.recv() => break Ok(()),
                _ = terminate.recv() => break Ok(()),
                () = server.failed() => break Err(Error::failed("the server has ended by itself: see its log")),
            }
        };

        let _ = sd_notify::notify(&[NotifyState::Stopping]);
        server.end().await;
        log.flush();
        result
    }
}

/// Implements `--check-certificate`. `files` are the paths of the certificate and of its key.
fn check_certificate_files(files: Option<(PathBuf, PathBuf)>) -> Result<(), Error> {
    let Some((certificate, key)) = files else {
        return output::print(NO_CERTIFICATE_MESSAGE);
    };
    let fingerprint = hearsay_server::check_certificate(&certificate, &key).map_err(Error::failed)?;
    output::print(format_args!(
        "{} is valid, with the fingerprint {fingerprint}",
        certificate.display()
    ))
}

/// Reloads the API's certificate after SIGHUP, and logs the result.
async fn reload_certificate(server: &mut Server) {
    match server.reload().await {
        Ok(true) => info!(fingerprint = server.fingerprint(), "reloaded the certificate"),
        Ok(false) => info!("{NO_CERTIFICATE_MESSAGE}"),
        Err(reason) => error!("the old certificate stays in use: {reason:#}"),
    }
}
