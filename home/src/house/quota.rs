//! Keeps a part of an ntfy server's daily quota for alarms.
//!
//! ntfy counts the messages of a sender in all its topics, and begins anew at midnight in UTC.

use serde::{Deserialize, Serialize};

use crate::model::DAY;
use crate::model::channel::Channel;

const PUBLIC_SERVER: &str = "ntfy.sh";

/// Messages that the public server takes from a sender without an account.
const PUBLIC_DAILY_LIMIT: u32 = 250;

/// One part in so many is the reserve.
const RESERVE_DIVISOR: u32 = 5;

pub(super) const RESERVED: &str =
    "the rest of today's quota at this server is kept for alarms, so other notifications wait until midnight in UTC";

/// The messages that a channel has sent on its latest day.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
pub(super) struct DailyCount {
    /// Days since 1970.
    day: i64,
    sent: u32,
}

impl DailyCount {
    pub(super) fn today(self, wall: i64) -> u32 {
        if self.day == wall.div_euclid(DAY) { self.sent } else { 0 }
    }

    pub(super) fn add(&mut self, wall: i64) {
        *self = Self { day: wall.div_euclid(DAY), sent: self.today(wall).saturating_add(1) };
    }
}

/// The part of a server's quota that is open to all notifications.
#[derive(PartialEq)]
pub(super) struct Allowance {
    /// Host and port. The channels at one server share its quota.
    server: String,
    pub(super) messages: u32,
}

impl Allowance {
    /// Returns that of a channel whose server has a quota. `daily_limit` is the owner's word on it, and 0 means none.
    pub(super) fn of(channel: &Channel, daily_limit: Option<u32>) -> Option<Self> {
        channel.ntfy.as_ref()?;
        let url = channel.url().ok()?;
        let host = url.host()?.to_ascii_lowercase();

        let limit = daily_limit.or((host == PUBLIC_SERVER).then_some(PUBLIC_DAILY_LIMIT)).filter(|&limit| limit > 0)?;
        let server = format!("{host}:{}", url.port_u16().unwrap_or_default());
        Some(Self { server, messages: limit - limit.div_ceil(RESERVE_DIVISOR) })
    }
}
