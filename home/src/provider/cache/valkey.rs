//! Implements the provider's cache of the latest values of homes in Valkey.
//!
//! Each home has one hash, so that an eviction removes all of its values together. The time since the last message of a
//! home's module is measured by Valkey's clock, so the deadlines of commands do not depend on the clocks of the
//! provider's processes.
//!
//! An *epoch* is a number that grows with each failover of Valkey.

use std::sync::OnceLock;

use anyhow::{Result, bail};
use hearsay_home_core::model::point::PointSample;
use redis::{FromRedisValue, Pipeline};
use tokio::sync::Mutex;

use super::link::{ValkeyLink, with_timeout};
use super::route::CacheRoute;
use super::sentinel::Primary;
use super::{ModulePresence, VALUES_MAX};
use crate::limits::LimitCounters;
use crate::problem::Problem;
use crate::provider::report_unavailable;
use crate::uplink::{LiveMessage, decode, encode};

/// The time that replicas have to confirm a deletion, in milliseconds.
const REPLICATION_TIMEOUT_MS: u32 = 1500;

/// The first byte of every hash field that holds a point's value. The name of such a field is the MessagePack array of
/// device and point.
const VALUE_FIELD_PREFIX: u8 = 0x92;

/// Prefixes a Lua script with `select.lua`, which sets `key` to the name of the home's hash.
macro_rules! script {
    ($body:expr) => {
        concat!(include_str!("select.lua"), $body)
    };
}

pub(in crate::provider) struct Valkey {
    /// The provider's id, which is set before the first query.
    pub(super) provider_id: OnceLock<String>,
    route: CacheRoute,
    /// The shared connection, with the address of its server.
    connection: Mutex<Option<(String, ValkeyLink)>>,
    limits: LimitCounters,
}

impl Valkey {
    pub(in crate::provider) fn new(url: &str, limits: LimitCounters) -> Result<Self> {
        Ok(Self {
            provider_id: OnceLock::new(),
            route: CacheRoute::parse(url)?,
            connection: Mutex::default(),
            limits,
        })
    }

    pub(in crate::provider) fn location(&self) -> String {
        self.route.location.clone()
    }

    /// Fails unless Valkey accepts writes. The test uses the empty name, which no home has.
    pub(super) async fn check_writable(&self) -> Result<(), Problem> {
        let primary = self.primary().await?;
        let mut commands = self.script_pipeline(script!(include_str!("check.lua")), "");
        self.query(&primary, commands.ignore()).await
    }

    /// Applies a module's message with `apply.lua`. Returns false if the module must send everything again.
    pub(super) async fn apply(&self, home: &str, live: &LiveMessage) -> Result<bool, Problem> {
        let primary = self.primary().await?;

        let mut script = self.script_pipeline(script!(include_str!("apply.lua")), home);
        // The status has the milliseconds since the module's machine booted, whether the module is connected to its
        // broker, and whether its database can write. A `full` message replaces all values.
        let status = encode(&(live.ticks, live.connected, live.writable));
        script.arg((&live.boot, live.n, live.full));
        script
            .arg(&status[..])
            .arg((VALUES_MAX, primary.epoch.unwrap_or(-1), live.removed.len()));
        for point in &live.removed {
            script.arg(&encode(point)[..]);
        }
        for sample in &live.values {
            let PointSample { device, point, .. } = sample;
            script.arg(&encode(&(device, point))[..]).arg(&encode(sample)[..]);
        }

        self.query(&primary, &script).await.map(|(is_in_order,)| is_in_order)
    }

    pub(super) async fn presence(&self, home: &str) -> Result<Option<ModulePresence>, Problem> {
        type Fields = (Option<String>, Option<Vec<u8>>, Option<i64>, Option<i64>);
        let script = script!("return redis.call('HMGET', key, 'boot', 'status', 'arrival', 'epoch')");
        let primary = self.primary().await?;
        let mut commands = self.script_pipeline(script, home);
        let ((boot, status, arrival, epoch), (seconds, micros)): (Fields, (i64, i64)) =
            self.query(&primary, commands.cmd("TIME")).await?;

        // Ignore an entry from before a failover, because the promoted replica may have lagged, and has another clock.
        // The provider's process for commands asks the module for all its values if it finds no entry.
        if epoch
            .zip(primary.epoch)
            .is_some_and(|(written, current)| written < current)
        {
            return Ok(None);
        }

        let status = status.and_then(|status| decode(&status).ok());
        Ok(boot
            .zip(status)
            .zip(arrival)
            .map(|((boot, (ticks, connected, writable)), arrival)| {
                let silence = (seconds * 1000 + micros / 1000 - arrival).max(0);
                ModulePresence {
                    boot_id: boot,
                    ticks,
                    silence_ms: silence,
                    connected,
                    writable,
                }
            }))
    }

