//! Implements `hearsay-home load`, a load test that measures a provider with simulated homes.
//!
//! The test creates the homes, lets them send readings and receive commands, checks the stored history, and deletes
//! them.

mod home;
mod report;

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use axum::http::{Method, Uri};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::info;

use crate::client;
use crate::client::rest::RestClient;
use crate::folder::random_hex;
use crate::server;
use home::{SWITCH_IDS, SimulatedHome, sensor_ids};
use report::LoadReport;

/// The timeout for the homes to join, and also for the provider to catch up after the run.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum number of concurrent requests that create or delete homes.
const PARALLEL_REQUESTS_MAX: usize = 4;

/// Options of `hearsay-home load`.
#[derive(clap::Args)]
pub(crate) struct LoadOptions {
    /// REST address of the provider, such as https://127.0.0.1:7490
    #[arg(value_parser = client::parse_url)]
    url: Uri,
    /// The operator's key; the variable keeps it out of the process list
    #[arg(long, env = "HEARSAY_HOME_KEY", hide_env_values = true)]
    key: String,
    /// Number of homes
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    homes: u32,
    /// Points of each home
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(i64).range(2..=10_000))]
    points: i64,
    /// Readings per second from all homes together; 0 is as many as the provider takes
    ///
    /// The result `ingest` counts only the readings that were acknowledged before the run ended.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    rate: u32,
    /// Commands per second for all homes together
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(..=1000))]
    commands: u32,
    /// Length of the run
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Region of the homes
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Number of sensors whose whole history is read back
    #[arg(long, value_name = "N", default_value_t = 200)]
    verify: usize,
    /// Certificates to trust besides the system's, such as the provider's certificate.pem
    #[arg(long, env = "HEARSAY_HOME_TRUST", value_name = "PEM")]
    trust: Vec<PathBuf>,
    /// Print JSON
    #[arg(long, env = "HEARSAY_HOME_JSON", value_parser = crate::flags::bool_parser())]
    json: bool,
}

struct LoadTest {
    options: LoadOptions,
    rest: RestClient,
    /// The prefix of the names of this run's homes.
    prefix: String,
}

type SharedHomes = [Arc<Mutex<SimulatedHome>>];

/// Runs a test, and deletes its homes even after a failure or a signal.
pub(crate) async fn run(options: LoadOptions) -> Result<()> {
    // This installs the signal handlers. The future completes at SIGTERM or SIGINT.
    let signalled = server::prepare_process()?;
    let rest = RestClient::new(&options.url, &options.trust)?;
    let test = LoadTest {
        options,
        rest,
        prefix: format!("load-{:.8}-", random_hex()?),
    };

    test.call_as_operator(Method::GET, "/api/homes", &Value::Null)
        .await
        .context("cannot list the homes with this URL and --key")?;

    let result = tokio::select! {
        report = test.measure() => report.and_then(|report| report.print(test.options.json)),
        () = signalled => Err(anyhow!("interrupted")),
    };

    info!("deleting the homes");
    let deleted = test.delete_homes().await;
    deleted.with_context(|| format!("cannot delete the homes {}*", test.prefix))?;
    result
}

