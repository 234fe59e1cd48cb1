//! The module: everything that one household needs, in one process.

mod driver;
mod ready;
mod service;
mod streams;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use server_base::certificate::Certificate;
use server_base::folder::lock;
use server_base::{listener, secret};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::folder::{self, Secrets};
use crate::house::House;
use crate::limits::Limits;
use crate::model::settings::OWNER;
use crate::mqtt::url::BrokerUrl;
use crate::mqtt::{embedded, external};
use crate::store::{Retention, Store};
use crate::{DEFAULT_DATA, Error, api, clock, demo};
use driver::Driver;
pub(crate) use driver::Input;
use ready::{Endpoint, Ready};
pub(crate) use service::{Caller, Home};
pub(crate) use streams::Update;

/// Time for which the start waits for an existing broker. The module runs without it as well.
const BROKER_WAIT: Duration = Duration::from_secs(5);

/// Options of `hearsay-home module`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Folder for the database and the secrets
    #[arg(long, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Address of the web UI and the REST API; uses TLS outside loopback
    #[arg(long, env = "HEARSAY_HOME_HTTP", value_name = "IP:PORT", default_value = "0.0.0.0:7490")]
    http: SocketAddr,
    /// Address of the gRPC API; uses TLS outside loopback
    #[arg(long, env = "HEARSAY_HOME_GRPC", value_name = "IP:PORT", default_value = "0.0.0.0:7491")]
    grpc: SocketAddr,
    /// Address of the embedded MQTT broker [default: 0.0.0.0:1883]
    #[arg(long, env = "HEARSAY_HOME_MQTT", value_name = "IP:PORT", conflicts_with = "broker")]
    mqtt: Option<SocketAddr>,
    /// Use an existing broker: mqtt://USER:PASSWORD@HOST:PORT, or mqtts:// for TLS
    #[arg(long, env = "HEARSAY_HOME_BROKER", value_name = "URL", hide_env_values = true)]
    broker: Option<String>,
    /// Age at which readings are deleted
    #[arg(long, env = "HEARSAY_HOME_KEEP", value_name = "TIME", default_value = "90d", value_parser = crate::period)]
    keep: i64,
    /// Certificate chain (PEM) for both APIs, in place of the self-signed one
    #[arg(long, env = "HEARSAY_HOME_CERTIFICATE", value_name = "FILE", requires = "certificate_key")]
    certificate: Option<PathBuf>,
    /// Private key (PEM) of that certificate
    #[arg(long, env = "HEARSAY_HOME_CERTIFICATE_KEY", value_name = "FILE", requires = "certificate")]
    certificate_key: Option<PathBuf>,
    /// Serve both APIs without TLS, for a reverse proxy on another machine
    #[arg(long, env = "HEARSAY_HOME_PLAIN_HTTP", conflicts_with = "certificate", value_parser = crate::switch())]
    plain_http: bool,
    /// Add simulated MQTT devices
    #[arg(long, env = "HEARSAY_HOME_DEMO", value_parser = crate::switch())]
    demo: bool,
}