    pub(super) async fn values(&self, home: &str) -> Result<Vec<PointSample>, Problem> {
        let script = self.script_pipeline(script!("return redis.call('HGETALL', key)"), home);
        let (fields,): (Vec<(Vec<u8>, Vec<u8>)>,) = self.query(&self.primary().await?, &script).await?;
        let values = fields
            .iter()
            .filter(|(field, _)| field.first() == Some(&VALUE_FIELD_PREFIX));
        Ok(values.filter_map(|(_, sample)| decode(sample).ok()).collect())
    }

    pub(super) async fn erase(&self, home: &str) -> Result<(), Problem> {
        // The first key is spared if it belongs to another provider's home of the same name, in which case `select.lua`
        // sets `is_taken`.
        let script = script!("return redis.call('DEL', KEYS[2], is_taken and KEYS[2] or KEYS[1])");
        let primary = self.primary().await?;
        let mut commands = self.script_pipeline(script, home);
        self.query::<()>(&primary, commands.ignore()).await?;

        if primary.replicas == 0 {
            return Ok(());
        }
        with_timeout(self.await_replicas(&primary))
            .await
            .map_err(|reason| self.report_failure(&reason))
    }

    /// Waits until the replicas have confirmed a deletion, so that a failover cannot bring the values back.
    async fn await_replicas(&self, Primary { server, replicas, .. }: &Primary) -> Result<()> {
        // WAIT blocks its connection, so it gets a new one. It covers only what precedes the last write on that
        // connection, so the check script writes first.
        let mut commands = self.script_pipeline(script!(include_str!("check.lua")), "");
        commands.ignore().cmd("WAIT").arg((replicas, REPLICATION_TIMEOUT_MS));
        let mut link = self.route.dialler.dial(server).await?;
        let (count,) = link.query::<(usize,)>(&commands).await?;

        if count < *replicas {
            bail!("only {count} of {replicas} replicas confirm a deletion");
        }
        Ok(())
    }

    /// Returns a pipeline that runs `script` with the two possible keys of the home's hash: the usual one, and one with
    /// the provider's id.
    fn script_pipeline(&self, script: &str, home: &str) -> Pipeline {
        let key = format!("hearsay:home:{home}");
        let provider = self.provider_id.get().map_or("", String::as_str);
        let mut commands = redis::pipe();
        commands.cmd("EVAL").arg((script, 2, &key, format!("{key}:{provider}")));
        commands
    }

    /// Runs `commands` at the primary. After a failure it tries once more on a new connection, because the first may
    /// have been closed long ago. All commands tolerate being repeated.
    async fn query<T: FromRedisValue>(&self, primary: &Primary, commands: &Pipeline) -> Result<T, Problem> {
        let attempts = async {
            if let Ok(response) = self.connect(&primary.server).await?.query(commands).await {
                return Ok(response);
            }
            *self.connection.lock().await = None;
            self.connect(&primary.server).await?.query(commands).await
        };

        with_timeout(attempts).await.map_err(|reason| {
            if let Ok(mut connection) = self.connection.try_lock() {
                connection.take_if(|(server, _)| *server == primary.server);
            }
            self.report_failure(&reason)
        })
    }

    /// Returns the shared connection to `server`, and opens it if there is none.
    async fn connect(&self, server: &str) -> Result<ValkeyLink> {
        let mut shared = self.connection.lock().await;
        if let Some((_, link)) = shared.as_ref().filter(|(connected_to, _)| connected_to == server) {
            return Ok(link.clone());
        }
        let link = self.route.dialler.dial(server).await?;
        *shared = Some((server.to_owned(), link.clone()));
        Ok(link)
    }

    async fn primary(&self) -> Result<Primary, Problem> {
        self.route
            .primary()
            .await
            .map_err(|reason| self.report_failure(&reason))
    }

    fn report_failure(&self, reason: &anyhow::Error) -> Problem {
        report_unavailable(&self.limits, "cache", "the cache (Valkey)", reason)
    }
}
