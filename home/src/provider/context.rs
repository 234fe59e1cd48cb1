//! The state that all roles of a provider process share, such as its database, message bus, cache and history stores.
//!
//! This file also authenticates the callers of the API by their keys. A *module* is the process in a household, and a
//! *site* is a group of the provider's processes that share a cache.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{Key, Role, Settings};
use hearsay_home_core::model::status::Inquiry;
use hearsay_service::secret;

use super::activity::ModuleActivity;
use super::bus::Bus;
use super::cache::Cache;
use super::commander::NoticeHub;
use super::database::{Database, Home};
use super::drain::Drain;
use super::health::HealthState;
use super::place::DataPlace;
use super::registry::edit_settings;
use super::secrets::OPERATOR_KEY_NAME;
use super::series::{HistoryStore, Shard};
use super::shares::{ActiveHomes, DiskReserve, StreamLimiter};
use crate::api::automation::HomeAccess;
use crate::api::{key_hash, web};
use crate::clock;
use crate::limits::LimitCounters;
use crate::problem::Problem;

pub(super) struct ProviderContext {
    pub(super) site: String,
    pub(super) database: Database,
    pub(super) bus: Bus,
    /// Distributes notices of changes to event streams. It runs only in a process with the commander role, which sends
    /// commands to modules.
    pub(super) hub: Arc<NoticeHub>,
    pub(super) cache: Cache,
    /// The identity under which the cache is recorded as a place that may hold data of homes, or `None` if the cache is
    /// in memory.
    pub(super) cache_place: Option<DataPlace>,
    /// The history stores, by region.
    pub(super) shards: BTreeMap<String, Shard>,
    /// The history that remains in the database, if `--series` names another store for the default region.
    pub(super) displaced_store: Option<Arc<dyn HistoryStore>>,
    pub(super) limits: LimitCounters,
    pub(super) totals: ProcessTotals,
    pub(super) activity: ModuleActivity,
    pub(super) health: HealthState,
    /// The phase that this process's shutdown has reached.
    pub(super) drain: Drain,
    /// The homes that have recently made requests. Heavy work for one home pauses while others are active.
    pub(super) active_homes: ActiveHomes,
    /// The guard that keeps a part of the database's space free of readings.
    pub(super) disk_reserve: DiskReserve,
    /// The limit on the event streams of this process.
    pub(super) stream_limit: StreamLimiter,
}

/// The metrics of a process.
#[derive(Default)]
pub(super) struct ProcessTotals {
    pub(super) messages: AtomicU64,
    pub(super) readings: AtomicU64,
    pub(super) commands: AtomicU64,
    /// The number of modules that are connected to this process's own MQTT server.
    pub(super) modules: AtomicUsize,
    /// True while the collector, the role that receives the messages of modules, has no connection to `--broker`.
    pub(super) lacks_broker: AtomicBool,
}

/// The holder of a valid key. The key determines the home, so requests do not name one.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) context: Arc<ProviderContext>,
    pub(super) home: Home,
    pub(super) settings: Settings,
    pub(super) key: Key,
    /// The hash of the key's secret, with which the key is checked again later.
    key_hash: String,
    /// True if the caller's request is served even while the home is suspended.
    ignores_suspension: bool,
}

/// A caller who may belong to a suspended home. Such a home must still be able to list and revoke its keys.
pub(super) struct PossiblySuspended(pub(super) Caller);

impl ProviderContext {
    /// Returns the history store of `region`.
    pub(super) fn shard(&self, region: &str) -> Result<&Shard, Problem> {
        self.shards.get(region).ok_or_else(|| {
            let part = format!("the history of {region}");
            // The failure is counted under the name `database`.
            super::report_unavailable(&self.limits, "database", &part, "--series does not name it")
        })
    }

