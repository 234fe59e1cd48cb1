//! Limits the memory and the work that devices can cause with their MQTT messages, and counts how often each limit is
//! exceeded.

use super::template::TemplateClock;

/// The most points, including those that wait for another description to release their id.
pub(super) const POINTS_MAX: usize = 10_000;
/// The largest payload of a description.
pub(super) const DESCRIPTION_BYTES_MAX: usize = 256 << 10;
/// The most estimated memory for the points of one description.
pub(super) const PARSED_BYTES_MAX: usize = 24 << 20;
/// The most estimated memory for all descriptions and their points.
pub(super) const ALL_DESCRIPTIONS_BYTES_MAX: usize = 64 << 20;
/// The estimated memory of a description, apart from its text and its points.
pub(super) const SOURCE_OVERHEAD_BYTES: usize = 2048;
pub(super) const TOPIC_BYTES_MAX: usize = 1024;
/// The largest message from which values are read, not counting surrounding white space.
pub(super) const STATE_BYTES_MAX: usize = 256 << 10;
/// The most topics whose last message is remembered, so that it can be replayed to new points.
pub(super) const REMEMBERED_TOPICS_MAX: usize = 20_000;
/// The most memory for those remembered messages.
pub(super) const REMEMBERED_BYTES_MAX: usize = 64 << 20;
/// The additional memory for the last messages of topics that points listen to.
pub(super) const RESERVED_BYTES: usize = 8 << 20;
/// The most distinct topic filters with wildcards, because each message is compared with all of them.
pub(super) const WILDCARD_FILTERS_MAX: usize = 1000;
/// The most topics that decide the availability of one point.
pub(super) const AVAILABILITY_TOPICS_MAX: usize = 16;
/// The most options in a list to choose from.
pub(super) const OPTIONS_MAX: usize = 1000;
/// The most entries in the list of skipped topics.
pub(super) const SKIPPED_TOPICS_MAX: usize = 1000;
/// The most skipped topics that carry no description. They must leave room in the list for topics that carry one.
pub(super) const NOTICES_MAX: usize = 200;
/// The most dynamic (Bluetooth or virtual) components of a Shelly.
pub(super) const DYNAMIC_COMPONENTS_MAX: usize = 500;
/// The longest text that explains why a topic is skipped.
pub(super) const REASON_BYTES_MAX: usize = 500;
pub(super) const TEMPLATE_BYTES_MAX: usize = 8 << 10;
/// The most estimated memory for all compiled templates.
pub(super) const ALL_TEMPLATES_BYTES_MAX: usize = 32 << 20;
/// The fuel for one run of a template. A unit pays for an instruction, or for 64 bytes of data.
pub(super) const TEMPLATE_FUEL_MAX: u64 = 10_000;
/// The fuel for all the work that one message causes: parsing, templates and replays.
pub(super) const MESSAGE_FUEL_MAX: u64 = 4_000_000;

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
const LIMIT_NAMES: [&str; 10] = [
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

/// Counts exceeded limits, and the fuel that the current message has used. *Fuel* is the unit of work, and each message
/// may use only so much of it.
#[derive(Default)]
pub(super) struct FuelMeter {
    excess_counts: [u64; LIMIT_NAMES.len()],
    fuel_spent: u64,
    /// The time of the current message, as templates see it.
    pub(super) clock: TemplateClock,
}

impl FuelMeter {
    pub(super) fn count_exceeded_limit(&mut self, limit: Limit) {
        self.excess_counts[limit as usize] += 1;
    }

    pub(super) fn excess_counts(&self) -> Vec<(&'static str, u64)> {
        LIMIT_NAMES.into_iter().zip(self.excess_counts).collect()
    }

    /// Resets the fuel for a new message.
    pub(super) fn refill(&mut self) {
        self.fuel_spent = 0;
    }

    pub(super) fn spend(&mut self, fuel: usize) {
        let was_exhausted = self.is_exhausted();
        self.fuel_spent = self.fuel_spent.saturating_add(fuel as u64);
        if self.is_exhausted() && !was_exhausted {
            self.count_exceeded_limit(Limit::MessageFuel);
        }
    }

    /// Returns whether the current message has used up its fuel, and may cause no more work.
    pub(super) fn is_exhausted(&self) -> bool {
        self.fuel_spent > MESSAGE_FUEL_MAX
    }
}
