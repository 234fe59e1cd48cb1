//! The state that all roles of a provider's process share, and the authentication of callers by their keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use hearsay_home_core::model;
use hearsay_home_core::model::settings::{Key, Settings};
use hearsay_service::secret;

use super::activity::ModuleActivity;
use super::bus::Bus;
use super::cache::Cache;
use super::commander::NoticeHub;
use super::database::{Database, Home};
use super::drain::Drain;
use super::health::HealthState;
use super::place::DataPlace;
use super::secrets::OPERATOR_KEY_NAME;
use super::series::{HistoryStore, Shard};
use super::shares::{ActiveHomes, DiskReserve, StreamLimiter};
use crate::api::access::Authenticator;
use crate::api::{key_hash, web};
use crate::clock;
use crate::limits::LimitCounters;
use crate::problem::Problem;

pub(crate) struct ProviderContext {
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
pub(crate) struct Caller {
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
    async fn find_caller(self: &Arc<Self>, hash: String, ignores_suspension: bool) -> Result<Caller, Problem> {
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
        authorization: Option<&str>,
        ignores_suspension: bool,
    ) -> Result<Caller, Problem> {
        let caller = self.find_caller(key_hash(authorization), ignores_suspension).await?;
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
        self.find_caller(hash, ignores_suspension).await?;
        Err(Problem::new(403, "not allowed", "this needs the operator's key"))
    }
}

impl Authenticator for Arc<ProviderContext> {
    type Caller = Caller;

    async fn authenticate(&self, authorization: Option<&str>) -> Result<Caller, Problem> {
        let ignores_suspension = false;
        self.authenticate_request(authorization, ignores_suspension).await
    }
}

impl Caller {
    /// Reloads the home, its settings and the key. Fails if the key has been revoked or has expired.
    pub(super) async fn reload(&mut self) -> Result<(), Problem> {
        let renewed = self
            .context
            .find_caller(self.key_hash.clone(), self.ignores_suspension)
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
        context.authenticate(web::authorization(&parts.headers)).await
    }
}

impl FromRequestParts<Arc<ProviderContext>> for PossiblySuspended {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, context: &Arc<ProviderContext>) -> Result<Self, Problem> {
        let ignores_suspension = true;
        let authorization = web::authorization(&parts.headers);
        context
            .authenticate_request(authorization, ignores_suspension)
            .await
            .map(Self)
    }
}
