//! The state of an *inquiry*: a short suspicion that a node keeps to itself, after its driver has seen the idle
//! connection to a member end. The idea of such connections is that of JGroups' FD_SOCK.
//!
//! The node pings the member several times, and any answer ends the inquiry. It counts pings instead of time, so a
//! node that is short of processor time waits longer.

use core::time::Duration;

use crate::api::Evidence;

/// The number of pings after a connection has ended. At 25 % loss, all fail with a probability of 2 · 10⁻⁶.
const PINGS: u8 = 16;

/// The number of pings that remain once the member's host has refused a new connection.
const PINGS_AFTER_REFUSAL: u8 = 4;

/// The number of pings that remain when helpers are asked to ping as well.
const PINGS_LEFT_FOR_HELPERS: u8 = 12;

/// The shortest pause between two pings.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// A running inquiry.
#[derive(Debug, Clone)]
pub(crate) struct Inquiry {
    /// The life of the member that the evidence is about.
    pub(crate) life: u32,
    /// The sequence number of all its pings.
    pub(crate) seq: u32,
    /// The time between two steps.
    pub(crate) pause: Duration,
    /// True after [`Evidence::Closed`].
    is_closed: bool,
    pings_left: u8,
}

/// What a node does next in an inquiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InquiryStep {
    Ping,
    PingAndAskHelpers,
    /// End the inquiry with an ordinary suspicion.
    Suspect,
    /// End the inquiry with the member's death.
    DeclareDead,
}

impl Inquiry {
    /// Begins an inquiry that lasts for `span`.
    pub(crate) fn new(life: u32, seq: u32, evidence: Evidence, span: Duration) -> Self {
        Self {
            life,
            seq,
            pause: (span / PINGS.into()).max(PAUSE_MIN),
            is_closed: evidence == Evidence::Closed,
            pings_left: PINGS,
        }
    }

    /// Lets the inquiry end after `span`, if that is sooner. Returns false if the refusal changes nothing.
    ///
    /// A firewall can both reset a connection and refuse the next one. So a refusal counts only after a close.
    pub(crate) fn on_refusal(&mut self, span: Duration) -> bool {
        let is_shortened = self.is_closed && span < self.pause * self.pings_left.into();
        if is_shortened {
            self.pings_left = PINGS_AFTER_REFUSAL;
            self.pause = (span / PINGS_AFTER_REFUSAL.into()).max(PAUSE_MIN);
        }
        is_shortened
    }

    pub(crate) fn next_step(&mut self) -> InquiryStep {
        let step = match self.pings_left {
            0 if self.is_closed => InquiryStep::DeclareDead,
            0 => InquiryStep::Suspect,
            PINGS_LEFT_FOR_HELPERS => InquiryStep::PingAndAskHelpers,
            _ => InquiryStep::Ping,
        };
        self.pings_left = self.pings_left.saturating_sub(1);
        step
    }
}
