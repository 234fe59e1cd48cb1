//! A mock Kafka cluster of two brokers on loopback, which implements only the requests that the Hearsay server sends.
//! One broker leads all topics, and each topic has one partition. Tests inject faults by changing `ClusterState`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hearsay_service::tls::Stream;
use kafka_protocol::ResponseError::{
    InvalidRecord, InvalidReplicationFactor, NotLeaderOrFollower, SaslAuthenticationFailed, UnknownTopicOrPartition,
    UnsupportedSaslMechanism,
};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable, decode_request_header_from_buffer};
use kafka_protocol::records::RecordBatchDecoder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::batch::Batch;
use super::log::PartitionLog;

/// The requests that a broker supports, each as its API key and its lowest and highest version. The keys are Produce
/// (0), Fetch (1), ListOffsets (2), Metadata (3), SaslHandshake (17), ApiVersions (18), CreateTopics (19),
/// DescribeConfigs (32) and SaslAuthenticate (36).
pub(super) type SupportedVersions = [(i16, i16, i16); 9];

pub(super) const KAFKA_2_0: SupportedVersions = [
    (0, 0, 6),
    (1, 0, 8),
    (2, 0, 3),
    (3, 0, 6),
    (17, 0, 1),
    (18, 0, 2),
    (19, 0, 3),
    (32, 0, 2),
    (36, 0, 0),
];
pub(super) const KAFKA_4_0: SupportedVersions = [
    (0, 3, 12),
    (1, 4, 17),
    (2, 1, 10),
    (3, 0, 13),
    (17, 0, 1),
    (18, 0, 4),
    (19, 2, 7),
    (32, 1, 4),
    (36, 0, 2),
];

/// The state that both brokers share.
#[derive(Default)]
pub(super) struct ClusterState {
    pub(super) versions: SupportedVersions,
    pub(super) topics: BTreeMap<String, PartitionLog>,
    /// The id of the broker that leads all topics, 0 or 1.
    pub(super) leader: i32,
    /// While this is true, a broker closes the connection instead of answering a request.
    pub(super) is_down: bool,
    /// The number of upcoming fetches that get an empty, throttled response, as if they exceeded a quota.
    pub(super) throttled_fetches: u32,
    /// The password of the user `ci`, and the lifetime of a login. With `None`, the brokers require no login.
    pub(super) login: Option<(&'static str, Duration)>,
    /// The number of successful logins so far.
    pub(super) logins: u32,
    /// The port of each broker, by its id.
    ports: Vec<u16>,
}

/// A handle to the running mock cluster.
#[derive(Clone)]
pub(super) struct MockKafka(Arc<Mutex<ClusterState>>);

/// Decodes a request, passes it to `respond`, and returns the encoded response.
fn handle_request<Q: Decodable, A: Encodable>(
    mut request: Bytes,
    version: i16,
    respond: impl FnOnce(Q) -> A,
) -> Vec<u8> {
    let mut response = Vec::new();
    respond(Q::decode(&mut request, version).unwrap())
        .encode(&mut response, version)
        .unwrap();
    assert!(request.is_empty());
    response
}

impl MockKafka {
    pub(super) async fn start(versions: SupportedVersions, tls: Option<TlsAcceptor>) -> Self {
        let kafka = Self(Arc::new(Mutex::new(ClusterState {
            versions,
            ..ClusterState::default()
        })));

        for node in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let kafka = kafka.clone();
            let tls = tls.clone();
            kafka.state().ports.push(listener.local_addr().unwrap().port());

            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let kafka = kafka.clone();
                    let tls = tls.clone();
                    tokio::spawn(async move {
                        match tls {
                            Some(tls) => kafka.serve(node, tls.accept(stream).await.ok()?).await,
                            None => kafka.serve(node, stream).await,
                        }
                    });
                }
            });
        }

        kafka
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ClusterState> {
        self.0.lock().unwrap()
    }

    /// Returns the address of broker 0, which clients contact first.
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.state().ports[0])
    }

    /// Calls `work` with the log of a topic, and creates the topic first if necessary.
    pub(super) fn with_topic<T>(&self, name: &str, work: impl FnOnce(&mut PartitionLog) -> T) -> T {
        work(self.state().topics.entry(name.to_owned()).or_default())
    }

    /// Serves one connection to the broker `node`. The result is always `None`, and only allows `?` to end the
    /// connection.
    async fn serve(self, node: i32, mut stream: impl Stream) -> Option<()> {
        let mut logged_in_at = None;
        loop {
            // The limit of 64 KiB also ends a connection on which the client speaks another protocol.
            let length = u16::try_from(stream.read_u32().await.ok()?).ok()?;
            let mut frame = vec![0; usize::from(length)];
            stream.read_exact(&mut frame).await.ok()?;
            let mut frame = Bytes::from(frame);
            let header = decode_request_header_from_buffer(&mut frame).ok()?;
            let key = ApiKey::try_from(header.request_api_key).unwrap();

            let body = self
                .state()
                .respond(node, key, header.request_api_version, frame, &mut logged_in_at)?;

            let head = [body.len() as i32 + 4, header.correlation_id]
                .map(i32::to_be_bytes)
                .concat();
            stream.write_all(&[head, body].concat()).await.ok()?;
            stream.flush().await.ok()?;
        }
    }
}

