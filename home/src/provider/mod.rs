//! The provider: access from outside and a second copy of history for many homes. Five roles run in one process, or
//! in many. `docs/home/provider.md` is its guide.

mod bus;
mod cache;
mod catalog;
mod cluster;
mod collector;
mod commander;
mod context;
mod database;
mod deletion;
mod gateway;
mod health;
mod nats;
mod operator;
mod options;
mod place;
mod registry;
mod retention;
mod secrets;
mod series;
mod sql;
mod telemetry;

use std::fmt::Display;
use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::routing::any;
use futures_util::StreamExt as _;
use gossip_node::Agent;
use gossip_node::http::Problem;
use server_base::certificate::Certificate;
use server_base::folder::lock;
use server_base::{listener, secret};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::api::web;
use crate::http::Http;
use crate::limits::Limits;
use crate::mqtt::url::BrokerUrl;
use crate::server::{self, Endpoint};
use crate::trust::Trust;
use crate::{Error, folder, store};
use bus::{Bus, Probe, Subject};
use collector::{Collector, embedded, external};
use context::Context;
use gateway::Gateway;
use operator::Operator;
pub(crate) use options::Options;

/// The region whose history is in the database, unless `--series` names another store.
const DEFAULT_REGION: &str = "default";

/// A task of a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Role {
    Gateway,
    Registry,
    Commander,
    Telemetry,
    Collector,
}

impl Role {
    const ALL: [Self; 5] = [Self::Gateway, Self::Registry, Self::Commander, Self::Telemetry, Self::Collector];

    fn name(self) -> &'static str {
        ["gateway", "registry", "commander", "telemetry", "collector"][self as usize]
    }
}

/// Counts the failure of a part, and returns the error that names it.
fn unavailable(limits: &Limits, counter: &'static str, part: &str, reason: impl Display) -> Problem {
    let detail = format!("{part} is not available: {reason}");
    limits.exceed(counter, &detail);
    Problem::new(503, "part unavailable", detail)
}

/// A process that is starting.
struct Process {
    options: Options,
    roles: Vec<Role>,
    context: Arc<Context>,
    certificate: Certificate,
    /// Names the collectors' subscription at a broker. It is the same in all processes.
    share: String,
    tasks: JoinSet<()>,
    agent: Option<Agent>,
}

/// Runs a provider until SIGTERM or SIGINT. Stopping loses nothing, since modules repeat what has no response.
pub(crate) async fn run(options: Options) -> Result<(), Error> {
    let broker = options.broker.as_deref().map(|url| crate::secret_flag::<BrokerUrl>("--broker", url));
    options.keep.check();
    let (roles, context) = (options.roles(), Arc::new(options.context().await));
    let signalled = server::prepare()?;
    let _lock = lock(&options.data)?;
    folder::refuse_other(&options.data, store::FILE, "module")?;
    let identity = secrets::open(&options.data, &context.database, options.database.is_some()).await?;
    let id = format!("{:.16}", secret::hash(&identity.public_pem()));
    context.cache.identify(id.clone());
    context.bus.identify(id);
    deletion::register(&context, &roles).await?;
    let (share, certificate) = (format!("{:.32}", secret::hash(&identity.pem)), identity.certificate);
    let mut process = Process { options, roles, context, certificate, share, tasks: JoinSet::new(), agent: None };
    process.start(broker).await?;
    let result = tokio::select! {
        () = signalled => Ok(()),
        _ = process.tasks.join_next() => Err(Error("a task failed: restart the provider".to_owned())),
    };
    if let Some(agent) = process.agent {
        let _ = agent.stop().await;
    }
    result
}

impl Process {
    async fn start(&mut self, broker: Option<BrokerUrl>) -> Result<(), Error> {
        let mqtt = self.start_collector(broker).await?;
        let local = web::explain_others(self.start_services(mqtt.as_ref()).await?);
        let (peers, known) = watch::channel(Vec::new());
        let internal = self.start_cluster(local.clone(), peers).await?;
        let tls = Trust::pinned(&self.certificate.der).connector().map_err(|error| Error(error.to_string()))?;
        let (context, roles) = (Arc::clone(&self.context), self.roles.as_slice().into());
        let gateway = Gateway { context, roles, local, peers: known, http: Http::new(Some(tls)), turn: Arc::default() };
        let (apis, mut routes, mut grpc) = (&self.options.apis, health::router(gateway.clone()), None);
        if self.roles.contains(&Role::Gateway) {
            routes = routes.merge(web::files()).merge(gateway.clone().router());
            grpc = Some(apis.serve_grpc(&self.certificate, gateway, &mut self.tasks).await?);
        } else {
            let refuse = async || Problem::new(404, "no gateway", "this process has no gateway role: ask one that has");
            routes = routes.route("/api/{*path}", any(refuse));
        }
        let routes = web::finish(routes, self.context.limits.clone());
        let http = apis.serve_rest(&self.certificate, routes, &mut self.tasks).await?;
        if grpc.is_some() {
            info!("web UI and REST API: {}", http.public().join(" or "));
            apis.explain_certificate(&http);
        }
        info!("the operator's key is in {}", self.options.data.join(secrets::OPERATOR_KEY).display());
        let endpoints =
            [("http", Some(&http)), ("grpc", grpc.as_ref()), ("mqtt", mqtt.as_ref()), ("internal", internal.as_ref())];
        server::announce(&endpoints.into_iter().filter_map(|(name, it)| Some((name, it?))).collect::<Vec<_>>());
        Ok(())
    }

