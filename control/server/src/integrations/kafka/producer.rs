//! Writes JSON messages to the partitions of a Kafka topic. All messages of one job go to the same partition, so they
//! stay in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use hearsay_control::model::job::JobId;
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DescribeConfigsRequest, ProduceRequest, ProduceResponse};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record, RecordBatchEncoder,
    RecordEncodeOptions, TimestampType,
};
use serde::Serialize;
use tokio::time::Instant;

use super::cluster::Topic;
use super::connection::{BROKER_TIMEOUT_MS, ClusterConnection};
use super::partition::{Partition, check_leader, missing_partition};
use crate::clock::wall_time;
use crate::integrations::retry::TransientError;
use crate::secret;

/// The maximum size of the keys and values in one batch, in bytes. A broker's default limit for a batch is 1 MiB.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// The time for which a topic's cleanup policy is cached.
const POLICY_CACHE_TTL: Duration = Duration::from_secs(1);
/// The time until the policy is requested again after a refusal. It is longer because the broker logs each refusal.
const POLICY_REFUSAL_TTL: Duration = Duration::from_secs(60);

/// The topic setting that says whether the topic is compacted.
const CLEANUP_POLICY_KEY: &str = "cleanup.policy";
/// The protocol's resource type for a topic in `DescribeConfigs`.
const TOPIC_RESOURCE: i8 = 2;

pub(super) struct Producer {
    /// The partitions of the topic. There is at least one.
    partitions: Vec<Partition>,
    is_compacted: bool,
    /// The time from which the cleanup policy must be requested again.
    policy_expires_at: Instant,
}

/// Returns the key of a record.
///
/// A compacted topic refuses a record without a key, and keeps only the last record of each key, so there every record
/// gets a unique key. Even a repeated message must not replace its first copy, because that would change the order of
/// the messages.
fn record_key(job: Option<JobId>, is_compacted: bool, unique: &str) -> String {
    match job {
        Some(job) if is_compacted => format!("{job}/{unique}"),
        Some(job) => job.to_string(),
        None => unique.to_owned(),
    }
}

impl Producer {
    pub(super) fn new(connection: &Arc<ClusterConnection>, topic: Topic, numbers: &[i32]) -> Self {
        let partitions = numbers
            .iter()
            .map(|&number| Partition::new(connection, topic, number))
            .collect();
        Self {
            partitions,
            is_compacted: false,
            policy_expires_at: Instant::now(),
        }
    }

    /// Writes each message as JSON to the partition of its job, or to the first partition if it has no job, and waits
    /// until all in-sync replicas have it. Returns the offset of the last record in the first partition that got any.
    pub(super) async fn write<T: Serialize>(
        &mut self,
        messages: Vec<(Option<JobId>, T)>,
    ) -> Result<Option<i64>, TransientError> {
        if Instant::now() >= self.policy_expires_at
            && let Some(job) = messages.iter().find_map(|(job, _)| *job)
        {
            self.refresh_cleanup_policy(self.partition_index(Some(job))).await;
        }

        let random = secret::encode(&secret::generate().map_err(anyhow::Error::from)?);
        let mut by_partition = BTreeMap::<usize, Vec<_>>::new();
        for (sequence, (job, message)) in messages.into_iter().enumerate() {
            let value = serde_json::to_vec(&message).map_err(anyhow::Error::from)?;
            let key = record_key(job, self.is_compacted, &format!("{random}.{sequence}"));
            by_partition
                .entry(self.partition_index(job))
                .or_default()
                .push((key, value));
        }

        let writes = by_partition
            .into_iter()
            .map(|(index, records)| write_in_batches(&self.partitions[index], records));
        Ok(try_join_all(writes).await?.first().copied())
    }

    /// Returns the index in `partitions` for the messages of a job.
    fn partition_index(&self, job: Option<JobId>) -> usize {
        (job.unwrap_or(0) % self.partitions.len() as u64) as usize
    }

    /// Asks the leader of a partition whether the topic is compacted. Without an answer, the previous value is kept.
    async fn refresh_cleanup_policy(&mut self, index: usize) {
        let partition = &self.partitions[index];
        let request = || {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(partition.connection.topic_name(partition.topic).into())
                // Request all settings, because the broker tansu cannot read a list of names.
                .with_configuration_keys(None);
            DescribeConfigsRequest::default().with_resources(vec![resource])
        };
        let result = partition
            .ask_leader(request, |mut response| Ok(response.results.pop()))
            .await
            .ok()
            .flatten();

        let is_refused = result
            .as_ref()
            .is_some_and(|it| it.error_code == TopicAuthorizationFailed.code());
        self.policy_expires_at = Instant::now()
            + if is_refused {
                POLICY_REFUSAL_TTL
            } else {
                POLICY_CACHE_TTL
            };
        let policy = result
            .iter()
            .flat_map(|resource| &resource.configs)
            .find(|config| config.name.as_str() == CLEANUP_POLICY_KEY);
        if let Some(policy) = policy {
            self.is_compacted = policy.value.as_ref().is_some_and(|value| value.contains("compact"));
        }
    }
}

/// Writes pairs of key and value in order, split into batches. Returns the offset of the last record.
async fn write_in_batches(partition: &Partition, records: Vec<(String, Vec<u8>)>) -> Result<i64, TransientError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for (key, value) in records {
        if bytes + key.len() + value.len() > BATCH_BYTES_MAX && !batch.is_empty() {
            produce(partition, std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
        bytes += key.len() + value.len();
        batch.push((key, value));
    }

    produce(partition, batch).await
}

/// Sends one batch, and returns the offset of its last record.
async fn produce(partition: &Partition, batch: Vec<(String, Vec<u8>)>) -> Result<i64, TransientError> {
    let last_offset_delta = batch.len() as i64 - 1;
    let batch = encode_batch(batch, i64::try_from(wall_time().0).unwrap_or_default())?;
    let request = || {
        let data = PartitionProduceData::default()
            .with_index(partition.number)
            .with_records(Some(batch.clone()));
        let topic = TopicProduceData::default().with_name(partition.connection.protocol_topic_name(partition.topic));
        // With `acks` at -1, the broker responds once all in-sync replicas have the batch.
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(BROKER_TIMEOUT_MS);
        request.with_topic_data(vec![topic.with_partition_data(vec![data])])
    };

    let read = |response: ProduceResponse| {
        let result = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses)
            .next()
            .ok_or_else(missing_partition)?;
        // Every error code fails, and those that a change of leader can cause make the request try another broker.
        check_leader(result.error_code, result.error_message.as_ref())
            .map(|()| result.base_offset.saturating_add(last_offset_delta))
    };

    partition.ask_leader(request, read).await
}

fn encode_batch(batch: Vec<(String, Vec<u8>)>, timestamp: i64) -> Result<Bytes, TransientError> {
    let record = |((key, value), index): ((String, Vec<u8>), i32)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: index.into(),
        // The encoder starts a new batch unless the sequence number rises with the offset. It writes only the first
        // record's sequence number.
        sequence: NO_SEQUENCE + index,
        timestamp,
        key: Some(key.into()),
        value: Some(value.into()),
        headers: Default::default(),
    };

    let records = batch.into_iter().zip(0..).map(record).collect::<Vec<_>>();
    let mut bytes = Vec::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &records, &options)?;
    Ok(bytes.into())
}
