//! The operations of a module's API. Most run as a closure on the driver's thread.

use std::ops::Range;
use std::sync::Arc;

use gossip_node::reply::wait_for_reply;
use hearsay_home_core::house::House;
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::energy::counting::MeterCount;
use hearsay_home_core::model::energy::overview::{EnergyOverview, OverviewCount};
use hearsay_home_core::model::history::{History, HistoryQuery};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::ReplacedSettings;
use hearsay_home_core::model::settings::{DevicePatch, Key, ListedKey, NewKey, Role, Settings};
use hearsay_home_core::model::status::{Inquiry, OfflineNotices};
use hearsay_home_core::model::summary::Sample;
use hearsay_home_core::model::summary::consumption::{self, Consumption};
use hearsay_home_core::model::view::{DeviceList, DeviceView, STREAMS_MAX, Session, StreamUpdate};
use hearsay_service::secret;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;

use super::driver::{Driver, DriverSignals, QueuedInput, read_failure};
use super::joined::ProviderSession;
use super::streams;
use crate::api::access::{ApiProtocol, Authenticator, ChangeStream, HistoryAccess, HomeAccess, LiveAccess};
use crate::api::key_hash;
use crate::api::metrics::Metrics;
use crate::clock;
use crate::folder;
use crate::limits::LimitCounters;
use crate::problem::Problem;
use crate::store::history::HistoryReader;

/// The maximum number of history queries that run at a time. Further queries wait.
const READERS_MAX: usize = 2;

/// A handle through which the API reaches the running home.
#[derive(Clone)]
pub(crate) struct HomeHandle {
    driver: mpsc::Sender<QueuedInput>,
    pub(super) driver_signals: DriverSignals,
    pub(crate) limits: LimitCounters,
    /// One permit for each event stream that may be open.
    pub(super) stream_permits: Arc<Semaphore>,
    /// One permit for each history query that may run.
    reader_permits: Arc<Semaphore>,
}

/// The holder of a valid key.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(super) home: HomeHandle,
    pub(crate) key: Key,
    /// The hash of the key's secret, with which the key is checked again later.
    key_hash: String,
}

impl HomeHandle {
    pub(super) fn new(driver: mpsc::Sender<QueuedInput>, signals: DriverSignals, limits: LimitCounters) -> Self {
        Self {
            driver,
            driver_signals: signals,
            limits,
            stream_permits: Arc::new(Semaphore::new(STREAMS_MAX)),
            reader_permits: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }

    /// Runs `work` on the driver's thread, and returns its result.
    pub(super) async fn run_on_driver<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Driver) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let (sender, response) = oneshot::channel();
        // If the driver has stopped, waiting for the response fails below.
        let _ = self
            .driver
            .send(QueuedInput::Request(Box::new(|driver| drop(sender.send(work(driver))))))
            .await;
        self.driver_signals.request_queued.notify_one();
        wait_for_reply(&self.driver, response)
            .await
            .ok_or_else(|| Problem::new(503, "stopping", "the module is stopping: try again later"))?
    }

    /// Fails while the database cannot write. Returns whether the broker is connected.
    pub(crate) async fn health(&self) -> Result<bool, Problem> {
        self.run_on_driver(|driver| driver.require_writable().map(|()| driver.house.is_connected()))
            .await
    }

    pub(crate) async fn metrics(&self) -> Result<Metrics, Problem> {
        let streams = STREAMS_MAX - self.stream_permits.available_permits();
        self.run_on_driver(move |driver| {
            let mut metrics = Metrics::new(&driver.limits);
            let connected = driver.house.is_connected();
            metrics.add_gauge("points", "Described points", driver.house.point_count());
            metrics.add_gauge("connected", "Whether the broker is connected", connected.into());
            metrics.add_gauge("streams", "Open streams", streams);
            metrics.add_counter("messages", "MQTT messages received", driver.messages_received);
            metrics.add_counter("readings", "Readings committed", driver.readings_committed);

            if let Some(session) = &driver.provider_session {
                // The session's position is the number of the last reading that the provider has stored.
                let backlog = driver.store.count_readings_after(session.position());
                let backlog = backlog.map_err(read_failure)? as usize;
                metrics.add_gauge(
                    "uplink",
                    "Whether the provider responds",
                    session.has_responded().into(),
                );
                metrics.add_gauge("uplink_backlog", "Readings that the provider lacks", backlog);
            }
            Ok(metrics)
        })
        .await
    }
}

impl Authenticator for HomeHandle {
    type Caller = Caller;

    async fn authenticate(&self, authorization: Option<&str>) -> Result<Caller, Problem> {
        let hash = key_hash(authorization);
        let key = self
            .driver_signals
            .settings
            .borrow()
            .authenticate(&hash, clock::now().wall)?
            .clone();
        Ok(Caller { home: self.clone(), key, key_hash: hash })
    }
}

impl Caller {
    /// Fails if the key has been revoked or has expired.
    pub(super) fn recheck_key(&self) -> Result<(), Problem> {
        let settings = self.home.driver_signals.settings.borrow();
        settings.authenticate(&self.key_hash, clock::now().wall)?;
        Ok(())
    }

