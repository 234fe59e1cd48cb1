//! The REST routes for a home's energy: the overview of the house, the choice of meters, and their corrections.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::routing::{get, put};
use hearsay_home_core::model::energy::corrections::CorrectionRequest;
use hearsay_home_core::model::energy::overview::OverviewCount;
use hearsay_home_core::model::energy::plan::{CorrectionError, CorrectionPlan};
use hearsay_home_core::model::energy::roles::{EnergySetup, find_point};
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::summary::periods::PeriodQuery;
use hearsay_web::{Body, Parameters, Segment};

use super::access::{HistoryAccess, HomeAccess};
use super::automation::require_owner_body;
use super::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};
use crate::clock;
use crate::problem::Problem;

/// Returns the routes that need only the settings.
pub(super) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let get_setup =
        async |caller: A| json_response(caller.read_settings(Role::Member, |settings| settings.energy.setup.clone()));
    Router::new().route("/api/energy/setup", get(get_setup).put(put_setup::<A>))
}

/// Returns the routes that need the history.
pub(super) fn history_routes<H: HistoryAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let list_corrections = async |caller: H| {
        json_response(caller.read_settings(Role::Member, |settings| settings.energy.list_corrections()))
    };

    Router::new()
        .route("/api/energy", get(get_overview::<H>))
        .route("/api/energy/corrections", get(list_corrections))
        .route(
            "/api/energy/corrections/{name}",
            put(put_correction::<H>).delete(delete_correction::<H>),
        )
}

async fn put_setup<A: HomeAccess>(caller: A, body: DeferredExtraction<Body<EnergySetup>>) -> RestResult {
    let setup = require_owner_body(&caller, body)?;
    let saved = caller.edit_settings(move |settings, points| settings.set_energy_setup(setup.clone(), points));
    json_response(saved.await)
}

async fn get_overview<H: HistoryAccess>(caller: H, query: DeferredExtraction<Parameters<PeriodQuery>>) -> RestResult {
    let devices = caller.all_devices().await?;
    let query = query?.0;

    let count = caller.read_settings(Role::Member, |settings| {
        OverviewCount::new(&query, settings, &devices, clock::now().wall)
    })??;
    json_response(caller.count_house(count).await)
}

async fn put_correction<H: HistoryAccess>(
    caller: H,
    Segment(name): Segment,
    body: DeferredExtraction<Body<CorrectionRequest>>,
) -> RestResult {
    let request = require_owner_body(&caller, body)?;
    let devices = caller.all_devices().await?;
    let point = find_point(&devices, &request.device, &request.point);

    let plan = caller.read_settings(Role::Owner, |settings| {
        settings.energy.plan_put(&name, &request, point, clock::now().wall)
    })??;
    if point.is_none() {
        // A meter that has been removed can still be corrected. This fails for one that has never existed.
        caller.meter_readings(&request.device, &request.point, 0..0).await?;
    }

    let is_new = plan.has_changes();
    let plan = carry_out(&caller, plan).await?;
    Ok(put_response((plan.correction(&name), is_new)))
}

async fn delete_correction<H: HistoryAccess>(caller: H, Segment(name): Segment) -> RestResult {
    let plan = caller.read_settings(Role::Owner, |settings| {
        settings.energy.plan_removal(&name, clock::now().wall)
    })??;
    carry_out(&caller, plan).await.map(drop).map(no_content_response)
}

/// Gives a plan the readings that it needs, and commits it. Returns the completed plan.
async fn carry_out(caller: &impl HistoryAccess, mut plan: CorrectionPlan) -> Result<CorrectionPlan, Problem> {
    while let Some(times) = plan.wanted_times() {
        let readings = caller.meter_readings(&plan.device, &plan.point, times).await?;
        plan.handle_readings(&readings)?;
    }

    if plan.has_changes() {
        let change = plan.clone();
        caller
            .clone()
            .edit_settings(move |settings, _| Ok(settings.energy.apply(&change)))
            .await??;
    }
    Ok(plan)
}

impl From<CorrectionError> for Problem {
    fn from(error: CorrectionError) -> Self {
        match error {
            CorrectionError::Invalid(error) => error.into(),
            CorrectionError::NoCorrection => Self::new(404, "no such correction", error),
            CorrectionError::NameTaken => Self::new(409, "name taken", error).with_field("name"),
            CorrectionError::AlreadyDiscarded(_) => Self::new(409, "already discarded", error).with_field("discard"),
            CorrectionError::LatestReading => Self::new(409, "latest reading", error).with_field("discard"),
            CorrectionError::CountedOn => Self::new(409, "counted on", error).with_field("discard"),
            CorrectionError::OpenJump => Self::new(409, "open jump", error).with_field("amount"),
            CorrectionError::StillAway => Self::new(409, "still away", error).with_field("discard"),
            CorrectionError::ChangedMeanwhile => Self::new(409, "changed meanwhile", error),
        }
    }
}