impl ClusterState {
    /// Returns the body of the response of the broker `node`, or `None` if it closes the connection instead. `login` is
    /// the time of the connection's last login.
    fn respond(
        &mut self,
        node: i32,
        key: ApiKey,
        version: i16,
        body: Bytes,
        login: &mut Option<Instant>,
    ) -> Option<Vec<u8>> {
        let is_known = self
            .versions
            .iter()
            .any(|&(api_key, min, max)| api_key == key as i16 && (min..=max).contains(&version));
        let is_handshake = matches!(
            key,
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
        );
        let is_allowed = is_handshake
            || self
                .login
                .is_none_or(|(_, lifetime)| login.is_some_and(|at| at.elapsed() < lifetime));
        if self.is_down || !is_known || !is_allowed {
            return None;
        }

        Some(match key {
            ApiKey::ApiVersions => handle_request(body, version, |_: kafka::ApiVersionsRequest| {
                let api = |(key, min, max)| {
                    ApiVersion::default()
                        .with_api_key(key)
                        .with_min_version(min)
                        .with_max_version(max)
                };
                kafka::ApiVersionsResponse::default().with_api_keys(self.versions.map(api).into())
            }),
            ApiKey::SaslHandshake => handle_request(body, version, |request: kafka::SaslHandshakeRequest| {
                let code = if request.mechanism.as_str() == "PLAIN" {
                    0
                } else {
                    UnsupportedSaslMechanism.code()
                };
                kafka::SaslHandshakeResponse::default()
                    .with_error_code(code)
                    .with_mechanisms(vec!["PLAIN".into()])
            }),
            ApiKey::SaslAuthenticate => handle_request(body, version, |request| self.authenticate(&request, login)),
            ApiKey::Metadata => handle_request(body, version, |request| self.metadata(request)),
            ApiKey::CreateTopics => handle_request(body, version, |request| self.create_topic(&request, version)),
            ApiKey::DescribeConfigs => handle_request(body, version, |request| self.describe_configs(&request)),
            ApiKey::ListOffsets => handle_request(body, version, |request| self.list_offsets(node, &request)),
            ApiKey::Fetch => handle_request(body, version, |request| self.fetch(node, &request)),
            ApiKey::Produce => handle_request(body, version, |request| self.produce(node, &request)),
            _ => unreachable!("it has no versions"),
        })
    }

    /// Returns the log of a topic, or Kafka's error code if the topic is unknown or `node` is not its leader.
    fn leader_log(&mut self, node: i32, name: &str) -> Result<&mut PartitionLog, i16> {
        let log = self.topics.get_mut(name).ok_or(UnknownTopicOrPartition.code())?;
        if node == self.leader {
            Ok(log)
        } else {
            Err(NotLeaderOrFollower.code())
        }
    }

    fn authenticate(
        &mut self,
        request: &kafka::SaslAuthenticateRequest,
        login: &mut Option<Instant>,
    ) -> kafka::SaslAuthenticateResponse {
        let response = kafka::SaslAuthenticateResponse::default();
        let (password, lifetime) = self.login.unwrap();
        if request.auth_bytes != format!("\0ci\0{password}") {
            return response
                .with_error_code(SaslAuthenticationFailed.code())
                .with_error_message(Some("Invalid".into()));
        }

        *login = Some(Instant::now());
        self.logins += 1;
        response.with_session_lifetime_ms(lifetime.as_millis() as i64)
    }

