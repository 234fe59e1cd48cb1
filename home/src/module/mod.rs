//! Implements `hearsay-home module`. A *module* is the process that runs one household.
//!
//! This file opens the data folder and starts the parts: the driver, the REST and gRPC servers, the link to the
//! devices' MQTT broker, and the optional uplink to a provider.

mod driver;
mod joined;
mod notify;
mod rest;
mod service;
mod streams;

use std::future::pending;
use std::io::{self, IsTerminal as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use hearsay_home_core::house::{House, SavedHouse};
use hearsay_service::folder::lock_folder;
use hearsay_service::listener::CONNECTIONS_MAX;
use hearsay_service::secret;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::clock;
use crate::demo::{self, DemoHouse};
use crate::flags::DEFAULT_DATA_DIR;
use crate::folder::{self, MQTT_PASSWORD_FILE, ModuleSecrets, OWNER_KEY_FILE};
use crate::keep::RetentionOptions;
use crate::limits::LimitCounters;
use crate::mqtt::url::BrokerUrl;
use crate::mqtt::{RetainedMessage, embedded, external};
use crate::server::{self, ApiOptions, Endpoint};
use crate::store::{PROVIDER_FILE, Retention, Store};
use crate::uplink::dial;
use crate::uplink::token::Token;
use driver::{Driver, QueuedInput};
use notify::Notifier;
use service::HomeHandle;

/// The time for which startup waits for an existing broker. After that, the module runs without it.
const BROKER_STARTUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The names of the limits whose counters exist from the start. The driver adds those that the `House` counts itself,
/// such as the limits on devices.
const LIMIT_NAMES: [&str; 16] = [
    "backlog",
    "body_size",
    "client_id",
    "connections",
    "database",
    "disk",
    "mqtt_login",
    "notification",
    "open_commands",
    "packet_size",
    "provider",
    "retained",
    "settings_size",
    "streams",
    "subscriber_queue",
    "uplink",
];

/// Options of `hearsay-home module`.
#[derive(clap::Args)]
pub(crate) struct ModuleOptions {
    /// Folder for the database and the secrets
    ///
    /// Only one module can use it at a time. It has the database home.db, the secrets owner-key, mqtt-password and
    /// identity.pem, and certificate.pem. A deleted secret is created anew at the next start. You can write your own
    /// key or password: one line of ASCII, with at least 16 characters for the key. A new identity.pem needs a new
    /// token from the provider.
    #[arg(long, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    data: PathBuf,
    /// Token from a provider, which adds access from outside; the variable keeps it out of the process list
    #[arg(long, env = "HEARSAY_HOME_PROVIDER", value_name = "TOKEN", hide_env_values = true)]
    provider: Option<String>,
    #[command(flatten)]
    apis: ApiOptions,
    /// Address of the embedded MQTT broker [default: 0.0.0.0:1883]
    ///
    /// It speaks MQTT 3.1, 3.1.1 and 5 without encryption. The user is `devices`, and the password is in the file
    /// mqtt-password. A session ends with its connection. It offers no shared subscriptions and no topic aliases.
    #[arg(long, env = "HEARSAY_HOME_MQTT", value_name = "IP:PORT", conflicts_with = "broker")]
    mqtt: Option<SocketAddr>,
    /// Use an existing broker: mqtt://USER:PASSWORD@HOST:PORT, or mqtts:// for TLS
    ///
    /// The user must be allowed to read and write all topics. Write % in a password as %25. TLS trusts the system's
    /// authorities, or those in SSL_CERT_FILE.
    ///
    /// With mosquitto, leave `queue_qos0_messages` off, since it delivers old commands to devices that reconnect. With
    /// over 1,000 retained messages, set `max_queued_messages 20000`. A device that is removed while the module is
    /// disconnected must be deleted by hand.
    #[arg(long, env = "HEARSAY_HOME_BROKER", value_name = "URL", hide_env_values = true)]
    broker: Option<String>,
    #[command(flatten)]
    keep: RetentionOptions,
    /// Another prefix of discovery topics, besides homeassistant; can be repeated
    #[arg(long, env = "HEARSAY_HOME_DISCOVERY_PREFIX", value_name = "PREFIX")]
    #[arg(value_delimiter = ',', value_parser = parse_prefix)]
    discovery_prefix: Vec<String>,
    /// Messages that your ntfy server takes in a day, of which a fifth is kept for alarms; 0 for any number
    /// [default: 250 for ntfy.sh, 0 for others]
    ///
    /// It applies to each ntfy server, for all its channels together. Beyond four fifths, only alarms, their first
    /// three reminders, all-clears and tests are sent until midnight in UTC. Give a lower number if other programs send
    /// from the same address.
    #[arg(long, env = "HEARSAY_HOME_NTFY_DAILY_LIMIT", value_name = "COUNT")]
    ntfy_daily_limit: Option<u32>,
    /// Add simulated MQTT devices; a new data folder also gets a month of their history
    ///
    /// The folder remembers them like real devices, so use another one for a real home.
    #[arg(long, env = "HEARSAY_HOME_DEMO", value_parser = crate::flags::bool_parser())]
    demo: bool,
}

/// Parses a value of `--discovery-prefix`.
fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let prefix = text.trim().trim_end_matches('/');
    let is_valid = (1..=100).contains(&prefix.len()) && !prefix.contains(['#', '+', '$']);
    is_valid
        .then(|| prefix.to_owned())
        .ok_or("use the start of a topic: 1 to 100 bytes, without #, + or $")
}

