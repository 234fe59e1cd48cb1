//! The server of the control plane, which runs jobs on hosts. This file starts its parts, and stops them.
//!
//! ```text
//!  agents ── gRPC ─▶ sessions ─────────────┐
//!  people ── HTTP ─▶ api ─────┬─▶ service ─┴─▶ driver (one thread: engine, database, logs) ─▶ agents
//!  Kafka, Redis, drop folder ─┘
//! ```
//!
//! `service` has the operations that the API and the integrations call. They read the database through connections of
//! their own.

// Parts of the store, the driver and the API serve only integrations, so they are unused if a feature is off.
#![cfg_attr(
    not(all(feature = "advice", feature = "ftp", feature = "kafka", feature = "redis")),
    allow(dead_code)
)]

mod address;
mod api;
mod backup;
mod cleanup;
mod clock;
mod configuration;
mod driver;
mod feed;
mod files;
mod follower;
mod health;
mod http_client;
// Each integration uses only part of the shared code, so some of that code is unused if a feature is off.
#[cfg_attr(
    not(all(feature = "advice", feature = "ftp", feature = "kafka", feature = "redis")),
    allow(unused)
)]
#[cfg_attr(not(feature = "kafka"), allow(unreachable_pub))]
mod integrations;
mod jinja;
mod logs;
mod notices;
mod opening;
mod page;
mod presence;
mod relay;
mod schedules;
mod secret;
mod service;
mod sessions;
mod settings;
mod stacks;
mod store;
mod transfers;
mod webhooks;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use anyhow::{Context, Result, anyhow};
use gossip_node::Agent;
use hearsay_service::certificate::Certificate;
use hearsay_service::folder::{FolderLock, lock_folder};
use hearsay_service::identity::Identity;
use hearsay_service::listener::{self, bind};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};

use address::AdvertisedAddress;
pub use backup::{Backup, RestoredAccess, back_up, restore};
use driver::{Driver, DriverMessage, SharedState};
use integrations::JobSources;
#[cfg(feature = "kafka")]
pub use integrations::kafka;
use secret::IDENTITY_FILE;
use service::App;
use sessions::SessionService;
pub use settings::{Config, Model, Source};
use store::DatabaseLocation;
use store::readers::ReaderPool;
use transfers::TransferService;

/// Checks the files of a certificate and its key, as [`Server::reload`] does. Returns the fingerprint.
///
/// # Errors
/// A file cannot be read, the key does not belong to the certificate, or the certificate is not valid now.
pub fn check_certificate(certificate: &Path, key: &Path) -> Result<String> {
    Ok(Certificate::open_valid(certificate, key)?.fingerprint())
}

/// A running server.
#[derive(Debug)]
pub struct Server {
    http: SocketAddr,
    fingerprint: Option<String>,
    /// The files of the API's certificate and key.
    files: Option<(PathBuf, PathBuf)>,
    /// The certificate for new connections to the API.
    tls: Option<watch::Sender<Certificate>>,
    /// The address at which agents reach the server, as join tokens name it.
    agents: String,
    driver: mpsc::Sender<DriverMessage>,
    /// The driver's thread.
    thread: JoinHandle<()>,
    /// The server's own member of the gossip network.
    gossip: Agent,
    /// The listeners and background tasks. None of them ends while the server works.
    servers: JoinSet<()>,
}