    /// Authenticates a caller by the hash of its key. It reads the database each time, so that every process refuses a
    /// revoked key at once.
    async fn authenticate(self: &Arc<Self>, hash: String, ignores_suspension: bool) -> Result<Caller, Problem> {
        let Some((home, settings)) = self.database.home_of_key(&hash).await? else {
            if self.is_operator(&hash).await? {
                return Err(Problem::new(
                    403,
                    "not allowed",
                    "the operator's key works only for /api/homes",
                ));
            }
            return Err(model::Error::UnknownKey.into());
        };

        let key = settings.authenticate(&hash, clock::now().wall)?.clone();
        if !ignores_suspension {
            home.check_active()?;
        }
        Ok(Caller {
            context: Arc::clone(self),
            home,
            settings,
            key,
            key_hash: hash,
            ignores_suspension,
        })
    }

    /// Authenticates the caller of a request, and notes that its home is in use.
    async fn authenticate_request(
        self: &Arc<Self>,
        parts: &Parts,
        ignores_suspension: bool,
    ) -> Result<Caller, Problem> {
        let hash = key_hash(web::authorization(&parts.headers));
        let caller = self.authenticate(hash, ignores_suspension).await?;
        self.active_homes.record_request(&caller.home.name, clock::now().ticks);
        Ok(caller)
    }

    async fn is_operator(&self, hash: &str) -> Result<bool, Problem> {
        let operator_key = self.database.secret(OPERATOR_KEY_NAME).await?;
        Ok(operator_key.is_some_and(|key| secret::hash(&key) == hash))
    }

    /// Fails unless the request has the operator's key.
    pub(super) async fn require_operator(self: &Arc<Self>, parts: &Parts) -> Result<(), Problem> {
        let hash = key_hash(web::authorization(&parts.headers));
        if self.is_operator(&hash).await? {
            return Ok(());
        }

        // An invalid key gets its usual error, and only a home's valid key gets the one below.
        let ignores_suspension = false;
        self.authenticate(hash, ignores_suspension).await?;
        Err(Problem::new(403, "not allowed", "this needs the operator's key"))
    }
}

impl Caller {
    /// Reloads the home, its settings and the key. Fails if the key has been revoked or has expired.
    pub(super) async fn reload(&mut self) -> Result<(), Problem> {
        let renewed = self
            .context
            .authenticate(self.key_hash.clone(), self.ignores_suspension)
            .await?;
        // The key may have moved to another home with its module.
        if renewed.home.id != self.home.id {
            return Err(model::Error::UnknownKey.into());
        }
        *self = renewed;
        Ok(())
    }
}

impl FromRequestParts<Arc<ProviderContext>> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &Arc<ProviderContext>) -> Result<Self, Problem> {
        let ignores_suspension = false;
        context.authenticate_request(parts, ignores_suspension).await
    }
}

impl FromRequestParts<Arc<ProviderContext>> for PossiblySuspended {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &Arc<ProviderContext>) -> Result<Self, Problem> {
        let ignores_suspension = true;
        context.authenticate_request(parts, ignores_suspension).await.map(Self)
    }
}

impl HomeAccess for Caller {
    fn read_settings<T>(&self, role: Role, read: impl FnOnce(&Settings) -> T) -> Result<T, Problem> {
        self.key.require(role)?;
        Ok(read(&self.settings))
    }

    async fn edit_settings<T: Send + 'static>(
        mut self,
        change: impl Fn(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error> + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        self.key.require(Role::Owner)?;

        // The catalog has the descriptions of the home's points, which are the values of its devices.
        let (_, catalog) = self.context.database.catalog(&self.home.name).await?;
        edit_settings(&mut self, |settings| change(settings, &catalog)).await
    }

    async fn inquire(self, inquiry: Inquiry) -> Result<serde_json::Value, Problem> {
        self.key.require(inquiry.required_role())?;
        self.context.hub.forward_inquiry(&self, inquiry).await
    }

    async fn offline_notices(self) -> Result<serde_json::Value, Problem> {
        super::notices::status(&self.context.database, &self.home, &self.settings).await
    }

    async fn submit(mut self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        self.key.require(Role::Member)?;
        self.key = self.key.for_scene();
        self.submit_order(id, order).await
    }
}
