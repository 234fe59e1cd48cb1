//! Internal remote procedure calls between agents, which applications do not see.
//!
//! A call is one datagram in each direction, and the caller repeats its request until the response arrives. Requests
//! and responses have the same layout:
//!
//! ```text
//!   service u8 (0: this is a response) | call id u64 | payload
//! ```

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use gossip_core::event_payload_max;
use gossip_core::raw::Request;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::handle::WeakHandle;
use crate::parts::{PartReply, PartWindows};
use crate::{Agent, Driver, Error, keys, tags, versions};

/// The time to wait for a response after each transmission of a request, in milliseconds. The total is 3 s.
const ATTEMPT_TIMEOUTS_MS: [u64; 8] = [200, 200, 300, 300, 500, 500, 500, 500];

/// The shortest time to wait for the response to a part. Its receiver may first have to serve the other parts in
/// flight.
const PART_TIMEOUT_MIN: Duration = Duration::from_millis(8);

/// The maximum number of requests that wait to be served, and also of responses that are cached for repeated requests.
const REQUESTS_MAX: usize = 256;

/// The value of the service byte that marks a message as a response.
const RESPONSE: u8 = 0;

/// A service that an agent offers to other agents. The discriminant is the service byte on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    /// Returns the agent's capabilities and its version number; see `versions`.
    Hello = 1,
    /// Returns a part of the agent's tags, if they are too long to fit into its gossiped metadata.
    Tags = 2,
    /// Lists or changes the agent's encryption keys.
    Keys = 3,
    /// Returns one page of the members and states that the agent knows. Number 4 is skipped because state replication
    /// uses it.
    Inventory = 5,
    /// At an agent of release 0.1.4, makes one of its requests fail. Later agents do not offer it.
    OlderRequestError = 6,
    /// Forgets a member that is dead or has left.
    Forget = 7,
    /// Receives a part of a message that may be relayed.
    Upload = 8,
    /// Says whether the agent has seen the caller's tags and state.
    Seen = 9,
    // The packets of requests have the number 10.
}

impl Service {
    const ALL: [Self; 7] = [
        Self::Hello,
        Self::Tags,
        Self::Keys,
        Self::Inventory,
        Self::Forget,
        Self::Upload,
        Self::Seen,
    ];

    /// Returns true if the calls carry the parts of something long, for which an application waits.
    const fn carries_parts(self) -> bool {
        matches!(self, Self::Upload)
    }

    /// Returns true if a repeated request gets the earlier response, instead of being served again.
    ///
    /// A cached response about keys could send a secret again after encryption was turned off. The parts of an upload
    /// would displace all other responses. Serving either twice has no second effect.
    const fn caches_responses(self) -> bool {
        !matches!(self, Self::Keys | Self::Upload)
    }
}

/// The length of a call's header: the service byte and the call id.
const HEADER_LEN: usize = 9;

/// A received request that waits to be served.
#[derive(Debug)]
struct IncomingRequest {
    from: SocketAddr,
    id: u64,
    service: Service,
    payload: Bytes,
}

/// The driver's record of the calls in progress, both outgoing and incoming.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    last_id: u64,
    /// The callers that wait for a response, by the called address and the call id.
    waiting: HashMap<(SocketAddr, u64), oneshot::Sender<Bytes>>,
    /// The queue of the task that serves requests. It is `None` until that task has started.
    requests: Option<mpsc::Sender<IncomingRequest>>,
    /// The number of messages that were dropped because they were malformed, named an unknown service or could not be
    /// queued. Callers repeat such requests.
    pub(crate) dropped: u64,
    pub(crate) part_windows: PartWindows,
}

impl Calls {
    /// Returns a new id for a call or an upload. Ids follow the wall clock, so that a restarted agent never gets a
    /// response that was cached for its previous run.
    pub(crate) fn next_id(&mut self, unix_ms: u64) -> u64 {
        self.last_id = (self.last_id + 1).max(unix_ms << 16);
        self.last_id
    }

    /// Registers an outgoing call. Returns its id and the channel on which the response will arrive.
    fn begin(&mut self, to: SocketAddr, unix_ms: u64) -> (u64, oneshot::Receiver<Bytes>) {
        self.waiting.retain(|_, caller| !caller.is_closed());

        let id = self.next_id(unix_ms);
        let (caller, response) = oneshot::channel();
        self.waiting.insert((to, id), caller);
        (id, response)
    }

    pub(crate) fn receive(&mut self, from: SocketAddr, message: Bytes) {
        self.dropped += u64::from(self.dispatch(from, message).is_none());
    }

    /// Passes a response to the waiting caller, or queues a request. Returns `None` if the message had to be dropped.
    fn dispatch(&mut self, from: SocketAddr, mut payload: Bytes) -> Option<()> {
        let kind = payload.try_get_u8().ok()?;
        let id = payload.try_get_u64().ok()?;
        if kind == RESPONSE {
            if let Some(caller) = self.waiting.remove(&(from, id)) {
                let _ = caller.send(payload);
            }
            return Some(());
        }

        let service = Service::ALL.into_iter().find(|&known| known as u8 == kind)?;
        self.requests
            .as_ref()?
            .try_send(IncomingRequest { from, id, service, payload })
            .ok()
    }
}

