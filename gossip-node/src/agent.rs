//! The handle of an agent.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Command;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::driver::{Counters, Phase};
use crate::handle::Handle;
use crate::history::{EventKind, Events, Reader};
use crate::news::INTRODUCTION_MAX;
use crate::socket::receive_buffer_overflows;
use crate::{Builder, Config, Driver, Error, Hook, Member, members};

/// Time limit for a goodbye.
const PATIENCE: Duration = Duration::from_secs(5);

/// A running member of a cluster. Clones are handles of the same agent.
///
/// The agent leaves when all its handles and [`Events`] are dropped. At the end of `main` nobody waits for that, so a
/// program that can calls [`leave`](Self::leave). A call whose future is dropped may take effect all the same.
#[derive(Debug, Clone)]
pub struct Agent {
    pub(crate) handle: Handle,
    /// For each priority, held by the caller whose event is next. It guards no data, so a panic cannot leave any
    /// inconsistent.
    pub(crate) publishing: Arc<AssertUnwindSafe<[Mutex<()>; 4]>>,
    pub(crate) reader: Reader,
    address: SocketAddr,
    pub(crate) ended: watch::Receiver<()>,
}

impl Agent {
    pub(crate) fn new(handle: Handle, reader: Reader, address: SocketAddr, ended: watch::Receiver<()>) -> Self {
        Self { handle, publishing: Arc::default(), reader, address, ended }
    }

    /// Starts an agent with a configuration, like `Builder::from(config).start()`. See [`Agent::builder`].
    ///
    /// # Errors
    /// If the configuration or the address cannot be used.
    pub async fn start(config: Config) -> Result<(Self, Events), Error> {
        Builder::from(config).start().await
    }

    /// Starts an agent whose inputs and outputs pass `hook`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(config: Config, hook: impl Hook + 'static) -> Result<(Self, Events), Error> {
        Builder::from(config).hook(hook).start().await
    }

    /// Returns the address under which the others know this agent.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a reader of everything that happens from now on, after the line with a number, or with `Some(0)` from
    /// the oldest line kept.
    #[must_use]
    pub fn events(&self, after: Option<u64>) -> Events {
        Events::new(self.reader.clone(), after, self.handle.clone())
    }

    /// Returns the number of the last line.
    #[cfg(feature = "http")]
    pub(crate) fn last_event(&self) -> u64 {
        self.reader.start(None) - 1
    }

    /// Returns the members by name, then address. This one is among them. Waits up to a second for the long tags of
    /// a new member.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        Ok(self.members_with_generations().await?.into_iter().map(|(member, _)| member).collect())
    }

    /// Returns the generation of a member, by name or address. It rises with each restart that the cluster notices, and
    /// after 256 refuted suspicions. It can begin at 0 again once all have forgotten the address.
    ///
    /// # Errors
    /// If the member is unknown.
    pub async fn generation(&self, member: &str) -> Result<u32, Error> {
        let member = member.to_owned();
        self.with(move |driver| Ok(driver.origin(driver.find(&member, true)?).generation)).await?
    }

    pub(crate) async fn members_with_generations(&self) -> Result<Vec<(Member, u32)>, Error> {
        let deadline = Instant::now() + INTRODUCTION_MAX;
        loop {
            let is_due = Instant::now() >= deadline;
            if let Some(rows) =
                self.with(move |driver| (is_due || !driver.awaits_tags()).then(|| driver.rows())).await?
            {
                return Ok(members::list(rows));
            }
            sleep(INTRODUCTION_MAX / 50).await;
        }
    }

    /// Returns the counts of the protocol and of the socket.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn counters(&self) -> Result<Counters, Error> {
        let (mut counters, bound) = self.with(|driver| (driver.counters(), driver.network.socket.bound())).await?;
        counters.extend(bound.map(|bound| ("receive_buffer_overflows", receive_buffer_overflows(bound))));
        Ok(counters)
    }

    /// Sends a message to a member, by name or address. It may be lost, as every datagram.
    ///
    /// # Errors
    /// If the member is unknown or not alive, or the payload too long.
    pub async fn send(&self, to: &str, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        let (to, payload) = (to.to_owned(), Bytes::copy_from_slice(payload.as_ref()));
        let send = move |driver: &mut Driver| {
            let to = driver.find(&to, true)?;
            if to == driver.node.local() {
                driver.tell(to, EventKind::Message { payload });
            } else {
                driver.command(Command::Send { to, payload })?;
            }
            Ok(())
        };
        self.with(send).await?
    }

    /// Removes a dead member, by name or address. All members list it as one that has left.
    ///
    /// # Errors
    /// If it is unknown or not dead.
    pub async fn remove(&self, member: &str) -> Result<(), Error> {
        let member = member.to_owned();
        let remove = move |driver: &mut Driver| {
            let member = driver.find(&member, false)?;
            driver.command(Command::Remove { member })?;
            Ok(())
        };
        self.with(remove).await?
    }

    /// Ends the agent without a goodbye or a handover of events. If it is back within three seconds,
    /// the other members do not take it for dead.
    ///
    /// # Errors
    /// [`Error::Ended`] if it has ended before.
    pub async fn stop(self) -> Result<(), Error> {
        self.with(|driver| driver.phase = Phase::Stopped).await?;
        self.end().await;
        Ok(())
    }

    /// Waits for the end, with the last snapshot. The first round of the goodbye is out by now, so nothing much is lost
    /// if it takes too long.
    pub(crate) async fn end(mut self) {
        let _ = timeout(PATIENCE, self.ended.changed()).await;
    }

    /// Runs `function` at the driver, between two inputs, and returns its result. It must not block. This is for
    /// programs that need more of the protocol than the other methods give.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        self.handle.with(function).await
    }
}

/// Events and queries of applications have names, by which listeners choose.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    if name.is_empty() { Err(Error::config("name", "an event or query needs one")) } else { Ok(()) }
}