/// Waits until `is_done` holds for all homes. Returns false after a timeout.
async fn wait_for_all(homes: &SharedHomes, is_done: impl Fn(&SimulatedHome) -> bool) -> bool {
    let end = Instant::now() + SETTLE_TIMEOUT;
    while !homes.iter().all(|home| is_done(&home.lock())) {
        if Instant::now() >= end {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

impl LoadTest {
    /// Sends a request with the operator's key.
    async fn call_as_operator(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        self.rest.call(&self.options.key, method, path, body).await
    }

    /// Creates the homes, runs the test, and returns its results.
    async fn measure(&self) -> Result<LoadReport> {
        let LoadOptions {
            homes: count, points, rate, seconds, ref region, ..
        } = self.options;

        let create = async |index| {
            let home = json!({ "name": format!("{}{index}", self.prefix), "region": region });
            let created = self.call_as_operator(Method::POST, "/api/homes", &home).await?;
            created["token"]
                .as_str()
                .unwrap_or_default()
                .parse()
                .map_err(anyhow::Error::msg)
        };
        let tokens: Vec<_> = stream::iter(0..count)
            .map(create)
            .buffered(PARALLEL_REQUESTS_MAX)
            .try_collect()
            .await?;

        let mut homes = Vec::new();
        let mut home_tasks = JoinSet::new();
        // One point of each home is its switch, and the others are sensors.
        let sensors = points - 1;
        for token in tokens {
            let home = Arc::new(Mutex::new(SimulatedHome::new(random_hex()?, sensors)));
            home_tasks.spawn(home::run(Arc::clone(&home), token));
            homes.push(home);
            // The pause staggers the homes, so that they do not all report at the same moment.
            sleep(Duration::from_secs(1) / count.max(50)).await;
        }

        if !wait_for_all(&homes, |home| home.is_joined).await {
            let reason = homes
                .iter()
                .find_map(|home| home.lock().errors.pop())
                .unwrap_or_default();
            bail!("the homes cannot join: {reason}. Check the provider's --uplink");
        }

        info!("{count} homes have joined: running for {seconds} s");
        let start = Instant::now();
        let rate = (rate > 0).then(|| f64::from(rate) / f64::from(count));
        // Setting `running` makes a home produce readings. Without a rate, it fills every batch completely.
        homes.iter().for_each(|home| home.lock().running = Some((start, rate)));
        let mut report = LoadReport {
            homes: homes.len(),
            points,
            seconds: seconds as f64,
            ..LoadReport::default()
        };
        let end = start + Duration::from_secs(seconds);
        let (stored, ()) = tokio::join!(stop_at(&homes, end), self.send_commands(&homes, end, &mut report));
        report.stored_per_second = stored as f64 / report.seconds;

        info!("waiting for the last readings");
        wait_for_all(&homes, |home| home.stored == home.produced).await;
        for mut home in homes.iter().map(|home| home.lock()) {
            report.readings += home.produced;
            report.unstored += home.produced - home.stored;
            home.errors.drain(..).for_each(|error| report.count_error(error));
        }

        self.verify_history(&homes, &mut report).await?;
        Ok(report)
    }

    /// Sends commands to the homes in turn, on a schedule that slow responses do not delay, and records their
    /// latencies.
    async fn send_commands(&self, homes: &SharedHomes, end: Instant, report: &mut LoadReport) {
        let start = Instant::now();
        let command = json!({ "device": SWITCH_IDS.0, "point": SWITCH_IDS.1, "value": true });
        let interval = Duration::from_secs(1).checked_div(self.options.commands);
        let times = (0..)
            .map_while(|index| Some(start + interval? * index))
            .take_while(|time| *time < end);

        let send = async |(index, (time, home)): (usize, (Instant, &Arc<Mutex<SimulatedHome>>))| {
            sleep_until(time).await;
            let id = format!("c{index}");
            let key = home.lock().key.clone();
            self.rest
                .call(&key, Method::PUT, &format!("/api/commands/{id}"), &command)
                .await
                .map(|_| (id, time, Arc::clone(home)))
        };
        let sent: Vec<_> = stream::iter(times.zip(homes.iter().cycle()).enumerate())
            .map(send)
            .buffer_unordered(500)
            .collect()
            .await;

        let mut latencies = Vec::new();
        for result in sent {
            let (id, time, home) = match result {
                Ok(accepted) => accepted,
                Err(error) => {
                    report.count_error(format!("{error:#}"));
                    continue;
                }
            };
            let arrival = || home.lock().arrivals.get(&id).copied();
            while arrival().is_none() && time.elapsed() < Duration::from_secs(10) {
                sleep(POLL_INTERVAL).await;
            }
            report.commands += 1;
            latencies.extend(arrival().map(|arrival| (arrival - time).as_secs_f64() * 1000.0));
        }
        report.set_latencies(latencies);
    }

    /// Compares the history of some sensors with their acknowledged readings.
    async fn verify_history(&self, homes: &SharedHomes, report: &mut LoadReport) -> Result<()> {
        let sensors = self.options.points - 1;
        // Each round takes one sensor from every home.
        let all_sensors =
            (0..sensors).flat_map(|round| homes.iter().zip(round..).map(move |(home, n)| (home, n % sensors)));
        for (home, index) in all_sensors.take(self.options.verify) {
            let key = home.lock().key.clone();
            let stored = home.lock().stored;

            let (device, point) = sensor_ids(index);
            let mut from = json!(0);
            let mut found = HashSet::new();
            while !from.is_null() {
                let path = format!("/api/history?device={device}&point={point}&from={from}");
                let page = self.rest.call(&key, Method::GET, &path, &Value::Null).await?;
                found.extend(
                    page["readings"]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(|reading| reading[1].as_i64()),
                );
                from = page["next"].clone();
            }

            // The reading with the number `n` belongs to the sensor `n % sensors`, and has the value `n`.
            for n in (index..=stored).step_by(sensors as usize).filter(|&n| n > 0) {
                report.verified += 1;
                report.missing += usize::from(!found.contains(&n));
            }
        }
        Ok(())
    }

    /// Deletes the homes of this run.
    async fn delete_homes(&self) -> Result<()> {
        let homes = self.call_as_operator(Method::GET, "/api/homes", &Value::Null).await?;
        let names = homes
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|home| home["name"].as_str());
        let delete = async |name| {
            self.call_as_operator(Method::DELETE, &format!("/api/homes/{name}"), &Value::Null)
                .await
                .map(drop)
        };
        let ours = stream::iter(names.filter(|name| name.starts_with(&self.prefix)));
        ours.map(delete)
            .buffer_unordered(PARALLEL_REQUESTS_MAX)
            .try_collect()
            .await
    }
}

/// Stops the production of readings at the time `end`. Returns how many readings the provider had acknowledged by then.
async fn stop_at(homes: &SharedHomes, end: Instant) -> i64 {
    sleep_until(end).await;

    let stop = |home: &Arc<Mutex<SimulatedHome>>| {
        let mut home = home.lock();
        home.update_produced();
        home.running = None;
        home.stored
    };
    homes.iter().map(stop).sum()
}
