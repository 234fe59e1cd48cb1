//! Limits the memory and the work that devices can cause with their MQTT messages, and counts how often each limit is
//! exceeded.
//!
//! A *description* is a message in which a device announces its *points*, the values that it reports or that can be
//! set. Work is measured in units of *fuel*.

use super::template::Clock;

/// The most points, including those that wait for another description to release their id.
pub(super) const POINTS: usize = 10_000;
/// The largest payload of a description.
pub(super) const DESCRIPTION_BYTES: usize = 256 << 10;
/// The most estimated memory for the points of one description.
pub(super) const FOUND_BYTES: usize = 24 << 20;
/// The most estimated memory for all descriptions and their points.
pub(super) const DESCRIPTIONS_BYTES: usize = 64 << 20;
/// The estimated memory of a description, apart from its text and its points.
pub(super) const SOURCE_OVERHEAD: usize = 2048;
pub(super) const TOPIC_BYTES: usize = 1024;
/// The largest message from which values are read, not counting surrounding white space.
pub(super) const STATE_BYTES: usize = 256 << 10;
/// The most topics whose last message is remembered, so that it can be replayed to new points.
pub(super) const REMEMBERED_TOPICS: usize = 20_000;
/// The most memory for those remembered messages.
pub(super) const REMEMBERED_BYTES: usize = 64 << 20;
/// The additional memory for the last messages of topics that points listen to.
pub(super) const RESERVED_BYTES: usize = 8 << 20;
/// The most distinct topic filters with wildcards, because each message is compared with all of them.
pub(super) const WILDCARDS: usize = 1000;
/// The most topics that decide the availability of one point.
pub(super) const AVAILABILITY_TOPICS: usize = 16;
/// The most options in a list to choose from.
pub(super) const OPTIONS: usize = 1000;
/// The most entries in the list of skipped topics.
pub(super) const SKIPPED: usize = 1000;
/// The most skipped topics that carry no description. They must leave room in the list for topics that carry one.
pub(super) const NOTICES: usize = 200;
/// The most dynamic (Bluetooth or virtual) components of a Shelly.
pub(super) const COMPONENTS: usize = 500;
/// The longest text that explains why a topic is skipped.
pub(super) const REASON_BYTES: usize = 500;
pub(super) const TEMPLATE_BYTES: usize = 8 << 10;
/// The most estimated memory for all compiled templates.
pub(super) const TEMPLATES_BYTES: usize = 32 << 20;
/// The fuel for one run of a template. A unit pays for an instruction, or for 64 bytes of data.
pub(super) const TEMPLATE_FUEL: u64 = 10_000;
/// The fuel for all the work that one message causes: parsing, templates and replays.
pub(super) const MESSAGE_FUEL: u64 = 4_000_000;

/// A limit whose excesses are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    Points,
    DescriptionSize,
    DescriptionMemory,
    StateSize,
    Remembered,
    Wildcards,
    Skipped,
    TemplateSize,
    TemplateFuel,
    MessageFuel,
}

/// The names of the limits in the metrics, in the order of [`Limit`].
const NAMES: [&str; 10] = [
    "points",
    "description_size",
    "description_memory",
    "state_size",
    "remembered_messages",
    "wildcards",
    "skipped",
    "template_size",
    "template_fuel",
    "message_fuel",
];

/// Counts exceeded limits, and the fuel that the current message has used.
#[derive(Default)]
pub(super) struct Meter {
    counts: [u64; NAMES.len()],
    spent: u64,
    /// The time of the current message, as templates see it.
    pub(super) clock: Clock,
}

impl Meter {
    pub(super) fn exceed(&mut self, limit: Limit) {
        self.counts[limit as usize] += 1;
    }

    pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
        NAMES.into_iter().zip(self.counts).collect()
    }

    /// Resets the fuel for a new message.
    pub(super) fn refill(&mut self) {
        self.spent = 0;
    }

    pub(super) fn spend(&mut self, fuel: usize) {
        let was_exhausted = self.is_spent();
        self.spent = self.spent.saturating_add(fuel as u64);
        if self.is_spent() && !was_exhausted {
            self.exceed(Limit::MessageFuel);
        }
    }

    /// Returns whether the current message has used up its fuel, and may cause no more work.
    pub(super) fn is_spent(&self) -> bool {
        self.spent > MESSAGE_FUEL
    }
}
