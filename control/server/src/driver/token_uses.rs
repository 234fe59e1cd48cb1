//! Keeps the time at which each token was last used.
//!
//! A request only notes the time in memory, so that it never waits for the database. The driver saves the noted times
//! together once a minute, and when the server stops.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hearsay_control::model::time::Time;
use tracing::warn;

use super::Driver;
use crate::store::StoreWrite;

/// The time between two saves, and so the most that a crash forgets.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The last uses that the database does not have yet, by the hash of the token. Only valid tokens are noted, so there
/// are no more entries than tokens.
#[derive(Debug, Default)]
pub(crate) struct UnsavedTokenUses(Mutex<HashMap<String, Time>>);

impl UnsavedTokenUses {
    pub(crate) fn note(&self, hash: String, at: Time) {
        self.lock().insert(hash, at);
    }

    pub(crate) fn snapshot(&self) -> HashMap<String, Time> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Time>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Driver {
    pub(super) fn save_token_uses_if_due(&mut self) {
        if self.token_uses_saved_at.elapsed() >= SAVE_INTERVAL {
            self.save_token_uses();
        }
    }

    pub(super) fn save_token_uses(&mut self) {
        self.token_uses_saved_at = Instant::now();
        let uses = self.shared.token_uses.snapshot();
        let write = |(hash, at): (&String, &Time)| StoreWrite::TokenLastUse(hash.clone(), *at);

        // The entries stay until they are saved, so a reader finds each use in memory or in the database.
        match self.store.write(&uses.iter().map(write).collect::<Vec<_>>()) {
            Ok(()) => self
                .shared
                .token_uses
                .lock()
                .retain(|hash, at| uses.get(hash) != Some(at)),
            Err(error) => warn!(%error, "cannot save the last use of tokens"),
        }
    }
}
