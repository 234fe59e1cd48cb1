//! Defines `Agent`, the handle through which an application uses a running member of a cluster. Its methods send
//! closures to the driver. Other modules add further methods.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Command;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::driver::{AgentPhase, Counters};
use crate::handle::Handle;
use crate::history::{Events, HistoryReader};
use crate::news::INTRODUCTION_TIMEOUT;
use crate::requests::Inbox;
use crate::shards::ShardSets;
use crate::socket::receive_buffer_overflows;
use crate::{Driver, Error, Member, Target, members};

/// The maximum time to wait for the driver to finish when the agent leaves or stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// This program's own member of a cluster. [`Agent::builder`] starts one, and clones are handles of the same agent.
///
/// [The crate's first page](crate) lists the methods by what you want to do.
///
/// The agent leaves the cluster when all its handles and [`Events`] are dropped. Nothing waits for that at the end of
/// `main`, so a program should call [`leave`](Self::leave) if it can. A call whose future is dropped may still take
/// effect.
#[derive(Debug, Clone)]
pub struct Agent {
    pub(crate) handle: Handle,
    /// One lock for each priority, held by the caller whose event is published next. The locks guard no data, so a
    /// panic cannot leave anything inconsistent.
    pub(crate) publish_locks: Arc<AssertUnwindSafe<[Mutex<()>; 4]>>,
    /// The access to the agent's history.
    pub(crate) reader: HistoryReader,
    /// The access to the requests that wait for the application.
    pub(crate) inbox: Inbox,
    pub(crate) shard_sets: ShardSets,
    address: SocketAddr,
    /// A channel that closes when the agent has ended.
    pub(crate) ended: watch::Receiver<()>,
}

impl Agent {
    pub(crate) fn new(
        handle: Handle,
        reader: HistoryReader,
        inbox: Inbox,
        shard_sets: ShardSets,
        address: SocketAddr,
        ended: watch::Receiver<()>,
    ) -> Self {
        Self {
            handle,
            publish_locks: Arc::default(),
            reader,
            inbox,
            shard_sets,
            address,
            ended,
        }
    }

    /// Returns the address at which the other members know this agent.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a reader of the agent's history, in which each entry has a number. With `None`, the reader gets
    /// everything that happens from now on. With `Some(n)` it begins after entry `n`, and with `Some(0)` at the oldest
    /// entry that is still kept.
    #[must_use]
    pub fn events(&self, after: Option<u64>) -> Events {
        Events::new(self.reader.clone(), after, self.inbox.clone(), self.handle.clone())
    }

    /// Returns the number of the newest entry in the history.
    #[cfg(feature = "http")]
    pub(crate) fn last_event_id(&self) -> u64 {
        self.reader.initial_cursor(None) - 1
    }

    /// Returns the members, including this agent, sorted by name and then by address.
    ///
    /// Waits up to a second for data that are still on their way: a new member's tags, if they are too long to be
    /// gossiped, and the name of a member that has just restarted.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has ended.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let members = self.members_with_generations().await?;
        Ok(members.into_iter().map(|(member, _)| member).collect())
    }

    /// Returns the generation of a member. The generation rises with each restart that
    /// the cluster notices, and after 256 refuted suspicions. It can begin at 0 again once all members have
    /// forgotten the address.
    ///
    /// # Errors
    /// Fails if the member is unknown.
    pub async fn generation(&self, member: impl Into<Target>) -> Result<u32, Error> {
        let member = member.into();
        let prefer_live = true;
        self.with(move |driver| Ok(driver.origin(driver.find_member(&member, prefer_live)?).generation))
            .await?
    }

    /// Works like `members`, but also returns each member's generation.
    pub(crate) async fn members_with_generations(&self) -> Result<Vec<(Member, u32)>, Error> {
        let deadline = Instant::now() + INTRODUCTION_TIMEOUT;
        loop {
            let is_due = Instant::now() >= deadline;
            let rows_if_ready =
                move |driver: &mut Driver| (is_due || !driver.awaits_tags()).then(|| driver.raw_members());
            if let Some(rows) = self.with(rows_if_ready).await? {
                return Ok(members::decode_members(rows));
            }
            sleep(INTRODUCTION_TIMEOUT / 50).await;
        }
    }

    /// Returns the counters of the protocol and of the socket.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has ended.
    pub async fn counters(&self) -> Result<Counters, Error> {
        let (mut counters, bound) = self
            .with(|driver| (driver.counters(), driver.network.socket.bound_address()))
            .await?;
        counters.extend(bound.map(|bound| ("receive_buffer_overflows", receive_buffer_overflows(bound))));
        self.shard_sets.count(&mut counters);
        Ok(counters)
    }

    /// Removes a dead member. All members then list it as having left.
    ///
    /// # Errors
    /// Fails if the member is unknown or not dead.
    pub async fn remove(&self, member: impl Into<Target>) -> Result<(), Error> {
        let member = member.into();
        let remove = move |driver: &mut Driver| {
            let prefer_live = false;
            let member = driver.find_member(&member, prefer_live)?;
            driver.command(Command::Remove { member })?;
            Ok(())
        };
        self.with(remove).await?
    }

    /// Stops the agent without announcing a leave, and without handing its events over to other members. If the agent
    /// is back within three seconds, the other members do not declare it dead. They do so at once if its process ends
    /// without this call.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has already ended.
    pub async fn stop(self) -> Result<(), Error> {
        self.with(|driver| driver.phase = AgentPhase::Stopped).await?;
        self.wait_until_ended().await;
        Ok(())
    }

    /// Waits until the agent has ended and written its last snapshot, the state from which a restart restores it. A
    /// timeout is ignored: a leaving agent has already sent the first round of its announcement, so little is lost.
    pub(crate) async fn wait_until_ended(mut self) {
        let _ = timeout(SHUTDOWN_TIMEOUT, self.ended.changed()).await;
    }

    /// Runs `function` in the driver's task, between two inputs, and returns its result. The function must not block.
    /// This is for programs that need more access to the protocol than the other methods give.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has ended.
    pub async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        self.handle.with(function).await
    }
}

/// Refuses an empty name for an event or query. Listeners select events and queries by their names.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    if name.is_empty() {
        Err(Error::config("name", "an event or query needs one"))
    } else {
        Ok(())
    }
}
