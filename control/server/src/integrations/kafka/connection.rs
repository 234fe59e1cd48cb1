//! The connection to all brokers of a Kafka cluster. It keeps a pool of sockets for each broker, and the latest
//! metadata about the topics and their leaders.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, MetadataResponse, TopicName};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::cluster::{ClusterConfig, Topic};
use super::wire::{ApiRequest, BrokerSocket, check_error_code};
use crate::integrations::retry::TransientError;

/// The timeout of a request, including the connecting and logging in that it may need.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout that a request gives the broker for its own work, in milliseconds.
pub(super) const BROKER_TIMEOUT_MS: i32 = 10_000;

/// The maximum number of sockets to one broker. A waiting fetch occupies a socket.
const BROKER_SOCKETS_MAX: usize = 32;

/// The maximum number of brokers that one request for metadata tries, once a first response has named the brokers.
const METADATA_BROKERS_MAX: usize = 8;
/// The delay before a request for metadata also tries the next broker.
const METADATA_STAGGER_DELAY: Duration = Duration::from_millis(300);

/// The partition numbers of each topic that exists.
pub(super) type TopicLayout = BTreeMap<Topic, Vec<i32>>;

pub(super) struct ClusterConnection {
    cluster: ClusterConfig,
    metadata: Mutex<ClusterMetadata>,
    pools: Mutex<BTreeMap<String, Arc<SocketPool>>>,
}

/// The latest metadata about the cluster.
#[derive(Default)]
struct ClusterMetadata {
    /// The `HOST:PORT` of each broker, by broker ID.
    brokers: BTreeMap<i32, String>,
    controller: i32,
    /// The broker ID of the leader, by topic and partition number.
    leaders: BTreeMap<(Topic, i32), i32>,
    /// Counts the requests for metadata. The brokers take turns at being asked first, because a broker that is cut off
    /// from the others has outdated metadata.
    request_count: usize,
}

/// The sockets to one broker.
struct SocketPool {
    permits: Semaphore,
    idle: Mutex<Vec<BrokerSocket>>,
}

/// The failure of a request.
pub(super) enum RequestError {
    /// The broker cannot be reached, or does not lead the partition. Another broker may succeed.
    TryOtherBroker(TransientError),
    /// The request was refused, or its outcome is unknown.
    Fatal(TransientError),
}

impl From<TransientError> for RequestError {
    fn from(error: TransientError) -> Self {
        Self::Fatal(error)
    }
}

