//! Reserves a part of the daily quota of an ntfy notification server for alarms.
//!
//! ntfy counts a sender's messages across all topics, and resets the count at midnight in UTC.

use serde::{Deserialize, Serialize};

use crate::model::DAY;
use crate::model::channel::Channel;

const PUBLIC_SERVER: &str = "ntfy.sh";

/// The number of messages that the public server accepts each day from a sender without a paid account.
const PUBLIC_DAILY_LIMIT: u32 = 250;

/// The quota is divided by this number to get the reserve for alarms.
const RESERVE_DIVISOR: u32 = 5;

/// The number of an alarm's first reminders that may use the reserve. The rest of it is for other alarms.
pub(super) const REMINDERS_IN_RESERVE: u32 = 3;

/// The number of an alarm's first reminders that come at the channel's own pace, even at a server with a quota.
pub(super) const PROMPT_REMINDERS: u32 = 10;

/// The shortest pause between the later reminders at a server with a quota, in milliseconds. One reminder every five
/// minutes would use up the public server's quota within a day.
pub(super) const LATE_REMINDER_PAUSE: i64 = 3_600_000;

/// The status message of a channel whose notifications wait because only the reserve is left.
pub(super) const QUOTA_RESERVED_MESSAGE: &str =
    "the rest of today's quota at this server is kept for alarms, so other notifications wait until midnight in UTC";

/// The number of messages that a channel has sent on the last day on which it sent any.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
pub(super) struct DailyCount {
    /// Days since 1970.
    day: i64,
    sent: u32,
}

impl DailyCount {
    /// Returns the number of messages sent on the day of the Unix time `wall`.
    pub(super) fn sent_today(self, wall: i64) -> u32 {
        if self.day == wall.div_euclid(DAY) { self.sent } else { 0 }
    }

    pub(super) fn count_message(&mut self, wall: i64) {
        *self = Self {
            day: wall.div_euclid(DAY),
            sent: self.sent_today(wall).saturating_add(1),
        };
    }
}

/// The part of a server's quota that is open to all notifications.
#[derive(PartialEq)]
pub(super) struct QuotaAllowance {
    /// Host and port. The channels at one server share its quota.
    server: String,
    pub(super) messages: u32,
}

impl QuotaAllowance {
    /// Returns the allowance of a channel, or `None` if its server has no quota. `daily_limit` is the quota that the
    /// owner has configured, where 0 means that there is none.
    pub(super) fn for_channel(channel: &Channel, daily_limit: Option<u32>) -> Option<Self> {
        let server = channel.ntfy_server()?;
        let (host, _port) = server.rsplit_once(':')?;

        let limit = daily_limit
            .or((host == PUBLIC_SERVER).then_some(PUBLIC_DAILY_LIMIT))
            .filter(|&limit| limit > 0)?;
        Some(Self {
            server,
            messages: limit - limit.div_ceil(RESERVE_DIVISOR),
        })
    }
}
