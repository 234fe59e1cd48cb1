//! The command line of the provider. This file also builds the clients for the engines that the flags name: the
//! database, the history stores, the cache and the message bus.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hearsay_home_core::model::check_id;

use super::activity::ModuleActivity;
use super::bus::Bus;
use super::cache::{Cache, Valkey};
use super::context::ProviderContext;
use super::database::Database;
use super::notices::NoticeOptions;
use super::place::{DataPlace, PlaceUsage};
use super::series::{HistoryStore, InfluxStore, Shard, SqlStore};
use super::shares::{DiskReserve, FairShareOptions};
use super::sql::Sql;
use super::{DEFAULT_REGION, Role};
use crate::flags::{DEFAULT_DATA_DIR, usage_error};
use crate::keep::RetentionOptions;
use crate::limits::LimitCounters;
use crate::mqtt::url::BrokerUrl;
use crate::server::ApiOptions;
use crate::store::PROVIDER_FILE;

/// The names of the counters of exceeded limits and failures that appear in the metrics from the start.
const LIMIT_NAMES: &[&str] = &[
    "all_streams",
    "body_size",
    "broker",
    "bus",
    "cache",
    "catalog_size",
    "client_id",
    "connections",
    "database",
    "disk",
    "key_taken",
    "malformed",
    "mqtt_login",
    "mqtt_rights",
    "offline_notice",
    "older_release",
    "open_commands",
    "other_bus",
    "other_provider",
    "quota_points",
    "quota_rate",
    "replicas",
    "streams",
    "subscriber_queue",
];

