//! Lets tests share one demo, if they only copy files between their own folders.

use std::fs;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::jobs::Demo;
use crate::support::Sandbox;

/// The number of a sandbox's range of loopback addresses, which a demo does not use.
const UNUSED_NETWORK: u8 = 0;

/// A test's own folder and host, with a login to a demo that other tests use at the same time.
///
/// Such a test must not stop or configure the demo, nor depend on the numbers of jobs or on the list of artifacts.
pub(super) struct SharedDemo {
    /// The name of the test's own host. If tests shared a host, their jobs would wait for each other, and report that
    /// in their output.
    pub(super) host: String,
    /// The test's folder with a copy of the login. No demo runs in it, but it provides the methods of `Demo`.
    own_folder: Demo,
    /// Keeps the shared demo running. The last test that holds it shuts it down, because a static value would never be
    /// dropped.
    _running: Arc<Demo>,
}

/// The shared demo, if any test still holds it, and the number of its hosts.
struct RunningDemo {
    demo: Weak<Demo>,
    host_count: u32,
}

impl SharedDemo {
    /// Adds a host for the calling test to the shared demo, and starts that demo if it is not running.
    pub(super) fn add_host() -> Self {
        static RUNNING: Mutex<RunningDemo> = Mutex::new(RunningDemo { demo: Weak::new(), host_count: 0 });
        let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);

        let demo = running.demo.upgrade().unwrap_or_else(|| {
            running.host_count = 0;
            Arc::new(Demo(Sandbox::new(UNUSED_NETWORK)))
        });
        running.demo = Arc::downgrade(&demo);
        running.host_count += 1;
        demo.run_ok(&["demo", "up", &running.host_count.to_string()]);

        let sandbox = Sandbox::new(UNUSED_NETWORK);
        fs::copy(demo.0.path("login.toml"), sandbox.path("login.toml")).unwrap();

        Self {
            host: format!("h{}", running.host_count),
            own_folder: Demo(sandbox),
            _running: demo,
        }
    }
}

impl Deref for SharedDemo {
    type Target = Demo;

    fn deref(&self) -> &Demo {
        &self.own_folder
    }
}
