//! Lists the sets of shards that an agent has started, so that a leave or a drain can wait for their handover.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::machine::Handover;
use super::service::AnyService;
use super::task::{self, Orders, Progress, SetLink};
use crate::{Agent, Counters, Error};

const NAME_MAX: usize = 64;

/// An agent's sets of shards. When the last clone is dropped, each set hands its keys over and ends.
#[derive(Clone)]
pub(crate) struct ShardSets(Arc<Mutex<Sets>>);

struct Sets {
    /// The random number by which other members tell this process from earlier ones.
    process: u64,
    by_name: BTreeMap<String, (watch::Sender<Orders>, SetLink)>,
    is_leaving: bool,
}

impl ShardSets {
    pub(crate) fn new(process: u64) -> Self {
        Self(Arc::new(Mutex::new(Sets {
            process,
            by_name: BTreeMap::new(),
            is_leaving: false,
        })))
    }

    /// Starts a set in which this member only calls, unless the set is running.
    pub(super) fn open(&self, agent: &Agent, name: &str) -> Result<SetLink, Error> {
        if name.is_empty() || name.len() > NAME_MAX {
            return Err(Error::config(
                "name",
                format!("that of a set of shards has 1 to {NAME_MAX} bytes"),
            ));
        }

        let mut sets = self.lock();
        let process = sets.process;
        let (_, link) = sets.by_name.entry(name.to_owned()).or_insert_with(|| {
            // The task must not keep this list alive, or it would never notice that the application is gone.
            let mut agent = agent.clone();
            agent.shard_sets = Self::new(process);
            task::spawn(agent, name, process)
        });
        Ok(link.clone())
    }

    /// Makes this member a host of a set that is open.
    pub(super) fn serve(&self, name: &str, service: Arc<dyn AnyService>) -> Result<(), Error> {
        let sets = self.lock();
        let (orders, _) = &sets.by_name[name];
        if sets.is_leaving || orders.is_closed() {
            return Err(Error::Ended);
        }
        if orders.borrow().service.is_some() {
            let reason = format!("this agent already serves the shards {name:?}: clone those, or take another name");
            return Err(Error::config("name", reason));
        }

        orders.send_modify(|orders| orders.service = Some(service));
        Ok(())
    }

    /// Hands the keys of all sets over for good.
    pub(crate) async fn leave(&self) -> Result<(), Error> {
        {
            let mut sets = self.lock();
            sets.is_leaving = true;
            for (orders, _) in sets.by_name.values() {
                orders.send_modify(|orders| orders.is_leaving = true);
            }
        }

        let mut result = Ok(());
        for mut link in self.hosted() {
            let is_over = |progress: &Progress| progress.is_leaving && progress.handover != Handover::UnderWay;
            // This fails if the agent has ended, which the leave itself reports.
            let handover = link.progress.wait_for(is_over).await.map(|progress| progress.handover);
            if let Ok(Handover::Failed(keys)) = handover {
                result = Err(Error::ShardsNotHandedOver { name: link.name().to_owned(), keys });
            }
        }
        result
    }

    /// Waits until an agent with the tag for draining has handed the keys of all sets over.
    pub(crate) async fn wait_until_drained(&self, limit: Duration) -> Result<(), Error> {
        let began_at = Instant::now();
        for mut link in self.hosted() {
            let is_over = |progress: &Progress| progress.is_draining && progress.handover != Handover::UnderWay;
            let _ = timeout(
                limit.saturating_sub(began_at.elapsed()),
                link.progress.wait_for(is_over),
            )
            .await;

            let progress = link.progress.borrow();
            let keys = match progress.handover {
                Handover::Done if progress.is_draining => continue,
                Handover::LastHost(keys) => {
                    warn!(keys, "no other member serves the shards {:?}", link.name());
                    continue;
                }
                Handover::Failed(keys) => keys,
                Handover::Done | Handover::UnderWay => progress.keys_left,
            };
            return Err(Error::ShardsNotHandedOver { name: link.name().to_owned(), keys });
        }
        Ok(())
    }

    /// Adds the counters of all sets.
    pub(crate) fn count(&self, counters: &mut Counters) {
        for link in self.hosted() {
            for &(name, count) in &link.progress.borrow().counters {
                *counters.entry(name).or_default() += count;
            }
        }
    }

    fn hosted(&self) -> Vec<SetLink> {
        let sets = self.lock();
        let hosted = sets
            .by_name
            .values()
            .filter(|(orders, _)| orders.borrow().service.is_some());
        hosted.map(|(_, link)| link.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Sets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ShardSets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.lock().by_name.keys()).finish()
    }
}