impl Driver {
    /// Returns the maximum length of a call's payload, in bytes.
    pub(crate) fn call_payload_max(&self) -> usize {
        event_payload_max::<SocketAddr>(self.node.config()) - HEADER_LEN
    }

    /// Sends a request or a response. With `is_repeat`, a copy also goes through a third member. A message to this
    /// agent itself bypasses the network.
    fn send_call(
        &mut self,
        to: SocketAddr,
        (kind, id): (u8, u64),
        payload: &[u8],
        is_repeat: bool,
    ) -> Result<(), Error> {
        let payload = Bytes::from([&[kind], &id.to_be_bytes()[..], payload].concat());
        if to == self.node.local() {
            self.calls.receive(to, payload);
            return Ok(());
        }

        let request = if is_repeat {
            Request::RepeatService { to, payload }
        } else {
            Request::SendService { to, payload }
        };
        Ok(self.request(request)?)
    }
}

impl Agent {
    /// Calls a service of a live member or of this agent, and returns the response.
    ///
    /// After [`Error::NoResponse`], the request may still have been served.
    pub(crate) async fn call_service(&self, to: SocketAddr, service: Service, payload: Bytes) -> Result<Bytes, Error> {
        self.handle.downgrade().call(to, service, payload).await
    }
}

impl WeakHandle {
    /// Does the work of [`Agent::call_service`]: repeats the request until the response arrives or the attempts are
    /// used up.
    pub(crate) async fn call(&self, to: SocketAddr, service: Service, payload: Bytes) -> Result<Bytes, Error> {
        let begin = move |driver: &mut Driver| {
            (
                driver.calls.begin(to, driver.wall_clock.now_ms()),
                driver.member_name(to),
                driver.node.response_timeout(&to),
            )
        };
        let ((id, mut response), name, measured_timeout) = self.with(begin).await?;

        let mut waited = Duration::ZERO;
        for attempt_timeout in attempt_timeouts(service, measured_timeout) {
            let payload = payload.clone();
            let needs_helper = waited >= Duration::from_millis(ATTEMPT_TIMEOUTS_MS[0]);
            self.with(move |driver| driver.send_call(to, (service as u8, id), &payload, needs_helper))
                .await??;

            waited += attempt_timeout;
            if let Ok(response) = timeout(attempt_timeout, &mut response).await {
                return response.map_err(|_| Error::Ended);
            }
        }

        Err(Error::NoResponse(name))
    }
}

/// Returns the time to wait after each transmission of a request.
///
/// A part is first repeated after a few round trips, with timeouts that double. These quick repetitions do not go
/// through a third member, because one lost datagram is no sign of a broken link.
fn attempt_timeouts(service: Service, measured_timeout: Duration) -> impl Iterator<Item = Duration> {
    let usual = ATTEMPT_TIMEOUTS_MS.map(Duration::from_millis);

    let first_quick = service.carries_parts().then(|| measured_timeout.max(PART_TIMEOUT_MIN));
    let quick = std::iter::successors(first_quick, |timeout| timeout.checked_mul(2));
    quick.take_while(move |timeout| *timeout < usual[0]).chain(usual)
}

/// Serves incoming calls and fetches the long tags of other members, until the agent ends.
pub(crate) async fn run(agent: WeakHandle) {
    let _ = tokio::try_join!(serve(&agent), tags::keep_fetching(&agent));
}

/// Serves one request at a time. A repeated request gets the cached response, so it has no second effect.
async fn serve(agent: &WeakHandle) -> Result<(), Error> {
    let (sender, mut requests) = mpsc::channel(REQUESTS_MAX);
    agent.with(|driver| driver.calls.requests = Some(sender)).await?;

    let mut response_cache: VecDeque<((SocketAddr, u64), Bytes)> = VecDeque::new();
    while let Some(IncomingRequest { from, id, service, payload }) = requests.recv().await {
        let cached = response_cache
            .iter()
            .find(|(call, _)| *call == (from, id))
            .map(|(_, response)| response.clone());
        // The quick repetition of a part does not suggest a broken link. A later one opens a route around it itself.
        let is_repeat = cached.is_some() && !service.carries_parts();

        let response = match (cached, service) {
            (Some(response), _) => response,
            (None, Service::Hello) => versions::hello_response(),
            (None, Service::Inventory) => agent.with(move |driver| driver.serve_inventory(&payload)).await?,
            (None, Service::OlderRequestError) => continue,
            (None, Service::Upload) => {
                PartReply::encode(agent.with(move |driver| driver.on_upload_part(from, payload)).await?)
            }
            (None, Service::Seen) => agent.with(move |driver| driver.serve_seen(from, &payload)).await?,
            (None, Service::Forget) => agent.with(move |driver| driver.serve_forget(&payload)).await?,
            (None, Service::Keys) => keys::serve(agent.clone(), from, payload).await,
            (None, Service::Tags) => agent.with(move |driver| driver.serve_tags(&payload)).await?,
        };

        if service.caches_responses() {
            response_cache.truncate(REQUESTS_MAX - 1);
            response_cache.push_front(((from, id), response.clone()));
        }

        // A failure to send is ignored, because the caller may no longer be a member.
        let _ = agent
            .with(move |driver| driver.send_call(from, (RESPONSE, id), &response, is_repeat))
            .await?;
    }
    Ok(())
}
