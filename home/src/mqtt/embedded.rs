//! The MQTT broker that a module runs for its devices, unless it uses an existing one.
//!
//! It is built on rmqtt. Hooks authenticate clients, and hand every message to the driver.
//!
//! A session ends with its connection, so an MQTT 5 client is granted an expiry of at most a second. Retained messages
//! keep their properties across restarts, and are delivered with QoS 0. Shared subscriptions are refused. The broker
//! never sends DISCONNECT, but closes the connection.

use std::collections::HashMap;
use std::future::pending;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use async_trait::async_trait;
use bytes::Bytes;
use hearsay_home_core::house::OutgoingMessage;
use parking_lot::{Mutex, MutexGuard};
use rmqtt::codec::types::QoS;
use rmqtt::codec::v5::{DisconnectReasonCode, PublishProperties, SubscribeAckReason};
use rmqtt::context::ServerContext;
use rmqtt::hook::{Handler, HookResult, Parameter, ReturnType, Type};
use rmqtt::retain::RetainStorage;
use rmqtt::server::MqttServer;
use rmqtt::session::{Session, SessionState};
use rmqtt::types::{
    AuthResult, ConnectInfo, From, FromType, Id, Publish, PublishAclResult, Reason, Retain, SubscribeReturn,
    TopicFilter, TopicName,
};
use subtle::ConstantTimeEq as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::retained::{RETAINED_COUNT_MAX, RetainedStore};
use super::{
    BIRTH_MESSAGE, DriverInput, IncomingMessage, LARGE_MESSAGE_BYTES, LinkEvent, PACKET_BYTES_MAX, RetainedMessage,
    RetainedProperties, message_size, publish_packet,
};
use crate::clock;
use crate::limits::LimitCounters;

/// The user name with which all clients log in.
pub(crate) const USER: &str = "devices";

const CONNECTIONS_MAX: usize = 1000;

/// The maximum number of bytes in messages that wait for subscribers. This limit is needed because rmqtt's queues only
/// count messages, and because new messages wait in an unbounded channel while a write to a subscriber blocks.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The estimated memory of a waiting message without its topic and payload, in bytes.
const QUEUED_OVERHEAD_BYTES: usize = 512;

/// The time after which a subscriber that does not read is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The topic to which discarded messages are redirected. A leading wildcard does not match it, so only a subscriber
/// that names `$hearsay` sees them, and they are empty.
const DISCARD_TOPIC: &str = "$hearsay/discard";

/// The expiry interval, in seconds, of every message that has a deadline. The message's creation time is shifted so
/// that the interval ends at the deadline.
const EXPIRY_SECONDS: NonZeroU32 = NonZeroU32::new(60).unwrap();

const HOOKS: [Type; 7] = [
    Type::ClientAuthenticate,
    Type::ClientConnected,
    Type::ClientDisconnected,
    Type::ClientSubscribeCheckAcl,
    Type::MessagePublish,
    Type::MessagePublishCheckAcl,
    Type::MessageDropped,
];

/// A handle on the broker's state, which rmqtt calls for its hooks and for retained messages.
struct BrokerHooks<I>(Arc<BrokerState<I>>);

// A derived `Clone` would require the same of `I`.
impl<I> Clone for BrokerHooks<I> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// The state that the hooks share.
struct BrokerState<I> {
    password: String,
    driver: mpsc::Sender<I>,
    limits: LimitCounters,
    retained: Mutex<RetainedStore>,
    /// The id of each client's latest connection, by client id.
    clients: Mutex<HashMap<String, Id>>,
    /// One permit for each byte that may wait for subscribers.
    queue_permits: Arc<Semaphore>,
    /// The identity under which retained messages and the module's own messages are published.
    origin: From,
}

/// Starts the broker at `address`, with the `saved` retained messages. Returns the bound address, including its port,
/// and the future that serves clients.
pub(crate) async fn start<I: DriverInput>(
    address: SocketAddr,
    password: String,
    saved: Vec<(String, RetainedMessage)>,
    driver: mpsc::Sender<I>,
    limits: LimitCounters,
) -> Result<(SocketAddr, impl Future<Output = ()> + use<I>)> {
    let failed = |error| {
        anyhow!("cannot listen for MQTT at {address}: {error}. Use the broker there with --broker, or change --mqtt")
    };
    let listener = listener_builder(address).bind().map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;

    // The birth message asks devices to describe themselves.
    let (birth_topic, birth_payload) = BIRTH_MESSAGE;
    let mut retained = RetainedStore::default();
    for (topic, message) in saved
        .into_iter()
        .chain([(birth_topic.to_owned(), RetainedMessage::plain(birth_payload))])
    {
        retained.set(&topic, message);
    }

    let (sender, outbox) = mpsc::unbounded_channel();
    let _ = driver.send(I::from(LinkEvent::Connected(sender))).await;
    let broker = BrokerHooks(Arc::new(BrokerState {
        password,
        driver,
        limits,
        retained: Mutex::new(retained),
        clients: Mutex::default(),
        queue_permits: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
        origin: From::from_system(Id::new(0, 0, None, None, "hearsay-home".into(), None)),
    }));

    let context = ServerContext::new().busy_check_enable(false).build().await;
    *context.extends.retain_mut().await = Box::new(broker.clone());
    let register = context.extends.hook_mgr().register();
    for hook in HOOKS {
        register.add(hook, Box::new(broker.clone())).await;
    }
    register.start().await;

    let server = MqttServer::new(context.clone()).listener_by_id(listener, 1).build();
    Ok((address, async move {
        tokio::select! {
            _ = server.run() => {}
            () = broker.0.publish_outbox(&context, outbox) => {}
        }
    }))
}