impl Server {
    /// Starts a server. It must be called within a Tokio runtime.
    ///
    /// # Errors
    /// A folder, file or address cannot be used.
    pub async fn start(config: Config) -> Result<Self> {
        let advertised = config.advertise.as_deref().map(AdvertisedAddress::parse).transpose()?;
        let sources = JobSources::new(&config)?;
        #[cfg(feature = "advice")]
        let adviser = config.llm.as_ref().map(service::adviser::Adviser::new).transpose()?;

        let Config {
            data,
            database,
            http,
            listen,
            certificate: files,
            join,
            keyring,
            ..
        } = config;
        let lock = lock_folder(&data)?;
        backup::check_restore_complete(&data)?;

        let host = advertised.as_ref().map(|it| it.host.as_str());
        let identity_file = data.join(IDENTITY_FILE);
        let open_identity = || {
            Identity::open(
                &identity_file,
                host,
                "start with --new-identity, and enrol all hosts again",
            )
        };
        // A missing identity is made only once the database has shown that no host relies on the old one.
        let identity = (!hearsay_base::stored::is_missing(&identity_file))
            .then(open_identity)
            .transpose()?;

        let database_location = DatabaseLocation::new(database, &data)?;
        let start = opening::StartConditions {
            lacks_identity: identity.is_none() && !config.new_identity,
            erase_unreadable: config.erase_unreadable,
        };
        let (store, saved, reader) = opening::open(database_location.clone(), start).await?;

        let identity = identity.map_or_else(open_identity, Ok)?;
        let tls = Certificate::choose(http, files.as_ref(), config.plain_http, &identity.certificate)?;
        let fingerprint = tls.as_ref().map(Certificate::fingerprint);
        let tls = tls.map(watch::Sender::new);

        let (http_listener, http) = bind(http).await?;
        // A server that joins no existing gossip network begins its own, with a key that it generates once.
        let keyring = if join.is_empty() && keyring.is_none() {
            Some(presence::ensure_own_keyring(&data)?)
        } else {
            keyring
        };
        // This comes first, because the gossip agent takes the TCP side of its port if that is free.
        let (agents_listener, bound) = bind(listen).await?;
        let gossip = presence::join(&data, listen, advertised.as_ref(), join, keyring.clone(), config.open).await?;
        let agents = address::for_join_tokens(bound, advertised.as_ref());

        let (driver, inputs) = mpsc::channel(driver::MESSAGE_BATCH_MAX);
        let shared = Arc::new(SharedState::default());
        let app = Arc::new(App {
            driver: driver.clone(),
            readers: ReaderPool::new(database_location, reader),
            stream_permits: api::stream_permits(),
            shared: Arc::clone(&shared),
            data_folder: data.clone(),
            artifacts: files::ArtifactFolder::new(&data),
            address_for_agents: agents.clone(),
            gossip_port: gossip.address().port(),
            certificate: identity.certificate.der.to_vec(),
            login_failures: Mutex::new(HashMap::new()),
            scheduler: service::schedules::runs::Scheduler::default(),
            job_names: service::job_search::JobNameIndex::default(),
            source_health: health::HealthRegistry::default(),
            webhook_health: health::HealthRegistry::default(),
            #[cfg(feature = "advice")]
            adviser,
        });

        let sessions = SessionService::new(driver.clone(), keyring);
        let sessions = sessions.serve(agents_listener, &identity.pem, TransferService::new(Arc::clone(&app)))?;

        let (finished_log_sender, finished_logs) = std::sync::mpsc::channel();
        let engine = Driver::new(store, saved, data, inputs, finished_log_sender, Arc::clone(&shared));
        let log_sync_sender = driver.clone();
        let thread = start_threads(engine, lock, move || {
            driver::sync_finished_logs(finished_logs, &log_sync_sender);
        })?;

        let mut servers = start_background_tasks(&app);
        servers.spawn(sessions);
        let router = api::router(Arc::clone(&app));
        let certificates = tls.as_ref().map(watch::Sender::subscribe);
        servers.spawn(listener::serve(http_listener, certificates, router));
        servers.spawn(presence::watch_members(gossip.clone(), driver.clone(), shared));

        let mut server = Self {
            http,
            fingerprint,
            files,
            tls,
            agents,
            driver,
            thread,
            gossip,
            servers,
        };
        if let Err(error) = sources.start(&app, &mut server.servers).await {
            server.end().await;
            return Err(error);
        }

        Ok(server)
    }

    /// Reads the files of [`Config::certificate`] again, and uses the certificate for new connections. Returns false if
    /// no such files are configured.
    ///
    /// # Errors
    /// Fails in the same cases as [`check_certificate`]. The server then keeps its old certificate.
    pub async fn reload(&mut self) -> Result<bool> {
        let (Some((certificate, key)), Some(tls)) = (self.files.clone(), &self.tls) else {
            return Ok(false);
        };
        let read = spawn_blocking(move || Certificate::open_valid(&certificate, &key)).await;
        let certificate = read.context("cannot read the certificate")??;

        self.fingerprint = Some(certificate.fingerprint());
        tls.send_replace(certificate);
        Ok(true)
    }

    /// Returns the address of the API.
    #[must_use]
    pub fn http(&self) -> SocketAddr {
        self.http
    }

    /// Returns the fingerprint of the API's certificate, if the API is encrypted.
    #[must_use]
    pub fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// Returns the address at which agents reach the server, as join tokens name it.
    #[must_use]
    pub fn agents(&self) -> &str {
        &self.agents
    }

    /// Waits until a listener or a background task has ended, which means that the server cannot go on.
    pub async fn failed(&mut self) {
        self.servers.join_next().await;
    }

    /// Stops the server. Commands that are running on hosts continue.
    pub async fn end(mut self) {
        let _ = self.driver.send(DriverMessage::Stop).await;
        let thread = self.thread;
        let _ = tokio::task::spawn_blocking(move || thread.join()).await;

        self.servers.shutdown().await;
        // Stop without announcing a leave, so that the other members still know the server if it returns soon.
        let _ = self.gossip.stop().await;
    }
}

/// Starts the background tasks that run for as long as the server: cleaning up files, starting scheduled runs, and
/// posting to webhooks.
fn start_background_tasks(app: &Arc<App>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(cleanup::run(Arc::clone(app)));
    tasks.spawn(service::schedules::runs::run_due(Arc::clone(app)));
    tasks.spawn(integrations::webhooks::run(Arc::clone(app)));
    tasks
}

/// Starts the thread that saves logs, and the driver's thread. Returns the driver's thread, which holds the lock on the
/// data folder until it ends.
fn start_threads(driver: Driver, lock: FolderLock, save: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.context("cannot start a runtime")?;

    let no_thread = |error| anyhow!("cannot start a thread: {error}");
    thread::Builder::new()
        .name("logs".to_owned())
        .spawn(save)
        .map_err(no_thread)?;

    let work = move || {
        driver.run(&runtime);
        drop(lock);
    };
    thread::Builder::new()
        .name("driver".to_owned())
        .spawn(work)
        .map_err(no_thread)
}
