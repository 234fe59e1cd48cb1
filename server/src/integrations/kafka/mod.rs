//! Kafka: jobs from the topics `tasks` and `admin_commands`, and their status and output to `status` and `logs`.
//!
//! The server does that when [`Options::kafka`](crate::Options::kafka) is set. A [`Client`] is the other side.

mod client;
mod cluster;
mod logs;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use super::inbox::Inbox;
use super::outbox::Outbox;
pub use super::outbox::Status;
use super::retry::{Trouble, retry};
pub use client::{Client, Received, Sent, Start};
pub(super) use cluster::Cluster;
use cluster::{Connection, Layout, Topic, write_by_job};
pub use logs::Log;

/// Time between two looks for new partitions and lost brokers.
const INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(inbox: Arc<Inbox>, cluster: Cluster) {
    retry(&format!("use Kafka at {}", cluster.brokers.join(",")), || serve(&inbox, &cluster)).await;
}

/// Works until no broker responds. Each partition that is read has a task, so that one without a leader stops no other.
async fn serve(inbox: &Arc<Inbox>, cluster: &Cluster) -> Result<(), Trouble> {
    let connection = Arc::new(cluster.connect().await?);
    loop {
        let (layout, mut parts) = (complete_layout(&connection).await?, JoinSet::new());
        info!(brokers = cluster.brokers.join(","), "connected to Kafka");
        for (&topic, numbers) in &layout {
            let is_read = matches!(topic, Topic::Tasks | Topic::Commands);
            for numbers in numbers.chunks(if is_read { 1 } else { numbers.len() }) {
                parts.spawn(serve_part(Arc::clone(inbox), Arc::clone(&connection), topic, numbers.to_vec()));
            }
        }
        while connection.layout().await? == layout {
            // Only a panic ends a part.
            parts.try_join_next().transpose()?;
            sleep(INTERVAL).await;
        }
        parts.shutdown().await;
    }
}

async fn serve_part(inbox: Arc<Inbox>, connection: Arc<Connection>, topic: Topic, numbers: Vec<i32>) {
    let name = connection.name(topic);
    let what = match topic {
        Topic::Tasks | Topic::Commands => format!("read partition {} of the topic {name}", numbers[0]),
        Topic::Status | Topic::Logs => format!("write the topic {name}"),
    };
    let work = || async {
        let partitions = connection.partitions(topic, &numbers).await?;
        match topic {
            Topic::Tasks | Topic::Commands => tasks::read(&inbox, &partitions[0], &name, numbers[0]).await,
            Topic::Logs => logs::write(&inbox, &partitions).await,
            Topic::Status => {
                let mut outbox = Outbox::open(&inbox, "status").await?;
                loop {
                    write_by_job(&partitions, outbox.next().await?.into_iter().map(|it| (it.job, it))).await?;
                    inbox.save(vec![outbox.position()]).await?;
                }
            }
        }
    };
    retry(&what, work).await;
}

/// Returns the partitions of all topics. It creates those that are missing, or names them.
async fn complete_layout(connection: &Connection) -> Result<Layout, Trouble> {
    let missing = |layout: &Layout| Topic::ALL.into_iter().filter(|it| !layout.contains_key(it)).collect::<Vec<_>>();
    let mut cause = "they have no partitions yet".to_owned();
    for topic in missing(&connection.layout().await?) {
        if let Err(trouble) = connection.create(topic).await {
            cause = trouble.0;
        }
    }
    let layout = connection.layout().await?;
    let names: Vec<String> = missing(&layout).into_iter().map(|topic| connection.name(topic)).collect();
    if names.is_empty() {
        return Ok(layout);
    }
    Err(Trouble(format!("create the topics {}, or allow the server to do so ({cause})", names.join(", "))))
}
