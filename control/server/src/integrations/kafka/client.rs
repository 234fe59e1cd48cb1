//! A client for programs that reach the control server only through Kafka, such as `hearsay exec --via`.

use std::fmt;

use anyhow::{Result, anyhow};
use futures_util::future::try_join_all;
use serde_json::Value;

use super::batches::EntryBody;
use super::cluster::{ClusterConfig, Topic};
use super::connection::ClusterConnection;
use super::partition::{FetchOutcome, Partition};
use super::producer::Producer;
use super::tasks::message_id_prefix;
use super::{Log, Status};
use crate::integrations::retry::TransientError;

/// The time for which a fetch waits for new records, in milliseconds. All partitions are read in lockstep, so this is
/// also the delay that is added to a message.
const FETCH_WAIT_MS: i32 = 100;

/// Sends messages to the server, and reads the topics `status` and `logs`. After an error, the next call reconnects.
pub struct Client {
    cluster: ClusterConfig,
    link: Option<ClientLink>,
    /// For each partition that is read: its topic, its number, the next offset, and its end offset at the time of
    /// [`Client::start`].
    offsets: Vec<(Topic, i32, i64, i64)>,
}

/// The producers and partitions of a working connection.
struct ClientLink {
    tasks: Producer,
    commands: Producer,
    /// The partitions to read, with those of the topic `status` first.
    partitions: Vec<Partition>,
}

/// The position at which a [`Client`] begins to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The oldest messages that the brokers have.
    Oldest,
    /// The next messages that are written.
    Now,
}

/// A message from the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// A message from the topic `status`.
    Status(Status),
    /// A message from the topic `logs`.
    Log(Log),
}

/// Identifies a message that the brokers have accepted.
#[derive(Debug, Clone)]
pub struct Sent(String);

impl Sent {
    /// Returns whether a status answers exactly this message, as refused or as repeated. The key would not show that,
    /// because other messages may have the same key.
    #[must_use]
    pub fn is_answered_by(&self, status: &Status) -> bool {
        status.message.as_ref().is_some_and(|id| id.starts_with(&self.0))
    }
}

impl Client {
    /// Returns a client for a URL in the form of [`Config::kafka`](crate::Config::kafka). It does not connect yet.
    ///
    /// # Errors
    /// The URL is wrong, or its `ca` cannot be read.
    pub fn new(url: &str) -> Result<Self> {
        Ok(Self {
            cluster: ClusterConfig::parse(url)?,
            link: None,
            offsets: Vec::new(),
        })
    }

    /// Sets the position from which [`receive`](Self::receive) reads.
    ///
    /// # Errors
    /// No broker responds, or a topic is missing.
    pub async fn start(&mut self, start: Start) -> Result<()> {
        let link = self.take_link().await?;
        let mut offsets = Vec::new();
        for partition in &link.partitions {
            let end = partition.last_stable_offset().await?;
            let next = if start == Start::Now {
                end
            } else {
                partition.oldest_offset().await?
            };
            offsets.push((partition.topic, partition.number, next, end));
        }

        self.offsets = offsets;
        self.link = Some(link);
        Ok(())
    }

    /// Sends a job to `tasks`, or `{"cancel":7}` to `admin_commands`.
    ///
    /// # Errors
    /// No broker responds, or it refuses the message. The message may have arrived nevertheless.
    pub async fn send(&mut self, message: &Value) -> Result<Sent> {
        let mut link = self.take_link().await?;
        let (topic, producer) = match message.get("cancel") {
            Some(_) => (Topic::Commands, &mut link.commands),
            None => (Topic::Tasks, &mut link.tasks),
        };

        // The message belongs to no job yet, and the producer writes only to partition 0.
        let job = None;
        let partition = 0;
        let offset = producer.write(vec![(job, message)]).await?.unwrap_or_default();
        self.link = Some(link);
        Ok(Sent(message_id_prefix(
            &self.cluster.topic_name(topic),
            partition,
            offset,
        )))
    }

