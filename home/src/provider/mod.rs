//! Implements `hearsay-home provider`. A *provider* is the service that gives many homes access from outside and keeps
//! a second copy of their history.
//!
//! The work is divided into five roles, which run in one process or in many. This file starts the roles of a process,
//! and stops them in order. `docs/home/provider.md` is the guide.
//!
//! A *site* is one location at which the provider runs: a group of processes that share a cache. A *region* is a named
//! store of history.

mod activity;
mod bus;
mod cache;
mod catalog;
mod cluster;
mod collector;
mod commander;
mod context;
mod database;
mod deletion;
mod drain;
mod gateway;
mod health;
mod metrics;
mod moving;
mod nats;
mod notices;
mod operator;
mod options;
mod place;
mod registry;
mod restore;
mod retention;
mod secrets;
mod series;
mod shares;
mod sizes;
mod sql;
mod telemetry;

use std::fmt::Display;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::Router;
use axum::routing::any;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use gossip_node::Agent;
use hearsay_service::certificate::Certificate;
use hearsay_service::folder::{lock_folder, write_secret};
use hearsay_service::{listener, secret};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::api::web;
use crate::clock;
use crate::folder;
use crate::http::HttpClient;
use crate::limits::LimitCounters;
use crate::mqtt::url::BrokerUrl;
use crate::problem::Problem;
use crate::server::{self, Endpoint};
use crate::store;
use crate::trust::TrustStore;
use bus::{Bus, BusMessage, ProbeRequest, Subject};
use collector::{Collector, embedded, external};
use context::ProviderContext;
use drain::DrainPhase;
use gateway::Gateway;
use operator::Operator;
#[cfg(test)]
pub(crate) use operator::openapi;
pub(crate) use options::ProviderOptions;
pub(crate) use restore::restore;
pub(crate) use secrets::OPERATOR_KEY_NAME;

/// The region whose history is in the database, unless `--series` names another store.
const DEFAULT_REGION: &str = "default";

/// The time that gateways need to learn by gossip that a replica is draining.
const GOSSIP_DELAY: Duration = Duration::from_millis(500);

/// A task of a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Role {
    /// Takes the requests of users, and passes each to its role
    Gateway,
    /// Keeps homes, their settings and the descriptions of their points
    Registry,
    /// Keeps the latest values, and sends commands to modules
    Commander,
    /// Answers queries of history, makes summaries, and deletes old history
    Telemetry,
    /// Takes the messages of modules, and saves their readings
    Collector,
}

impl Role {
    const ALL: [Self; 5] = [
        Self::Gateway,
        Self::Registry,
        Self::Commander,
        Self::Telemetry,
        Self::Collector,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Registry => "registry",
            Self::Commander => "commander",
            Self::Telemetry => "telemetry",
            Self::Collector => "collector",
        }
    }
}

/// Counts and logs the failure of a part of the provider under `counter`, and returns a 503 error that names the part.
fn report_unavailable(limits: &LimitCounters, counter: &'static str, part: &str, reason: impl Display) -> Problem {
    let detail = format!("{part} is not available: {reason:#}");
    limits.count_exceeded_limit(counter, &detail);
    Problem::new(503, "part unavailable", detail)
}

/// A running provider process with its tasks.
struct ProviderProcess {
    options: ProviderOptions,
    roles: Vec<Role>,
    context: Arc<ProviderContext>,
    certificate: Certificate,
    /// The name of the collectors' shared subscription at an existing broker. It is the same in all processes.
    subscription_group: String,
    /// The REST and gRPC servers. They end in the phase [`DrainPhase::Closing`].
    listeners: JoinSet<()>,
    /// The tasks that handle messages from modules and from the bus. They end in the phase [`DrainPhase::Leaving`].
    workers: JoinSet<()>,
    /// The other background tasks, which run until the process exits.
    tasks: JoinSet<()>,
    /// The gossip agent, if the process runs with `--internal`.
    agent: Option<Agent>,
}

