//! A sharded counter that remembers each increment, and the checks of what it has done.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::ShardService;

/// Each increment has a number of its own. A counter's state lists them, and its value is their count.
pub(super) type Increment = u32;

/// All that has happened to the counters, at any member.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    starts: BTreeMap<String, u32>,
    pub(super) merge_count: u32,
    /// The increments that have run.
    pub(super) run: BTreeSet<Increment>,
    repeated: Vec<Increment>,
    /// The increments whose callers got a value, with the key and the value.
    pub(super) acknowledged: BTreeMap<Increment, (String, usize)>,
    /// The increments whose callers were told that they have not run.
    pub(super) denied: BTreeSet<Increment>,
    /// The number of increments whose callers were told that they may have run.
    pub(super) uncertain_count: usize,
    /// The increments that were at a member when it crashed, or when it reported a loss.
    pub(super) excused: BTreeSet<Increment>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Counters(Arc<Mutex<Ledger>>);

impl Counters {
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap()
    }
}

impl ShardService for Counters {
    type State = Vec<Increment>;
    /// `None` only reads.
    type Request = Option<Increment>;
    /// The value, and for a read the increments.
    type Response = (usize, Vec<Increment>);

    async fn start(&self, key: &str) -> Result<Self::State, Box<dyn Error + Send + Sync>> {
        *self.ledger().starts.entry(key.to_owned()).or_default() += 1;
        Ok(Vec::new())
    }

    async fn handle(
        &self,
        _key: &str,
        state: &mut Self::State,
        request: Self::Request,
    ) -> Result<Self::Response, Box<dyn Error + Send + Sync>> {
        let Some(increment) = request else {
            return Ok((state.len(), state.clone()));
        };

        let mut ledger = self.ledger();
        if !ledger.run.insert(increment) {
            ledger.repeated.push(increment);
        }
        state.push(increment);
        Ok((state.len(), Vec::new()))
    }

    fn merge(&self, state: &mut Self::State, other: Self::State) {
        self.ledger().merge_count += 1;
        state.extend(other);
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            acknowledged, denied, uncertain_count, merge_count, ..
        } = self;
        let (acknowledged, denied) = (acknowledged.len(), denied.len());
        write!(
            f,
            "{acknowledged} acknowledged, {denied} not run, {uncertain_count} uncertain, {merge_count} merges"
        )
    }
}

impl Ledger {
    /// Checks what holds whatever happens. `found` are the increments in all states at the end.
    pub(super) fn check_truth(&self, found: &[Increment]) {
        assert_eq!(self.repeated, [0; 0], "calls have run twice");
        assert_eq!(
            self.denied.intersection(&self.run).next(),
            None,
            "a denied call has run"
        );

        let found: BTreeSet<&Increment> = found.iter().collect();
        let is_lost = |increment: &&Increment| !found.contains(increment) && !self.excused.contains(increment);
        assert_eq!(
            self.acknowledged.keys().find(is_lost),
            None,
            "an acknowledged increment is lost"
        );
    }

    /// Checks what holds as long as nobody is declared dead.
    pub(super) fn check_single_copies(&self, found: &[Increment]) {
        let mut values = BTreeSet::new();
        for value in self.acknowledged.values() {
            assert!(values.insert(value), "a value was returned twice: {value:?}");
        }

        assert_eq!(
            self.starts.iter().find(|(_, count)| **count > 1),
            None,
            "a key has started twice"
        );
        assert_eq!(self.merge_count, 0, "states were merged");
        assert_eq!(found.len(), self.run.len(), "increments are lost or doubled");
    }
}