fn listener_builder(address: SocketAddr) -> rmqtt::net::Builder {
    rmqtt::net::Builder::new()
        .laddr(address)
        .reuseaddr(Some(true))
        .nodelay(true)
        .backlog(1024)
        .allow_anonymous(false)
        .max_packet_size(PACKET_BYTES_MAX)
        // A new subscriber must be able to get every retained message.
        .max_mqueue_len(RETAINED_COUNT_MAX)
        .send_timeout(SEND_TIMEOUT)
        // Limit the depth of topics, because rmqtt's tree of subscriptions is recursive.
        .max_topic_levels(128)
        // Sessions are not kept, because a kept session would deliver old commands. The maximum is one second, the
        // least that rmqtt announces: without an announcement, an MQTT 5 client assumes that the expiry it asked for
        // was granted. The delay of a will also ends with its session.
        .session_expiry_interval(Duration::ZERO)
        .max_session_expiry_interval(Duration::from_secs(1))
}

impl<I: DriverInput> BrokerState<I> {
    /// Publishes the module's own messages from `outbox`. They do not pass through the hooks.
    async fn publish_outbox(&self, context: &ServerContext, mut outbox: mpsc::UnboundedReceiver<OutgoingMessage>) {
        while let Some(OutgoingMessage { message, retain, deadline }) = outbox.recv().await {
            let mut publish = Publish::from(publish_packet(&message.topic, message.payload.into(), retain));
            if retain {
                self.retained
                    .lock()
                    .set(&message.topic, RetainedMessage::plain(publish.payload.clone()));
            }

            if let Some(deadline) = deadline {
                // rmqtt checks the expiry when the message leaves a subscriber's queue.
                let now = clock::now();
                publish.create_time = Some(now.wall + now.until(deadline) - i64::from(EXPIRY_SECONDS.get()) * 1000);
                let message_expiry_interval = Some(EXPIRY_SECONDS);
                publish.properties = Some(PublishProperties { message_expiry_interval, ..Default::default() });
            }

            let has_storage = false;
            let _ = SessionState::forwards(context, self.origin.clone(), publish, has_storage, None).await;
        }
    }

    fn authenticate(&self, client: &ConnectInfo) -> AuthResult {
        let has_password = client
            .password()
            .is_some_and(|password| password.ct_eq(self.password.as_bytes()).into());
        if !has_password || client.username().is_none_or(|user| user != USER) {
            let client_ip = client.ipaddress().map_or_default(|address| address.ip().to_string());
            let remedy = "it needs the user `devices` and the password in the file mqtt-password";
            self.limits.count_exceeded_limit(
                "mqtt_login",
                format_args!("refused the MQTT client at {client_ip}: {remedy}"),
            );
            return AuthResult::BadUsernameOrPassword;
        }

        let clients = self.clients.lock();
        if clients.len() >= CONNECTIONS_MAX && !clients.contains_key(&**client.client_id()) {
            self.limits.count_exceeded_limit(
                "connections",
                format_args!("refused an MQTT client: {CONNECTIONS_MAX} are connected"),
            );
            return AuthResult::NotAuthorized;
        }

        // A client id that moves to another address is allowed but logged, since two devices may be sharing it.
        let id = &**client.client_id();
        let old_address = clients.get(id).and_then(|connection| connection.remote_addr);
        if let Some(old) = old_address.map(|address| address.ip())
            && let Some(new) = client.ipaddress().map(|address| address.ip())
            && old != new
        {
            let remedy = "if they are two devices, give each its own id";
            self.limits.count_exceeded_limit(
                "client_id",
                format_args!("{new} took the MQTT client id {id:?} from {old}: {remedy}"),
            );
        }

        let is_superuser = false;
        AuthResult::Allow(is_superuser, None)
    }

