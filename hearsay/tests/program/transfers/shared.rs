//! One demo for the tests that only copy files between their own folders.

use std::fs;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::jobs::Demo;
use crate::support::Place;

/// A test's own folder and host, with a login to a demo that other tests use at the same time.
///
/// Such a test must not stop or configure the demo, nor depend on the numbers of jobs or on the list of artifacts.
pub(super) struct SharedDemo {
    /// The name of the test's host. On a common host, its jobs would wait for those of other tests, and say so.
    pub(super) host: String,
    own_folder: Demo,
    /// The demo ends with the last test that holds it, because a static value would never be dropped.
    _running: Arc<Demo>,
}

struct RunningDemo {
    demo: Weak<Demo>,
    host_count: u32,
}

impl SharedDemo {
    /// Adds a host to the demo that runs, or starts a demo.
    pub(super) fn join() -> Self {
        static RUNNING: Mutex<RunningDemo> = Mutex::new(RunningDemo { demo: Weak::new(), host_count: 0 });
        let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);

        let demo = running.demo.upgrade().unwrap_or_else(|| {
            running.host_count = 0;
            Arc::new(Demo(Place::new(0)))
        });
        running.demo = Arc::downgrade(&demo);
        running.host_count += 1;
        demo.print(&["demo", "up", &running.host_count.to_string()]);

        let place = Place::new(0);
        fs::copy(demo.0.path("login.toml"), place.path("login.toml")).unwrap();

        Self { host: format!("h{}", running.host_count), own_folder: Demo(place), _running: demo }
    }
}

impl Deref for SharedDemo {
    type Target = Demo;

    fn deref(&self) -> &Demo {
        &self.own_folder
    }
}
