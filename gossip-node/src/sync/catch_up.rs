//! One wait until the agent is synced, as a state machine without IO.
//!
//! A round reads an inventory, and checks until the agent has everything in it. Members that are not settled may be
//! catching up themselves. Their inventories count only once the cluster has stopped growing, and the former members of
//! a restarted seed have had time to call it. Until then, further rounds follow.

use std::mem;
use std::time::Duration;

use gossip_core::Instant;

use super::inventory::{InventoryItems, InventorySources};
use super::progress::{Attempt, CaughtUp, SyncedWith};

/// The interval at which a wait checks what is still lacking.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The interval at which the inventory is read again, in order to stop waiting for members that are gone.
pub(super) const INVENTORY_INTERVAL: Duration = Duration::from_secs(3);
/// The time for which a cluster without a settled member must keep its size before the wait ends.
const GROWTH_INTERVAL: Duration = Duration::from_secs(1);

/// The agent's state at one step of the wait.
#[derive(Debug, Clone, Copy)]
pub(super) struct Situation {
    pub(super) now: Instant,
    pub(super) attempt: Attempt,
    /// The time for which former members may still call.
    pub(super) recall_time_left: Duration,
    pub(super) live_members: u32,
}

/// The driver's work before its next poll.
#[derive(Debug)]
pub(super) enum SyncStep {
    Sleep(Duration),
    /// Answer with [`CatchUp::handle_inventory`] or [`CatchUp::handle_failure`].
    ReadInventory,
    /// Answer with [`CatchUp::handle_lacking`].
    Check(InventoryItems),
    Finish(CaughtUp),
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    NewRound,
    Reading,
    InventoryRead,
    Checking { reread_at: Instant },
    RoundOver,
}

#[derive(Debug)]
pub(super) struct CatchUp {
    stage: Stage,
    /// The pause before the stage goes on.
    pause: Option<Duration>,
    /// The attempt in which the inventory was read.
    attempt: Attempt,
    /// The items of this round that the agent still lacks. It is `None` until an inventory has been read.
    lacking: Option<InventoryItems>,
    sources: InventorySources,
    /// The recall time that was left when the round began.
    recall_time_left: Duration,
    /// The number of live members at the end of the last round.
    cluster_size: u32,
    cause: String,
}

impl CatchUp {
    pub(super) fn new() -> Self {
        Self {
            stage: Stage::NewRound,
            pause: None,
            attempt: Attempt::default(),
            lacking: None,
            sources: InventorySources::None,
            recall_time_left: Duration::ZERO,
            cluster_size: 0,
            cause: "no member has responded yet".to_owned(),
        }
    }

    /// Returns the reason why the wait has not ended.
    pub(super) fn into_cause(self) -> String {
        self.cause
    }

    pub(super) fn poll(&mut self, situation: Situation) -> SyncStep {
        if let Some(pause) = self.pause.take() {
            return SyncStep::Sleep(pause);
        }

        match self.stage {
            Stage::NewRound => {
                self.recall_time_left = situation.recall_time_left;
                self.lacking = None;
                self.read_inventory(situation)
            }
            Stage::InventoryRead => {
                self.stage = Stage::Checking { reread_at: situation.now + INVENTORY_INTERVAL };
                self.check()
            }
            Stage::Checking { reread_at } if situation.now < reread_at => self.check(),
            Stage::Reading | Stage::Checking { .. } => self.read_inventory(situation),
            Stage::RoundOver => self.end_round(situation),
        }
    }

    /// A later inventory of a round only removes items and never updates them, so that a busy owner cannot keep moving
    /// the goal.
    pub(super) fn handle_inventory(&mut self, listed: InventoryItems, sources: InventorySources) {
        if let Some(lacking) = &mut self.lacking {
            lacking.retain(|address, _| listed.contains_key(address));
        } else {
            self.lacking = Some(listed);
            self.sources = sources;
        }
        self.stage = Stage::InventoryRead;
    }

    /// Notes that no inventory could be read, for a reason that may pass.
    pub(super) fn handle_failure(&mut self, cause: String) {
        self.cause = cause;
        self.pause = Some(CHECK_INTERVAL);
    }

    /// Takes the items that the agent does not fully know, and a description of the first of them.
    pub(super) fn handle_lacking(&mut self, lacking: InventoryItems, first: Option<String>) {
        let Some(first) = first else {
            self.stage = Stage::RoundOver;
            return;
        };

        self.cause = format!("it lacks {first} (members that are not fully known: {})", lacking.len());
        self.lacking = Some(lacking);
        self.pause = Some(CHECK_INTERVAL);
    }

    fn read_inventory(&mut self, situation: Situation) -> SyncStep {
        // A join may have led to another cluster.
        if mem::replace(&mut self.attempt, situation.attempt) != situation.attempt {
            self.lacking = None;
        }
        self.stage = Stage::Reading;
        SyncStep::ReadInventory
    }

    fn check(&mut self) -> SyncStep {
        SyncStep::Check(self.lacking.take().expect("an inventory was read"))
    }

