//! The provider's cache of the latest values of each home, and of the last sign of life of its module.
//!
//! It is in Valkey, or in the memory of a single process. The commander fills it from live messages. If the cache is
//! lost, the modules refill it.

mod link;
mod route;
mod sentinel;
mod valkey;

use std::collections::HashMap;

use hearsay_home_core::model::point::PointSample;
use parking_lot::Mutex;

use super::catalog::{LiveMarker, MessagePosition};
use crate::clock;
use crate::problem::Problem;
use crate::uplink::LiveMessage;
pub(super) use valkey::Valkey;

/// Milliseconds of silence after which a module counts as cut off.
const SILENCE_MAX: i64 = 30_000;

/// The maximum number of values of a home. Beyond it all of them are dropped, and the module sends them again.
const VALUES_MAX: usize = 20_000;

/// The status of a module according to its last live message.
#[derive(Clone)]
pub(super) struct ModulePresence {
    /// An id that differs at each start of the module.
    pub(super) boot_id: String,
    /// The time of the message on the module's monotonic clock, in milliseconds.
    pub(super) ticks: i64,
    /// The milliseconds since the message arrived. Both ends of this interval are read from the cache's clock.
    pub(super) silence_ms: i64,
    /// True if the module is connected to its broker.
    pub(super) connected: bool,
    /// True if the module's database can write.
    pub(super) writable: bool,
}

impl ModulePresence {
    /// Returns whether the message is recent enough for the module to count as connected.
    pub(super) fn is_recent(&self) -> bool {
        self.silence_ms < SILENCE_MAX
    }

    /// Returns the time on the module's monotonic clock `lifetime` milliseconds from now. Delays on the network can
    /// only make the result earlier.
    pub(super) fn deadline(&self, lifetime: i64) -> i64 {
        (self.ticks + self.silence_ms).saturating_add(lifetime).max(0)
    }
}

/// The state of one home in the in-memory cache.
pub(super) struct CachedHome {
    marker: LiveMarker,
    presence: ModulePresence,
    /// The time at which the last live message arrived, on this process's monotonic clock.
    arrival: i64,
    /// The latest values, by device and point.
    values: HashMap<(String, String), PointSample>,
}

pub(super) enum Cache {
    Memory(Mutex<HashMap<String, CachedHome>>),
    Valkey(Box<Valkey>),
}

impl Cache {
    /// Sets the provider's id. This must precede any other call.
    pub(super) fn set_provider_id(&self, provider: String) {
        if let Self::Valkey(valkey) = self {
            valkey.provider_id.get_or_init(|| provider);
        }
    }

    /// Fails if the cache cannot take writes.
    pub(super) async fn check_writable(&self) -> Result<(), Problem> {
        if let Self::Valkey(valkey) = self {
            valkey.check_writable().await
        } else {
            Ok(())
        }
    }

    /// Applies a live message. Returns false if the module must send everything again, because earlier messages are
    /// missing or the home has too many values.
    pub(super) async fn apply(&self, home: &str, live: &LiveMessage) -> Result<bool, Problem> {
        match self {
            Self::Memory(homes) => Ok(apply_in_memory(&mut homes.lock(), home, live)),
            Self::Valkey(valkey) => valkey.apply(home, live).await,
        }
    }

    pub(super) async fn presence(&self, home: &str) -> Result<Option<ModulePresence>, Problem> {
        match self {
            Self::Memory(homes) => {
                Ok(homes
                    .lock()
                    .get(home)
                    .map(|CachedHome { presence, arrival, .. }| ModulePresence {
                        silence_ms: clock::now().ticks - arrival,
                        ..presence.clone()
                    }))
            }
            Self::Valkey(valkey) => valkey.presence(home).await,
        }
    }

    pub(super) async fn values(&self, home: &str) -> Result<Vec<PointSample>, Problem> {
        match self {
            Self::Memory(homes) => Ok(homes
                .lock()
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
                homes.lock().remove(home);
                Ok(())
            }
            Self::Valkey(valkey) => valkey.erase(home).await,
        }
    }
}

/// Applies a live message to the in-memory cache. The script `apply.lua` does the same in Valkey.
fn apply_in_memory(homes: &mut HashMap<String, CachedHome>, home: &str, live: &LiveMessage) -> bool {
    let marker = homes.get(home).map_or_default(|entry| entry.marker.clone());
    // Unless the message is a full one, it requires that the message `n - 1` has been applied.
    match marker.position_of(live, live.n - 1) {
        MessagePosition::Gap => return false,
        // An older message is ignored. A repeat of the last one is applied, because it is a sign of life.
        MessagePosition::Past if marker.sequence > live.n => return true,
        MessagePosition::Past | MessagePosition::Next => {}
    }

    let mut values = homes
        .remove(home)
        .filter(|_| !live.full)
        .map_or_default(|entry| entry.values);
    for point in &live.removed {
        values.remove(point);
    }
    values.extend(
        live.values
            .iter()
            .map(|sample| ((sample.device.clone(), sample.point.clone()), sample.clone())),
    );
    if values.len() > VALUES_MAX {
        return false;
    }

    let presence = ModulePresence {
        boot_id: live.boot.clone(),
        ticks: live.ticks,
        silence_ms: 0,
        connected: live.connected,
        writable: live.writable,
    };
    let entry = CachedHome {
        marker: LiveMarker::from_live(live),
        presence,
        arrival: clock::now().ticks,
        values,
    };
    homes.insert(home.to_owned(), entry);
    true
}
