//! Kafka as a source of jobs. The server reads jobs from the topics `tasks` and `admin_commands`, and writes their
//! status and output to the topics `status` and `logs`.
//!
//! The server does this when [`Config::kafka`](crate::Config::kafka) is set. A program uses a [`Client`] to send jobs
//! and read their results.
//!
//! ```text
//!  tasks, logs, client ─▶ partition (batches, codecs), producer ─▶ connection ─▶ wire (sasl) ─▶ a broker
//! ```
//!
//! The client speaks the protocol of Kafka 2.0 to 4. A batch that cannot be decoded, or that has a message format from
//! before Kafka 0.11, is refused as a whole. The broker tansu 0.6 cannot commit a transaction, and cannot serve a
//! partition after it has accepted a batch with snappy.

mod batches;
mod client;
mod cluster;
mod codecs;
mod connection;
mod logs;
mod partition;
mod producer;
mod sasl;
mod tasks;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use super::inbox::Inbox;
use super::outbox::Outbox;
pub use super::outbox::Status;
use super::retry::{SourcePart, TransientError};
pub use client::{Client, Received, Sent, Start};
pub(super) use cluster::ClusterConfig;
use cluster::Topic;
use connection::{ClusterConnection, TopicLayout};
pub use logs::Log;
use partition::Partition;
use producer::Producer;

/// The interval at which the server checks for new partitions and lost brokers.
const LAYOUT_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum number of checks for topics that were just created. Brokers learn of a new topic one by one.
const NEW_TOPIC_CHECKS_MAX: u32 = 10;
/// The delay before each of these checks.
const NEW_TOPIC_CHECK_DELAY: Duration = Duration::from_millis(200);

/// Serves the Kafka source for as long as the server runs, and reconnects after each failure.
///
/// The `inbox` turns messages into jobs and saves read positions. A `SourcePart` is one activity of the source, which
/// is retried and reports its health on its own.
pub(super) async fn run(inbox: Arc<Inbox>, cluster: ClusterConfig) {
    let part = SourcePart::new(&inbox, format!("use Kafka at {}", cluster.brokers.join(",")));
    part.retry(|| serve(&inbox, &cluster, &part)).await;
}

/// Serves all topics until no broker responds, and restarts its tasks whenever the partitions change. `overall` reports
/// the health of the connection as a whole.
///
/// Each partition that is read has a task of its own, so that a partition without a leader blocks no other.
async fn serve(inbox: &Arc<Inbox>, cluster: &ClusterConfig, overall: &SourcePart) -> Result<(), TransientError> {
    let connection = ClusterConnection::new(cluster);
    loop {
        let layout = ensure_topics(&connection).await?;
        let mut parts = JoinSet::new();
        info!(brokers = cluster.brokers.join(","), "connected to Kafka");
        overall.record_success();

        for (&topic, numbers) in &layout {
            let is_input = matches!(topic, Topic::Tasks | Topic::Commands);
            let partitions_per_task = if is_input { 1 } else { numbers.len() };
            for numbers in numbers.chunks(partitions_per_task) {
                parts.spawn(serve_partitions(
                    Arc::clone(inbox),
                    Arc::clone(&connection),
                    topic,
                    numbers.to_vec(),
                ));
            }
        }

        loop {
            sleep(LAYOUT_POLL_INTERVAL).await;
            // These tasks retry for ever, so one can only have ended by a panic.
            parts.try_join_next().transpose()?;
            if connection.refresh_layout().await? != layout {
                break;
            }
        }

        parts.shutdown().await;
    }
}

/// Reads one partition of an input topic, or writes all partitions of an output topic. It retries after each failure.
async fn serve_partitions(inbox: Arc<Inbox>, connection: Arc<ClusterConnection>, topic: Topic, numbers: Vec<i32>) {
    let name = connection.topic_name(topic);
    let what = match topic {
        Topic::Tasks | Topic::Commands => format!("read partition {} of the topic {name}", numbers[0]),
        Topic::Status | Topic::Logs => format!("write the topic {name}"),
    };
    let part = SourcePart::new(&inbox, what);

    let producer = || Producer::new(&connection, topic, &numbers);
    let work = || async {
        match topic {
            Topic::Tasks | Topic::Commands => {
                tasks::read(&inbox, &Partition::new(&connection, topic, numbers[0]), &part).await
            }
            Topic::Logs => logs::write(&inbox, producer(), &part).await,
            Topic::Status => write_status(&inbox, producer(), &part).await,
        }
    };

    part.retry(work).await;
}

/// Writes a status message to the topic `status` for each event that the source's account may see, and for each of the
/// source's own answers. Saves its position after each write.
async fn write_status(inbox: &Arc<Inbox>, mut producer: Producer, part: &SourcePart) -> Result<(), TransientError> {
    let mut outbox = Outbox::open(inbox, "status").await?;
    loop {
        let statuses = outbox.next_statuses(part).await?;
        let messages = statuses.into_iter().map(|status| (status.job, status)).collect();
        producer.write(messages).await?;
        inbox.save_positions(vec![outbox.position()]).await?;
        part.record_success();
    }
}

/// Returns the partitions of all four topics, and first creates the topics that are missing. If some remain missing,
/// the error names them.
async fn ensure_topics(connection: &ClusterConnection) -> Result<TopicLayout, TransientError> {
    let missing = |layout: &TopicLayout| {
        Topic::ALL
            .into_iter()
            .filter(|candidate| !layout.contains_key(candidate))
            .collect::<Vec<_>>()
    };
    let mut layout = connection.refresh_layout().await?;
    let mut refusal = None;
    for topic in missing(&layout) {
        refusal = connection.create_topic(topic).await.err().or(refusal);
    }

    let checks = if refusal.is_some() { 1 } else { NEW_TOPIC_CHECKS_MAX };
    for _ in 0..checks {
        if !missing(&layout).is_empty() {
            sleep(NEW_TOPIC_CHECK_DELAY).await;
            layout = connection.refresh_layout().await?;
        }
    }

    let names: Vec<String> = missing(&layout)
        .into_iter()
        .map(|topic| connection.topic_name(topic))
        .collect();
    if names.is_empty() {
        return Ok(layout);
    }
    let cause = refusal.map_or_else(|| "they have no partitions yet".to_owned(), |error| error.to_string());
    Err(TransientError(anyhow!(
        "create the topics {}, or allow the server to do so ({cause})",
        names.join(", ")
    )))
}
