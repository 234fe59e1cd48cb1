//! The command-line client, with the commands `devices`, `set` and `history`.
//!
//! It uses gRPC, over up to two paths to the same home: a direct address, and a reserve address that is tried when the
//! direct one is slow or unreachable.

pub(crate) mod output;
mod path;
pub(crate) mod rest;

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hearsay_home_core::model::command::LIFETIME_MAX;
use hearsay_home_core::model::point::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::api::proto::{self, Command, DeviceList, Range};
use crate::folder;
use output::ResultPrinter;
pub(crate) use output::printable;
pub(crate) use path::parse_url;
use path::{CallFailure, GrpcPath};

/// The time without a response on the direct path after which the reserve path is tried as well.
const RESERVE_DELAY: Duration = Duration::from_secs(1);

/// The time for which the client still waits for a command's result after the command's deadline.
const RESULT_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Options of all client commands.
#[derive(clap::Args)]
pub(crate) struct ClientOptions {
    /// Key of the home; the variable keeps it out of the process list
    #[arg(long, env = "HEARSAY_HOME_KEY", hide_env_values = true)]
    key: String,
    /// gRPC address of the module or the provider, such as https://127.0.0.1:7491
    #[arg(long, env = "HEARSAY_HOME_DIRECT", value_name = "URL", value_parser = path::parse_url)]
    direct: tonic::transport::Uri,
    /// Second address of the same home, such as its provider; tried after 1 s
    ///
    /// A command goes there with the same id, so it is carried out only once.
    #[arg(long, env = "HEARSAY_HOME_RESERVE", value_name = "URL", value_parser = path::parse_url)]
    reserve: Option<tonic::transport::Uri>,
    /// Certificates to trust besides the system's, such as a server's certificate.pem; can be repeated
    #[arg(long, env = "HEARSAY_HOME_TRUST", value_name = "PEM")]
    trust: Vec<PathBuf>,
    /// Print JSON, in the form of the REST API
    ///
    /// `devices` prints `now`, `connected` and `devices`. `set` prints the command's `id`, `device`, `point`, `value`,
    /// `expires_at`, `state`, `by` and any `reason`. `history` prints `readings` as `[time, value]`, or with --step
    /// `buckets` as `[time, min, mean, max]`.
    #[arg(long, env = "HEARSAY_HOME_JSON", value_parser = crate::flags::bool_parser())]
    json: bool,
}

/// Arguments of `set`.
#[derive(clap::Args)]
#[group(skip)]
pub(crate) struct SetArguments {
    /// Id of the device
    device: String,
    /// Id of the point
    point: String,
    /// true, false, on, off, a number or a text, as the point's type demands
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Id of the command; repeating it never switches twice [default: random]
    #[arg(long)]
    id: Option<String>,
    /// Time after which the command must not be published; at most 60s
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_lifetime)]
    expires_in: i64,
}

/// Arguments of `history`.
#[derive(clap::Args)]
#[group(skip)]
pub(crate) struct HistoryArguments {
    /// Id of the device
    device: String,
    /// Id of the point
    point: String,
    /// Length of the period, which ends now
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = crate::flags::parse_period)]
    since: i64,
    /// Print minimum, mean and maximum for periods of this length
    #[arg(long, value_name = "TIME", value_parser = crate::flags::parse_period)]
    step: Option<i64>,
}

/// Parses the value of `--expires-in` into milliseconds.
fn parse_lifetime(text: &str) -> Result<i64> {
    let milliseconds = crate::flags::parse_period(text)?;
    if milliseconds > LIFETIME_MAX {
        bail!("use at most 60s");
    }
    Ok(milliseconds)
}

/// A client of one home, with its direct path and an optional reserve path.
pub(crate) struct Client {
    direct: GrpcPath,
    reserve: Option<GrpcPath>,
    output: ResultPrinter,
}

impl Client {
    pub(crate) fn new(options: &ClientOptions) -> Result<Self> {
        let path = |url| GrpcPath::new(url, &options.key, &options.trust);
        let direct = path(&options.direct)?;
        let reserve = options.reserve.as_ref().map(path).transpose()?;
        Ok(Self {
            direct,
            reserve,
            output: ResultPrinter::new(options.json),
        })
    }

