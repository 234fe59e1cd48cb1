//! The REST routes of the provider's telemetry role, which answer users' queries about the history of points (the
//! values of devices): their readings, charts and consumption, and the energy of a house. The corrections of meters are
//! made here too, because they need readings.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::routing::get;
use hearsay_home_core::model::energy::overview::{EnergyOverview, OverviewCount};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::rule::PointDescriptions as _;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::summary::Sample;
use hearsay_home_core::model::summary::consumption::{Consumption, ConsumptionQuery};
use hearsay_home_core::model::view::DeviceView;
use hearsay_web::Parameters;

use super::context::{Caller, ProviderContext};
use super::series::{SeriesName, SeriesReader};
use super::shares::QueryScheduler;
use crate::api::automation::HomeAccess;
use crate::api::energy::{self, MeterHistory};
use crate::api::web::{DeferredExtraction, json_response};
use crate::clock;
use crate::problem::Problem;

#[derive(Clone)]
struct TelemetryState {
    context: Arc<ProviderContext>,
    /// The scheduler of queries for each region (a named history store), by the region's name. A scheduler lets the
    /// homes take turns.
    schedulers: Arc<BTreeMap<String, QueryScheduler>>,
}

/// The holder of a key that may read history.
struct HistoryCaller {
    caller: Caller,
    schedulers: Arc<BTreeMap<String, QueryScheduler>>,
}

pub(super) fn router(context: Arc<ProviderContext>) -> Router {
    let regions = context.shards.keys();
    let schedulers = Arc::new(
        regions
            .map(|region| (region.clone(), QueryScheduler::default()))
            .collect(),
    );

    // A `DeferredExtraction` holds any error from parsing the request, so that the caller's rights are checked first.
    let history = async |caller: HistoryCaller, query: DeferredExtraction<Parameters<HistoryQuery>>| {
        json_response(caller.in_turn(caller.history(query?.0)).await)
    };
    let consumption = async |caller: HistoryCaller, query: DeferredExtraction<Parameters<ConsumptionQuery>>| {
        json_response(caller.in_turn(caller.consumption(query?.0)).await)
    };

    Router::new()
        .route("/api/history", get(history))
        .route("/api/consumption", get(consumption))
        .merge(energy::history_routes::<HistoryCaller, _>())
        .with_state(TelemetryState { context, schedulers })
}

impl FromRequestParts<TelemetryState> for HistoryCaller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &TelemetryState) -> Result<Self, Problem> {
        let caller = Caller::from_request_parts(parts, &state.context).await?;
        caller.key.require(Role::Member)?;
        Ok(Self { caller, schedulers: Arc::clone(&state.schedulers) })
    }
}

impl HistoryCaller {
    /// Runs a query when it is the turn of the caller's home.
    async fn in_turn<T>(&self, query: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
        let Caller { context, home, .. } = &self.caller;
        // This fails if the process does not know the region.
        context.shard(&home.region)?;

        let scheduler = &self.schedulers[&home.region];
        scheduler.run_query(&home.name, &context.active_homes, query).await
    }

    fn reader<'a>(&'a self, name: &'a SeriesName) -> Result<SeriesReader<'a>, Problem> {
        let Caller { context, home, .. } = &self.caller;
        let store = &*context.shard(&home.region)?.store;
        Ok(SeriesReader { store, home: &home.id, name })
    }

    /// Fails if a point has neither any history nor a description.
    async fn require_known(&self, reader: SeriesReader<'_>) -> Result<(), Problem> {
        if !reader.exists().await? {
            let Caller { context, home, .. } = &self.caller;
            let (_, catalog) = context.database.catalog(&home.name).await?;
            catalog.description(&reader.name.0, &reader.name.1)?;
        }
        Ok(())
    }

    async fn history(&self, query: HistoryQuery) -> Result<History, Problem> {
        let period = query.period(clock::now().wall + 1)?;
        let energy = &self.caller.settings.energy;
        let discarded = energy.discarded_runs(&query.device, &query.point);

        let name = (query.device, query.point);
        let reader = self.reader(&name)?;
        let history = reader.history(period, discarded).await?;
        if history.is_empty() {
            self.require_known(reader).await?;
        }
        Ok(history)
    }

    async fn consumption(&self, query: ConsumptionQuery) -> Result<Consumption, Problem> {
        let Caller { context, home, settings, .. } = &self.caller;
        let (_, catalog) = context.database.catalog(&home.name).await?;
        let name = (query.device.clone(), query.point.clone());
        let description = catalog.description(&name.0, &name.1);
        let query = query.prepare(description.clone().ok(), settings, clock::now().wall)?;

        // A point that is no longer described can still be queried if it has history.
        let reader = self.reader(&name)?;
        if let Err(unknown) = description
            && !reader.exists().await?
        {
            return Err(unknown.into());
        }

        let mut summaries = Vec::new();
        for meter in query.meters() {
            let name = (meter.device.clone(), meter.point.clone());
            summaries.push(self.reader(&name)?.current_summaries(meter.days.clone()).await?);
        }
        Ok(query.answer(&summaries))
    }
}

impl MeterHistory for HistoryCaller {
    fn home(&self) -> &impl HomeAccess {
        &self.caller
    }

    async fn all_devices(&self) -> Result<Vec<DeviceView>, Problem> {
        let Caller { context, home, settings, key, .. } = &self.caller;
        let (_, catalog) = context.database.catalog(&home.name).await?;
        Ok(catalog.devices(&[], settings, key, clock::now().wall))
    }

    async fn count_house(&self, mut count: OverviewCount) -> Result<EnergyOverview, Problem> {
        let query = async {
            for index in 0..count.meters().len() {
                let meter = &count.meters()[index];
                let name = (meter.device.clone(), meter.point.clone());
                let summaries = self.reader(&name)?.current_summaries(meter.days.clone()).await?;
                count.add_summaries(&summaries);
            }
            Ok(count.finish())
        };
        self.in_turn(query).await
    }

    async fn meter_readings(
        &self,
        device: &str,
        point: &str,
        times: Range<i64>,
    ) -> Result<Vec<(i64, Sample)>, Problem> {
        let name = (device.to_owned(), point.to_owned());
        let query = async {
            let reader = self.reader(&name)?;
            let readings = reader.meter_readings(times).await?;
            if readings.is_empty() {
                self.require_known(reader).await?;
            }
            Ok(readings)
        };
        self.in_turn(query).await
    }
}