/// Options of `hearsay-home provider`.
#[derive(clap::Args)]
pub(crate) struct ProviderOptions {
    /// Folder for the operator's key and the certificate, and for the database unless --database names one
    ///
    /// Each process needs its own. To replace the operator's key, delete the file operator-key at one process, and
    /// restart that. The others refuse the old key at once, and update their files at their next start.
    #[arg(long, env = "HEARSAY_HOME_DATA", value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    pub(super) data: PathBuf,
    #[command(flatten)]
    pub(super) apis: ApiOptions,
    /// Serve /metrics at this address instead of --http, without TLS; it has /health and /ready too
    ///
    /// The metrics need no key. They are totals, and name no home.
    #[arg(long, env = "HEARSAY_HOME_METRICS", value_name = "IP:PORT")]
    pub(super) metrics: Option<SocketAddr>,
    /// Time after SIGTERM in which /ready and /health fail but requests are still taken, until balancers notice
    ///
    /// Set it to the time that your load balancer needs to drop a process.
    #[arg(long, env = "HEARSAY_HOME_DRAIN_DELAY", value_name = "TIME", default_value = "0s")]
    #[arg(value_parser = parse_delay)]
    pub(super) drain_delay: Duration,
    /// Address at which modules connect; uses TLS outside loopback [default: 0.0.0.0:8883]
    #[arg(long, env = "HEARSAY_HOME_MQTT", value_name = "IP:PORT", conflicts_with = "broker")]
    pub(super) mqtt: Option<SocketAddr>,
    /// Let modules connect to an existing broker: mqtt://USER:PASSWORD@HOST:PORT, or mqtts:// for TLS
    ///
    /// The broker must support shared subscriptions, check the logins, and keep homes apart. Enter each home's password
    /// there, from `homes add --json`. A token then works for any module, until you replace its password at the broker.
    /// With a private CA, set SSL_CERT_FILE here and at each module.
    ///
    /// A home may only write `hearsay/HOME/live` and `hearsay/HOME/readings`, and read `hearsay/HOME/down`. This user
    /// needs the opposite rights for all homes, a name that no home can have, such as hearsay.collector, and a listener
    /// of its own. On mosquitto's listener for modules, set `use_username_as_clientid true`, or one home can disconnect
    /// another. A missing right shows only in the modules' logs. Two providers on one broker must not have homes of the
    /// same name.
    ///
    /// EMQX was not tried. By its manual, end acl.conf with `{deny, all}.` and set `authorization.no_match = deny`, or
    /// homes can command each other. Also raise `force_shutdown.max_mailbox_size` to several times the number of homes.
    #[arg(long, env = "HEARSAY_HOME_BROKER", value_name = "URL", hide_env_values = true)]
    pub(super) broker: Option<String>,
    /// Address for new tokens, as modules reach it: mqtts://HOST:PORT; one per site [default: this process]
    ///
    /// Set it before you create homes, and alike at all sites. A module tries the addresses in turn. A name may resolve
    /// to several addresses, which lets you add sites later. Any other change needs new tokens.
    #[arg(long, env = "HEARSAY_HOME_UPLINK", value_name = "URL", value_delimiter = ',', value_parser = parse_uplink)]
    pub(super) uplink: Vec<String>,
    #[command(flatten)]
    pub(super) keep: RetentionOptions,
    /// PostgreSQL in place of SQLite: postgres://USER:PASSWORD@HOST/NAME
    ///
    /// The login must own the database. Percent-encode passwords. A server on another machine must prove its name,
    /// unless the URL has another `sslmode`. The options `sslrootcert`, `sslcert` and `sslkey` name files for TLS. Two
    /// providers must never share this database.
    ///
    /// For failover, name a proxy, or all hosts as in
    /// `postgres://USER:PASSWORD@db1,db2,db3/NAME?target_session_attrs=primary`. The cluster must demote a former
    /// primary. A process opens up to 31 connections, and works with a pooler in transaction mode.
    #[arg(long, env = "HEARSAY_HOME_DATABASE", value_name = "URL", hide_env_values = true)]
    pub(super) database: Option<String>,
    /// Store for the history of a region: postgres://… or, for InfluxDB 1, http://HOST:PORT/NAME; can be repeated
    ///
    /// The region `default` is in the database unless it is named here. All processes need the same stores, under the
    /// same host names. A process opens up to 8 connections to each store in PostgreSQL. Naming `default` later hides
    /// the readings that are still in the database.
    ///
    /// InfluxDB takes `https://USER:PASSWORD@HOST:8086/NAME?ca=FILE`. The login needs `GRANT ALL`, and only an
    /// administrator's creates a missing database. The retention policy must be infinite. All homes share
    /// `max-values-per-tag` and `max-series-per-database`, and a point has up to two series, so set --quota-points.
    /// InfluxDB 2 was not tried.
    #[arg(
        long,
        env = "HEARSAY_HOME_SERIES",
        value_name = "REGION=URL",
        value_delimiter = ' ',
        hide_env_values = true
    )]
    series: Vec<String>,
    #[command(flatten)]
    pub(super) shares: FairShareOptions,
    #[command(flatten)]
    pub(super) notices: NoticeOptions,
    /// Roles of this process [default: all]
    #[arg(
        long,
        env = "HEARSAY_HOME_ROLES",
        value_delimiter = ',',
        ignore_case = true,
        help_heading = "Replicas"
    )]
    roles: Vec<Role>,
    /// NATS: nats://USER:PASSWORD@HOST:PORT,HOST:PORT, or tls://…
    ///
    /// The login, which may also be `TOKEN@`, needs all subjects. It applies to all servers, as do the options:
    /// `?ca=FILE`, `cert` and `key` for TLS, and `creds` for a credentials file or an NKey seed, which is read anew for
    /// each connection. NATS needs no persistence. In a cluster, use the short timeouts of home/deploy/nats.conf.
    ///
    /// Two providers may share it. But one that was restored from the other's backup has the same identity, and needs a
    /// NATS account of its own.
    #[arg(
        long,
        env = "HEARSAY_HOME_NATS",
        value_name = "URL",
        hide_env_values = true,
        help_heading = "Replicas"
    )]
    #[arg(requires_all = ["database", "cache"])]
    nats: Option<String>,
    /// Valkey of this site: redis://:PASSWORD@HOST:PORT, or rediss://…
    ///
    /// The options `?ca=FILE`, `cert` and `key` are for TLS. The login needs `~hearsay:home:* +eval +time +del +expire
    /// +hmget +hgetall +hset +hdel +hlen`, and `+select` for a database other than 0. Valkey needs no persistence.
    /// Valkey Cluster is not supported.
    ///
    /// For failover, list all Sentinels: `redis+sentinel://USER:PASSWORD@HOST:26379,HOST:26379/SERVICE/0`, or
    /// `rediss+sentinel://` for TLS, with certificates for the addresses that Sentinel reports. The login then needs
    /// `+wait` too. It also goes to the Sentinels, unless the options `sentinel_username` and `sentinel_password` give
    /// another. There it needs `+sentinel|master +sentinel|replicas +sentinel|get-master-addr-by-name`.
    ///
    /// Two providers may share it. But one that was restored from the other's backup needs another database number, as
    /// in `redis://HOST/1`.
    #[arg(
        long,
        env = "HEARSAY_HOME_CACHE",
        value_name = "URL",
        hide_env_values = true,
        help_heading = "Replicas"
    )]
    cache: Option<String>,
    /// Name of this site
    ///
    /// The processes of a site share a cache. A gateway prefers replicas at its own site.
    #[arg(long, env = "HEARSAY_HOME_SITE", value_name = "NAME", default_value = "default", value_parser = parse_name)]
    #[arg(help_heading = "Replicas")]
    pub(super) site: String,
    /// Address for gossip (UDP) and for requests from gateways (TCP), on a private network
    #[arg(
        long,
        env = "HEARSAY_HOME_INTERNAL",
        value_name = "IP:PORT",
        help_heading = "Replicas"
    )]
    #[arg(requires_all = ["keyring", "nats"])]
    pub(super) internal: Option<SocketAddr>,
    /// Internal addresses of other processes, separated by commas: HOST:PORT
    #[arg(
        long,
        env = "HEARSAY_HOME_JOIN",
        value_name = "HOSTS",
        value_delimiter = ',',
        requires = "internal"
    )]
    #[arg(help_heading = "Replicas", value_parser = parse_seed)]
    pub(super) join: Vec<String>,
    /// File with the keys that encrypt gossip
    #[arg(
        long,
        env = "HEARSAY_HOME_KEYRING",
        value_name = "FILE",
        requires = "internal",
        help_heading = "Replicas"
    )]
    pub(super) keyring: Option<PathBuf>,
}

