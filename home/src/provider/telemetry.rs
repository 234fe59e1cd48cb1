//! Telemetry, the provider's role that answers queries about the history of homes.

use std::ops::Range;
use std::sync::Arc;

use axum::Router;
use hearsay_home_core::model::energy::overview::{EnergyOverview, OverviewCount};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::rule::PointDescriptions as _;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::summary::Sample;
use hearsay_home_core::model::summary::consumption::{Consumption, ConsumptionQuery};
use hearsay_home_core::model::view::DeviceView;

use super::context::{Caller, ProviderContext};
use super::series::{SeriesName, SeriesReader};
use crate::api::access::HistoryAccess;
use crate::api::routes;
use crate::clock;
use crate::problem::Problem;

pub(super) fn router(context: Arc<ProviderContext>) -> Router {
    routes::history::<Caller, _>().with_state(context)
}

impl Caller {
    /// Runs a member's query when it is the turn of the caller's home.
    async fn in_turn<T>(&self, query: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
        let Self { context, home, key, .. } = self;
        key.require(Role::Member)?;

        let scheduler = &context.shard(&home.region)?.scheduler;
        scheduler.run_query(&home.name, &context.active_homes, query).await
    }

    fn reader<'a>(&'a self, name: &'a SeriesName) -> Result<SeriesReader<'a>, Problem> {
        let Self { context, home, .. } = self;
        let store = &*context.shard(&home.region)?.store;
        Ok(SeriesReader { store, home: &home.id, name })
    }

    /// Fails if a point has neither any history nor a description.
    async fn require_known(&self, reader: SeriesReader<'_>) -> Result<(), Problem> {
        if !reader.exists().await? {
            let Self { context, home, .. } = self;
            let (_, catalog) = context.database.catalog(&home.name).await?;
            catalog.description(&reader.name.0, &reader.name.1)?;
        }
        Ok(())
    }

    async fn read_history(&self, query: HistoryQuery) -> Result<History, Problem> {
        let period = query.period(clock::now().wall + 1)?;
        let energy = &self.settings.energy;
        let discarded = energy.discarded_runs(&query.device, &query.point);

        let name = (query.device, query.point);
        let reader = self.reader(&name)?;
        let history = reader.history(period, discarded).await?;
        if history.is_empty() {
            self.require_known(reader).await?;
        }
        Ok(history)
    }

    async fn read_consumption(&self, query: ConsumptionQuery) -> Result<Consumption, Problem> {
        let Self { context, home, settings, .. } = self;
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

impl HistoryAccess for Caller {
    async fn history(&self, query: HistoryQuery) -> Result<History, Problem> {
        self.in_turn(self.read_history(query)).await
    }

    async fn consumption(&self, query: ConsumptionQuery) -> Result<Consumption, Problem> {
        self.in_turn(self.read_consumption(query)).await
    }

    async fn all_devices(&self) -> Result<Vec<DeviceView>, Problem> {
        let Self { context, home, settings, key, .. } = self;
        key.require(Role::Member)?;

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
