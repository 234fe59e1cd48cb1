//! Parses the URL of a provider's `--cache`, and finds Valkey's primary from it: either the URL names the primary, or
//! it names Sentinels that know it.

use anyhow::{Context as _, Result, anyhow, bail};
use hearsay_service::address::{self, ServiceAddress};
use hearsay_service::tls;
use percent_encoding::percent_decode_str;

use super::link::ValkeyDialler;
use super::sentinel::{Primary, PrimaryQuery, Sentinels};

/// The options that a URL may have. The last two are allowed only with Sentinels.
const URL_OPTIONS: [&str; 5] = ["ca", "cert", "key", "sentinel_username", "sentinel_password"];

/// A parsed URL of the cache.
pub(super) struct CacheRoute {
    /// Identifies the cache by its servers and database. It stays the same when another server becomes the primary.
    pub(super) location: String,
    pub(super) dialler: ValkeyDialler,
    discovery: PrimaryDiscovery,
}

/// The way in which the primary is found.
enum PrimaryDiscovery {
    Direct(String),
    Sentinels(Box<Sentinels>),
}

impl CacheRoute {
    pub(super) fn parse(url: &str) -> Result<Self> {
        let given_scheme = url.trim().split("://").next().unwrap_or_default().to_lowercase();
        let scheme = if given_scheme.starts_with("valkey") {
            "valkey"
        } else {
            "redis"
        };
        if given_scheme.ends_with("+sentinel") {
            return Self::parse_sentinels(url, scheme);
        }

        // The default port is the same with and without TLS.
        let address = ServiceAddress::parse(url, scheme, [6379; 2], &URL_OPTIONS[..3])?;
        let [server] = &address.servers[..] else {
            bail!("name one server, the primary, or use redis+sentinel://HOST,HOST/SERVICE");
        };
        let database = address.path.strip_prefix('/').map_or(Ok(0), str::parse);
        let database = database
            .ok()
            .context("its path must be the number of a database, such as /0")?;

        Ok(Self {
            location: format!("{}/{database}", server.to_lowercase()),
            discovery: PrimaryDiscovery::Direct(server.clone()),
            dialler: ValkeyDialler {
                tls: tls::client_config(&address)?,
                login: address.login,
                database,
            },
        })
    }

    /// Parses a URL, or a list of URLs, whose scheme ends with `+sentinel`.
    fn parse_sentinels(list: &str, scheme: &str) -> Result<Self> {
        // `ServiceAddress::parse` knows only the plain schemes, so the suffix is removed here and put back into its
        // errors.
        let without_suffix = |url: &str| {
            let (given_scheme, rest) = url.split_once("://").unwrap_or_default();
            format!("{}://{rest}", given_scheme.to_lowercase().trim_end_matches("+sentinel"))
        };
        let list = Vec::from_iter(address::split_urls(list).into_iter().map(without_suffix)).join(",");
        let address = ServiceAddress::parse(&list, scheme, [26379; 2], &URL_OPTIONS);
        let mut address = address.map_err(|reason| anyhow!(format!("{reason:#}").replace("://", "+sentinel://")))?;

        let path = address.path.strip_prefix('/').unwrap_or_default();
        let (service, database) = path.split_once('/').unwrap_or((path, "0"));
        let database = database.parse().ok().filter(|_| !service.is_empty());
        let database = database.context("its path must be /SERVICE or /SERVICE/DB, such as /mymaster/0")?;
        let service = percent_decode_str(service).decode_utf8_lossy().into_owned();

        let sentinel_login = match ["sentinel_username", "sentinel_password"].map(|name| address.options.remove(name)) {
            [Some(_), None] => bail!("sentinel_username= needs sentinel_password="),
            [user, password] => password.map(|password| (user.unwrap_or_default(), password)),
        };

        let mut servers: Vec<_> = address.servers.iter().map(|server| server.to_lowercase()).collect();
        servers.sort();
        let location = format!("{}/{service}/{database}", servers.join(","));
        let tls = tls::client_config(&address)?;

        let dialler = ValkeyDialler {
            tls: tls.clone(),
            login: address.login.clone(),
            database,
        };
        let question = PrimaryQuery {
            service,
            dialler: ValkeyDialler { tls, login: sentinel_login, database: 0 },
            // The primary's login is tried if a Sentinel demands a login and the URL gives none for Sentinels.
            fallback_login: address.login,
        };
        Ok(Self {
            location,
            dialler,
            discovery: PrimaryDiscovery::Sentinels(Box::new(Sentinels::new(servers, question))),
        })
    }

    /// Finds the primary. Only Sentinels report its `epoch`, a number that grows with each failover, and its replicas.
    pub(super) async fn primary(&self) -> Result<Primary> {
        match &self.discovery {
            PrimaryDiscovery::Direct(server) => Ok(Primary { server: server.clone(), epoch: None, replicas: 0 }),
            PrimaryDiscovery::Sentinels(sentinels) => sentinels.primary().await,
        }
    }
}

#[test]
fn urls_give_a_location_or_a_remedy() {
    for (url, expected) in [
        ("redis://:secret@A", Ok("a:6379/0")),
        ("redis+sentinel://u:secret@b,A:7/home", Ok("a:7,b:26379/home/0")),
        (
            "valkey+sentinel://a:7,valkey+sentinel://b/home/2?sentinel_password=secret",
            Ok("a:7,b:26379/home/2"),
        ),
        ("redis://:secret@a,b", Err("use redis+sentinel://")),
        ("redis+sentinel://:secret@a", Err("/SERVICE")),
        ("redis+sentinel://a/home?ca=x", Err("rediss+sentinel://")),
        (
            "redis+sentinel://a/home?sentinel_username=u",
            Err("needs sentinel_password"),
        ),
    ] {
        match CacheRoute::parse(url).map_err(|error| format!("{error:#}")) {
            Ok(route) => assert_eq!(Ok(&*route.location), expected),
            Err(error) => assert!(
                error.contains(expected.unwrap_err()) && !error.contains("secret"),
                "{error}"
            ),
        }
    }
}
