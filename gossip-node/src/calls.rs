//! Calls between agents: one datagram each way, repeated until the response arrives. Applications do not see them.
//!
//! ```text
//!   service u8 (0: this is a response) | call id u64 | payload
//! ```

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use gossip_core::{Request, event_payload_max};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::handle::WeakHandle;
use crate::{Agent, Driver, Error, keys, tags};

/// Milliseconds to wait after each transmission: 3 s in all.
const PAUSES_MS: [u64; 8] = [200, 200, 300, 300, 500, 500, 500, 500];

/// Most requests that wait to be served, and most responses that are remembered for repeated requests.
const REQUESTS_MAX: usize = 256;

const RESPONSE: u8 = 0;

/// Bits in the response to [`Service::Hello`]: the agent takes queries to its address although it has a name, and it
/// has the services from [`Service::Inventory`] to [`Service::Forget`].
pub(crate) const QUERIES_BY_ADDRESS: u8 = 1;
pub(crate) const INVENTORY: u8 = 2;

/// What an agent offers to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    /// Responds with a byte of capabilities, a byte of length, and the version number as text. Release 0.1.3 sends and
    /// reads only the first byte, and release 0.1.2 responds with nothing.
    Hello = 1,
    /// Tags that do not fit into the metadata.
    Tags = 2,
    /// Changes and lists of the keys.
    Keys = 3,
    /// The members and states that the agent knows, in pages. 4 belongs to state.
    Inventory = 5,
    /// A part of a long response to a request, or of an error.
    Response = 6,
    /// Forgets a member that is dead or has left.
    Forget = 7,
}

impl Service {
    const ALL: [Self; 6] = [Self::Hello, Self::Tags, Self::Keys, Self::Inventory, Self::Response, Self::Forget];
}

/// Bytes of a call before its payload.
const HEAD_LEN: usize = 9;

#[derive(Debug)]
struct Incoming {
    from: SocketAddr,
    id: u64,
    service: Service,
    payload: Bytes,
}

/// Calls in progress.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    last_id: u64,
    waiting: HashMap<(SocketAddr, u64), oneshot::Sender<Bytes>>,
    requests: Option<mpsc::Sender<Incoming>>,
    /// Requests that were unknown or found no room. Their callers repeat them.
    pub(crate) dropped: u64,
}

impl Calls {
    fn begin(&mut self, to: SocketAddr, unix_ms: u64) -> (u64, oneshot::Receiver<Bytes>) {
        self.waiting.retain(|_, caller| !caller.is_closed());
        // A restarted agent must not get a response that was remembered for its former life.
        self.last_id = (self.last_id + 1).max(unix_ms << 16);
        let (caller, response) = oneshot::channel();
        self.waiting.insert((to, self.last_id), caller);
        (self.last_id, response)
    }

    pub(crate) fn receive(&mut self, from: SocketAddr, message: Bytes) {
        self.dropped += u64::from(self.dispatch(from, message).is_none());
    }

    fn dispatch(&mut self, from: SocketAddr, mut payload: Bytes) -> Option<()> {
        let (kind, id) = (payload.try_get_u8().ok()?, payload.try_get_u64().ok()?);
        if kind == RESPONSE {
            if let Some(caller) = self.waiting.remove(&(from, id)) {
                let _ = caller.send(payload);
            }
            return Some(());
        }
        let service = Service::ALL.into_iter().find(|&known| known as u8 == kind)?;
        self.requests.as_ref()?.try_send(Incoming { from, id, service, payload }).ok()
    }
}

impl Driver {
    /// Returns the most bytes in the payload of a call.
    pub(crate) fn call_room(&self) -> usize {
        event_payload_max::<SocketAddr>(self.node.config()) - HEAD_LEN
    }

    /// A repetition also goes through a third member.
    fn send_call(&mut self, to: SocketAddr, (kind, id): (u8, u64), payload: &[u8], again: bool) -> Result<(), Error> {
        let payload = Bytes::from([&[kind], &id.to_be_bytes()[..], payload].concat());
        if to == self.node.local() {
            self.calls.receive(to, payload);
            return Ok(());
        }
        Ok(self.request(if again {
            Request::RepeatService { to, payload }
        } else {
            Request::SendService { to, payload }
        })?)
    }
}

