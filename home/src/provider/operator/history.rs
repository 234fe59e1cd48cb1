//! The REST routes with which the operator of the provider manages the history of a home. They export it, request it
//! again from the home's module, move it to another region, and delete the history of one device.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use hearsay_home_core::model::{check_text, invalid};
use hearsay_web::{Body, Parameters, Segment};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::{Operator, export};
use crate::api::web::{RestResult, no_content_response};
use crate::problem::Problem;
use crate::provider::bus::Subject;
use crate::provider::database::Home;
use crate::provider::database::notes::{DamagedSummaries, HistorySize, Move, clear_note, put_note};
use crate::provider::sql::VacuumPolicy;
use crate::provider::{deletion, moving};
use crate::uplink::DownMessage;

/// How long a request waits for its move to finish before it responds with the progress so far.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The query parameters of a request to delete the history of one device.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct EraseDeviceQuery {
    /// The id of the device.
    #[cfg_attr(test, schemars(length(min = 1)))]
    device: String,
    /// The former stores that are gone and that deletions should stop waiting for, separated by commas.
    retire: Option<String>,
}

/// The query parameters of an export.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// If true, the export goes ahead even if a former store of the home's region may hold part of the history.
    #[serde(default)]
    partial: bool,
}

/// The progress of a move that is under way.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MoveProgress {
    /// The number of readings that have been copied so far.
    readings: i64,
    region: String,
}

pub(super) fn router() -> Router<Operator> {
    // All exports share this lock, and so take turns at their queries.
    let query_lock = Arc::default();
    let export = move |operator: Operator, Segment(name): Segment, Parameters(query): Parameters<ExportQuery>| async move {
        let home = operator.undeleted_home(&name).await?;
        if !query.partial {
            deletion::require_undivided_history(&operator.context, &home).await?;
        }
        export::start(operator.context, home, query_lock).await
    };

    Router::new()
        .route("/api/homes/{name}/export", get(export))
        .route("/api/homes/{name}/resync", post(resync))
        .route("/api/homes/{name}/move", post(move_home))
        .route("/api/homes/{name}/history", delete(erase_device_history))
}

impl Operator {
    /// Looks up a home, and fails if it is being deleted. An empty password hash marks such a home.
    async fn undeleted_home(&self, name: &str) -> Result<Home, Problem> {
        let home = self.home(name).await?;
        if home.password_hash.is_empty() {
            let detail = "the home is being deleted: repeat its deletion";
            return Err(Problem::new(409, "being deleted", detail));
        }
        Ok(home)
    }

    /// Looks up a home, and fails if it is being deleted or moved.
    async fn idle_home(&self, name: &str) -> Result<Home, Problem> {
        let home = self.undeleted_home(name).await?;
        match self.context.database.note::<Move>(&home).await? {
            Some(current) => Err(current.conflict()),
            None => Ok(home),
        }
    }
}

/// Asks the home's module to send all its readings, descriptions and values again.
async fn resync(operator: Operator, Segment(name): Segment) -> RestResult {
    let home = operator.idle_home(&name).await?;
    let context = &operator.context;
    // Rewinding the cursor makes the module send all readings again. Resetting the catalogue's marker does the same for
    // descriptions and values.
    context.shard(&home.region)?.keeper.rewind_cursor(&home).await?;
    context.database.commit(vec![clear_note::<HistorySize>(&home)]).await?;
    context.database.reset_catalog_marker(&home).await?;

    context.bus.publish(Subject::Down, &name, &DownMessage::resend()).await;
    info!("asked the module of the home {name} for all that it has");
    Ok(no_content_response(()))
}

/// Starts a move and waits for its end. If the move takes longer than `MOVE_WAIT_MAX`, the response is 202, or 503 if
/// its last step has failed.
async fn move_home(operator: Operator, Segment(name): Segment, Body(request): Body<moving::MoveRequest>) -> RestResult {
    let home = operator.undeleted_home(&name).await?;
    let context = &operator.context;
    let deadline = Instant::now() + MOVE_WAIT_MAX;
    operator.check_region(&request.region)?;
    if request.without_history && request.overwrite {
        return Err(invalid("overwrite", "nothing is copied with without_history: omit one of them").into());
    }

    Box::pin(moving::start(context, &home, &request)).await?;
    operator.move_started.notify_one();
    if request.without_history {
        // This prompts the module to refill the new store.
        context.bus.publish(Subject::Down, &name, &DownMessage::resend()).await;
    }

    while let Some(current) = context.database.note::<Move>(&home).await?
        && current.to == request.region
    {
        if Instant::now() >= deadline {
            if let Some(error) = current.error {
                let detail = format!("the move waits, and goes on later: {error}");
                return Err(Problem::new(503, "part unavailable", detail));
            }

            let progress = MoveProgress {
                readings: current.position.readings,
                region: current.to,
            };
            return Ok((StatusCode::ACCEPTED, Json(progress)).into_response());
        }
        sleep(Duration::from_millis(100)).await;
    }

    if operator.undeleted_home(&name).await?.region != request.region {
        return Err(Problem::new(409, "cancelled", "another request has cancelled the move"));
    }
    Ok(no_content_response(()))
}

/// Deletes the readings and summaries of one device from every store that may have history of the home.
async fn erase_device_history(
    operator: Operator,
    Segment(name): Segment,
    Parameters(query): Parameters<EraseDeviceQuery>,
) -> RestResult {
    let home = operator.idle_home(&name).await?;
    let context = &operator.context;
    let device = &query.device;
    if device.is_empty() {
        return Err(invalid("device", "name the id of a device").into());
    }
    check_text("device", device)?;

    if let Some(places) = &query.retire {
        deletion::retire_places(context, places).await?;
    }

    let mut keepers = Vec::new();
    for region in deletion::regions_with_history(context, &home).await? {
        let (region_keepers, reachability) = deletion::reachable_stores(context, &region).await?;
        // `reachability` is an error if a former store of the region is out of reach.
        reachability?;
        keepers.extend(region_keepers);
    }

    let mut is_found = false;
    for keeper in keepers {
        is_found |= keeper
            .store
            .series_names(&home.id)
            .await?
            .iter()
            .any(|(id, _)| id == device);
        // The first call deletes most of the history without the home's lock, for which incoming batches would have to
        // wait. The second call deletes the rest under the lock.
        keeper.store.erase_device(&home.id, device).await?;
        keeper
            .change_history(&home, keeper.store.erase_device(&home.id, device))
            .await?;
    }

    // Damaged summaries that were set aside in the database are history of the device too.
    let DamagedSummaries(mut damaged) = context.database.note(&home).await?.unwrap_or_default();
    damaged.retain(|((id, _), ..)| id != device);
    context
        .database
        .commit(vec![
            put_note(&home, &DamagedSummaries(damaged)),
            clear_note::<HistorySize>(&home),
        ])
        .await?;
    // Scrubbing removes the remains of deleted rows from SQLite's files.
    let sql = &context.database.0;
    sql.scrub(VacuumPolicy::IfSmall).await?;

    if !is_found {
        let detail = format!("the home has no history of a device {device:?}: its export has the ids");
        return Err(Problem::new(404, "no such device", detail).with_field("device"));
    }

    info!("deleted the history of the device {device:?} of the home {name}");
    Ok(no_content_response(()))
}