/// Runs a provider until SIGTERM or SIGINT. Even a kill loses nothing, because modules repeat every message that has
/// had no response.
pub(crate) async fn run(options: ProviderOptions) -> Result<()> {
    let broker = options
        .broker
        .as_deref()
        .map(|url| crate::flags::parse_secret_flag::<BrokerUrl>("--broker", url));
    // This exits if the flags for the retention of history contradict each other.
    options.keep.check();
    let roles = options.roles();
    let context = Arc::new(options.build_context().await);
    let signalled = server::prepare_process()?;
    let _lock = lock_folder(&options.data)?;
    folder::refuse_foreign_folder(&options.data, store::MODULE_FILE, "module")?;

    let identity = secrets::open(&options.data, &context.database, options.database.is_some()).await?;
    let provider_id = format!("{:.16}", secret::hash(&identity.public_pem()));
    context.cache.set_provider_id(provider_id.clone());
    context.bus.set_provider_id(provider_id);

    activity::create_table(&context.database).await?;
    deletion::register_site(&context, &roles).await?;

    let subscription_group = format!("{:.32}", secret::hash(&identity.pem));
    let mut process = ProviderProcess {
        options,
        roles,
        context,
        certificate: identity.certificate,
        subscription_group,
        listeners: JoinSet::new(),
        workers: JoinSet::new(),
        tasks: JoinSet::new(),
        agent: None,
    };
    process.start(broker).await?;

    let is_signalled = tokio::select! {
        () = signalled => true,
        Some(_) = process.listeners.join_next() => false,
        Some(_) = process.workers.join_next() => false,
        Some(_) = process.tasks.join_next() => false,
    };

    if is_signalled {
        info!("draining. A second signal stops the process at once");
        let second_signal = server::prepare_process()?;
        tokio::select! {
            () = process.drain() => {}
            () = second_signal => {}
        }
    }

    if let Some(agent) = process.agent {
        let _ = agent.stop().await;
    }

    if is_signalled {
        Ok(())
    } else {
        Err(anyhow!("a task failed: restart the provider"))
    }
}

impl ProviderProcess {
    /// Stops the process in an orderly way, after announcing that to the other processes.
    async fn drain(&mut self) {
        let mut delay = self.options.drain_delay;
        if let Some(agent) = &self.agent {
            let _ = cluster::announce_drain(agent).await;
            delay = delay.max(GOSSIP_DELAY);
        }

        let listeners = std::mem::take(&mut self.listeners);
        let workers = std::mem::take(&mut self.workers);
        self.context.drain.run(delay, listeners, workers).await;
        self.context.bus.flush().await;
    }

    /// Adds the fallbacks and middleware that every listener has, including the closing of connections during a drain.
    fn finish_routes(&self, routes: Router) -> Router {
        self.context
            .drain
            .with_connection_close(web::finish_router(routes, self.context.limits.clone()))
    }

