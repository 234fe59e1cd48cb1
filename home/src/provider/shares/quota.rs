//! Applies the provider's optional quotas, `--quota-rate` and `--quota-points`, to the batches of readings that a
//! collector receives from each home's module.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use parking_lot::Mutex;

use super::pace::RateLimiter;
use super::{FairShareOptions, hold_back_readings};
use crate::clock;
use crate::limits::LimitCounters;
use crate::problem::Problem;
use crate::provider::database::Home;
use crate::provider::series::HistoryStore;
use crate::uplink::ReadingsBatch;

/// The number of homes beyond which a collector drops the entries that it can do without.
const HOMES_MAX: usize = 20_000;

pub(in crate::provider) struct Quotas {
    options: FairShareOptions,
    limits: LimitCounters,
    /// The rate limiter of each home, by the home's id.
    limiters: Mutex<HashMap<String, RateLimiter>>,
    /// The points that are known to be within each home's quota, as hashes, by the home's id.
    known_points: Mutex<HashMap<String, HashSet<u64>>>,
    hasher: RandomState,
}

impl Quotas {
    pub(in crate::provider) fn new(shares: FairShareOptions, limits: LimitCounters) -> Self {
        Self {
            options: shares,
            limits,
            limiters: Mutex::default(),
            known_points: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// Shortens a batch to the home's rate. If the batch must wait, returns the delay and a reason to show. Fails if
    /// the wait would be too long.
    pub(in crate::provider) fn limit_rate(
        &self,
        home: &Home,
        batch: &mut ReadingsBatch,
    ) -> Result<Option<(Duration, String)>, Problem> {
        let Some(rate) = self.options.quota_rate else {
            return Ok(None);
        };

        let mut limiters = self.limiters.lock();
        let now_micros = clock::now().ticks * 1000;
        if limiters.len() > HOMES_MAX {
            limiters.retain(|_, limiter| !limiter.is_idle(now_micros));
        }

        let hold_back = || {
            self.hold_back(
                home,
                "quota_rate",
                &format!("it has over {rate} a second (--quota-rate)"),
            )
        };
        let delay_micros =
            limiters
                .entry(home.id.clone())
                .or_insert(RateLimiter::IDLE)
                .admit(rate.into(), batch, now_micros);
        let delay_micros = delay_micros.ok_or_else(hold_back)?;
        Ok((delay_micros > 0).then(|| (Duration::from_micros(delay_micros as u64), hold_back().detail)))
    }

    /// Fails if a batch would add points beyond the quota.
    pub(in crate::provider) async fn check_points(
        &self,
        store: &dyn HistoryStore,
        home: &Home,
        batch: &ReadingsBatch,
    ) -> Result<(), Problem> {
        let Some(points_max) = self.options.quota_points else {
            return Ok(());
        };
        let batch_points = || {
            batch
                .readings
                .iter()
                .map(|(device, point, ..)| self.hasher.hash_one((device, point)))
        };
        let are_all_known = self
            .known_points
            .lock()
            .get(&home.id)
            .is_some_and(|known| batch_points().all(|hash| known.contains(&hash)));
        if are_all_known {
            return Ok(());
        }

        let mut points: HashSet<_> = store
            .series_names(&home.id)
            .await?
            .iter()
            .map(|name| self.hasher.hash_one(name))
            .collect();
        let stored_count = points.len();
        points.extend(batch_points());
        // A home that is already over the quota may still send readings of the points that it has.
        if points.len() > stored_count.max(points_max as usize) {
            let remedy = "The operator can raise that, or delete the history of former devices";
            let reason = format!("it would have history of over {points_max} points (--quota-points). {remedy}");
            return Err(self.hold_back(home, "quota_points", &reason));
        }

        let mut homes = self.known_points.lock();
        if homes.len() > HOMES_MAX {
            homes.clear();
        }
        homes.insert(home.id.clone(), points);
        Ok(())
    }

    /// Reports that a home's readings are held back, and returns the error for its module.
    fn hold_back(&self, home: &Home, counter: &'static str, reason: &str) -> Problem {
        hold_back_readings(&self.limits, counter, &format!("the home {}", home.name), reason)
    }
}
