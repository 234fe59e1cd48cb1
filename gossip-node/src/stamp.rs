//! Stamps events and queries with Lamport times, which order them consistently with cause and effect.

/// The highest value to which a member's time can advance the local clock. JSON readers represent all integers up to
/// 2⁵³.
const TIME_MAX: u64 = 1 << 52;

/// The data that an event or query carries beside its name and payload.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Stamp {
    /// The Lamport time. It is equal at all members, and higher than the time of everything that the origin had
    /// received.
    pub time: u64,
    /// True if the origin allows Serf's handlers to skip this event for a later one of the same name.
    pub coalesce: bool,
    /// True for a query that stands for a [request](crate::Agent::ask). Its answer may be long, or an error.
    /// It is not serialised, so stored stamps keep their layout.
    #[serde(skip)]
    pub request: bool,
}

impl Stamp {
    /// Packs the time and the `coalesce` flag into one integer, with the flag in the lowest bit.
    pub(crate) fn to_wire(self) -> u64 {
        self.time << 1 | u64::from(self.coalesce)
    }
}

/// A hybrid logical clock: a Lamport clock that is at least the Unix time in microseconds. It therefore continues after
/// a restart without a file or an exchange with other members.
#[derive(Debug, Default)]
pub(crate) struct LamportClock {
    time: u64,
    /// The stamp, in its wire form, of the event that the core reports next.
    pub(crate) announced_stamp: Option<u64>,
}

impl LamportClock {
    /// Advances the clock, and returns the stamp for a new event or query.
    pub(crate) fn tick(&mut self, unix_ms: u64, coalesce: bool) -> Stamp {
        self.time = (self.time + 1).max(unix_ms * 1000);
        Stamp { time: self.time, coalesce, request: false }
    }

    /// Returns the stamp of a received event or query, and advances the clock to it. If no stamp was announced, the
    /// event gets a new local one.
    pub(crate) fn receive(&mut self, unix_ms: u64) -> Stamp {
        let Some(wire) = self.announced_stamp.take() else {
            let coalesce = false;
            return self.tick(unix_ms, coalesce);
        };

        let time = wire >> 1;
        self.time = self.time.max(time.min(TIME_MAX));
        Stamp { time, coalesce: wire & 1 == 1, request: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reaction_is_later_than_its_cause_although_the_wall_clock_is_behind() {
        let mut ahead = LamportClock::default();
        let mut behind = LamportClock::default();
        let cause = ahead.tick(9_000, true);
        behind.announced_stamp = Some(cause.to_wire());

        assert_eq!(behind.receive(1_000), cause);
        assert_eq!(behind.tick(1_000, false).time, cause.time + 1);
        assert_eq!(
            behind.receive(1_000),
            Stamp { time: cause.time + 2, ..Stamp::default() }
        );
    }
}
