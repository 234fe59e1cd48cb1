//! Asynchronous locks that are identified by a name and created on demand. The provider uses them to keep the tasks of
//! one process from changing a home's history at the same time.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub(super) type NamedLockGuard = tokio::sync::OwnedMutexGuard<()>;

/// The locks by name. A lock exists only while a task holds it or waits for it.
#[derive(Default)]
pub(super) struct NamedLocks(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl NamedLocks {
    pub(super) async fn acquire(&self, name: &str) -> NamedLockGuard {
        self.get_or_create(name).lock_owned().await
    }

    /// Returns the mutex for a name, and creates it if needed.
    fn get_or_create(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut mutexes = self.0.lock();
        // Unused entries are removed only when the map would otherwise have to grow.
        if mutexes.len() == mutexes.capacity() {
            mutexes.retain(|_, mutex| mutex.strong_count() > 0);
        }

        let mutex = mutexes.get(name).and_then(Weak::upgrade).unwrap_or_default();
        mutexes.insert(name.to_owned(), Arc::downgrade(&mutex));
        mutex
    }
}
