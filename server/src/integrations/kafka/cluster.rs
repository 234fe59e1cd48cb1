//! Connections to the brokers. The client library has no time limits of its own, so each call here has one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::model::job::JobId;
use control::model::time::Time;
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::{Error, ProtocolError, RequestError};
use rskafka::client::partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use serde::Serialize;
use server_base::address::Address;
use server_base::tls;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::rustls::ClientConfig;

use crate::driver::wall;
use crate::integrations::retry::Trouble;

/// Time for a call, with the library's own attempts.
const CALL_MAX: Duration = Duration::from_secs(15);

/// Bytes of one fetch, and of one batch that is written. A broker's default limit for a batch is 1 MiB.
const FETCH_BYTES: i32 = 1 << 20;
const BATCH_BYTES: usize = 512 << 10;

/// Bytes of a fetch for a message that does not fit a usual one.
const FETCH_MAX: i32 = 64 << 20;

/// Shortest time of a fetch that finds nothing. A broker responds at once if it has only the marker of a transaction.
const FETCH_MIN: Duration = Duration::from_millis(50);

/// Longest prefix of the topics. It is part of default keys.
const PREFIX_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Tasks,
    Commands,
    Status,
    Logs,
}

/// The brokers of a URL, and how to talk to them.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(super) brokers: Vec<String>,
    prefix: String,
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<SaslConfig>,
}

pub(super) struct Connection {
    cluster: Cluster,
    client: Client,
}

/// The partitions of each topic that exists.
pub(super) type Layout = BTreeMap<Topic, Vec<i32>>;

pub(super) struct Partition(PartitionClient);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) offset: i64,
    /// By the clock of its producer. 0 if it has none.
    pub(super) time: Time,
    pub(super) value: Vec<u8>,
}

#[derive(Debug)]
pub(super) enum Fetched {
    /// With the offset at which the partition ends.
    Entries(Vec<Entry>, i64),
    OutOfRange,
    /// The batch at the offset cannot be decoded.
    Unreadable(String),
}

impl Topic {
    pub(super) const ALL: [Self; 4] = [Self::Tasks, Self::Commands, Self::Status, Self::Logs];
}

async fn call<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Trouble> {
    let silent = |_| Trouble(format!("no response within {} s", CALL_MAX.as_secs()));
    timeout(CALL_MAX, call).await.map_err(silent)?.map_err(|error| {
        // The library wraps the cause once for each of its layers.
        let text = error.to_string();
        Trouble(text.rsplit("Retry exceeded deadline. Source: ").next().unwrap_or_default().trim().to_owned())
    })
}

impl Cluster {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let address = Address::parse(url, "kafka", [9092, 9093], &["prefix", "ca", "sasl"])?;
        if !address.path.is_empty() {
            return Err("the URL has a path: the topics have fixed names, which ?prefix= extends".to_owned());
        }
        let prefix = address.options.get("prefix").cloned().unwrap_or_default();
        if prefix.len() > PREFIX_MAX || !prefix.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it)) {
            return Err(format!("`prefix=` may have up to {PREFIX_MAX} letters, digits, `.`, `_` and `-`"));
        }
        let login = address.login.clone().map(|(user, password)| Credentials::new(user, password));
        let sasl = match (address.options.get("sasl").map(|name| name.to_ascii_lowercase()).as_deref(), login) {
            (None, None) => None,
            (Some("plain"), Some(login)) => Some(SaslConfig::Plain(login)),
            (Some("scram-sha-256"), Some(login)) => Some(SaslConfig::ScramSha256(login)),
            (Some("scram-sha-512"), Some(login)) => Some(SaslConfig::ScramSha512(login)),
            _ => return Err("a login needs USER:PASSWORD@ and ?sasl=plain, scram-sha-256 or scram-sha-512".to_owned()),
        };
        Ok(Self { tls: tls::config(&address)?, brokers: address.servers, prefix, sasl })
    }

    pub(super) fn name(&self, topic: Topic) -> String {
        let name = match topic {
            Topic::Tasks => "tasks",
            Topic::Commands => "admin_commands",
            Topic::Status => "status",
            Topic::Logs => "logs",
        };
        format!("{}{name}", self.prefix)
    }

    pub(super) async fn connect(&self) -> Result<Connection, Trouble> {
        // Without a deadline the library tries for ever, and never returns to the brokers of the URL.
        let (max_backoff, deadline) = (Duration::from_millis(500), Some(Duration::from_secs(1)));
        let backoff = BackoffConfig { max_backoff, deadline, ..BackoffConfig::default() };
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("hearsay").backoff_config(backoff);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(Arc::clone(tls));
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        Ok(Connection { cluster: self.clone(), client: call(builder.build()).await? })
    }
}

impl Connection {
    pub(super) fn name(&self, topic: Topic) -> String {
        self.cluster.name(topic)
    }

    pub(super) async fn layout(&self) -> Result<Layout, Trouble> {
        let found = call(self.client.list_topics()).await?;
        let partitions = |topic| {
            let found = found.iter().find(|it| it.name == self.name(topic) && !it.partitions.is_empty())?;
            Some((topic, found.partitions.iter().copied().collect()))
        };
        Ok(Topic::ALL.into_iter().filter_map(partitions).collect())
    }

