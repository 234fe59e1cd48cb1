//! One demo for the tests that only copy files between their own folders.

use std::fs;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::jobs::Demo;
use crate::support::Place;

/// A test's own folder, with a login to a demo of one host that other tests use at the same time.
///
/// Such a test must not stop or configure the demo, nor depend on the numbers of jobs or on the list of artifacts.
pub(super) struct SharedDemo {
    own_folder: Demo,
    /// The demo ends with the last test that holds it, because a static value would never be dropped.
    _running: Arc<Demo>,
}

impl SharedDemo {
    /// Joins the demo that runs, or starts one.
    pub(super) fn join() -> Self {
        static RUNNING: Mutex<Weak<Demo>> = Mutex::new(Weak::new());

        let mut slot = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        let running = slot.upgrade().unwrap_or_else(|| Arc::new(Demo::up("1")));
        *slot = Arc::downgrade(&running);

        let place = Place::new(0);
        fs::copy(running.0.path("login.toml"), place.path("login.toml")).unwrap();

        Self { own_folder: Demo(place), _running: running }
    }
}

impl Deref for SharedDemo {
    type Target = Demo;

    fn deref(&self) -> &Demo {
        &self.own_folder
    }
}
