//! The control server's integrations with outside services: the job sources (the drop folder in `ftp`, Redis and
//! Kafka) and the delivery of webhooks. Each is a module, most have a cargo feature, and none does anything until it is
//! configured.
//!
//! ```text
//!  ftp, redis, kafka ── message ─▶ inbox ─▶ driver: job or answer, with the position, in one transaction
//!       redis, kafka ◀─ status ─── outbox ◀─ table `event`, from a saved position
//!           webhooks ◀─ notice ─── outbox
//!         ftp, kafka ◀─ output ─── tail ◀─── logs of tasks
//! ```
//!
//! A *position* records how far a source of messages, or the table of events, has been read.
//!
//! Integrations run as async tasks alongside the API, and send requests to the driver as the API does. A service that
//! is down therefore delays no job.

#[cfg(feature = "ftp")]
mod ftp;
#[cfg(any(feature = "ftp", feature = "kafka", feature = "redis"))]
mod inbox;
#[cfg(feature = "kafka")]
pub mod kafka;
mod outbox;
#[cfg(feature = "redis")]
mod redis;
#[cfg(any(feature = "ftp", feature = "kafka", feature = "redis"))]
mod retry;
#[cfg(any(feature = "ftp", feature = "kafka"))]
mod tail;
pub(crate) mod webhooks;

use std::sync::Arc;

use anyhow::{Result, bail};
use tokio::task::JoinSet;

use crate::service::App;
use crate::settings::Config;

/// The configured job sources, each with its validated settings and the name of the account as which it acts.
pub(crate) struct JobSources {
    #[cfg(feature = "ftp")]
    ftp: Option<(ftp::DropFolder, String)>,
    #[cfg(feature = "kafka")]
    kafka: Option<(kafka::ClusterConfig, String)>,
    #[cfg(feature = "redis")]
    redis: Option<(redis::RedisConfig, String)>,
    /// The age beyond which a message is refused.
    max_age: Option<std::time::Duration>,
}

impl JobSources {
    /// Validates the settings. It contacts no service, because a service may be down when the server starts.
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let Config {
            drop, kafka, redis, llm, inbox_max_age: max_age, ..
        } = config;
        for (flag, feature, is_wanted, is_built) in [
            ("--drop", "ftp", drop.is_some(), cfg!(feature = "ftp")),
            ("--kafka", "kafka", kafka.is_some(), cfg!(feature = "kafka")),
            ("--redis", "redis", redis.is_some(), cfg!(feature = "redis")),
            ("--llm", "advice", llm.is_some(), cfg!(feature = "advice")),
        ] {
            if is_wanted && !is_built {
                bail!("this program cannot use {flag}: build it with the feature `{feature}`");
            }
        }

        if max_age.is_some_and(|age| age.is_zero()) {
            bail!("--inbox-max-age is 0, which refuses every message: give a time such as 10m");
        }

        Ok(Self {
            #[cfg(feature = "kafka")]
            kafka: kafka
                .as_ref()
                .map(|source| source.validate("--kafka", kafka::ClusterConfig::parse))
                .transpose()?,
            #[cfg(feature = "redis")]
            redis: redis
                .as_ref()
                .map(|source| source.validate("--redis", redis::RedisConfig::parse))
                .transpose()?,
            #[cfg(feature = "ftp")]
            ftp: drop
                .as_ref()
                .map(|source| source.validate("--drop", ftp::DropFolder::open))
                .transpose()?,
            max_age: *max_age,
        })
    }

    /// Starts a task for each source. These tasks never end. A source skips the messages from before it was first
    /// configured, but none that is sent after this call.
    pub(crate) async fn start(self, app: &Arc<App>, tasks: &mut JoinSet<()>) -> Result<()> {
        #[cfg(feature = "ftp")]
        if let Some((folder, account)) = self.ftp {
            let inbox = inbox::Inbox::open(app, "drop", account, self.max_age).await?;
            tasks.spawn(ftp::run(inbox, folder));
        }

        #[cfg(feature = "kafka")]
        if let Some((cluster, account)) = self.kafka {
            let inbox = inbox::Inbox::open(app, "kafka", account, self.max_age).await?;
            tasks.spawn(kafka::run(inbox, cluster));
        }

        #[cfg(feature = "redis")]
        if let Some((redis, account)) = self.redis {
            let inbox = inbox::Inbox::open(app, "redis", account, self.max_age).await?;
            tasks.spawn(redis::run(inbox, redis));
        }

        Ok(())
    }
}