/// Parses the name of a site or a region.
fn parse_name(text: &str) -> Result<String> {
    check_id("", text.trim())?;
    Ok(text.trim().to_owned())
}

/// Parses the value of `--drain-delay`.
fn parse_delay(text: &str) -> Result<Duration, &'static str> {
    let delay = humantime::parse_duration(text.trim())
        .ok()
        .filter(|delay| delay.as_secs() <= 3600);
    delay.ok_or("write a time of at most an hour, such as 5s")
}

/// Parses one address of `--join`.
fn parse_seed(text: &str) -> Result<String, &'static str> {
    let has_port = text
        .trim()
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port {
        Ok(text.trim().to_owned())
    } else {
        Err("write HOST:PORT, with the port of that process's --internal")
    }
}

/// Parses one address of `--uplink`.
fn parse_uplink(text: &str) -> Result<String, &'static str> {
    let url: BrokerUrl = text.parse()?;
    if url.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
        return Err("use an address or a name at which modules reach the provider");
    }
    if url.user.is_some() {
        Err("omit user and password: each token has its own")
    } else {
        Ok(url.to_string())
    }
}

/// Returns the parsed value of a flag, or exits with a usage error.
fn valid_or_exit<T>(flag: &str, result: Result<T>) -> T {
    result.unwrap_or_else(|reason| usage_error(&format!("invalid {flag}: {reason:#}")))
}

impl ProviderOptions {
    /// Returns the roles of this process. Exits with a usage error if a flag that these roles need is missing.
    pub(super) fn roles(&self) -> Vec<Role> {
        let roles: Vec<_> = Role::ALL
            .into_iter()
            .filter(|role| self.roles.is_empty() || self.roles.contains(role))
            .collect();

        if roles != Role::ALL && self.nats.is_none() {
            usage_error("--roles needs --database, --nats and --cache, which the processes share");
        }
        if roles != Role::ALL && roles != [Role::Collector] && self.internal.is_none() {
            usage_error("--roles needs --internal and --keyring, so that gateways find the other roles");
        }

        let knows_uplink = !self.uplink.is_empty() || self.broker.is_some() || roles.contains(&Role::Collector);
        if roles.contains(&Role::Registry) && !knows_uplink {
            usage_error("a registry without a collector needs --uplink for its tokens");
        }

        roles
    }

