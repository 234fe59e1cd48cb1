//! Puts a module under load in tests, with simulated meters that report as fast as its MQTT broker acknowledges. A
//! meter's *level* is the number that it reports.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use hearsay_testing::until_seen;
use rumqttc::QoS;

use super::module::Module;

/// A meter that counts upwards on its own thread and MQTT connection, until it is stopped or the connection ends.
pub(crate) struct CountingMeter {
    /// The last level that the broker has acknowledged.
    acknowledged: Arc<AtomicI64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl CountingMeter {
    /// Starts counting at the level `first`.
    pub(crate) fn start(module: &Module, meter: &str, qos: QoS, first: i64) -> Self {
        let mut client = module.connect();
        let topic = format!("{meter}/level");
        let acknowledged = Arc::new(AtomicI64::new(first - 1));
        let stop = Arc::new(AtomicBool::new(false));
        let last = Arc::clone(&acknowledged);
        let stopped = Arc::clone(&stop);

        let thread = thread::spawn(move || {
            let retain = false;
            while !stopped.load(SeqCst) {
                let level = last.load(SeqCst) + 1;
                if !client.try_publish(&topic, &level.to_string(), qos, retain) {
                    break;
                }
                last.fetch_add(1, SeqCst);
            }
        });
        Self { acknowledged, stop, thread }
    }

    /// Waits until `more` further levels are acknowledged, and returns the last one.
    #[track_caller]
    pub(crate) fn await_more(&self, more: i64) -> i64 {
        let goal = self.acknowledged.load(SeqCst) + more;
        until_seen(
            "acknowledgements",
            || self.acknowledged.load(SeqCst),
            |&last| last >= goal,
        )
    }

    /// Stops the counter, and returns the last acknowledged level.
    pub(crate) fn finish(self) -> i64 {
        self.stop.store(true, SeqCst);
        self.thread.join().unwrap();
        self.acknowledged.load(SeqCst)
    }
}