    /// Subscribes to a subject of the bus until the phase `Leaving`. Subscribers with the same `group` share the
    /// messages.
    async fn subscribe(
        &self,
        subject: Subject,
        group: Option<&str>,
    ) -> Result<BoxStream<'static, BusMessage>, Problem> {
        let leaving = self.context.drain.reached(DrainPhase::Leaving);
        self.context
            .bus
            .subscribe(subject, group.map(str::to_owned), leaving)
            .await
    }

    /// Spawns a worker that responds to `requests` from the bus with `handle`, which gets the home's name and the
    /// request.
    fn spawn_responder<T, F>(
        &mut self,
        requests: BoxStream<'static, BusMessage>,
        handle: fn(Arc<ProviderContext>, String, T) -> F,
    ) where
        T: DeserializeOwned + 'static,
        F: Future<Output = Result<Option<String>, Problem>> + Send + 'static,
    {
        let context = Arc::clone(&self.context);
        self.workers.spawn(bus::serve(requests, move |home, request| {
            handle(Arc::clone(&context), home, request)
        }));
    }

    /// Starts the roles and listeners of this process, and announces their addresses.
    async fn start(&mut self, broker: Option<BrokerUrl>) -> Result<()> {
        let mqtt = self.start_collector(broker).await?;
        let local = web::with_fallbacks(self.start_services(mqtt.as_ref()).await?);
        let (peers, known_peers) = watch::channel(Vec::new());
        let internal = self.start_cluster(local.clone(), peers).await?;

        let tls = TrustStore::pinned(&self.certificate.der).into_connector()?;
        let gateway = Gateway {
            context: Arc::clone(&self.context),
            roles: self.roles.as_slice().into(),
            local_routes: local,
            peers: known_peers,
            http: HttpClient::new(Some(tls))?,
            round_robin: Arc::default(),
        };

        let apis = &self.options.apis;
        let mut routes = health::router(gateway.clone());
        let with_metrics = routes.clone().merge(metrics::router(gateway.clone()));
        let mut metrics = None;
        if let Some(address) = self.options.metrics {
            let (socket, address) = server::bind(address, "--metrics").await?;
            // The metrics are served without TLS.
            self.tasks
                .spawn(listener::serve(socket, None, self.finish_routes(with_metrics)));
            metrics = Some(Endpoint::new("http", address));
        } else {
            routes = with_metrics;
        }

        let closing = || self.context.drain.reached(DrainPhase::Closing);
        let mut grpc = None;
        if self.roles.contains(&Role::Gateway) {
            routes = routes
                .merge(web::static_routes())
                .merge(crate::page::operator_router())
                .merge(gateway.clone().router());
            grpc = Some(
                apis.serve_grpc(&self.certificate, gateway, closing(), &mut self.listeners)
                    .await?,
            );
        } else {
            let refuse = async || Problem::new(404, "no gateway", "this process has no gateway role: ask one that has");
            routes = routes.route("/api/{*path}", any(refuse));
        }

        let routes = self.finish_routes(routes);
        let capacity = self.options.shares.connection_limit();
        let http = apis
            .serve_rest(&self.certificate, routes, capacity, closing(), &mut self.listeners)
            .await?;

        if grpc.is_some() {
            info!("web UI and REST API: {}", http.public_urls().join(" or "));
            info!("the operator's page is at /operator");
            apis.log_fingerprint(&http);
            write_secret(&self.options.data.join(folder::URL_FILE), &format!("{}\n", http.url))?;
        }
        info!(
            "the operator's key is in {}",
            self.options.data.join(OPERATOR_KEY_NAME).display()
        );

        let endpoints = [
            ("http", Some(http)),
            ("grpc", grpc),
            ("mqtt", mqtt),
            ("internal", internal),
            ("metrics", metrics),
        ];
        let present: Vec<_> = endpoints
            .iter()
            .filter_map(|(name, endpoint)| Some((*name, endpoint.as_ref()?)))
            .collect();
        server::print_ready_line(&present);
        Ok(())
    }

    /// Starts the collector, if this process has that role. Returns the MQTT endpoint for modules, if this process
    /// knows one.
    async fn start_collector(&mut self, broker: Option<BrokerUrl>) -> Result<Option<Endpoint>> {
        if !self.roles.contains(&Role::Collector) {
            return Ok(broker.as_ref().map(Endpoint::external));
        }

        // With an existing broker, any collector of a site reaches all modules, so only one of them should get each
        // message.
        let group = broker.as_ref().map(|_| format!("collectors-{}", self.context.site));
        let to_modules = self.subscribe(Subject::Down, group.as_deref()).await?;

        let probes = self.subscribe(Subject::Probe, None).await?;
        self.spawn_responder(probes, |context, home, ProbeRequest {}| {
            // A probe precedes each command, so it shows that the home is in use.
            if home != health::NO_HOME {
                context.active_homes.record_request(&home, clock::now().ticks);
            }
            ready(health::check_broker(&context).map(|()| None))
        });

        self.tasks.spawn(activity::run_reporter(Arc::clone(&self.context)));
        notices::start(&self.context, &self.options.notices, &mut self.tasks).await?;
        let collector = Collector::new(Arc::clone(&self.context), self.options.shares);
        if let Some(url) = broker {
            let endpoint = Endpoint::external(&url);
            let client_id = format!("hearsayhome{:.12}", folder::random_hex()?);
            self.workers.spawn(external::run(
                collector,
                url,
                client_id,
                self.subscription_group.clone(),
                to_modules,
            ));
            return Ok(Some(endpoint));
        }

        let address = self.options.mqtt.unwrap_or(([0, 0, 0, 0], 8883).into());
        let (listener, address) = server::bind(address, "--mqtt").await?;
        self.workers.spawn(embedded::run(
            collector,
            listener,
            self.certificate.acceptor(),
            to_modules,
        ));
        let scheme = if address.ip().is_loopback() { "mqtt" } else { "mqtts" };
        Ok(Some(Endpoint::new(scheme, address)))
    }

    /// Returns the addresses at which new tokens tell modules to connect, and logs them.
    fn uplinks(&self, mqtt: Option<&Endpoint>) -> Vec<String> {
        let configured = &self.options.uplink;
        let uplinks = match mqtt {
            Some(endpoint) if configured.is_empty() => endpoint.public_urls().to_vec(),
            _ => configured.clone(),
        };
        info!(
            "tokens send modules to {}. If they need another address, set --uplink",
            uplinks.join(" or ")
        );

        let needs_tls =
            self.options.broker.is_none() && mqtt.is_some_and(|endpoint| endpoint.url.starts_with("mqtts:"));
        if needs_tls && uplinks.iter().any(|url| url.starts_with("mqtt:")) {
            warn!("the collector refuses modules without TLS: --uplink must start with mqtts://");
        }

        uplinks
    }

    /// Starts those of the registry, the commander and telemetry that are roles of this process. Returns their routes.
    async fn start_services(&mut self, mqtt: Option<&Endpoint>) -> Result<Router> {
        let shared = Arc::clone(&self.context);
        let mut routes = Router::new();
        let context = || Arc::clone(&shared);

        if self.roles.contains(&Role::Registry) {
            let uplinks = self.uplinks(mqtt);
            let certificate = self
                .options
                .broker
                .is_none()
                .then(|| self.certificate.der.to_vec().into());
            let operator = Operator {
                context: context(),
                uplinks,
                certificate,
                move_started: Arc::default(),
            };
            self.tasks
                .spawn(moving::run(context(), Arc::clone(&operator.move_started)));
            routes = routes.merge(registry::router(context())).merge(operator.router());
            let requests = self.subscribe(Subject::Devices, Some("registry")).await?;
            self.spawn_responder(requests, registry::on_live);
        }

        if self.roles.contains(&Role::Commander) {
            // The hub distributes notices of changes to the event streams.
            let hub = Arc::clone(&self.context.hub);
            let group = format!("commanders-{}", self.context.site);
            routes = routes
                .merge(commander::router(context()))
                .merge(health::commander_router(context()));
            let notices = self.subscribe(Subject::Changed, None).await?;
            self.workers.spawn(hub.run(context(), notices));
            if matches!(shared.bus, Bus::Nats(..)) {
                // In a `Forget` message, the field `home` names the site that the request is for.
                let for_all_sites = self.subscribe(Subject::Forget, Some(&group)).await?;
                let site = shared.site.clone();
                let requests = for_all_sites.filter(move |request| ready(request.home == site)).boxed();
                self.spawn_responder(requests, |context, _, forget| deletion::on_forget(context, forget));
            }
            let requests = self.subscribe(Subject::Live, Some(&group)).await?;
            self.spawn_responder(requests, commander::on_live);
        }

        if self.roles.contains(&Role::Telemetry) {
            routes = routes.merge(telemetry::router(context()));
            self.tasks.spawn(retention::run_passes(context(), self.options.keep));
            for region in shared.shards.keys() {
                self.tasks
                    .spawn(sizes::run(context(), self.options.keep, region.clone()));
            }
            let requests = self.subscribe(Subject::Erase, Some("telemetry")).await?;
            self.spawn_responder(requests, deletion::on_erase);
        }

        Ok(routes)
    }

    /// Serves `routes` to the gateways of other processes, and joins the processes' gossip cluster. Returns the
    /// internal endpoint, or `None` for a process that runs without `--internal`.
    async fn start_cluster(
        &mut self,
        routes: Router,
        peers: watch::Sender<Vec<cluster::Peer>>,
    ) -> Result<Option<Endpoint>> {
        let ProviderOptions {
            internal: Some(address),
            keyring: Some(keyring),
            join,
            site,
            ..
        } = &self.options
        else {
            return Ok(None);
        };

        let (socket, address) = server::bind(*address, "--internal").await?;
        let tls = Some(watch::channel(self.certificate.clone()).1);
        let capacity = self.options.shares.connection_limit();
        let closing = self.context.drain.reached(DrainPhase::Closing);
        // `None` means that there are no routes for clients that use plain HTTP.
        self.listeners.spawn(listener::serve_until(
            socket,
            tls,
            self.finish_routes(routes),
            None,
            capacity,
            closing,
        ));

        let (agent, events) = cluster::join(address, join, keyring, site, &self.roles).await?;
        self.tasks.spawn(cluster::track_peers(agent.clone(), events, peers));
        self.agent = Some(agent);
        Ok(Some(Endpoint::new("https", address)))
    }
}