    /// Builds the state that the roles of this process share. Its clients do not wait for a connection here. Exits with
    /// a usage error if a URL is not valid.
    pub(super) async fn build_context(&self) -> ProviderContext {
        let limits = LimitCounters::new(LIMIT_NAMES);
        let sql = match &self.database {
            Some(url) => valid_or_exit("--database", Sql::postgres(url.trim(), "the database", limits.clone())),
            None => Sql::sqlite(&self.data.join(PROVIDER_FILE), "the database", limits.clone()),
        };

        let mut shards = BTreeMap::new();
        let mut displaced = None;
        let database = Database(sql);
        let Database(database_sql) = &database;
        let database_store = || Arc::new(SqlStore::new(database_sql));
        for text in self
            .series
            .iter()
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())
        {
            let (region, store, address) = valid_or_exit("--series", parse_series(text, &limits));
            let url = text.split_once('=').map(|(_, url)| url);
            let is_database = region == DEFAULT_REGION && url == self.database.as_deref().map(str::trim);
            // Only a store other than the provider's own database counts as a separate place of data.
            let place = (!is_database).then(|| DataPlace::new(PlaceUsage::Series(&region), address));

            // The database may still hold earlier history of the default region, which must still be pruned and
            // deleted.
            if region == DEFAULT_REGION && !is_database {
                displaced = Some(database_store() as Arc<dyn HistoryStore>);
            }
            if shards.insert(region, Shard::start(store, place, &database)).is_some() {
                usage_error("invalid --series: a region is named twice");
            }
        }
        shards
            .entry(DEFAULT_REGION.to_owned())
            .or_insert_with(|| Shard::start(database_store(), None, &database));

        let cache = self
            .cache
            .as_ref()
            .map(|url| Box::new(valid_or_exit("--cache", Valkey::new(url, limits.clone()))));
        let cache_place = cache
            .as_ref()
            .map(|valkey| DataPlace::new(PlaceUsage::Cache(&self.site), valkey.location()));
        let cache = cache.map_or_else(|| Cache::Memory(Default::default()), Cache::Valkey);

        let bus = match &self.nats {
            Some(url) => valid_or_exit("--nats", Bus::nats(url, limits.clone()).await),
            None => Bus::Channels(Default::default()),
        };

        ProviderContext {
            site: self.site.clone(),
            activity: ModuleActivity::new(self.nats.is_some()),
            disk_reserve: DiskReserve::new(self.shares, self.database.is_none().then(|| self.data.clone())),
            stream_limit: self.shares.stream_limiter(),
            health: Default::default(),
            drain: Default::default(),
            active_homes: Default::default(),
            database,
            bus,
            hub: Arc::default(),
            cache,
            cache_place,
            shards,
            displaced_store: displaced,
            limits,
            totals: Default::default(),
        }
    }
}

/// Parses one `REGION=URL` of `--series`. Returns the region, its history store, and the store's address.
fn parse_series(text: &str, limits: &LimitCounters) -> Result<(String, Arc<dyn HistoryStore>, String)> {
    let parts = text
        .split_once('=')
        .and_then(|(region, url)| Some((parse_name(region).ok()?, url)));
    let (region, url) = parts.context("write REGION=URL, with a region of the characters a-z, 0-9, _ and -")?;
    let name = format!("the history store of the region {region}");

    if url.to_lowercase().starts_with("http") {
        let influx = InfluxStore::new(url, &name, limits.clone())?;
        let address = influx.location();
        return Ok((region, Arc::new(influx), address));
    }

    let sql = Sql::postgres(url, &name, limits.clone())?;
    let address = sql.location().unwrap_or_default();
    Ok((region, Arc::new(SqlStore::new(&sql)), address))
}