/// Runs a module until SIGTERM or SIGINT.
pub(crate) async fn run(options: ModuleOptions) -> Result<()> {
    let broker = options
        .broker
        .as_deref()
        .map(|url| crate::flags::parse_secret_flag::<BrokerUrl>("--broker", url));
    let token = options
        .provider
        .as_deref()
        .map(|token| crate::flags::parse_secret_flag::<Token>("--provider", token));
    // This exits if the retention flags contradict each other.
    options.keep.check();

    // The returned future completes at SIGTERM or SIGINT.
    let signalled = server::prepare_process()?;
    let _lock = lock_folder(&options.data)?;
    folder::refuse_foreign_folder(&options.data, PROVIDER_FILE, "provider")?;

    let limits = LimitCounters::new(&LIMIT_NAMES);
    let (sender, inputs) = mpsc::channel(driver::QUEUE_CAPACITY);
    let notifier = Notifier {
        runtime: tokio::runtime::Handle::current(),
        driver: sender.downgrade(),
    };
    let OpenedFolder { driver, secrets, retained, demo } =
        open_data_folder(&options, broker.is_none(), &limits, notifier)?;
    let home = HomeHandle::new(sender.clone(), driver.signals(), limits);
    let mut stopped = spawn_driver(driver, inputs).context("cannot start")?;

    let mut tasks = JoinSet::new();
    let serve = async {
        let certificate = &secrets.identity.certificate;
        let routes = rest::router(home.clone());
        // Each server gets `pending()` as its signal to stop, so it runs until its task is dropped.
        let http = options
            .apis
            .serve_rest(certificate, routes, CONNECTIONS_MAX, pending(), &mut tasks)
            .await?;
        let grpc = options
            .apis
            .serve_grpc(certificate, home.clone(), pending(), &mut tasks)
            .await?;
        let mqtt = match broker {
            Some(url) => start_broker_link(url, demo, &home, &sender, &mut tasks).await?,
            None => start_embedded_broker(&options, &secrets, retained, demo, &home, &sender, &mut tasks).await?,
        };

        log_access_hints(&options, &secrets, &http, &mqtt);
        server::print_ready_line(&[("http", &http), ("grpc", &grpc), ("mqtt", &mqtt)]);

        if let Some(token) = token {
            let module_id = secret::hash(&secrets.identity.public_pem());
            tasks.spawn(dial::run(token.for_module(&module_id), sender.clone()));
        }

        // The tasks run for as long as the module does, so the end of any of them is a failure.
        tasks.join_next().await;
        Err(anyhow!("a listener failed: restart the module"))
    };

    let result = tokio::select! {
        () = signalled => Ok(()),
        result = serve => result,
        _ = &mut stopped => bail!("internal error: restart the module"),
    };

    // The driver commits its last changes before it stops.
    let _ = sender.send(QueuedInput::Stop).await;
    stopped
        .await
        .unwrap_or_else(|_| Err(anyhow!("internal error while stopping")))
        .and(result)
}

/// The embedded broker's saved retained messages, each with its topic.
type RetainedMessages = Vec<(String, RetainedMessage)>;

/// The parts of a module that start from its data folder.
struct OpenedFolder {
    driver: Driver,
    secrets: ModuleSecrets,
    retained: RetainedMessages,
    /// The simulated devices, if the module runs with `--demo`.
    demo: Option<DemoHouse>,
}