    /// Records a new connection, and has the driver save its retained will. A device that does not return after a
    /// restart of the module thus becomes unavailable.
    async fn on_connected(&self, session: &Session) {
        let client = session.id.client_id.to_string();
        self.clients.lock().insert(client.clone(), session.id.clone());

        let will = will_of(session)
            .await
            .filter(|will| will.retain)
            .map(|will| (will.topic.to_string(), will.payload.clone()));
        let _ = self.driver.send(I::from(LinkEvent::Will { client, will })).await;
    }

    async fn on_disconnected(&self, session: &Session, reason: &Reason) {
        let id = &session.id;
        let code = session
            .disconnect()
            .await
            .ok()
            .flatten()
            .and_then(|disconnect| disconnect.reason_code());
        // rmqtt discards the will after every DISCONNECT packet, but only a normal disconnection asks for that. For any
        // other reason code, the will is published here.
        if code.is_some_and(|code| code != DisconnectReasonCode::NormalDisconnection)
            && let Some(will) = will_of(session).await
        {
            let from = From::from_lastwill(id.clone());
            let will = self.on_publish(&from, &will).await;
            let has_storage = false;
            let _ = SessionState::forwards(&session.scx, from, will, has_storage, None).await;
        }

        // The text is matched because rmqtt passes on only the text of the decoder's error.
        let reason_text = reason.to_string().replace(' ', "").to_lowercase();
        if reason_text.contains("maxsizeexceeded") {
            let client = &*id.client_id;
            self.limits.count_exceeded_limit(
                "packet_size",
                format_args!("disconnected {client:?}: it sent a packet over 4 MiB"),
            );
        }

        if !self.is_replaced(id) {
            self.clients.lock().remove(&*id.client_id);
            let client = id.client_id.to_string();
            let _ = self.driver.send(I::from(LinkEvent::Will { client, will: None })).await;
        }
    }

    /// Returns whether the client of the connection `id` has opened a newer connection.
    fn is_replaced(&self, id: &Id) -> bool {
        self.clients
            .lock()
            .get(&*id.client_id)
            .is_some_and(|latest| latest != id)
    }

    /// Hands a message to the driver. Unless it is a will or a small message with QoS 0, waits until its effects are
    /// committed, which delays its acknowledgement. Returns the message to forward to subscribers in its place.
    async fn on_publish(&self, from: &From, publish: &Publish) -> Publish {
        let is_will = matches!(from.typ(), FromType::LastWill);
        let Ok(slot) = self.driver.reserve().await else {
            return pending().await;
        };

        // The will of a replaced connection would mark a device as offline after it has returned.
        if is_will && self.is_replaced(&from.id) {
            return discarded_message();
        }

        // MQTT forbids wildcards in the topic of a message. Such a message is neither retained nor forwarded, and goes
        // to the driver only so that a description can be listed as skipped.
        let has_wildcard = publish.topic.contains(['+', '#']);

        let size = message_size(publish);
        let awaits_commit = !is_will && (publish.qos != QoS::AtMostOnce || size >= LARGE_MESSAGE_BYTES);
        let (committed, done) = awaits_commit.then(oneshot::channel).unzip();
        let retained = (publish.retain && !has_wildcard).then(|| self.retain(publish));
        let message = IncomingMessage {
            publish: publish.inner.clone(),
            // The message has just been sent, and is not the replay of a retained one.
            is_fresh: true,
            arrival: clock::now(),
            retained,
            commit_signal: committed,
        };
        slot.send(I::from(LinkEvent::Message(message)));

        if let Some(done) = done
            && done.await.is_err()
        {
            // The module is stopping. Returning would acknowledge the message.
            return pending().await;
        }

        if has_wildcard {
            return discarded_message();
        }
        self.reserve_queue_space(publish, QUEUED_OVERHEAD_BYTES + size)
    }

    /// Retains a message. Returns the message that its topic has now, which is empty if a limit was exceeded.
    fn retain(&self, publish: &Publish) -> RetainedMessage {
        // The payload is copied, because a slice would keep the connection's whole buffer alive.
        let payload = Bytes::copy_from_slice(&publish.payload);
        let sent = publish.properties.as_ref().filter(|_| !payload.is_empty());
        let kept = RetainedMessage {
            payload,
            properties: sent
                .and_then(|it| RetainedProperties::from_publish(it, clock::now().wall))
                .map(Arc::new),
        };

        if self.lock_retained(clock::now().wall).set(&publish.topic, kept.clone()) {
            return kept;
        }
        self.limits.count_exceeded_limit(
            "retained",
            "a retained message was not kept: the limits are 20,000 messages and 64 MiB",
        );
        RetainedMessage::default()
    }