    fn metadata(&self, request: kafka::MetadataRequest) -> kafka::MetadataResponse {
        let brokers = self.ports.iter().zip(0..).map(|(&port, node)| {
            let broker = MetadataResponseBroker::default().with_node_id(kafka::BrokerId(node));
            broker.with_host("127.0.0.1".into()).with_port(port.into())
        });

        let topics = request.topics.unwrap().into_iter().map(|requested| {
            let topic = MetadataResponseTopic::default().with_name(requested.name.clone());
            if !self.topics.contains_key(requested.name.unwrap().as_str()) {
                return topic.with_error_code(UnknownTopicOrPartition.code());
            }
            topic.with_partitions(vec![
                MetadataResponsePartition::default().with_leader_id(self.leader.into()),
            ])
        });

        let response = kafka::MetadataResponse::default().with_controller_id(1.into());
        response.with_brokers(brokers.collect()).with_topics(topics.collect())
    }

    fn create_topic(&mut self, request: &kafka::CreateTopicsRequest, version: i16) -> kafka::CreateTopicsResponse {
        let topic = &request.topics[0];
        let mut result = CreatableTopicResult::default();
        // Two brokers allow at most two replicas. The value -1, which selects the default, exists from version 4 on.
        if matches!((topic.replication_factor, version), (1 | 2, _) | (-1, 4..)) {
            self.topics.entry(topic.name.to_string()).or_default();
        } else {
            result.error_code = InvalidReplicationFactor.code();
        }

        kafka::CreateTopicsResponse::default().with_topics(vec![result])
    }

    fn describe_configs(&self, request: &kafka::DescribeConfigsRequest) -> kafka::DescribeConfigsResponse {
        let is_compacted = self.topics[request.resources[0].resource_name.as_str()].is_compacted;
        let policy = DescribeConfigsResourceResult::default().with_name("cleanup.policy".into());
        let policy = policy.with_value(Some(if is_compacted { "delete,compact" } else { "delete" }.into()));
        let result = DescribeConfigsResult::default().with_configs(vec![policy]);
        kafka::DescribeConfigsResponse::default().with_results(vec![result])
    }

    fn list_offsets(&mut self, node: i32, request: &kafka::ListOffsetsRequest) -> kafka::ListOffsetsResponse {
        let topic = &request.topics[0];
        let result = ListOffsetsPartitionResponse::default();
        // The timestamp -2 asks for the earliest offset. The isolation level 0 includes uncommitted records, whereas
        // level 1 reads only up to the oldest open transaction (`stable_end`).
        let result = match (
            self.leader_log(node, &topic.name),
            topic.partitions[0].timestamp,
            request.isolation_level,
        ) {
            (Err(code), ..) => result.with_error_code(code),
            (Ok(log), -2, _) => result.with_offset(log.start),
            (Ok(log), _, 0) => result.with_offset(log.end),
            (Ok(log), ..) => result.with_offset(log.stable_end()),
        };

        let topic = ListOffsetsTopicResponse::default().with_partitions(vec![result]);
        kafka::ListOffsetsResponse::default().with_topics(vec![topic])
    }

    fn fetch(&mut self, node: i32, request: &kafka::FetchRequest) -> kafka::FetchResponse {
        let topic = &request.topics[0];
        let response = kafka::FetchResponse::default();
        if self.throttled_fetches > 0 {
            self.throttled_fetches -= 1;
            return response.with_throttle_time_ms(10);
        }

        let data = match self.leader_log(node, &topic.topic) {
            Ok(log) => log.fetch(topic.partitions[0].fetch_offset, request.isolation_level == 1),
            Err(code) => PartitionData::default().with_error_code(code),
        };
        response.with_responses(vec![FetchableTopicResponse::default().with_partitions(vec![data])])
    }

    fn produce(&mut self, node: i32, request: &kafka::ProduceRequest) -> kafka::ProduceResponse {
        let topic = &request.topic_data[0];
        let result = PartitionProduceResponse::default();
        let mut bytes = topic.partition_data[0].records.clone().unwrap();
        let records = RecordBatchDecoder::decode(&mut bytes).unwrap().records;
        assert!(bytes.is_empty() && request.acks == -1, "one batch, for all replicas");

        let mut batch = Batch::new(
            records[0].timestamp,
            records.iter().map(|record| record.value.clone().unwrap()),
        );
        for (copy, record) in batch.records.iter_mut().zip(&records) {
            copy.key = record.key.clone().map(Vec::from);
        }

        let result = match self.leader_log(node, &topic.name) {
            Ok(log) if log.is_compacted && records.iter().any(|record| record.key.is_none()) => {
                result.with_error_code(InvalidRecord.code())
            }
            Ok(log) => result.with_base_offset(log.append(batch)),
            Err(code) => result.with_error_code(code),
        };

        let topic = TopicProduceResponse::default().with_partition_responses(vec![result]);
        kafka::ProduceResponse::default().with_responses(vec![topic])
    }
}