    /// Returns the next messages, or an empty list after a short wait. Records that other programs have written are
    /// skipped. No message is lost if the call fails or is cancelled.
    ///
    /// # Errors
    /// No broker responds.
    pub async fn receive(&mut self) -> Result<Vec<Received>> {
        let link = self.take_link().await?;

        // Work on a copy, so that a failed or cancelled call leaves the offsets unchanged.
        let mut offsets = self.offsets.clone();
        for &Partition { topic, number, .. } in &link.partitions {
            let is_known = offsets
                .iter()
                .any(|&(known_topic, known_number, ..)| known_topic == topic && known_number == number);
            if !is_known {
                offsets.push((topic, number, 0, 0));
            }
        }

        let reads = offsets.iter_mut().filter_map(|(topic, number, next, end)| {
            let partition = link
                .partitions
                .iter()
                .find(|it| (it.topic, it.number) == (*topic, *number))?;
            Some(fetch_messages(partition, next, end))
        });
        let received = try_join_all(reads.collect::<Vec<_>>()).await?;

        self.offsets = offsets;
        self.link = Some(link);
        Ok(received.into_iter().flatten().collect())
    }

    /// Returns whether all messages that the topics held at the time of [`start`](Self::start) have been received.
    #[must_use]
    pub fn has_caught_up(&self) -> bool {
        self.offsets.iter().all(|(.., next, end)| next >= end)
    }

    /// Takes the existing connection, or opens a new one. The caller puts it back only after success, so a failure
    /// leads to a new connection.
    async fn take_link(&mut self) -> Result<ClientLink, TransientError> {
        if let Some(link) = self.link.take() {
            return Ok(link);
        }

        let connection = ClusterConnection::new(&self.cluster);
        let layout = connection.refresh_layout().await?;
        if let Some(missing) = Topic::ALL.into_iter().find(|topic| !layout.contains_key(topic)) {
            let name = connection.topic_name(missing);
            return Err(TransientError(anyhow!(
                "there is no topic {name}: start the server with --kafka and the same prefix"
            )));
        }

        let mut partitions = Vec::new();
        for topic in [Topic::Status, Topic::Logs] {
            for &number in &layout[&topic] {
                partitions.push(Partition::new(&connection, topic, number));
            }
        }

        // Both producers write only to partition 0.
        Ok(ClientLink {
            tasks: Producer::new(&connection, Topic::Tasks, &[0]),
            commands: Producer::new(&connection, Topic::Commands, &[0]),
            partitions,
        })
    }
}

/// Fetches and parses the next messages of a partition, and advances the offset `next`. The client has caught up once
/// `next` reaches `catch_up_offset`. If `next` is out of range, it is reset to the oldest offset.
async fn fetch_messages(
    partition: &Partition,
    next: &mut i64,
    catch_up_offset: &mut i64,
) -> Result<Vec<Received>, TransientError> {
    let FetchOutcome::Page(page, high_watermark) = partition.fetch(*next, FETCH_WAIT_MS).await? else {
        *next = partition.oldest_offset().await?;
        return Ok(Vec::new());
    };

    // Compaction may have deleted all records from here to `catch_up_offset`.
    if page.next_offset == *next && high_watermark >= *catch_up_offset {
        *catch_up_offset = page.next_offset.min(*catch_up_offset);
    }
    *next = page.next_offset;

    let parse = |body: &EntryBody| match (body, partition.topic) {
        (EntryBody::Value(value), Topic::Status) => serde_json::from_slice(value).map(Received::Status).ok(),
        (EntryBody::Value(value), _) => serde_json::from_slice(value).map(Received::Log).ok(),
        // A hidden record has an offset but no message, such as a transaction's marker.
        (EntryBody::Hidden | EntryBody::Unreadable(_), _) => None,
    };
    Ok(page.entries.iter().filter_map(|entry| parse(&entry.body)).collect())
}

/// Writes the brokers, without the login.
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kafka at {}", self.cluster.brokers.join(","))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("brokers", &self.cluster.brokers)
            .finish_non_exhaustive()
    }
}
