//! Heavy work of a home pauses only while somebody of another home is using this process.

use std::sync::Mutex;
use std::time::Duration;

use crate::lock;

/// Milliseconds after a request for which further ones are expected.
const VISIT: i64 = 10_000;

/// A pause is this many times as long as the work before it, up to a limit.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The last two different homes with a request, latest first, and the ticks until which they count.
#[derive(Default)]
pub(in crate::provider) struct Company(Mutex<[(String, i64); 2]>);

impl Company {
    pub(in crate::provider) fn note(&self, home: &str, now: i64) {
        let mut latest = lock(&self.0);
        if latest[0].0 != home {
            latest.swap(0, 1);
            home.clone_into(&mut latest[0].0);
        }
        latest[0].1 = now + VISIT;
    }

    pub(in crate::provider) fn has_others(&self, home: &str, now: i64) -> bool {
        lock(&self.0).iter().any(|(name, end)| name != home && now < *end)
    }
}

pub(super) fn pause_after(work: Duration) -> Duration {
    (work * PAUSE_FACTOR).min(PAUSE_MAX)
}

#[test]
fn a_home_is_no_company_for_itself() {
    let company = Company::default();
    company.note("a", 1);
    assert_eq!(["a", "b"].map(|home| company.has_others(home, 2)), [false, true]);
    (3..9).for_each(|now| company.note("b", now));
    assert_eq!([VISIT, VISIT + 1].map(|now| company.has_others("b", now)), [true, false]);
}
