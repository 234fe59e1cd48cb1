//! Calls between agents: one datagram each way, repeated until the response arrives. Applications do not see them.
//!
//! ```text
//!   service u8 (0: this is a response) | call id u64 | payload
//! ```

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use gossip_core::Request;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::handle::WeakHandle;
use crate::history::now_ms;
use crate::{Agent, Driver, Error, keys, tags};

/// Milliseconds to wait after each transmission: 3 s in all.
const PAUSES_MS: [u64; 8] = [200, 200, 300, 300, 500, 500, 500, 500];

/// Most requests that wait to be served, and most responses that are remembered for repeated requests.
const REQUESTS_MAX: usize = 256;

const RESPONSE: u8 = 0;

/// Bit in the response to [`Service::Hello`]: the agent takes queries to its address although it has a name.
pub(crate) const QUERIES_BY_ADDRESS: u8 = 1;

/// What an agent offers to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    /// Responds with a byte of capabilities. Release a4a1164 responds with nothing.
    Hello = 1,
    /// Tags that do not fit into the metadata.
    Tags = 2,
    /// Changes and lists of the keys.
    Keys = 3,
}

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
    fn begin(&mut self, to: SocketAddr) -> (u64, oneshot::Receiver<Bytes>) {
        self.waiting.retain(|_, caller| !caller.is_closed());
        // A restarted agent must not get a response that was remembered for its former life.
        self.last_id = (self.last_id + 1).max(now_ms() << 16);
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
        let service = [Service::Hello, Service::Tags, Service::Keys].into_iter().find(|&known| known as u8 == kind)?;
        self.requests.as_ref()?.try_send(Incoming { from, id, service, payload }).ok()
    }
}

impl Driver {
    fn send_call(&mut self, to: SocketAddr, kind: u8, id: u64, payload: &[u8]) -> Result<(), Error> {
        let payload = Bytes::from([&[kind], &id.to_be_bytes()[..], payload].concat());
        if to == self.node.local() {
            self.calls.receive(to, payload);
            return Ok(());
        }
        Ok(self.request(Request::SendService { to, payload })?)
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
    /// See [`Agent::call`].
    pub(crate) async fn call(&self, to: SocketAddr, service: Service, payload: Bytes) -> Result<Bytes, Error> {
        let ((id, mut response), name) = self.with(move |driver| (driver.calls.begin(to), driver.who(to))).await?;
        for (attempt, pause) in PAUSES_MS.into_iter().enumerate() {
            let payload = payload.clone();
            self.with(move |driver| driver.send_call(to, service as u8, id, &payload)).await??;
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

/// Serves one request at a time. A repeated request gets the same response and has no second effect.
async fn serve(agent: &WeakHandle) -> Result<(), Error> {
    let (sender, mut requests) = mpsc::channel(REQUESTS_MAX);
    agent.with(|driver| driver.calls.requests = Some(sender)).await?;
    let mut served: VecDeque<((SocketAddr, u64), Bytes)> = VecDeque::new();
    while let Some(Incoming { from, id, service, payload }) = requests.recv().await {
        let response = match (served.iter().find(|(call, _)| *call == (from, id)), service) {
            (Some((_, response)), _) => response.clone(),
            (None, Service::Hello) => Bytes::from_static(&[QUERIES_BY_ADDRESS]),
            (None, Service::Keys) => keys::serve(agent.clone(), from, payload).await,
            (None, Service::Tags) => agent.with(move |driver| driver.serve_tags(&payload)).await?,
        };
        // A remembered secret could be repeated after encryption was turned off. Key requests are idempotent.
        if service != Service::Keys {
            served.truncate(REQUESTS_MAX - 1);
            served.push_front(((from, id), response.clone()));
        }
        // The caller may be gone.
        let _ = agent.with(move |driver| driver.send_call(from, RESPONSE, id, &response)).await?;
    }
    Ok(())
}
