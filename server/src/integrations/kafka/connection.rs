//! The connection to all brokers of a Kafka cluster. It keeps a pool of sockets for each broker, and the latest
//! metadata about the topics and their leaders.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, MetadataResponse, TopicName};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::cluster::{Cluster, Topic};
use super::wire::{Api, Wire, check};
use crate::integrations::retry::Trouble;

/// The timeout of a request, including the connecting and logging in that it may need.
const CALL_MAX: Duration = Duration::from_secs(15);

/// The timeout that a request gives the broker for its own work, in milliseconds.
pub(super) const BROKER_MAX: i32 = 10_000;

/// The maximum number of sockets to one broker. A waiting fetch occupies a socket.
const WIRES_MAX: usize = 32;

/// The maximum number of brokers that one request for metadata tries, once a first response has named the brokers.
const ASKED_MAX: usize = 8;
/// The delay before a request for metadata also tries the next broker.
const LEAD: Duration = Duration::from_millis(300);

/// The partition numbers of each topic that exists.
pub(super) type Layout = BTreeMap<Topic, Vec<i32>>;

pub(super) struct Connection {
    cluster: Cluster,
    known: Mutex<Known>,
    pools: Mutex<BTreeMap<String, Arc<Pool>>>,
}

/// The latest metadata about the cluster.
#[derive(Default)]
struct Known {
    /// The `HOST:PORT` of each broker, by broker ID.
    brokers: BTreeMap<i32, String>,
    controller: i32,
    /// The broker ID of the leader, by topic and partition number.
    leaders: BTreeMap<(Topic, i32), i32>,
    /// Counts the requests for metadata. The brokers take turns at being asked first, because a broker that is cut off
    /// from the others has outdated metadata.
    turn: usize,
}

/// The sockets to one broker.
struct Pool {
    permits: Semaphore,
    idle: Mutex<Vec<Wire>>,
}

/// The failure of a request.
pub(super) enum Failure {
    /// The broker cannot be reached, or does not lead the partition. Another broker may succeed.
    Elsewhere(Trouble),
    /// The request was refused, or its outcome is unknown.
    Final(Trouble),
}

impl From<Trouble> for Failure {
    fn from(error: Trouble) -> Self {
        Self::Final(error)
    }
}

impl From<Failure> for Trouble {
    fn from((Failure::Elsewhere(error) | Failure::Final(error)): Failure) -> Self {
        error
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Connection {
    /// Creates a connection. Sockets are opened only when they are needed.
    pub(super) fn new(cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            known: Mutex::default(),
            pools: Mutex::default(),
        })
    }

    pub(super) fn name(&self, topic: Topic) -> String {
        self.cluster.name(topic)
    }

    pub(super) fn topic_name(&self, topic: Topic) -> TopicName {
        TopicName(self.name(topic).into())
    }

    /// Returns the address of a partition's leader, as of the last [`layout`](Self::layout).
    pub(super) fn leader(&self, topic: Topic, number: i32) -> Option<String> {
        let known = lock(&self.known);
        known.brokers.get(known.leaders.get(&(topic, number))?).cloned()
    }