impl From<RequestError> for TransientError {
    fn from((RequestError::TryOtherBroker(error) | RequestError::Fatal(error)): RequestError) -> Self {
        error
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ClusterConnection {
    /// Creates a connection. Sockets are opened only when they are needed.
    pub(super) fn new(cluster: &ClusterConfig) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            metadata: Mutex::default(),
            pools: Mutex::default(),
        })
    }

    pub(super) fn topic_name(&self, topic: Topic) -> String {
        self.cluster.topic_name(topic)
    }

    pub(super) fn protocol_topic_name(&self, topic: Topic) -> TopicName {
        TopicName(self.topic_name(topic).into())
    }

    /// Returns the address of a partition's leader, as of the last [`Self::refresh_layout`].
    pub(super) fn leader(&self, topic: Topic, number: i32) -> Option<String> {
        let known = lock(&self.metadata);
        known.brokers.get(known.leaders.get(&(topic, number))?).cloned()
    }

    /// Sends a request to a broker over a pooled socket. `build` creates the request for the API version that is used.
    pub(super) async fn call<R: ApiRequest>(
        &self,
        broker: &str,
        build: impl Fn(i16) -> R,
    ) -> Result<R::Response, RequestError> {
        let new_pool = || {
            Arc::new(SocketPool {
                permits: Semaphore::new(BROKER_SOCKETS_MAX),
                idle: Mutex::default(),
            })
        };
        let pool = Arc::clone(lock(&self.pools).entry(broker.to_owned()).or_insert_with(new_pool));
        let _permit = pool.permits.acquire().await;

        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let timeout_error = || TransientError(anyhow!("no response within {} s", REQUEST_TIMEOUT.as_secs()));
        // Errors name the broker, unless it is the URL's only one, because callers already name the brokers of the URL.
        let is_only_broker = self.cluster.brokers == [broker];
        let name_broker = |error| {
            if is_only_broker {
                error
            } else {
                TransientError(anyhow!("{broker}: {error}"))
            }
        };

        let mut socket = match pool.take_idle() {
            Some(socket) => socket,
            None => {
                let opened = timeout_at(deadline, BrokerSocket::open(&self.cluster, broker)).await;
                opened
                    .unwrap_or_else(|_| Err(timeout_error()))
                    .map_err(|error| RequestError::TryOtherBroker(name_broker(error)))?
            }
        };

        let response = timeout_at(deadline, socket.call(build))
            .await
            .unwrap_or_else(|_| Err(timeout_error()));
        if socket.is_usable() {
            lock(&pool.idle).push(socket);
        }
        Ok(response.map_err(name_broker)?)
    }

    /// Refreshes the metadata, and returns the partitions of each topic that exists.
    pub(super) async fn refresh_layout(&self) -> Result<TopicLayout, TransientError> {
        self.apply_metadata(&self.fetch_metadata(&Topic::ALL, false).await?)
    }

    /// Asks several brokers for metadata, with staggered starts, and returns the first response.
    async fn fetch_metadata(&self, topics: &[Topic], may_create: bool) -> Result<MetadataResponse, TransientError> {
        let build = |version| {
            let topics = topics
                .iter()
                .map(|&topic| MetadataRequestTopic::default().with_name(Some(self.protocol_topic_name(topic))));
            let request = MetadataRequest::default().with_topics(Some(topics.collect()));
            // Before version 4, the request cannot forbid the creation of topics.
            request.with_allow_auto_topic_creation(may_create || version < 4)
        };

        let ask = |(broker, index): (String, u32)| async move {
            sleep(METADATA_STAGGER_DELAY * index).await;
            self.call(&broker, build).await
        };
        let mut attempts: FuturesUnordered<_> = self.next_broker_order().into_iter().zip(0..).map(ask).collect();

        let mut errors = Vec::new();
        while let Some(result) = attempts.next().await {
            match result {
                Ok(response) => return Ok(response),
                Err(failure) => errors.push(TransientError::from(failure).to_string()),
            }
        }
        Err(TransientError(anyhow!(errors.join("; "))))
    }

    /// Returns the brokers in the order in which to ask them next: those in the URL, and those known from metadata.
    fn next_broker_order(&self) -> Vec<String> {
        let mut known = lock(&self.metadata);
        let mut brokers = self.cluster.brokers.clone();
        brokers.extend(
            known
                .brokers
                .values()
                .filter(|broker| !self.cluster.brokers.contains(broker))
                .cloned(),
        );

        let first = known.request_count % brokers.len();
        known.request_count = known.request_count.wrapping_add(1);
        brokers.rotate_left(first);

        // Before the first response all brokers are tried, because it is unknown which of them are alive.
        if !known.brokers.is_empty() {
            brokers.truncate(METADATA_BROKERS_MAX);
        }
        brokers
    }

    /// Stores the brokers and leaders of a metadata response, drops the pools of brokers that are gone, and returns the
    /// layout.
    fn apply_metadata(&self, metadata: &MetadataResponse) -> Result<TopicLayout, TransientError> {
        let mut leaders = BTreeMap::new();
        for topic in Topic::ALL {
            let name = self.protocol_topic_name(topic);
            for topic_metadata in metadata.topics.iter().filter(|it| it.name.as_ref() == Some(&name)) {
                if topic_metadata.error_code == ResponseError::TopicAuthorizationFailed.code() {
                    return Err(TransientError(anyhow!(
                        "the login may not use the topic {}: see the ACLs",
                        name.0
                    )));
                }
                for partition in &topic_metadata.partitions {
                    leaders.insert((topic, partition.partition_index), partition.leader_id.0);
                }
            }
        }

        let mut layout = TopicLayout::new();
        for &(topic, number) in leaders.keys() {
            layout.entry(topic).or_default().push(number);
        }

        let address = |host: &str, port| match host.parse::<std::net::Ipv6Addr>() {
            Ok(_) => format!("[{host}]:{port}"),
            Err(_) => format!("{host}:{port}"),
        };
        let brokers: BTreeMap<_, _> = metadata
            .brokers
            .iter()
            .map(|broker| (broker.node_id.0, address(&broker.host, broker.port)))
            .collect();

        lock(&self.pools).retain(|pooled, _| {
            brokers
                .values()
                .chain(&self.cluster.brokers)
                .any(|broker| broker == pooled)
        });
        let mut known = lock(&self.metadata);
        *known = ClusterMetadata {
            brokers,
            controller: metadata.controller_id.0,
            leaders,
            request_count: known.request_count,
        };
        Ok(layout)
    }

    /// Creates a topic with one partition, so that its messages stay in order, and with the broker's default number of
    /// replicas.
    pub(super) async fn create_topic(&self, topic: Topic) -> Result<(), TransientError> {
        let Err(error) = self.create_at_controller(topic).await else {
            return Ok(());
        };

        // Some brokers create a topic only when it is first used. Such a topic has no leader at first.
        let is_created = |code| code == 0 || code == ResponseError::LeaderNotAvailable.code();
        let metadata = self.fetch_metadata(&[topic], true).await?;
        if metadata.topics.iter().any(|it| is_created(it.error_code)) {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Asks the controller to create a topic. A topic that already exists counts as success.
    async fn create_at_controller(&self, topic: Topic) -> Result<(), TransientError> {
        let (controller, broker_count) = {
            let known = lock(&self.metadata);
            (known.brokers.get(&known.controller).cloned(), known.brokers.len())
        };

        let build = |version| {
            // Before Kafka 2.4, a request cannot ask for the default number of replicas with -1.
            let replicas = if version >= 4 { -1 } else { broker_count.min(3) as i16 };
            let topic = CreatableTopic::default()
                .with_name(self.protocol_topic_name(topic))
                .with_num_partitions(1);
            let topics = vec![topic.with_replication_factor(replicas)];
            CreateTopicsRequest::default()
                .with_topics(topics)
                .with_timeout_ms(BROKER_TIMEOUT_MS)
        };

        let controller = controller.context("the cluster has no controller")?;
        let results = self.call(&controller, build).await?.topics;
        results
            .iter()
            .filter(|result| result.error_code != ResponseError::TopicAlreadyExists.code())
            .try_for_each(|result| check_error_code(result.error_code, result.error_message.as_ref()))
    }
}

impl SocketPool {
    /// Takes an idle socket that is still usable, if there is one.
    fn take_idle(&self) -> Option<BrokerSocket> {
        let mut idle = lock(&self.idle);
        idle.retain_mut(BrokerSocket::is_usable);
        idle.pop()
    }
}
