//! Keeps the seeds that an agent has found by itself, as opposed to those that were given to it. It does no IO.
//!
//! They come from its snapshot, and from the program's `source`.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Instant, SEEDS_MAX, Snapshot};

use super::source::SourceAnswer;
use crate::warnings::Diagnosis;

/// The pause after a source's first answer. It doubles with each answer.
const SOURCE_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause while the agent is alone, or the source fails.
const SOURCE_PAUSE_ALONE: Duration = Duration::from_secs(30);
/// The longest pause otherwise. The source is still asked, so that groups which formed from partial answers merge.
const SOURCE_PAUSE_JOINED: Duration = Duration::from_secs(300);

/// The maximum number of seeds that are taken from a snapshot. Each one that responds sends its whole member list.
const SNAPSHOT_SEEDS_MAX: usize = SEEDS_MAX / 2;

/// The time for which an agent that has found other members still calls those of its snapshot. Their addresses may be
/// given to another cluster.
const SNAPSHOT_SEEDS_LIFETIME: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(crate) struct FoundSeeds {
    from_snapshot: Vec<String>,
    /// The last time at which the agent had no other live member.
    alone_at: Option<Instant>,
    /// The seeds of the source's last successful answer.
    from_source: Vec<String>,
    /// The reason why the source has not provided seeds the last time, if there is a source.
    source_trouble: Option<Diagnosis>,
    /// The time of the source's last answer, and the pause after it before any limit is applied.
    answered: Option<(Instant, Duration)>,
}

impl FoundSeeds {
    pub(crate) fn new(from_snapshot: &[SocketAddr], has_source: bool) -> Self {
        Self {
            from_snapshot: from_snapshot.iter().map(SocketAddr::to_string).collect(),
            source_trouble: has_source.then_some(Diagnosis::SeedSourcePending),
            ..Self::default()
        }
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.from_snapshot.iter().chain(&self.from_source)
    }

    pub(crate) fn source_seeds(&self) -> &[String] {
        &self.from_source
    }

    pub(super) const fn source_trouble(&self) -> Option<&Diagnosis> {
        self.source_trouble.as_ref()
    }

    /// Stores an answer of the source. After a failure, the earlier seeds stay. Returns the number of seeds that were
    /// dropped because of the limit `SEEDS_MAX`.
    pub(super) fn on_source_answer(&mut self, now: Instant, answer: SourceAnswer) -> usize {
        let pause = self.answered.map_or(SOURCE_PAUSE_MIN, |(_, pause)| pause * 2);
        self.answered = Some((now, pause.min(SOURCE_PAUSE_JOINED)));

        // A directory that is not up to date yet returns nothing. That must not make the agent a cluster of its own.
        let answer = answer.and_then(|seeds| {
            if seeds.is_empty() {
                Err("the list is empty".to_owned())
            } else {
                Ok(seeds)
            }
        });
        match answer {
            Ok(mut seeds) => {
                let surplus = seeds.len().saturating_sub(SEEDS_MAX);
                seeds.truncate(SEEDS_MAX);
                self.from_source = seeds;
                self.source_trouble = None;
                surplus
            }
            Err(reason) => {
                let pause = pause.min(SOURCE_PAUSE_ALONE);
                self.source_trouble = Some(Diagnosis::SeedSourceFailed { pause, reason });
                0
            }
        }
    }

    /// Returns true if the source should be asked again.
    pub(super) fn is_source_due(&self, now: Instant, is_alone: bool) -> bool {
        let is_needed = is_alone || self.source_trouble.is_some();
        let pause_max = if is_needed {
            SOURCE_PAUSE_ALONE
        } else {
            SOURCE_PAUSE_JOINED
        };
        self.answered
            .is_none_or(|(answered_at, pause)| now.since(answered_at) >= pause.min(pause_max))
    }

    pub(super) fn snapshot_seeds(&self) -> &[String] {
        &self.from_snapshot
    }

    /// Drops the seeds of the snapshot once one of them has led to a member, or other members have been there for long.
    pub(super) fn review_snapshot_seeds(&mut self, now: Instant, is_alone: bool, has_led_to_member: bool) {
        let alone_at = self.alone_at.filter(|_| !is_alone).unwrap_or(now);
        self.alone_at = Some(alone_at);

        if has_led_to_member || now.since(alone_at) >= SNAPSHOT_SEEDS_LIFETIME {
            self.from_snapshot.clear();
        }
    }
}

/// Returns the addresses in a snapshot through which an agent that is now at `local` can find its cluster.
pub(crate) fn seeds_in_snapshot(snapshot: &Snapshot<'_, SocketAddr>, local: SocketAddr) -> Vec<SocketAddr> {
    // A snapshot lists the live members first. If the agent was alone, its seeds are those that it was still calling.
    let known = snapshot.members().chain(snapshot.seeds());
    // If this agent has got the address of a member, that member may have got this agent's.
    let known = known.map(|address| if address == local { snapshot.local } else { address });

    let mut seeds = Vec::new();
    for address in known.filter(|&address| address != local && address.is_ipv4() == local.is_ipv4()) {
        if seeds.len() < SNAPSHOT_SEEDS_MAX && !seeds.contains(&address) {
            seeds.push(address);
        }
    }
    seeds
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Instant {
        Instant::from_millis(second * 1000)
    }

    /// Returns the seconds at which a source that always gives `answer` is asked.
    fn times_asked(answer: &SourceAnswer, is_alone: impl Fn(u64) -> bool, seconds: u64) -> Vec<u64> {
        let mut found = FoundSeeds::new(&[], true);
        let mut times = Vec::new();
        for second in 0..seconds {
            if found.is_source_due(at(second), is_alone(second)) {
                found.on_source_answer(at(second), answer.clone());
                times.push(second);
            }
        }
        times
    }

    #[test]
    fn a_source_is_asked_often_only_while_it_is_needed() {
        let seeds = Ok(vec!["h1".to_owned()]);
        let while_needed = [0, 1, 3, 7, 15, 31, 61, 91];
        assert_eq!(times_asked(&seeds, |_| true, 100), while_needed);
        assert_eq!(times_asked(&Err("down".to_owned()), |_| false, 100), while_needed);

        let alone_from_900 = times_asked(&seeds, |second| second >= 900, 950);
        assert_eq!(alone_from_900[6..], [63, 127, 255, 511, 811, 900, 930]);
    }

    #[test]
    fn a_long_answer_is_cut_and_a_failure_keeps_the_earlier_seeds() {
        let mut found = FoundSeeds::new(&[], true);
        let many = (0..100).map(|number| format!("h{number}")).collect();
        assert_eq!(found.on_source_answer(at(0), Ok(many)), 100 - SEEDS_MAX);

        for answer in [Err("down".to_owned()), Ok(Vec::new())] {
            found.on_source_answer(at(1), answer);
            assert!(found.source_trouble().is_some());
            assert_eq!(found.texts().count(), SEEDS_MAX);
        }
    }

    #[test]
    fn the_seeds_of_a_snapshot_outlast_any_time_alone_but_only_an_hour_among_others() {
        let mut found = FoundSeeds::new(&[([10, 0, 0, 1], 7400).into()], false);
        for (second, is_alone, count) in [(0, true, 1), (9000, true, 1), (12_599, false, 1), (12_600, false, 0)] {
            found.review_snapshot_seeds(at(second), is_alone, false);
            assert_eq!(found.texts().count(), count, "at {second} s");
        }
    }
}