    fn end_round(&mut self, situation: Situation) -> SyncStep {
        let has_size_changed = mem::replace(&mut self.cluster_size, situation.live_members) != situation.live_members;
        let is_last_word = match self.sources {
            InventorySources::Settled => true,
            InventorySources::None => situation.recall_time_left.is_zero(),
            InventorySources::Unsettled => false,
        };

        if is_last_word || (!has_size_changed && self.recall_time_left.is_zero()) {
            let is_alone = self.sources == InventorySources::None;
            let source = if is_alone {
                SyncedWith::Nobody
            } else {
                SyncedWith::Member
            };
            return SyncStep::Finish(CaughtUp { attempt: self.attempt, source });
        }

        "the members have only just started or joined, and may not know the whole cluster".clone_into(&mut self.cause);
        self.stage = Stage::NewRound;
        let pause = if has_size_changed {
            GROWTH_INTERVAL
        } else {
            GROWTH_INTERVAL.min(self.recall_time_left)
        };
        SyncStep::Sleep(pause)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::sync::inventory::InventoryItem;

    /// A cluster whose answers depend on the milliseconds since the agent's start.
    struct Script {
        sources: InventorySources,
        /// The ports of the members in the inventory.
        listed: fn(u64) -> Vec<u16>,
        is_known: fn(u64, u16) -> bool,
        live_members: fn(u64) -> u32,
    }

    const SETTLED: Script = Script {
        sources: InventorySources::Settled,
        listed: |_| vec![1],
        is_known: |_, _| true,
        live_members: |_| 2,
    };

    impl Script {
        /// Returns the time at which the wait ends, or its cause after 20 s.
        fn run(&self) -> Result<(u64, SyncedWith), String> {
            let mut wait = CatchUp::new();
            let mut millis = 0;
            while millis < 20_000 {
                let situation = Situation {
                    now: Instant::from_nanos(millis * 1_000_000),
                    attempt: Attempt::default(),
                    recall_time_left: Duration::from_millis(4_500_u64.saturating_sub(millis)),
                    live_members: (self.live_members)(millis),
                };
                match wait.poll(situation) {
                    SyncStep::Sleep(pause) => millis += pause.as_millis() as u64,
                    SyncStep::ReadInventory => wait.handle_inventory(items(&(self.listed)(millis)), self.sources),
                    SyncStep::Check(mut items) => {
                        items.retain(|address, _| !(self.is_known)(millis, address.port()));
                        let first = items.keys().next().map(|address| format!("member {}", address.port()));
                        wait.handle_lacking(items, first);
                    }
                    SyncStep::Finish(success) => return Ok((millis, success.source)),
                }
            }
            Err(wait.into_cause())
        }
    }

    fn items(ports: &[u16]) -> InventoryItems {
        let item = |&port| {
            let source = SocketAddr::from(([10, 0, 0, 1], port));
            (
                source,
                InventoryItem {
                    source,
                    incarnation: 0,
                    metadata_version: 0,
                    is_departed: false,
                    head: None,
                },
            )
        };
        ports.iter().map(item).collect()
    }

    #[test]
    fn a_settled_source_ends_the_wait_at_the_first_check_after_the_last_item() {
        assert_eq!(SETTLED.run(), Ok((0, SyncedWith::Member)));
        let late = Script { is_known: |millis, _| millis > 100, ..SETTLED };
        assert_eq!(late.run(), Ok((120, SyncedWith::Member)));
    }

    #[test]
    fn the_cause_names_what_is_lacking() {
        let never = Script {
            listed: |_| vec![1, 2, 3],
            is_known: |_, port| port == 1,
            ..SETTLED
        };
        assert_eq!(
            never.run().unwrap_err(),
            "it lacks member 2 (members that are not fully known: 2)"
        );
    }

    #[test]
    fn a_later_inventory_removes_items_and_adds_none() {
        let script = Script {
            listed: |millis| if millis == 0 { vec![1] } else { vec![2] },
            is_known: |_, _| false,
            ..SETTLED
        };
        assert_eq!(script.run(), Ok((3_000, SyncedWith::Member)));
    }

    #[test]
    fn without_a_settled_source_the_wait_lasts_for_the_recall_time() {
        let unsettled = Script { sources: InventorySources::Unsettled, ..SETTLED };
        assert_eq!(unsettled.run(), Ok((4_500, SyncedWith::Member)));

        let alone = Script {
            sources: InventorySources::None,
            listed: |_| Vec::new(),
            live_members: |_| 1,
            ..SETTLED
        };
        assert_eq!(alone.run(), Ok((4_500, SyncedWith::Nobody)));
    }

    #[test]
    fn an_unsettled_cluster_must_stop_growing() {
        let growing = Script {
            sources: InventorySources::Unsettled,
            live_members: |millis| 2 + millis.min(7_000) as u32 / 1_000,
            ..SETTLED
        };
        assert_eq!(growing.run(), Ok((8_000, SyncedWith::Member)));
    }
}
