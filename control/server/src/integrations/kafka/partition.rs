//! Reads one partition of a Kafka topic. Requests go to the partition's leader, and follow it when the leader changes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use kafka_protocol::ResponseError::{
    self, KafkaStorageError, LeaderNotAvailable, NotLeaderOrFollower, OffsetNotAvailable, OffsetOutOfRange,
    ReplicaNotAvailable, UnknownTopicOrPartition,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::batches::{self, AbortedTransaction, RecordPage};
use super::cluster::Topic;
use super::connection::{ClusterConnection, RequestError};
use super::wire::{ApiRequest, check_error_code};
use crate::integrations::retry::TransientError;

/// The timeout for finding a new leader.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between two attempts to find the leader.
const LEADER_SEARCH_DELAY: Duration = Duration::from_millis(200);

/// The usual size limit of a fetch, in bytes.
const FETCH_BYTES: i32 = 1 << 20;
/// The size limit of the second attempt, for a message that does not fit into a usual fetch.
const FETCH_BYTES_MAX: i32 = 64 << 20;

/// The minimum duration of a fetch that finds nothing. It prevents a busy loop if the broker does not wait.
const EMPTY_FETCH_DURATION_MIN: Duration = Duration::from_millis(50);

/// The longest delay that a broker's quota can impose before the next attempt, in milliseconds.
const THROTTLE_MS_MAX: u32 = 30_000;

/// The protocol's isolation levels.
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

#[derive(Clone)]
pub(super) struct Partition {
    pub(super) connection: Arc<ClusterConnection>,
    pub(super) topic: Topic,
    pub(super) number: i32,
}

#[derive(Debug)]
pub(super) enum FetchOutcome {
    /// The decoded records, and the high watermark: the partition's end offset, including any open transactions.
    Page(RecordPage, i64),
    OutOfRange,
}

/// Like [`check_error_code`], for a response from the presumed leader. Errors that a change of leader can cause become
/// `RequestError::TryOtherBroker`, so that the request is retried.
pub(super) fn check_leader(code: i16, message: Option<&StrBytes>) -> Result<(), RequestError> {
    check_error_code(code, message).map_err(|error| match ResponseError::try_from_code(code) {
        Some(
            NotLeaderOrFollower
            | LeaderNotAvailable
            | ReplicaNotAvailable
            | OffsetNotAvailable
            | KafkaStorageError
            | UnknownTopicOrPartition,
        ) => RequestError::TryOtherBroker(error),
        _ => RequestError::Fatal(error),
    })
}

/// Returns the error for a response that lacks the requested partition.
pub(super) fn missing_partition() -> TransientError {
    TransientError(anyhow!("the broker's response lacks the partition"))
}

impl Partition {
    pub(super) fn new(connection: &Arc<ClusterConnection>, topic: Topic, number: i32) -> Self {
        Self { connection: Arc::clone(connection), topic, number }
    }

    /// Sends a request to the leader, and passes the response through `read`. After a `RequestError::TryOtherBroker` it
    /// refreshes the metadata and retries, until `LEADER_SEARCH_TIMEOUT` has passed.
    pub(super) async fn ask_leader<R: ApiRequest, T>(
        &self,
        request: impl Fn() -> R,
        read: impl Fn(R::Response) -> Result<T, RequestError>,
    ) -> Result<T, TransientError> {
        let deadline = Instant::now() + LEADER_SEARCH_TIMEOUT;
        loop {
            let result = match self.connection.leader(self.topic, self.number) {
                Some(leader) => self.connection.call(&leader, |_| request()).await.and_then(&read),
                None => Err(RequestError::TryOtherBroker(TransientError(anyhow!(
                    "the partition has no leader"
                )))),
            };

            match result {
                Err(RequestError::TryOtherBroker(_)) if Instant::now() < deadline => sleep(LEADER_SEARCH_DELAY).await,
                result => return Ok(result?),
            }

            // The refreshed metadata list the partitions of each topic that exists.
            if !self.connection.refresh_layout().await?.contains_key(&self.topic) {
                return Err(TransientError(anyhow!(
                    "there is no topic {}",
                    self.connection.topic_name(self.topic)
                )));
            }
        }
    }

    /// Returns the oldest offset that the partition still has.
    pub(super) async fn oldest_offset(&self) -> Result<i64, TransientError> {
        self.list_offset(-2, READ_UNCOMMITTED).await
    }

    /// Returns the offset of the next record that will be written.
    pub(super) async fn end_offset(&self) -> Result<i64, TransientError> {
        self.list_offset(-1, READ_UNCOMMITTED).await
    }

