//! The provider's cache of the latest values of each home, and of the last sign of life of its module (the process in
//! the household).
//!
//! It is in Valkey, or in the memory of a single process. The commander fills it from *live messages*, in which a
//! module reports its changes. If the cache is lost, the modules refill it.

mod link;
mod route;
mod sentinel;
mod valkey;

use std::collections::HashMap;
use std::sync::Mutex;

use home_core::model::point::Sample;

use super::catalog::{Marker, Place};
use crate::clock;
use crate::mutex::lock;
use crate::problem::Problem;
use crate::uplink::Live;
pub(super) use valkey::Valkey;

/// Milliseconds of silence after which a module counts as cut off.
const SILENCE_MAX: i64 = 30_000;

/// The maximum number of values of a home. Beyond it all of them are dropped, and the module sends them again.
const VALUES_MAX: usize = 20_000;

/// The status of a module according to its last live message.
#[derive(Clone)]
pub(super) struct Presence {
    /// An id that differs at each start of the module.
    pub(super) boot: String,
    /// The time of the message on the module's monotonic clock, in milliseconds.
    pub(super) ticks: i64,
    /// The milliseconds since the message arrived. Both ends of this interval are read from the cache's clock.
    pub(super) silence: i64,
    /// True if the module is connected to its broker.
    pub(super) connected: bool,
    /// True if the module's database can write.
    pub(super) writable: bool,
}

impl Presence {
    /// Returns whether the message is recent enough for the module to count as connected.
    pub(super) fn is_fresh(&self) -> bool {
        self.silence < SILENCE_MAX
    }

    /// Returns the time on the module's monotonic clock `lifetime` milliseconds from now. Delays on the network can
    /// only make the result earlier.
    pub(super) fn deadline(&self, lifetime: i64) -> i64 {
        (self.ticks + self.silence).saturating_add(lifetime).max(0)
    }
}

/// The state of one home in the in-memory cache.
pub(super) struct Entry {
    marker: Marker,
    presence: Presence,
    /// The time at which the last live message arrived, on this process's monotonic clock.
    arrival: i64,
    /// The latest values, by device and point.
    values: HashMap<(String, String), Sample>,
}

pub(super) enum Cache {
    Memory(Mutex<HashMap<String, Entry>>),
    Valkey(Box<Valkey>),
}

impl Cache {
    /// Sets the provider's id. This must precede any other call.
    pub(super) fn identify(&self, provider: String) {
        if let Self::Valkey(valkey) = self {
            valkey.provider.get_or_init(|| provider);
        }
    }

    /// Fails if the cache cannot take writes.
    pub(super) async fn check(&self) -> Result<(), Problem> {
        if let Self::Valkey(valkey) = self {
            valkey.check().await
        } else {
            Ok(())
        }
    }

    /// Applies a live message. Returns false if the module must send everything again, because earlier messages are
    /// missing or the home has too many values.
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
            Self::Memory(homes) => Ok(lock(homes)
                .get(home)
                .iter()
                .flat_map(|entry| entry.values.values().cloned())
                .collect()),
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

/// Applies a live message to the in-memory cache. The script `apply.lua` does the same in Valkey.
fn apply(homes: &mut HashMap<String, Entry>, home: &str, live: &Live) -> bool {
    let marker = homes.get(home).map(|entry| entry.marker.clone()).unwrap_or_default();
    match marker.place(live, live.n - 1) {
        Place::Gap => return false,
        // An older message is ignored. A repeat of the last one is applied, because it is a sign of life.
        Place::Past if marker.n > live.n => return true,
        Place::Past | Place::Next => {}
    }

    let mut values = homes
        .remove(home)
        .filter(|_| !live.full)
        .map(|entry| entry.values)
        .unwrap_or_default();
    for point in &live.removed {
        values.remove(point);
    }
    values.extend(
        live.values
            .iter()
            .map(|sample| ((sample.0.clone(), sample.1.clone()), sample.clone())),
    );
    if values.len() > VALUES_MAX {
        return false;
    }

    let presence = Presence {
        boot: live.boot.clone(),
        ticks: live.ticks,
        silence: 0,
        connected: live.connected,
        writable: live.writable,
    };
    let entry = Entry {
        marker: Marker::of(live),
        presence,
        arrival: clock::now().ticks,
        values,
    };
    homes.insert(home.to_owned(), entry);
    true
}
