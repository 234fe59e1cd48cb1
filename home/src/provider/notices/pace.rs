//! Paces a collector's notices to each ntfy server, so that an outage of many homes does not exceed its rate limit.
//!
//! By default, ntfy takes 60 requests at once from one address, and then one every 5 s. A collector uses half of that,
//! because another may share its address. This file does no IO, and its times are milliseconds of a monotonic clock.

use std::collections::BTreeMap;

use hearsay_home_core::model::channel::Channel;

/// The number of notices that go to one server at once.
const BURST: i64 = 30;

/// The time between further notices to that server.
const INTERVAL: i64 = 10_000;

/// A token bucket for each server that has recently had a notice.
#[derive(Default)]
pub(super) struct ServerPace {
    /// The time at which each bucket is full again, by host and port.
    full_at: BTreeMap<String, i64>,
}

impl ServerPace {
    /// Returns whether a notice may go to a channel now, and counts it if so. A webhook has no known limit.
    pub(super) fn admit(&mut self, channel: &Channel, now: i64) -> bool {
        let Some(server) = channel.ntfy_server() else {
            return true;
        };
        self.full_at.retain(|_, full_at| *full_at > now);

        let full_at = self.full_at.entry(server).or_insert(now);
        let has_token = *full_at - now <= (BURST - 1) * INTERVAL;
        if has_token {
            *full_at += INTERVAL;
        }
        has_token
    }
}
