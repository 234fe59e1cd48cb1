//! Streams all data of one home as JSON Lines, for the operator of the provider. The help of `homes export` describes
//! the format.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse as _;
use futures_util::stream;
use hearsay_home_core::model::history::PAGE_ITEMS_MAX;
use hearsay_home_core::model::settings::Settings;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc};
use tracing::{info, warn};

use crate::api::web::RestResult;
use crate::clock;
use crate::problem::Problem;
use crate::provider::context::ProviderContext;
use crate::provider::database::Home;
use crate::provider::series::SeriesName;

/// The maximum number of days of hourly summaries in one line.
const DAYS_PER_LINE_MAX: usize = 31;

/// An export in progress.
struct Export {
    context: Arc<ProviderContext>,
    home: Home,
    /// A lock shared by all exports, so that they run one history query at a time and leave connections free for
    /// charts.
    query_lock: Arc<Mutex<()>>,
    /// The queue of lines for the body of the response.
    lines: mpsc::Sender<io::Result<String>>,
}

/// Starts an export in a background task, and returns the response that streams it.
pub(super) async fn start(context: Arc<ProviderContext>, home: Home, query_lock: Arc<Mutex<()>>) -> RestResult {
    let names = context.shard(&home.region)?.store.series_names(&home.id).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson".to_owned()),
        (
            header::CONTENT_DISPOSITION,
            format!("attachment; filename=\"{}.jsonl\"", home.name),
        ),
    ];

    let (lines, mut queue) = mpsc::channel(2);
    let export = Export { context, home, query_lock, lines };
    tokio::spawn(async move {
        match export.write_all(names).await {
            Ok(()) => info!("exported the home {}", export.home.name),
            Err(Problem { detail, .. }) => {
                warn!("the export of the home {} is incomplete: {detail}", export.home.name);
                // An error aborts the response, so that no client mistakes it for a complete export.
                let _ = export.lines.send(Err(io::Error::other(detail))).await;
            }
        }
    });

    let body = Body::from_stream(stream::poll_fn(move |task| queue.poll_recv(task)));
    Ok((headers, body).into_response())
}

impl Export {
    /// Sends one line to the client, and waits if the client is slow.
    async fn send_line(&self, line: Value) -> Result<(), Problem> {
        self.lines
            .send(Ok(format!("{line}\n")))
            .await
            .map_err(|_| Problem::new(503, "closed", "the client has left"))
    }

    /// Runs a query while no other export runs one.
    async fn run_exclusively<T>(&self, query: impl Future<Output = T>) -> T {
        let _turn = self.query_lock.lock().await;
        query.await
    }

    /// Writes all lines of the export. `names` are the points that have history, each as device and point.
    async fn write_all(&self, names: BTreeSet<SeriesName>) -> Result<(), Problem> {
        let database = &self.context.database;
        let Home { name, region, .. } = &self.home;
        let now = clock::now().wall;
        self.send_line(json!({ "type": "home", "version": 1, "name": name, "region": region, "at": now }))
            .await?;
        self.send_line(settings_line(&database.settings(name).await?.unwrap_or_default()))
            .await?;
        let (_, catalog) = database.catalog(name).await?;
        self.send_line(json!({ "type": "descriptions", "devices": catalog }))
            .await?;

        let mut after = String::new();
        let mut commands = 0;
        let mut readings = 0;
        let mut hours = 0;
        while let page @ [.., last] = &database.commands_after(name, &after, now).await?[..] {
            after = last.id.clone();
            commands += page.len();
            self.send_line(json!({ "type": "commands", "commands": page })).await?;
        }

        for name in &names {
            // Readings come first, so that a reading that expires meanwhile is still covered by the summaries.
            readings += self.write_readings(name).await?;
            hours += self.write_summaries(name).await?;
            self.check_home_unchanged().await?;
        }

        self.check_home_unchanged().await?;
        self.send_line(json!({ "type": "end", "commands": commands, "readings": readings, "hours": hours }))
            .await
    }

    /// Fails if the home has been moved or is being deleted, because its store may then have been emptied during the
    /// export.
    async fn check_home_unchanged(&self) -> Result<(), Problem> {
        let Home { name, id, region, .. } = &self.home;
        // An empty password hash marks a home that is being deleted.
        match self.context.database.home(name).await? {
            Some(home) if (&home.id, &home.region) == (id, region) && !home.password_hash.is_empty() => Ok(()),
            _ => Err(Problem::new(409, "changed", "the home has been moved or deleted")),
        }
    }

    /// Writes the readings of one point, a page per line, and returns their number.
    async fn write_readings(&self, name: &SeriesName) -> Result<usize, Problem> {
        let store = &self.context.shard(&self.home.region)?.store;
        let mut from = 0;
        let mut count = 0;
        loop {
            let page = self
                .run_exclusively(store.readings(&self.home.id, name, from..i64::MAX, PAGE_ITEMS_MAX))
                .await?;
            let Some((last, _)) = page.last() else { return Ok(count) };
            from = last + 1;
            count += page.len();
            let (device, point) = name;
            self.send_line(json!({ "type": "readings", "device": device, "point": point, "readings": page }))
                .await?;
        }
    }

    /// Writes the hourly summaries of one point, and returns the number of hours.
    async fn write_summaries(&self, name: &SeriesName) -> Result<usize, Problem> {
        let reader = self.context.shard(&self.home.region)?.keeper.reader(&self.home, name);
        let mut from = 0;
        let mut count = 0;
        loop {
            let summaries = self.run_exclusively(reader.summaries(from, DAYS_PER_LINE_MAX)).await?;
            let Some(last) = summaries.last_day() else {
                return Ok(count);
            };
            let hours = summaries.export();
            from = last + 1;
            count += hours.len();
            let (device, point) = name;
            self.send_line(json!({ "type": "summaries", "device": device, "point": point, "hours": hours }))
                .await?;
        }
    }
}

/// Returns the line with the home's settings. It omits the hashes of keys, and the addresses and tokens of notification
/// channels.
fn settings_line(settings: &Settings) -> Value {
    let channels = settings.channels.iter().map(|(name, channel)| {
        let mut fields = json!(channel.options());
        if let Some(repeat) = channel.repeat {
            // The stored form of "never" is not that of the API.
            fields["repeat"] = json!(repeat);
        }
        fields["kind"] = json!(if channel.ntfy.is_some() { "ntfy" } else { "webhook" });
        fields["alerts"] = json!(channel.alerts);
        (name, fields)
    });
    let heartbeat = settings.heartbeat.as_ref();
    let stored = json!(settings);

    // `labels` are the names and rooms of devices.
    json!({
        "type": "settings",
        "labels": stored["labels"],
        "devices": stored.pointer("/extended/devices").unwrap_or(&json!({})),
        "device_options": stored["level3"]["devices"],
        "rules": settings.rules,
        "guards": settings.guards,
        "scenes": settings.scenes,
        "virtual_points": settings.virtual_points,
        "energy": settings.energy,
        "place": settings.place,
        "channels": Value::from_iter(channels),
        "heartbeat": heartbeat.map(|heartbeat| json!({ "interval": heartbeat.interval })),
        "keys": Vec::from_iter(settings.keys.values()),
    })
}
