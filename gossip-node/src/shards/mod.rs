//! Serves keys at the members that own them, and moves their states when the owners change.
//!
//! `machine` decides, with the keys in its `store`. One `task` for each set drives it: that waits for the `startup`,
//! sends its messages (`wire`) as requests, and runs each `job` in the application's `service`. `call` finds the member
//! that serves a key, by its `placement`. `sets` lists an agent's sets for its leave.

mod call;
mod job;
mod machine;
mod placement;
mod service;
mod sets;
mod startup;
mod store;
mod task;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

pub use self::call::ShardCall;
pub use self::service::ShardService;
pub(crate) use self::sets::ShardSets;
use self::task::SetLink;
use crate::{Agent, Error};

/// A set of keys with state, which are spread over the members and can be called from any of them. Clones are cheap.
///
/// Every member starts the same [`ShardService`] under the same name. Here is a counter for each key:
///
/// ```no_run
/// use gossip_node::{Agent, ShardService};
///
/// type Failure = Box<dyn std::error::Error + Send + Sync>;
///
/// struct Counters;
///
/// impl ShardService for Counters {
///     type State = u64;
///     type Request = u64;
///     type Response = u64;
///
///     async fn start(&self, _key: &str) -> Result<u64, Failure> {
///         Ok(0)
///     }
///
///     async fn handle(&self, _key: &str, count: &mut u64, amount: u64) -> Result<u64, Failure> {
///         *count += amount;
///         Ok(*count)
///     }
///
///     fn merge(&self, count: &mut u64, other: u64) {
///         *count += other;
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Failure> {
/// let (a, _) = Agent::builder().name("a").bind("127.0.0.1:0".parse()?).start().await?;
/// let (b, _) = Agent::builder().name("b").bind("127.0.0.1:0".parse()?).join(a.address()).start().await?;
/// let at_a = a.serve_shards("counters", Counters)?;
/// let at_b = b.serve_shards("counters", Counters)?;
///
/// assert_eq!(at_a.call("user:42", &1).await?, 1);
/// a.leave().await?;
/// assert_eq!(at_b.call("user:42", &1).await?, 2);
/// # Ok(())
/// # }
/// ```
///
/// | when a member | its keys |
/// |---|---|
/// | starts the service | come to it with their states |
/// | [leaves](Agent::leave) or [drains](Agent::drain) | go to the others with their states |
/// | crashes or is [stopped](Agent::stop) | [start](ShardService::start) anew at the others, once they know of it |
/// | is cut off | are served on both sides, and [merged](ShardService::merge) afterwards |
///
/// As long as no member is declared dead, each key has one state, at one member. **This is no lock, and there are no
/// replicas.** Keep in a database what must survive a crash.
pub struct Shards<S> {
    agent: Agent,
    link: SetLink,
    service: PhantomData<fn() -> S>,
}

impl Agent {
    /// Makes this member one of those that own the keys of the set `name`, and returns the means to call them. See
    /// [`Shards`] for an example.
    ///
    /// The member gets its keys when it has caught up with the cluster, which takes a new cluster about 5 s. You need
    /// not wait for that, because calls do. The service runs even if you drop the result. It hands its keys over in
    /// [`leave`](Self::leave), or when all clones of the `Agent` and of its `Shards` have been dropped.
    ///
    /// # Errors
    /// If the name is empty or longer than 64 bytes, if this agent already serves the set, or if it is leaving.
    ///
    /// # Panics
    /// Outside of a tokio runtime. The service runs on the runtime of this call.
    pub fn serve_shards<S: ShardService>(&self, name: &str, service: S) -> Result<Shards<S>, Error> {
        let shards = self.shards(name)?;
        self.shard_sets.serve(name, Arc::new(service))?;
        Ok(shards)
    }

    /// Returns the means to call the keys of the set `name`. Unlike [`serve_shards`](Self::serve_shards), it gives this
    /// member no keys.
    ///
    /// # Errors
    /// If the name is empty or longer than 64 bytes.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn shards<S: ShardService>(&self, name: &str) -> Result<Shards<S>, Error> {
        Ok(Shards {
            link: self.shard_sets.open(self, name)?,
            agent: self.clone(),
            service: PhantomData,
        })
    }
}

impl<S: ShardService> Shards<S> {
    /// Calls [`ShardService::handle`] for a key of up to 1,000 bytes, at the member that has the key. Await the result.
    ///
    /// The call waits while the key moves, for 10 s unless you set a [`timeout`](ShardCall::timeout). It runs at most
    /// once.
    ///
    /// # Errors
    /// The [`CallError`](crate::CallError) tells whether the call did not run, was refused by the service, or may have
    /// run. The last happens if the member crashes or the time runs out.
    pub fn call(&self, key: &str, request: &S::Request) -> ShardCall<S::Response> {
        ShardCall::new(self.agent.clone(), self.link.clone(), key, serde_json::to_vec(request))
    }

    /// Returns the number of keys whose states are at this member.
    #[must_use]
    pub fn local_key_count(&self) -> usize {
        self.link.progress.borrow().key_count
    }
}

impl<S> Clone for Shards<S> {
    fn clone(&self) -> Self {
        Self {
            agent: self.agent.clone(),
            link: self.link.clone(),
            service: PhantomData,
        }
    }
}

impl<S> fmt::Debug for Shards<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shards")
            .field("name", &self.link.name())
            .finish_non_exhaustive()
    }
}
