//! The control server's integration with Redis. It takes jobs from the stream `tasks`, writes their progress to the
//! stream `status`, and keeps a copy of the hosts and open jobs in Redis.

mod mirror;
mod tally;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hearsay_service::address::ServiceAddress;
use hearsay_service::tls;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo, RedisError};
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::inbox::Inbox;
use super::outbox::Outbox;
use super::retry::{SourcePart, TransientError};

/// The timeout for a response from Redis. It must exceed the time for which a read of the stream `tasks` blocks.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The approximate number of entries to which the stream `status` is trimmed.
const STATUS_ENTRIES_MAX: u32 = 10_000;

/// The settings for connecting to a Redis server.
pub(super) struct RedisConfig {
    server: String,
    tls: Option<Arc<ClientConfig>>,
    login: RedisConnectionInfo,
    /// The prefix of all keys that the integration uses.
    prefix: String,
}

impl From<RedisError> for TransientError {
    fn from(error: RedisError) -> Self {
        // The message already includes its cause.
        Self(anyhow!("{error}"))
    }
}

impl RedisConfig {
    pub(super) fn parse(url: &str) -> Result<Self> {
        // The default port is the same with and without TLS. The last argument lists the options that the URL may have.
        let address = ServiceAddress::parse(url, "redis", [6379; 2], &["prefix", "ca"])?;
        let [server] = &address.servers[..] else {
            bail!("name one server, the primary");
        };

        let database = address.path.strip_prefix('/').map_or(Ok(0), str::parse::<u32>);
        let database =
            database.map_err(|_| anyhow!("the path of the URL must be the number of a database, such as /0"))?;

        let mut login = RedisConnectionInfo::default().set_db(database.into());
        if let Some((user, password)) = &address.login {
            if !user.is_empty() {
                login = login.set_username(user);
            }
            login = login.set_password(password);
        }

        let prefix = address
            .options
            .get("prefix")
            .map_or("hearsay:", String::as_str)
            .to_owned();
        Ok(Self {
            server: server.clone(),
            tls: tls::client_config(&address)?,
            login,
            prefix,
        })
    }

    /// Returns `name` with the configured prefix.
    fn prefixed_key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    async fn connect(&self) -> Result<MultiplexedConnection, TransientError> {
        let stream = tls::connect(&self.server, self.tls.as_ref()).await?;

        let config = AsyncConnectionConfig::new().set_response_timeout(Some(RESPONSE_TIMEOUT));
        let handshake = timeout(
            RESPONSE_TIMEOUT,
            MultiplexedConnection::new_with_config(&self.login, stream, config),
        )
        .await;
        let timeout_error = |_| TransientError(anyhow!("no response: does it need TLS, with rediss://?"));
        let (connection, driver) = handshake.map_err(timeout_error)??;

        // The task ends by itself when the connection is dropped.
        tokio::spawn(driver);
        Ok(connection)
    }
}

/// Reads jobs, writes their status and updates the mirror, retrying each of these parts after a failure.
///
/// Each part has its own connection, because reading blocks a connection, and so that a failing part leaves the others
/// working. A `SourcePart` retries one part, and makes Redis count as failing until that part succeeds. The `inbox`
/// turns the entries into jobs, and saves how far each part has come.
pub(super) async fn run(inbox: Arc<Inbox>, redis: RedisConfig) {
    let [read, write, mirror] = [("read", "tasks"), ("write", "status"), ("write", "queue")].map(|(verb, name)| {
        SourcePart::new(
            &inbox,
            format!("{verb} {} in Redis at {}", redis.prefixed_key(name), redis.server),
        )
    });
    tokio::join!(
        read.retry(|| tasks::read(&inbox, &redis, &read)),
        write.retry(|| write_status(&inbox, &redis, &write)),
        mirror.retry(|| mirror::write(&inbox, &redis, &mirror)),
    );
}

/// Appends the server's events to the stream `status`. The `Outbox` is a cursor over these events. Returns only with an
/// error.
async fn write_status(inbox: &Arc<Inbox>, redis: &RedisConfig, part: &SourcePart) -> Result<(), TransientError> {
    let mut connection = redis.connect().await?;
    let mut outbox = Outbox::open(inbox, "status").await?;
    loop {
        let mut commands = redis::pipe();
        for status in outbox.next_statuses(part).await? {
            let json = serde_json::to_string(&status).map_err(anyhow::Error::from)?;
            commands.cmd("XADD").arg(redis.prefixed_key("status")).arg((
                "MAXLEN",
                "~",
                STATUS_ENTRIES_MAX,
                "*",
                "status",
                json,
            ));
        }

        if commands.exec_async(&mut connection).await.is_err() {
            // Redis closes an idle connection after its `timeout`. That deserves no warning, so reconnect and try once
            // more.
            connection = redis.connect().await?;
            commands.exec_async(&mut connection).await?;
        }

        inbox.save_positions(vec![outbox.position()]).await?;
        part.record_success();
    }
}