impl Agent {
    /// Calls a live member or this agent. Fails with [`Error::OldMember`] or [`Error::NoResponse`]; after the latter,
    /// the request may have been served.
    pub(crate) async fn call(&self, to: SocketAddr, service: Service, payload: Bytes) -> Result<Bytes, Error> {
        self.handle.downgrade().call(to, service, payload).await
    }
}

impl WeakHandle {
    /// Returns true if a member has a capability.
    pub(crate) async fn has(&self, member: SocketAddr, capability: u8) -> Result<bool, Error> {
        match self.call(member, Service::Hello, Bytes::new()).await {
            Err(Error::OldMember(_)) => Ok(false),
            response => Ok(response?.first().is_some_and(|bits| bits & capability != 0)),
        }
    }

    /// See [`Agent::call`].
    pub(crate) async fn call(&self, to: SocketAddr, service: Service, payload: Bytes) -> Result<Bytes, Error> {
        let begin = move |driver: &mut Driver| (driver.calls.begin(to, driver.wall.now_ms()), driver.who(to));
        let ((id, mut response), name) = self.with(begin).await?;
        for (attempt, pause) in PAUSES_MS.into_iter().enumerate() {
            let payload = payload.clone();
            self.with(move |driver| driver.send_call(to, (service as u8, id), &payload, attempt > 0)).await??;
            if let Ok(response) = timeout(Duration::from_millis(pause), &mut response).await {
                return response.map_err(|_| Error::Ended);
            }
            // Not at once: the member may have been upgraded since its last datagram.
            if attempt >= 2 && self.with(move |driver| driver.node.lacks_extensions(&to)).await? {
                return Err(Error::OldMember(name));
            }
        }
        Err(Error::NoResponse(name))
    }
}

/// Serves calls and makes those that the agent needs by itself, until it ends.
pub(crate) async fn run(agent: WeakHandle) {
    let _ = tokio::try_join!(serve(&agent), tags::keep_fetching(&agent));
}

/// Returns the response to [`Service::Hello`].
fn hello_response() -> Bytes {
    let version = env!("CARGO_PKG_VERSION").as_bytes();
    let length = u8::try_from(version.len()).expect("a version number is short");

    [&[QUERIES_BY_ADDRESS | INVENTORY, length][..], version].concat().into()
}

/// Serves one request at a time. A repeated request gets the same response and has no second effect.
async fn serve(agent: &WeakHandle) -> Result<(), Error> {
    let (sender, mut requests) = mpsc::channel(REQUESTS_MAX);
    agent.with(|driver| driver.calls.requests = Some(sender)).await?;
    let mut served: VecDeque<((SocketAddr, u64), Bytes)> = VecDeque::new();
    while let Some(Incoming { from, id, service, payload }) = requests.recv().await {
        let known = served.iter().find(|(call, _)| *call == (from, id)).map(|(_, response)| response.clone());
        let again = known.is_some();
        let response = match (known, service) {
            (Some(response), _) => response,
            (None, Service::Hello) => hello_response(),
            (None, Service::Inventory) => agent.with(move |driver| driver.serve_inventory(&payload)).await?,
            (None, Service::Response) => agent.with(move |driver| driver.on_response_part(from, payload)).await?,
            (None, Service::Forget) => agent.with(move |driver| driver.serve_forget(&payload)).await?,
            (None, Service::Keys) => keys::serve(agent.clone(), from, payload).await,
            (None, Service::Tags) => agent.with(move |driver| driver.serve_tags(&payload)).await?,
        };
        // A remembered secret could be repeated after encryption was turned off. Key requests are idempotent.
        if service != Service::Keys {
            served.truncate(REQUESTS_MAX - 1);
            served.push_front(((from, id), response.clone()));
        }
        // The caller may be gone.
        let _ = agent.with(move |driver| driver.send_call(from, (RESPONSE, id), &response, again)).await?;
    }
    Ok(())
}
