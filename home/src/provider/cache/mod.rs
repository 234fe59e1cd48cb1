//! The latest values of each home, and the last sign of life of its module. Modules refill a cache that is lost.

mod link;
mod route;
mod sentinel;
mod valkey;

use std::collections::HashMap;
use std::sync::Mutex;

use gossip_node::http::Problem;

use super::catalog::{Marker, Place};
use crate::uplink::{Live, Sample};
use crate::{clock, lock};
pub(super) use valkey::Valkey;

/// Milliseconds of silence after which a module counts as cut off.
const SILENCE_MAX: i64 = 30_000;

/// Most values of a home. Beyond it they are dropped, and its module sends them again.
const VALUES_MAX: usize = 20_000;

/// The last live message of a module.
#[derive(Clone)]
pub(super) struct Presence {
    pub(super) boot: String,
    pub(super) ticks: i64,
    /// Milliseconds since its arrival, by one clock.
    pub(super) silence: i64,
    pub(super) connected: bool,
    pub(super) writable: bool,
}

impl Presence {
    pub(super) fn is_fresh(&self) -> bool {
        self.silence < SILENCE_MAX
    }

    /// Returns the module's ticks at some milliseconds from now. Delays only make the result earlier.
    pub(super) fn deadline(&self, lifetime: i64) -> i64 {
        (self.ticks + self.silence).saturating_add(lifetime).max(0)
    }
}

pub(super) struct Entry {
    marker: Marker,
    presence: Presence,
    arrival: i64,
    values: HashMap<(String, String), Sample>,
}

pub(super) enum Cache {
    Memory(Mutex<HashMap<String, Entry>>),
    Valkey(Box<Valkey>),
}

impl Cache {
    /// Sets the provider's id, before any other call.
    pub(super) fn identify(&self, provider: String) {
        if let Self::Valkey(valkey) = self {
            valkey.provider.get_or_init(|| provider);
        }
    }

    /// Fails if the cache cannot take writes.
    pub(super) async fn check(&self) -> Result<(), Problem> {
        if let Self::Valkey(valkey) = self { valkey.check().await } else { Ok(()) }
    }

    /// Takes a message. Returns false if earlier ones are missing.
    pub(super) async fn apply(&self, home: &str, live: &Live) -> Result<bool, Problem> {
        match self {
            Self::Memory(homes) => Ok(apply(&mut lock(homes), home, live)),
            Self::Valkey(valkey) => valkey.apply(home, live).await,
        }
    }

    pub(super) async fn presence(&self, home: &str) -> Result<Option<Presence>, Problem> {
        match self {
            Self::Memory(homes) => Ok(lock(homes).get(home).map(|Entry { presence, arrival, .. }| Presence {
                silence: clock::now().ticks - arrival,
                ..presence.clone()
            })),
            Self::Valkey(valkey) => valkey.presence(home).await,
        }
    }

    pub(super) async fn values(&self, home: &str) -> Result<Vec<Sample>, Problem> {
        match self {
            Self::Memory(homes) => {
                Ok(lock(homes).get(home).iter().flat_map(|it| it.values.values().cloned()).collect())
            }
            Self::Valkey(valkey) => valkey.values(home).await,
        }
    }

    pub(super) async fn erase(&self, home: &str) -> Result<(), Problem> {
        match self {
            Self::Memory(homes) => {
                lock(homes).remove(home);
                Ok(())
            }
            Self::Valkey(valkey) => valkey.erase(home).await,
        }
    }
}

/// The script `apply.lua` does the same in Valkey.
fn apply(homes: &mut HashMap<String, Entry>, home: &str, live: &Live) -> bool {
    let marker = homes.get(home).map(|entry| entry.marker.clone()).unwrap_or_default();
    match marker.place(live, live.n - 1) {
        Place::Gap => return false,
        // A repeat of the last message is a sign of life.
        Place::Past if marker.n > live.n => return true,
        Place::Past | Place::Next => {}
    }
    let mut values = homes.remove(home).filter(|_| !live.full).map(|entry| entry.values).unwrap_or_default();
    for point in &live.removed {
        values.remove(point);
    }
    values.extend(live.values.iter().map(|sample| ((sample.0.clone(), sample.1.clone()), sample.clone())));
    if values.len() > VALUES_MAX {
        return false;
    }
    let &Live { ticks, connected, writable, .. } = live;
    let presence = Presence { boot: live.boot.clone(), ticks, silence: 0, connected, writable };
    homes.insert(home.to_owned(), Entry { marker: Marker::of(live), presence, arrival: clock::now().ticks, values });
    true
}