    /// Locks the retained messages, and removes the expired ones.
    fn lock_retained(&self, now: i64) -> MutexGuard<'_, RetainedStore> {
        let mut retained = self.retained.lock();
        retained.expire(now);
        retained
    }

    /// Returns a copy of the message that counts `size` bytes against [`QUEUED_BYTES_MAX`] until every subscriber has
    /// it. If the limit is reached, returns a discarded message instead.
    fn reserve_queue_space(&self, publish: &Publish, size: usize) -> Publish {
        let Ok(permit) = Arc::clone(&self.queue_permits).try_acquire_many_owned(size as u32) else {
            self.limits.count_exceeded_limit(
                "subscriber_queue",
                "a message was not forwarded: 64 MiB wait for subscribers",
            );
            return discarded_message();
        };

        let mut counted = publish.clone();
        counted.payload = Bytes::from_owner(CountedPayload { payload: publish.payload.clone(), _permit: permit });
        counted
    }
}

async fn will_of(session: &Session) -> Option<Publish> {
    Publish::try_from(session.connect_info().await.ok()?.last_will()?).ok()
}

/// Returns whether a message uses a topic alias. The broker grants no aliases, but rmqtt would accept such a message.
fn has_alias(publish: &Publish) -> bool {
    publish.properties.as_ref().is_some_and(|it| it.topic_alias.is_some())
}

/// Returns an empty message for [`DISCARD_TOPIC`].
fn discarded_message() -> Publish {
    let retain = false;
    publish_packet(DISCARD_TOPIC, Bytes::new(), retain).into()
}

/// A payload that holds its share of `QUEUED_BYTES_MAX` until its last clone is dropped.
struct CountedPayload {
    payload: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for CountedPayload {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

#[async_trait]
impl<I: DriverInput> Handler for BrokerHooks<I> {
    #[allow(elided_lifetimes_in_paths, reason = "the signature must be that of the trait")]
    async fn hook(&self, parameter: &Parameter, _: Option<HookResult>) -> ReturnType {
        // The first element of the result says whether rmqtt should go on to further handlers of the hook.
        match parameter {
            Parameter::ClientAuthenticate(client) => {
                return (false, Some(HookResult::AuthResult(self.0.authenticate(client))));
            }
            Parameter::ClientSubscribeCheckAcl(_, wanted) if wanted.topic_filter.starts_with("$share/") => {
                let refusal = SubscribeReturn::new_failure(SubscribeAckReason::SharedSubscriptionNotSupported);
                return (false, Some(HookResult::SubscribeAclResult(refusal)));
            }
            Parameter::MessagePublishCheckAcl(_, publish) if has_alias(publish) => {
                let disconnect = true;
                let refusal =
                    PublishAclResult::rejected(disconnect, Some("this broker grants no topic aliases".into()));
                return (false, Some(HookResult::PublishAclResult(refusal)));
            }
            Parameter::MessagePublish(_, from, publish) if !has_alias(publish) => {
                return (false, Some(HookResult::Publish(self.0.on_publish(from, publish).await)));
            }
            Parameter::ClientConnected(session) => self.0.on_connected(session).await,
            Parameter::ClientDisconnected(session, reason) => self.0.on_disconnected(session, reason).await,
            Parameter::MessageDropped(Some(to), _, _, Reason::MessageQueueFull) => {
                let client = &*to.client_id;
                self.0.limits.count_exceeded_limit(
                    "subscriber_queue",
                    format_args!("dropped a message: {client:?} reads too slowly"),
                );
            }
            _ => {}
        }
        (true, None)
    }
}

#[async_trait]
impl<I: DriverInput> RetainStorage for BrokerHooks<I> {
    fn enable(&self) -> bool {
        true
    }

    /// Does nothing, because the publish hook has retained the message already, in the order in which the driver saves
    /// messages.
    async fn set(&self, _: &TopicName, _: Retain, _: Option<Duration>) -> rmqtt::Result<()> {
        Ok(())
    }

    async fn get(&self, filter: &TopicFilter) -> rmqtt::Result<Vec<(TopicName, Retain)>> {
        let now = clock::now().wall;
        let retain = |(topic, RetainedMessage { payload, properties }): (&str, &RetainedMessage)| {
            // `true` sets the packet's retain flag.
            let mut publish = Publish::from(publish_packet(topic, payload.clone(), true));
            publish.properties = properties.as_ref().map(|it| it.for_subscriber(now));
            let from = self.0.origin.clone();
            (topic.into(), Retain { msg_id: None, from, publish })
        };
        Ok(self
            .0
            .lock_retained(now)
            .matching(filter)
            .into_iter()
            .map(retain)
            .collect())
    }

    async fn count(&self) -> isize {
        self.0.retained.lock().len() as isize
    }

    async fn max(&self) -> isize {
        RETAINED_COUNT_MAX as isize
    }
}