/// Runs a module until SIGTERM or SIGINT.
pub(crate) async fn run(options: Options) -> Result<(), Error> {
    // An error of clap would show the password.
    let broker = options.broker.as_deref().map(str::parse::<BrokerUrl>).transpose();
    let broker = broker.unwrap_or_else(|reason| crate::usage_error(&format!("invalid --broker: {reason}")));
    let system = |error| Error(format!("cannot start: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(system)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(system)?;
    // The usual soft limit is below what a thousand devices need.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });

    // The history of a home is private, also in a folder that others can read.
    umask(Mode::RWXG | Mode::RWXO);

    let _lock = lock(&options.data)?;
    let limits = Limits::default();
    let (driver, secrets, retained) = open(&options, broker.is_none(), &limits)?;
    let (sender, inputs) = mpsc::channel(driver::QUEUE);
    let home = Home::new(sender.clone(), driver.notices(), limits, options.data.clone());
    let mut stopped = spawn(driver, inputs).map_err(system)?;

    let mut tasks = JoinSet::new();
    let serve = async {
        let (http, grpc) = serve_apis(&options, &secrets, &home, &mut tasks).await?;
        let mqtt = match broker {
            Some(url) => use_broker(url, &options, &home, &sender, &mut tasks).await?,
            None => embed_broker(&options, &secrets, retained, &home, &sender, &mut tasks).await?,
        };
        Ready { http, grpc, mqtt }.announce(&options, &secrets);
        tasks.join_next().await;
        Err(Error("a listener failed: restart the module".to_owned()))
    };
    let result = tokio::select! {
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        result = serve => result,
        _ = &mut stopped => return Err(Error("internal error: restart the module".to_owned())),
    };
    let _ = sender.send(Input::Stop).await;
    stopped.await.unwrap_or_else(|_| Err(Error("internal error while stopping".to_owned()))).and(result)
}

type RetainedMessages = Vec<(String, Bytes)>;

/// Reads the data folder.
fn open(options: &Options, embedded: bool, limits: &Limits) -> Result<(Driver, Secrets, RetainedMessages), Error> {
    let store = Store::open(&options.data, folder::is_new(&options.data))?;
    let secrets = Secrets::open(&options.data)?;
    let saved = store.load(embedded)?;
    let retained = saved.retained.clone();
    let house = House::new(saved, u128::from_le_bytes(secret::draw()?) as u64, clock::now());
    let mut driver = Driver::new(house, store, Retention::new(options.keep), limits.clone());
    let hash = secret::hash(&secrets.owner_key);
    if driver.house.settings().keys.get(&hash).is_none_or(|key| key.name != OWNER) {
        let set = driver.configure(|settings| {
            settings.set_owner(hash);
            Ok(())
        });
        set.map_err(|problem| Error(format!("cannot save the owner's key: {}", problem.detail)))?;
    }
    Ok((driver, secrets, retained))
}

/// Starts the driver's thread. The receiver gets its result.
fn spawn(driver: Driver, inputs: mpsc::Receiver<Input>) -> std::io::Result<oneshot::Receiver<Result<(), Error>>> {
    let (result, stopped) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = thread::Builder::new().name("driver".to_owned()).stack_size(8 << 20);
    thread.spawn(move || result.send(runtime.block_on(driver.run(inputs))))?;
    Ok(stopped)
}

async fn serve_apis(
    options: &Options,
    secrets: &Secrets,
    home: &Home,
    tasks: &mut JoinSet<()>,
) -> Result<(Endpoint, Endpoint), Error> {
    let files = options.certificate.clone().zip(options.certificate_key.clone());
    let own = &secrets.identity.certificate;
    let choose = |address| Certificate::choose(address, files.as_ref(), options.plain_http, own);
    let bind = async |address, flag: &str| {
        listener::bind(address).await.map_err(|error| Error(format!("{error} with {flag}")))
    };

    let (certificate, (socket, address)) = (choose(options.http)?, bind(options.http, "--http").await?);
    let http = Endpoint::web(address, certificate.as_ref());
    let certificate = certificate.map(|certificate| watch::channel(certificate).1);
    let (router, plain) = (api::rest::router(home.clone()), api::rest::plain_router());
    tasks.spawn(listener::serve_with_fallback(socket, certificate, router, Some(plain)));

    let (certificate, (socket, address)) = (choose(options.grpc)?, bind(options.grpc, "--grpc").await?);
    let grpc = Endpoint::web(address, certificate.as_ref());
    tasks.spawn(api::grpc::serve(socket, certificate, home.clone()));
    Ok((http, grpc))
}

async fn embed_broker(
    options: &Options,
    secrets: &Secrets,
    retained: RetainedMessages,
    home: &Home,
    driver: &mpsc::Sender<Input>,
    tasks: &mut JoinSet<()>,
) -> Result<Endpoint, Error> {
    let (address, password) = (options.mqtt.unwrap_or(([0, 0, 0, 0], 1883).into()), secrets.mqtt_password.clone());
    let (address, broker) =
        embedded::start(address, password.clone(), retained, driver.clone(), home.limits.clone()).await?;
    tasks.spawn(broker);
    if options.demo {
        let (host, port) = (ready::local(address).ip().to_string(), address.port());
        let (user, password) = (Some(embedded::USER.to_owned()), Some(password.into()));
        tasks.spawn(demo::run(BrokerUrl { tls: false, host, port, user, password }, true));
    }
    Ok(Endpoint::embedded(address))
}

async fn use_broker(
    url: BrokerUrl,
    options: &Options,
    home: &Home,
    driver: &mpsc::Sender<Input>,
    tasks: &mut JoinSet<()>,
) -> Result<Endpoint, Error> {
    // Brokers need not accept ids of over 23 characters.
    let client_id = format!("hearsayhome{}", &folder::random_text()?[..12]);
    tasks.spawn(external::run(url.clone(), client_id, driver.clone(), home.limits.clone()));
    let connected = async {
        while home.health().await != Ok(true) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let _ = timeout(BROKER_WAIT, connected).await;
    if options.demo {
        tasks.spawn(demo::run(url.clone(), false));
    }
    Ok(Endpoint::external(&url))
}