    /// Returns the offset up to which the partition can be read now: its end, or the beginning of an open transaction.
    pub(super) async fn last_stable_offset(&self) -> Result<i64, TransientError> {
        self.list_offset(-1, READ_COMMITTED).await
    }

    /// Asks the leader for an offset. In the protocol, the `time` -2 means the oldest offset, and -1 means the end.
    async fn list_offset(&self, time: i64, isolation: i8) -> Result<i64, TransientError> {
        let request = || {
            let partition = ListOffsetsPartition::default()
                .with_partition_index(self.number)
                .with_timestamp(time);
            let topic = ListOffsetsTopic::default().with_name(self.connection.protocol_topic_name(self.topic));
            let request = ListOffsetsRequest::default()
                .with_replica_id((-1).into())
                .with_isolation_level(isolation);
            request.with_topics(vec![topic.with_partitions(vec![partition])])
        };
        let read = |response: ListOffsetsResponse| {
            let found = response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .next()
                .ok_or_else(missing_partition)?;
            check_leader(found.error_code, None).map(|()| found.offset)
        };

        self.ask_leader(request, read).await
    }

    /// Reads from an offset, and waits up to `wait_ms` if there is nothing to read. The broker holds back everything
    /// after the beginning of an open transaction.
    pub(super) async fn fetch(&self, offset: i64, wait_ms: i32) -> Result<FetchOutcome, TransientError> {
        let earliest_return = Instant::now() + EMPTY_FETCH_DURATION_MIN;
        let mut max_bytes = FETCH_BYTES;
        loop {
            let data = self.fetch_up_to(offset, max_bytes, wait_ms).await?;
            if data.error_code == OffsetOutOfRange.code() {
                return Ok(FetchOutcome::OutOfRange);
            }

            let aborted = data.aborted_transactions.into_iter().flatten();
            let aborted = aborted.map(|transaction| AbortedTransaction {
                producer: transaction.producer_id.0,
                first_offset: transaction.first_offset,
            });
            let page = match data.records.filter(|records| !records.is_empty()) {
                Some(records) => spawn_blocking(move || batches::read_page(records, offset, aborted.collect())).await?,
                None => RecordPage { entries: Vec::new(), next_offset: offset },
            };

            if page.next_offset == offset {
                // The protocol requires a broker to send the first batch however large it is, but the broker tansu does
                // not. Retry with a larger limit.
                if data.last_stable_offset > offset && max_bytes < FETCH_BYTES_MAX {
                    max_bytes = FETCH_BYTES_MAX;
                    continue;
                }
                sleep_until(earliest_return).await;
            }

            return Ok(FetchOutcome::Page(page, data.high_watermark));
        }
    }

    /// Sends a fetch for at most `max_bytes` bytes, and repeats it while the broker throttles the client.
    async fn fetch_up_to(&self, offset: i64, max_bytes: i32, wait_ms: i32) -> Result<PartitionData, TransientError> {
        let request = || {
            let partition = FetchPartition::default()
                .with_partition(self.number)
                .with_fetch_offset(offset);
            let topic = FetchTopic::default().with_topic(self.connection.protocol_topic_name(self.topic));
            FetchRequest::default()
                .with_isolation_level(READ_COMMITTED)
                .with_max_wait_ms(wait_ms)
                .with_min_bytes(1)
                .with_max_bytes(max_bytes)
                .with_topics(vec![
                    topic.with_partitions(vec![partition.with_partition_max_bytes(max_bytes)]),
                ])
        };

        let read = |response: FetchResponse| {
            check_error_code(response.error_code, None)?;
            let data = response.responses.into_iter().flat_map(|it| it.partitions).next();
            let error_code = data.as_ref().map(|partition| partition.error_code);
            match error_code.filter(|&code| code != OffsetOutOfRange.code()) {
                // This error is not retried here, because the topic may be created again, and the reader must then
                // check its position.
                Some(code) if code == UnknownTopicOrPartition.code() => check_error_code(code, None)?,
                Some(code) => check_leader(code, None)?,
                None => {}
            }
            Ok((data, response.throttle_time_ms))
        };

        loop {
            match self.ask_leader(request, read).await? {
                (Some(data), _) => return Ok(data),
                // A client that exceeds its quota gets a response without partitions.
                (None, throttle_ms @ 1..) => {
                    sleep(Duration::from_millis(
                        throttle_ms.unsigned_abs().min(THROTTLE_MS_MAX).into(),
                    ))
                    .await;
                }
                (None, _) => return Err(missing_partition()),
            }
        }
    }
}