/// Opens the database and the secrets in the data folder, and builds the driver from them. Retained messages are loaded
/// only if `embedded` says that the module runs its own broker.
fn open_data_folder(
    options: &ModuleOptions,
    embedded: bool,
    limits: &LimitCounters,
    notifier: Notifier,
) -> Result<OpenedFolder> {
    let is_new = folder::is_new(&options.data);
    let mut store = Store::open(&options.data, is_new)?;
    let secrets = ModuleSecrets::open(&options.data)?;

    // Only an empty database gets the demo's past, whose points and readings would collide with existing ones.
    let is_new_demo = options.demo && is_new && store.load(embedded)?.points.is_empty();
    if is_new_demo {
        let saved = store.save(&demo::simulate_past(clock::now().wall));
        saved.map_err(|error| anyhow!("cannot save the demo's history: {error}. Check the disk"))?;
    }

    let saved = SavedHouse {
        prefixes: options.discovery_prefix.clone(),
        ..store.load(embedded)?
    };
    let retained = store.attach_stored_properties(&saved.retained)?;

    let seconds = clock::now().wall as u64 / 1000;
    let demo = options.demo.then(|| DemoHouse::new(&saved.points, seconds));

    let boot_id = u128::from_le_bytes(secret::generate()?) as u64;
    let mut house = House::new(saved, boot_id, clock::now());
    house.channels.set_ntfy_daily_limit(options.ntfy_daily_limit);
    let mut driver = Driver::new(house, store, Retention::new(options.keep), limits.clone(), notifier);
    if options.provider.is_some() {
        driver.join_provider()?;
    }

    driver
        .set_owner(secret::hash(&secrets.owner_key))
        .context("cannot save the owner's key")?;

    // With a provider, edited settings would replace those that the home may already have there.
    if is_new_demo && options.provider.is_none() {
        driver
            .edit_settings(demo::add_first_settings)
            .context("cannot save the demo's settings")?;
    }

    Ok(OpenedFolder { driver, secrets, retained, demo })
}

/// Starts the driver's thread. The returned receiver gets the driver's result when it stops.
fn spawn_driver(driver: Driver, inputs: mpsc::Receiver<QueuedInput>) -> io::Result<oneshot::Receiver<Result<()>>> {
    let (result, stopped) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = thread::Builder::new().name("driver".to_owned()).stack_size(8 << 20);
    thread.spawn(move || result.send(runtime.block_on(driver.run(inputs))))?;
    Ok(stopped)
}

/// Logs where the web UI and the broker can be reached, and how to log in.
fn log_access_hints(options: &ModuleOptions, secrets: &ModuleSecrets, http: &Endpoint, mqtt: &Endpoint) {
    // Logs are kept and copied, so only a person at a terminal sees the key.
    let shows_key = io::stderr().is_terminal();
    let key = if shows_key { &secrets.owner_key } else { "KEY" };
    for url in [&http.url].into_iter().chain(&http.remote_urls) {
        info!("web UI: {url}/#{key}");
    }
    if !shows_key {
        info!("KEY is in {}", options.data.join(OWNER_KEY_FILE).display());
    }

    options.apis.log_fingerprint(http);
    if options.broker.is_none() {
        let urls = mqtt.public_urls().join(" or ");
        let file = options.data.join(MQTT_PASSWORD_FILE);
        info!(
            "devices connect to {urls} as user `{}`, with the password in {}",
            embedded::USER,
            file.display()
        );
    }
}

/// Starts the embedded broker, and the simulated devices of `--demo`. Returns the broker's endpoint.
async fn start_embedded_broker(
    options: &ModuleOptions,
    secrets: &ModuleSecrets,
    retained: RetainedMessages,
    demo: Option<DemoHouse>,
    home: &HomeHandle,
    driver: &mpsc::Sender<QueuedInput>,
    tasks: &mut JoinSet<()>,
) -> Result<Endpoint> {
    let address = options.mqtt.unwrap_or(([0, 0, 0, 0], 1883).into());
    let password = secrets.mqtt_password.clone();
    let (address, broker) =
        embedded::start(address, password.clone(), retained, driver.clone(), home.limits.clone()).await?;
    tasks.spawn(broker);

    if let Some(devices) = demo {
        let url = BrokerUrl {
            tls: false,
            host: server::local_address(address).ip().to_string(),
            port: address.port(),
            user: Some(embedded::USER.to_owned()),
            password: Some(password.into()),
        };
        let retain_messages = true;
        tasks.spawn(demo::run(devices, url, retain_messages));
    }

    Ok(Endpoint::new("mqtt", address))
}

/// Starts the link to an existing broker, and the simulated devices of `--demo`. Returns the broker's endpoint.
async fn start_broker_link(
    url: BrokerUrl,
    demo: Option<DemoHouse>,
    home: &HomeHandle,
    driver: &mpsc::Sender<QueuedInput>,
    tasks: &mut JoinSet<()>,
) -> Result<Endpoint> {
    // Brokers need not accept ids of over 23 characters.
    let client_id = format!("hearsayhome{}", &folder::random_hex()?[..12]);
    tasks.spawn(external::run(
        url.clone(),
        client_id,
        driver.clone(),
        home.limits.clone(),
    ));

    // `health` returns whether the broker is connected.
    let connected = async {
        while home.health().await != Ok(true) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let _ = timeout(BROKER_STARTUP_TIMEOUT, connected).await;

    if let Some(devices) = demo {
        let retain_messages = false;
        tasks.spawn(demo::run(devices, url.clone(), retain_messages));
    }

    Ok(Endpoint::external(&url))
}
