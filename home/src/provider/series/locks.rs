//! Locks by name within one process.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use crate::lock;

pub(super) type Guard = tokio::sync::OwnedMutexGuard<()>;

#[derive(Default)]
pub(super) struct Locks(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl Locks {
    pub(super) async fn take(&self, name: &str) -> Guard {
        self.find(name).lock_owned().await
    }

    fn find(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = lock(&self.0);
        if all.len() == all.capacity() {
            all.retain(|_, mutex| mutex.strong_count() > 0);
        }
        let mutex = all.get(name).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(name.to_owned(), Arc::downgrade(&mutex));
        mutex
    }
}
