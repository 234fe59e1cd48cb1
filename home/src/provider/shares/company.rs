//! Tracks which homes have recently sent requests to this process of the provider. A home's heavy work, such as a slow
//! query or the saving of a backlog, is paused only while another home is using the process.

use std::time::Duration;

use parking_lot::Mutex;

/// The milliseconds after a request for which its home counts as active, because further requests are likely.
const ACTIVE_MILLIS: i64 = 10_000;

/// A pause is this many times as long as the work before it, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The last two distinct homes that sent a request, latest first. Each has the time until which it counts as active, in
/// milliseconds of the monotonic clock.
#[derive(Default)]
pub(in crate::provider) struct ActiveHomes(Mutex<[(String, i64); 2]>);

impl ActiveHomes {
    /// Records a request of a home.
    pub(in crate::provider) fn record_request(&self, home: &str, now: i64) {
        let mut latest = self.0.lock();
        if latest[0].0 != home {
            latest.swap(0, 1);
            home.clone_into(&mut latest[0].0);
        }
        latest[0].1 = now + ACTIVE_MILLIS;
    }

    /// Returns whether any home other than `home` is active.
    pub(in crate::provider) fn has_others(&self, home: &str, now: i64) -> bool {
        self.0.lock().iter().any(|(name, end)| name != home && now < *end)
    }
}

/// Returns the length of the pause that follows work of the given duration.
pub(super) fn pause_after(work: Duration) -> Duration {
    (work * PAUSE_FACTOR).min(PAUSE_MAX)
}

#[test]
fn a_home_is_no_company_for_itself() {
    let active_homes = ActiveHomes::default();
    active_homes.record_request("a", 1);
    assert_eq!(["a", "b"].map(|home| active_homes.has_others(home, 2)), [false, true]);

    (3..9).for_each(|now| active_homes.record_request("b", now));
    assert_eq!(
        [ACTIVE_MILLIS, ACTIVE_MILLIS + 1].map(|now| active_homes.has_others("b", now)),
        [true, false]
    );
}
