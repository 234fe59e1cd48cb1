//! The cache in Valkey: one hash per home, so that an eviction takes all of it. Valkey's clock measures the silence,
//! which makes the clocks of commanders irrelevant to deadlines.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use gossip_node::http::Problem;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, FromRedisValue, Pipeline, RedisConnectionInfo};
use server_base::address::Address;
use server_base::tls;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::{Presence, VALUES_MAX};
use crate::limits::Limits;
use crate::provider::unavailable;
use crate::uplink::{Live, Sample, decode, encode};

const TIMEOUT: Duration = Duration::from_secs(2);

/// The field of a value is the MessagePack array of device and point, which starts with this byte.
const PAIR: u8 = 0x92;

/// Puts the selection of the home's hash before a script.
macro_rules! script {
    ($body:expr) => {
        concat!(include_str!("select.lua"), $body)
    };
}

pub(in crate::provider) struct Valkey {
    /// The provider's id, which is set before the first query.
    pub(super) provider: OnceLock<String>,
    server: String,
    tls: Option<Arc<ClientConfig>>,
    login: RedisConnectionInfo,
    connection: Mutex<Option<MultiplexedConnection>>,
    limits: Limits,
}

impl Valkey {
    pub(in crate::provider) fn new(url: &str, limits: Limits) -> Result<Self, String> {
        let scheme = if url.trim().to_lowercase().starts_with("valkey") { "valkey" } else { "redis" };
        let address = Address::parse(url, scheme, [6379; 2], &["ca"])?;
        let [server] = &address.servers[..] else { return Err("name one server, the primary".to_owned()) };
        let number = address.path.strip_prefix('/').map_or(Ok(0), str::parse::<u32>);
        let number = number.map_err(|_| "its path must be the number of a database, such as /0")?;
        let mut login = RedisConnectionInfo::default().set_db(number.into());
        if let Some((user, password)) = &address.login {
            login = if user.is_empty() { login } else { login.set_username(user) }.set_password(password);
        }
        let (provider, connection) = Default::default();
        Ok(Self { provider, server: server.clone(), tls: tls::config(&address)?, login, connection, limits })
    }

    pub(in crate::provider) fn location(&self) -> String {
        format!("{}/{}", self.server.to_lowercase(), self.login.db())
    }

    /// No home has an empty name.
    pub(super) async fn check(&self) -> Result<(), Problem> {
        self.query(self.call(script!(include_str!("check.lua")), "").ignore()).await
    }

    pub(super) async fn apply(&self, home: &str, live: &Live) -> Result<bool, Problem> {
        let mut script = self.call(script!(include_str!("apply.lua")), home);
        let status = encode(&(live.ticks, live.connected, live.writable));
        script.arg((&live.boot, live.n, live.full));
        script.arg(&status[..]).arg((VALUES_MAX, live.removed.len()));
        for point in &live.removed {
            script.arg(&encode(point)[..]);
        }
        for sample in &live.values {
            script.arg(&encode(&(&sample.0, &sample.1))[..]).arg(&encode(sample)[..]);
        }
        self.query(&script).await.map(|(is_in_order,)| is_in_order)
    }

    pub(super) async fn presence(&self, home: &str) -> Result<Option<Presence>, Problem> {
        type Fields = (Option<String>, Option<Vec<u8>>, Option<i64>);
        let mut commands = self.call(script!("return redis.call('HMGET', key, 'boot', 'status', 'arrival')"), home);
        commands.cmd("TIME");
        let ((boot, status, arrival), (seconds, micros)): (Fields, (i64, i64)) = self.query(&commands).await?;
        let status = status.and_then(|status| decode(&status).ok());
        Ok(boot.zip(status).zip(arrival).map(|((boot, (ticks, connected, writable)), arrival)| {
            let silence = (seconds * 1000 + micros / 1000 - arrival).max(0);
            Presence { boot, ticks, silence, connected, writable }
        }))
    }

    pub(super) async fn values(&self, home: &str) -> Result<Vec<Sample>, Problem> {
        let script = self.call(script!("return redis.call('HGETALL', key)"), home);
        let (fields,): (Vec<(Vec<u8>, Vec<u8>)>,) = self.query(&script).await?;
        let values = fields.iter().filter(|(field, _)| field.first() == Some(&PAIR));
        Ok(values.filter_map(|(_, sample)| decode(sample).ok()).collect())
    }

    pub(super) async fn erase(&self, home: &str) -> Result<(), Problem> {
        let script = script!("return redis.call('DEL', KEYS[2], is_taken and KEYS[2] or KEYS[1])");
        self.query(self.call(script, home).ignore()).await
    }

    fn call(&self, script: &str, home: &str) -> Pipeline {
        let (key, provider) = (format!("hearsay:home:{home}"), self.provider.get().map_or("", String::as_str));
        let mut commands = redis::pipe();
        commands.cmd("EVAL").arg((script, 2, &key, format!("{key}:{provider}")));
        commands
    }

    /// Tries a second connection, since the first may have been closed long ago. All commands tolerate a repeat.
    async fn query<T: FromRedisValue>(&self, commands: &Pipeline) -> Result<T, Problem> {
        let attempts = async {
            if let Ok(response) = commands.query_async(&mut self.connect().await?).await {
                return Ok(response);
            }
            *self.connection.lock().await = None;
            commands.query_async(&mut self.connect().await?).await.map_err(|error| error.to_string())
        };
        let result = timeout(TIMEOUT, attempts).await.unwrap_or_else(|_| Err("no response within 2 s".to_owned()));
        result.map_err(|reason| {
            if let Ok(mut connection) = self.connection.try_lock() {
                *connection = None;
            }
            unavailable(&self.limits, "cache", "the cache (Valkey)", reason)
        })
    }

    async fn connect(&self) -> Result<MultiplexedConnection, String> {
        let mut shared = self.connection.lock().await;
        if let Some(connection) = &*shared {
            return Ok(connection.clone());
        }
        let stream = tls::connect(&self.server, self.tls.as_ref()).await.map_err(|error| error.to_string())?;
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        let greeted = MultiplexedConnection::new_with_config(&self.login, stream, config).await;
        let (connection, driver) = greeted.map_err(|error| error.to_string())?;
        tokio::spawn(driver);
        Ok(shared.insert(connection).clone())
    }
}