    /// Runs `work` on the driver's thread, if the key has at least `role` and is still valid by then.
    pub(super) async fn run_with_role<T: Send + 'static>(
        &self,
        role: Role,
        work: impl FnOnce(&mut Driver, &Key) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        self.key.require(role)?;
        let caller = self.clone();
        self.home
            .run_on_driver(move |driver| caller.recheck_key().and_then(|()| work(driver, &caller.key)))
            .await
    }

    /// Runs a history query. `prepare` validates it on the driver's thread, and finds the database ids of its points.
    /// The function that it returns then reads the database on a blocking thread.
    async fn query_history<T: Send + 'static, Q: FnOnce(&HistoryReader) -> rusqlite::Result<T> + Send + 'static>(
        &self,
        prepare: impl FnOnce(&House) -> Result<Q, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let (reader, query) = self
            .run_with_role(Role::Member, move |driver, _| {
                let query = prepare(&driver.house)?;
                // Commit first, because a caller who has seen a value expects its reading in the history. A failure is
                // ignored, since older readings can still be read.
                let _ = driver.require_writable().and_then(|()| driver.commit());
                Ok((driver.store.history_reader(), query))
            })
            .await?;

        let permit = Arc::clone(&self.home.reader_permits).acquire_owned().await;
        // The permit moves into the closure, so that it is held until the query ends even if the caller leaves.
        let read = spawn_blocking(move || {
            let _permit = permit;
            query(&reader)
        });
        read.await.map_err(read_failure)?.map_err(read_failure)
    }

    /// Returns the entries that this module has lost when the provider's settings replaced its own.
    pub(crate) async fn replaced_settings(&self) -> Result<Vec<ReplacedSettings>, Problem> {
        self.run_with_role(Role::Owner, |driver, _| {
            driver.store.load_replaced().map_err(read_failure)
        })
        .await
    }

    /// Puts replaced entries back into the settings.
    pub(crate) async fn recover_settings(&self, replaced: ReplacedSettings) -> Result<(), Problem> {
        self.run_with_role(Role::Owner, |driver, _| {
            driver.edit_settings(|settings, _| settings.recover(replaced, clock::now().wall))
        })
        .await
    }

    pub(crate) async fn keys(&self) -> Result<Vec<ListedKey>, Problem> {
        self.run_with_role(Role::Owner, |driver, _| Ok(driver.house.settings().list_keys()))
            .await
    }

    pub(crate) async fn add_key(&self, rights: Key) -> Result<NewKey, Problem> {
        self.run_with_role(Role::Owner, move |driver, _| {
            let key = folder::random_hex()?;
            driver
                .edit_settings(|settings, _| settings.add_key(secret::hash(&key), rights.clone(), clock::now().wall))?;
            Ok(NewKey { key, rights })
        })
        .await
    }
}

impl HomeAccess for Caller {
    fn key(&self) -> &Key {
        &self.key
    }

    fn read_settings<T>(&self, role: Role, read: impl FnOnce(&Settings) -> T) -> Result<T, Problem> {
        self.key.require(role)?;
        Ok(read(&self.home.driver_signals.settings.borrow()))
    }

    async fn edit_settings<T: Send + 'static>(
        self,
        change: impl Fn(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error> + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        self.run_with_role(Role::Owner, |driver, _| driver.edit_settings(change))
            .await
    }

    async fn relabel_device(self, id: String, change: DevicePatch) -> Result<DeviceView, Problem> {
        self.run_with_role(Role::Owner, move |driver, key| {
            // This fails if the device does not exist.
            driver.house.device(&id, key, clock::now())?;
            driver.edit_settings(|settings, points| settings.patch_device(&id, change, points))?;
            Ok(driver.house.device(&id, key, clock::now())?)
        })
        .await
    }

    async fn delete_device(self, id: String) -> Result<(), Problem> {
        self.run_with_role(Role::Owner, move |driver, key| {
            let device = driver.house.device(&id, key, clock::now())?;
            driver.prove_writable()?;
            driver.house.forget_device(&id, clock::now())?;
            driver.commit()?;

            // A module with a provider cannot edit its settings, so the device's name and room stay.
            if driver.provider_session.is_some() {
                return Ok(());
            }
            driver.edit_settings(|settings, _| {
                settings.energy.keep_consumers_of(&device);
                settings.forget_device(&id);
                Ok(())
            })
        })
        .await
    }
}

impl LiveAccess for Caller {
    async fn session(&self) -> Result<Session, Problem> {
        self.run_with_role(Role::Guest, |driver, key| {
            let connected = driver.house.is_connected();
            let writable = driver.require_writable().is_ok();
            Ok(Session {
                name: key.name.clone(),
                role: key.role,
                now: clock::now().wall,
                connected,
                writable,
                server: "module",
                uplink: driver.provider_session.as_ref().map(ProviderSession::has_responded),
                level: model::settings::SETTINGS_LEVEL,
                older_provider: driver
                    .provider_session
                    .as_ref()
                    .is_some_and(|it| it.local_edits.is_provider_older()),
                suspended: driver
                    .provider_session
                    .as_ref()
                    .is_some_and(ProviderSession::is_suspended),
            })
        })
        .await
    }