    /// Creates a topic with one partition, which keeps its messages in order, and the broker's number of replicas.
    pub(super) async fn create(&self, topic: Topic) -> Result<(), Trouble> {
        let create = async { self.client.controller_client()?.create_topic(self.name(topic), 1, -1, 10_000).await };
        match call(create).await {
            Ok(()) => Ok(()),
            // Some brokers create a topic only when it is first used.
            Err(trouble) => self.partition(topic, 0).await.map(drop).map_err(|_| trouble),
        }
    }

    pub(super) async fn partition(&self, topic: Topic, number: i32) -> Result<Partition, Trouble> {
        call(self.client.partition_client(self.name(topic), number, UnknownTopicHandling::Error)).await.map(Partition)
    }

    pub(super) async fn partitions(&self, topic: Topic, numbers: &[i32]) -> Result<Vec<Partition>, Trouble> {
        futures_util::future::try_join_all(numbers.iter().map(|&number| self.partition(topic, number))).await
    }
}

impl Partition {
    pub(super) async fn oldest(&self) -> Result<i64, Trouble> {
        call(self.0.get_offset(OffsetAt::Earliest)).await
    }

    pub(super) async fn end(&self) -> Result<i64, Trouble> {
        call(self.0.get_offset(OffsetAt::Latest)).await
    }

    /// Reads from an offset, and waits for a while if there is nothing.
    pub(super) async fn fetch(&self, offset: i64, wait_ms: i32) -> Result<Fetched, Trouble> {
        match self.fetch_up_to(offset, FETCH_BYTES, wait_ms).await? {
            // The batch at fault may be a later one. The protocol has a broker send the first, however long it is.
            Fetched::Unreadable(_) => self.fetch_up_to(offset, 1, wait_ms).await,
            // tansu does not.
            Fetched::Entries(entries, end) if entries.is_empty() && end > offset => {
                self.fetch_up_to(offset, FETCH_MAX, wait_ms).await
            }
            fetched => Ok(fetched),
        }
    }

    async fn fetch_up_to(&self, offset: i64, bytes: i32, wait_ms: i32) -> Result<Fetched, Trouble> {
        let soonest = Instant::now() + FETCH_MIN;
        let fetch = async {
            let (records, end) = match self.0.fetch_records(offset, 1..bytes + 1, wait_ms).await {
                Err(Error::ServerError { protocol_error: ProtocolError::OffsetOutOfRange, .. }) => {
                    return Ok(Fetched::OutOfRange);
                }
                Err(Error::Request(error @ RequestError::ReadVersionedError(_))) => {
                    return Ok(Fetched::Unreadable(error.to_string()));
                }
                Err(Error::InvalidResponse(reason)) if reason.contains("imestamp") => {
                    return Ok(Fetched::Unreadable(reason));
                }
                fetched => fetched?,
            };
            if records.is_empty() {
                sleep_until(soonest).await;
            }
            let entries = records.into_iter().map(|it| {
                let time = Time(u64::try_from(it.record.timestamp.timestamp_millis()).unwrap_or(0));
                Entry { offset: it.offset, time, value: it.record.value.unwrap_or_default() }
            });
            Ok(Fetched::Entries(entries.collect(), end))
        };
        call(fetch).await
    }

    /// Writes messages as JSON, in order, with their job as the key. All replicas that are in sync have them then.
    /// Returns the offset of the last one.
    pub(super) async fn write(&self, messages: &[(Option<JobId>, impl Serialize)]) -> Result<i64, Trouble> {
        let timestamp = i64::try_from(wall().0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (job, message) in messages {
            let value = serde_json::to_vec(message).map_err(|error| Trouble(error.to_string()))?;
            bytes += value.len();
            if bytes > BATCH_BYTES {
                call(self.0.produce(std::mem::take(&mut batch), Compression::NoCompression)).await?;
                bytes = value.len();
            }
            let key = job.map(|job| job.to_string().into_bytes());
            batch.push(Record { key, value: Some(value), headers: BTreeMap::new(), timestamp });
        }
        Ok(call(self.0.produce(batch, Compression::NoCompression)).await?.pop().unwrap_or_default())
    }
}

/// Writes each message to the partition of its job, or to the first.
pub(super) async fn write_by_job<T: Serialize>(
    partitions: &[Partition],
    messages: impl IntoIterator<Item = (Option<JobId>, T)>,
) -> Result<(), Trouble> {
    let mut sorted = BTreeMap::<usize, Vec<_>>::new();
    for (job, message) in messages {
        sorted.entry((job.unwrap_or(0) % partitions.len() as u64) as usize).or_default().push((job, message));
    }
    let writes = sorted.iter().map(|(&index, messages)| partitions[index].write(messages));
    futures_util::future::try_join_all(writes).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_needs_its_mechanism() {
        let cluster = Cluster::parse("kafka://ci:p%40ss@b1,b2:1?sasl=SCRAM-SHA-512&prefix=ops.").unwrap();
        assert_eq!(cluster.brokers, ["b1:9092", "b2:1"]);
        assert_eq!(cluster.name(Topic::Commands), "ops.admin_commands");
        assert!(matches!(cluster.sasl, Some(SaslConfig::ScramSha512(login)) if login.password == "p@ss"));
        for url in ["kafka://ci:x@b1", "kafka://b1?sasl=plain", "kafka://ci:x@b1?sasl=gssapi"] {
            assert!(Cluster::parse(url).err().unwrap().contains("a login needs"), "{url}");
        }
    }
}