    /// Sends a request to a broker over a pooled socket. `build` creates the request for the API version that is used.
    pub(super) async fn call<R: Api>(&self, broker: &str, build: impl Fn(i16) -> R) -> Result<R::Response, Failure> {
        let new_pool = || {
            Arc::new(Pool {
                permits: Semaphore::new(WIRES_MAX),
                idle: Mutex::default(),
            })
        };
        let pool = Arc::clone(lock(&self.pools).entry(broker.to_owned()).or_insert_with(new_pool));
        let _permit = pool.permits.acquire().await;

        let deadline = Instant::now() + CALL_MAX;
        let timeout_error = || Trouble(format!("no response within {} s", CALL_MAX.as_secs()));
        // Errors name the broker, unless it is the URL's only one, because callers already name the brokers of the URL.
        let is_only_broker = self.cluster.brokers == [broker];
        let name_broker = |error| {
            if is_only_broker {
                error
            } else {
                Trouble(format!("{broker}: {error}"))
            }
        };

        let mut socket = match pool.take() {
            Some(socket) => socket,
            None => {
                let opened = timeout_at(deadline, Wire::open(&self.cluster, broker)).await;
                opened
                    .unwrap_or_else(|_| Err(timeout_error()))
                    .map_err(|error| Failure::Elsewhere(name_broker(error)))?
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
    pub(super) async fn layout(&self) -> Result<Layout, Trouble> {
        self.learn(&self.metadata(&Topic::ALL, false).await?)
    }

    /// Asks several brokers for metadata, with staggered starts, and returns the first response.
    async fn metadata(&self, topics: &[Topic], may_create: bool) -> Result<MetadataResponse, Trouble> {
        let build = |version| {
            let topics = topics
                .iter()
                .map(|&topic| MetadataRequestTopic::default().with_name(Some(self.topic_name(topic))));
            let request = MetadataRequest::default().with_topics(Some(topics.collect()));
            // Before version 4, the request cannot forbid the creation of topics.
            request.with_allow_auto_topic_creation(may_create || version < 4)
        };

        let ask = |(broker, index): (String, u32)| async move {
            sleep(LEAD * index).await;
            self.call(&broker, build).await
        };
        let mut attempts: FuturesUnordered<_> = self.take_turn().into_iter().zip(0..).map(ask).collect();

        let mut errors = Vec::new();
        while let Some(result) = attempts.next().await {
            match result {
                Ok(response) => return Ok(response),
                Err(failure) => errors.push(Trouble::from(failure).0),
            }
        }
        Err(Trouble(errors.join("; ")))
    }

    /// Returns the brokers in the order in which to ask them next: those in the URL, and those known from metadata.
    fn take_turn(&self) -> Vec<String> {
        let mut known = lock(&self.known);
        let mut brokers = self.cluster.brokers.clone();
        brokers.extend(
            known
                .brokers
                .values()
                .filter(|broker| !self.cluster.brokers.contains(broker))
                .cloned(),
        );

        let first = known.turn % brokers.len();
        known.turn = known.turn.wrapping_add(1);
        brokers.rotate_left(first);

        // Before the first response all brokers are tried, because it is unknown which of them are alive.
        if !known.brokers.is_empty() {
            brokers.truncate(ASKED_MAX);
        }
        brokers
    }

    /// Stores the brokers and leaders of a metadata response, drops the pools of brokers that are gone, and returns the
    /// layout.
    fn learn(&self, metadata: &MetadataResponse) -> Result<Layout, Trouble> {
        let mut leaders = BTreeMap::new();
        for topic in Topic::ALL {
            let name = self.topic_name(topic);
            for topic_metadata in metadata.topics.iter().filter(|it| it.name.as_ref() == Some(&name)) {
                if topic_metadata.error_code == ResponseError::TopicAuthorizationFailed.code() {
                    return Err(Trouble(format!(
                        "the login may not use the topic {}: see the ACLs",
                        name.0
                    )));
                }
                for partition in &topic_metadata.partitions {
                    leaders.insert((topic, partition.partition_index), partition.leader_id.0);
                }
            }
        }

        let mut layout = Layout::new();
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
        let mut known = lock(&self.known);
        *known = Known {
            brokers,
            controller: metadata.controller_id.0,
            leaders,
            turn: known.turn,
        };
        Ok(layout)
    }

    /// Creates a topic with one partition, so that its messages stay in order, and with the broker's default number of
    /// replicas.
    pub(super) async fn create(&self, topic: Topic) -> Result<(), Trouble> {
        let Err(error) = self.ask_controller_for(topic).await else {
            return Ok(());
        };

        // Some brokers create a topic only when it is first used. Such a topic has no leader at first.
        let is_created = |code| code == 0 || code == ResponseError::LeaderNotAvailable.code();
        let metadata = self.metadata(&[topic], true).await?;
        if metadata.topics.iter().any(|it| is_created(it.error_code)) {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Asks the controller to create a topic. A topic that already exists counts as success.
    async fn ask_controller_for(&self, topic: Topic) -> Result<(), Trouble> {
        let (controller, broker_count) = {
            let known = lock(&self.known);
            (known.brokers.get(&known.controller).cloned(), known.brokers.len())
        };

        let build = |version| {
            // Before Kafka 2.4, a request cannot ask for the default number of replicas with -1.
            let replicas = if version >= 4 { -1 } else { broker_count.min(3) as i16 };
            let topic = CreatableTopic::default()
                .with_name(self.topic_name(topic))
                .with_num_partitions(1);
            let topics = vec![topic.with_replication_factor(replicas)];
            CreateTopicsRequest::default()
                .with_topics(topics)
                .with_timeout_ms(BROKER_MAX)
        };

        let controller = controller.ok_or_else(|| Trouble("the cluster has no controller".to_owned()))?;
        let results = self.call(&controller, build).await?.topics;
        results
            .iter()
            .filter(|result| result.error_code != ResponseError::TopicAlreadyExists.code())
            .try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
    }
}

impl Pool {
    /// Takes an idle socket that is still usable, if there is one.
    fn take(&self) -> Option<Wire> {
        let mut idle = lock(&self.idle);
        idle.retain_mut(Wire::is_usable);
        idle.pop()
    }
}