    async fn devices(&self) -> Result<DeviceList, Problem> {
        self.run_with_role(Role::Guest, |driver, key| {
            Ok(driver.house.list_devices(key, clock::now()))
        })
        .await
    }

    async fn device(&self, id: String) -> Result<DeviceView, Problem> {
        self.run_with_role(Role::Guest, move |driver, key| {
            Ok(driver.house.device(&id, key, clock::now())?)
        })
        .await
    }

    fn watch(self, _: ApiProtocol) -> Result<ChangeStream<StreamUpdate>, Problem> {
        streams::watch(self)
    }

    async fn commands(&self) -> Result<Vec<Command>, Problem> {
        self.run_with_role(Role::Guest, |driver, key| {
            let sender = (key.role == Role::Guest).then_some(key.name.as_str());
            let stored = driver.store.recent_commands(sender).map_err(read_failure)?;
            // `complete_command` adds the later deadline of a device that the owner has given more time to confirm.
            Ok(stored
                .into_iter()
                .filter(|stored| key.can_see_command(stored))
                .map(|stored| driver.house.settings().complete_command(stored))
                .map(|stored| driver.house.unsaved_command(&stored.id).cloned().unwrap_or(stored))
                .collect())
        })
        .await
    }

    async fn command(&self, id: String) -> Result<Command, Problem> {
        self.run_with_role(Role::Guest, move |driver, key| {
            let command = driver.find_command(&id)?.filter(|command| key.can_see_command(command));
            Ok(command.ok_or(model::Error::NoCommand)?)
        })
        .await
    }

    async fn submit_order(self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        self.run_with_role(Role::Guest, move |driver, key| driver.submit_order(&id, order, key))
            .await
    }

    async fn submit_for_scene(self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        let key = self.key.clone().for_scene();
        self.run_with_role(Role::Member, move |driver, _| driver.submit_order(&id, order, &key))
            .await
    }

    async fn await_outcome(self, id: String) -> Result<Command, Problem> {
        streams::await_outcome(self, id).await
    }

    async fn inquire(self, inquiry: Inquiry) -> Result<serde_json::Value, Problem> {
        self.run_with_role(inquiry.required_role(), move |driver, _| driver.inquire(&inquiry))
            .await
    }

    async fn offline_notices(self) -> Result<OfflineNotices, Problem> {
        let detail = "only a provider sends notices about a module that is offline: ask there, with the same key";
        Err(Problem::new(409, "only at the provider", detail))
    }
}

/// Returns the database id of each meter. One that the owner chose at the provider may never have existed here.
fn series_ids(house: &House, meters: &[MeterCount]) -> Vec<Option<i64>> {
    let series_id = |meter: &MeterCount| house.series_id(&meter.device, &meter.point).ok()?;
    meters.iter().map(series_id).collect()
}

impl HistoryAccess for Caller {
    async fn history(&self, query: HistoryQuery) -> Result<History, Problem> {
        let prepare = move |house: &House| {
            let period = query.period(clock::now().wall + 1)?;
            let series = house.series_id(&query.device, &query.point)?;
            let discarded = house.settings().energy.discarded_runs(&query.device, &query.point);
            Ok(move |reader: &HistoryReader| reader.history(series, period, discarded))
        };
        self.query_history(prepare).await
    }

    async fn consumption(&self, query: consumption::ConsumptionQuery) -> Result<Consumption, Problem> {
        let prepare = move |house: &House| {
            let description = house.description(&query.device, &query.point).ok();
            let query = query.prepare(description, house.settings(), clock::now().wall)?;
            house.series_id(&query.meter().device, &query.meter().point)?;
            let series = series_ids(house, query.meters());
            Ok(move |reader: &HistoryReader| reader.consumption(&series, query))
        };
        self.query_history(prepare).await
    }

    async fn all_devices(&self) -> Result<Vec<DeviceView>, Problem> {
        self.key.require(Role::Member)?;
        Ok(self.devices().await?.devices)
    }

    async fn count_house(&self, count: OverviewCount) -> Result<EnergyOverview, Problem> {
        let prepare = move |house: &House| {
            let series = series_ids(house, count.meters());
            Ok(move |reader: &HistoryReader| reader.count_house(&series, count))
        };
        self.query_history(prepare).await
    }

    async fn meter_readings(
        &self,
        device: &str,
        point: &str,
        times: Range<i64>,
    ) -> Result<Vec<(i64, Sample)>, Problem> {
        let device = device.to_owned();
        let point = point.to_owned();
        let prepare = move |house: &House| {
            let series = house.series_id(&device, &point)?;
            Ok(move |reader: &HistoryReader| reader.meter_readings(series, times))
        };
        self.query_history(prepare).await
    }
}