    async fn start_collector(&mut self, broker: Option<BrokerUrl>) -> Result<Option<Endpoint>, Error> {
        if !self.roles.contains(&Role::Collector) {
            return Ok(broker.as_ref().map(Endpoint::external));
        }
        // Any collector of a site reaches all modules of its broker.
        let group = broker.as_ref().map(|_| format!("collectors-{}", self.context.site));
        let down = self.context.bus.subscribe(Subject::Down, group).await?;
        let probes = self.context.bus.subscribe(Subject::Probe, None).await?;
        self.tasks.spawn(bus::serve(probes, async |_, Probe {}| Ok(None)));
        let collector = Collector::new(Arc::clone(&self.context));
        if let Some(url) = broker {
            let endpoint = Endpoint::external(&url);
            let client_id = format!("hearsayhome{:.12}", folder::random_text()?);
            self.tasks.spawn(external::run(collector, url, client_id, self.share.clone(), down));
            return Ok(Some(endpoint));
        }
        let (listener, address) =
            server::bind(self.options.mqtt.unwrap_or(([0, 0, 0, 0], 8883).into()), "--mqtt").await?;
        self.tasks.spawn(embedded::run(collector, listener, self.certificate.acceptor(), down));
        Ok(Some(Endpoint::new(if address.ip().is_loopback() { "mqtt" } else { "mqtts" }, address)))
    }

    /// Returns the addresses for new tokens, and logs them.
    fn uplinks(&self, mqtt: Option<&Endpoint>) -> Vec<String> {
        let named = &self.options.uplink;
        let uplinks = mqtt.filter(|_| named.is_empty()).map_or_else(|| named.clone(), |own| own.public().to_vec());
        info!("tokens send modules to {}. If they need another address, set --uplink", uplinks.join(" or "));
        let needs_tls = self.options.broker.is_none() && mqtt.is_some_and(|own| own.url.starts_with("mqtts:"));
        if needs_tls && uplinks.iter().any(|url| url.starts_with("mqtt:")) {
            warn!("the collector refuses modules without TLS: --uplink must start with mqtts://");
        }
        uplinks
    }

    /// Starts registry, commander and telemetry, as far as this process has them. Returns their routes.
    async fn start_services(&mut self, mqtt: Option<&Endpoint>) -> Result<Router, Error> {
        let (mut routes, bus, context) = (Router::new(), &self.context.bus, || Arc::clone(&self.context));
        if self.roles.contains(&Role::Registry) {
            let uplinks = self.uplinks(mqtt);
            let certificate = self.options.broker.is_none().then(|| self.certificate.der.to_vec().into());
            let operator = Operator { context: context(), uplinks, certificate };
            routes = routes.merge(registry::router(context())).merge(operator.router());
            let (requests, shared) = (bus.subscribe(Subject::Devices, Some("registry".to_owned())).await?, context());
            self.tasks.spawn(bus::serve(requests, move |home, live| registry::take(Arc::clone(&shared), home, live)));
        }
        if self.roles.contains(&Role::Commander) {
            let (hub, group) = (Arc::clone(&self.context.hub), format!("commanders-{}", self.context.site));
            routes = routes.merge(commander::router(context(), Arc::clone(&hub))).merge(health::commander(context()));
            self.tasks.spawn(hub.run(context(), bus.subscribe(Subject::Changed, None).await?));
            if matches!(bus, Bus::Nats(..)) {
                let (all, site) =
                    (bus.subscribe(Subject::Forget, Some(group.clone())).await?, self.context.site.clone());
                let (requests, shared) = (all.filter(move |it| ready(it.home == site)).boxed(), context());
                self.tasks.spawn(bus::serve(requests, move |_, forget| deletion::forget(Arc::clone(&shared), forget)));
            }
            let (requests, shared) = (bus.subscribe(Subject::Live, Some(group)).await?, context());
            self.tasks.spawn(bus::serve(requests, move |home, live| commander::take(Arc::clone(&shared), home, live)));
        }
        if self.roles.contains(&Role::Telemetry) {
            routes = routes.merge(telemetry::router(context()));
            self.tasks.spawn(retention::prune(context(), self.options.keep));
            let (requests, shared) = (bus.subscribe(Subject::Erase, Some("telemetry".to_owned())).await?, context());
            self.tasks
                .spawn(bus::serve(requests, move |home, erase| deletion::erase(Arc::clone(&shared), home, erase)));
        }
        Ok(routes)
    }

    /// Offers this process's routes to gateways, and joins the others.
    async fn start_cluster(
        &mut self,
        routes: Router,
        peers: watch::Sender<Vec<cluster::Peer>>,
    ) -> Result<Option<Endpoint>, Error> {
        let Options { internal: Some(address), keyring: Some(keyring), join, site, .. } = &self.options else {
            return Ok(None);
        };
        let (socket, address) = server::bind(*address, "--internal").await?;
        let routes = web::finish(routes, self.context.limits.clone());
        self.tasks.spawn(listener::serve(socket, Some(watch::channel(self.certificate.clone()).1), routes));
        let (agent, events) = cluster::join(address, join, keyring, site, &self.roles).await?;
        self.tasks.spawn(cluster::follow(agent.clone(), events, peers));
        self.agent = Some(agent);
        Ok(Some(Endpoint::new("https", address)))
    }
}