    /// Makes a call on the direct path, and also on the reserve path if the direct one is slow or unreachable.
    ///
    /// Once both paths are in use, the first success is returned, and the call fails only if both fail.
    async fn hedged_call<T>(&self, call: impl AsyncFn(&GrpcPath) -> Result<T, CallFailure>) -> Result<T, CallFailure> {
        let mut direct = std::pin::pin!(call(&self.direct));
        let Some(reserve) = &self.reserve else {
            return direct.await;
        };
        let mut reserve = std::pin::pin!(call(reserve));

        let first = tokio::select! {
            result = &mut direct => Some(result),
            () = sleep(RESERVE_DELAY) => None,
        };

        let (first, other) = match first {
            Some(Err(failure @ CallFailure::Unreachable(_))) => (Err(failure), reserve),
            Some(result) => return result,
            None => tokio::select! {
                result = &mut direct => (result, reserve),
                result = &mut reserve => (result, direct),
            },
        };

        match first {
            Ok(response) => Ok(response),
            Err(first) => other.await.map_err(|second| first.combine(second)),
        }
    }

    /// Prints all devices with their current values.
    pub(crate) async fn devices(&self) -> Result<()> {
        self.output.print_devices(self.hedged_call(GrpcPath::devices).await?)
    }

    /// Sends a command, waits for its result and prints it. Fails unless the device has confirmed the command.
    pub(crate) async fn set(&self, arguments: SetArguments) -> Result<()> {
        let id = arguments.id.clone().map_or_else(folder::random_hex, Ok)?;
        let deadline = Instant::now() + Duration::from_millis(arguments.expires_in as u64);
        let submitted = Cell::new(false);
        let confirm_within = Cell::new(0);

        let submit = async |path: &GrpcPath| {
            let list = path.devices().await?;
            // The deadline is given on the module's clock. `list.now` was read before this moment, so a delay can only
            // shorten the command's lifetime.
            let remaining = deadline.saturating_duration_since(Instant::now()).as_millis() as i64;
            let command = Command {
                id: id.clone(),
                device: arguments.device.clone(),
                point: arguments.point.clone(),
                value: Some(parse_value(&list, &arguments).into()),
                expires_at: Some(list.now + remaining),
                ..Command::default()
            };

            let device = list.devices.iter().find(|device| device.id == arguments.device);
            confirm_within.set(device.and_then(|device| device.confirm_within).unwrap_or(0));
            submitted.set(true);
            path.set(command).await
        };

        let mut call = std::pin::pin!(self.hedged_call(submit));
        let mut result = timeout(deadline + RESULT_GRACE_PERIOD - Instant::now(), &mut call).await;
        // A device that is configured as slow gets its extra time to confirm.
        if result.is_err() {
            result = timeout(Duration::from_millis(confirm_within.get().max(0) as u64), call).await;
        }

        let command = match result.unwrap_or_else(|_| Err(CallFailure::Unreachable("there is no response".to_owned())))
        {
            Err(CallFailure::Unreachable(reason)) if submitted.get() => {
                bail!("{reason}. The device may have acted: repeat this with --id {id} to see");
            }
            result => result?,
        };

        self.output.print_command(&command)?;
        match command.state.as_str() {
            "confirmed" => Ok(()),
            state => Err(anyhow!("the command is {state}: {}", command.reason())),
        }
    }

    /// Prints the history of a point, page by page.
    pub(crate) async fn history(
        &self,
        HistoryArguments { device, point, since, step }: HistoryArguments,
    ) -> Result<()> {
        let from = (self.hedged_call(GrpcPath::devices).await?.now - since).max(0);
        // Round down to a multiple of the step, so that buckets start at round times.
        let from = Some(step.map_or(from, |step| from - from % step));
        let mut range = Range { device, point, from, to: None, step };

        let mut printer = self.output.history_printer(step.is_some());
        loop {
            let page = self.hedged_call(async |path| path.history(range.clone()).await).await?;
            range.from = page.next;
            let is_output_open = printer.print_page(page)?;
            if !is_output_open || range.from.is_none() {
                return Ok(());
            }
        }
    }
}

/// Parses the value of `set` according to the type of its point. It never fails, because the module itself reports an
/// unknown point or a value of the wrong type.
fn parse_value(list: &DeviceList, set: &SetArguments) -> Value {
    let point = list
        .devices
        .iter()
        .find(|device| device.id == set.device)
        .and_then(|device| device.points.get(&set.point));
    let kind = point.map(|proto::Point { r#type, .. }| r#type.as_str());
    let number = set.value.parse().ok().filter(|number: &f64| number.is_finite());

    match (kind, set.value.to_lowercase().as_str(), number) {
        (Some("bool") | None, "true" | "on", _) | (Some("bool"), "1", _) => Value::Bool(true),
        (Some("bool") | None, "false" | "off", _) | (Some("bool"), "0", _) => Value::Bool(false),
        (Some("number") | None, _, Some(number)) => Value::Number(number),
        _ => Value::Text(set.value.clone()),
    }
}
