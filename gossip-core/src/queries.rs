//! Keeps the state of open queries. A query is an event that asks for answers, as in Serf.
//!
//! A query spreads like any event. A member that receives it may send an answer directly to its origin. If the query
//! asks for it, the member also sends a *receipt*, which only says that the query has arrived. Both are repeated until
//! the origin acknowledges them, or until the deadline.
//!
//! Each answer waits for a random part of the time that all members need at
//! [`answers_per_second_max`](crate::Config::answers_per_second_max), so that the answers of a large cluster do not
//! reach the origin all at once.

pub(crate) mod timing;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::base::rng::Rng;
use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;
use crate::model::address::Address;
use crate::model::event::EventId;
use timing::{ConfirmationTimes, Transmissions, doubled};

/// The maximum number of transmissions of an answer or a receipt, not counting those after which the next one follows
/// sooner than `probe_timeout`.
const ATTEMPTS_MAX: u8 = 8;

/// Action that is due for a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueryAction<A> {
    /// A query of this node has reached its deadline. The fields count the members that received it, that answered it,
    /// and that existed when it started.
    Closed {
        id: EventId<A>,
        received: u32,
        answered: u32,
        members: u32,
    },
    /// An answer, or a receipt if `answer` is `None`, is to be sent to the origin. `again` is true for a repetition.
    Respond {
        id: EventId<A>,
        answer: Option<Bytes>,
        again: bool,
    },
    /// The origin has not acknowledged the answer or receipt, and this node stops repeating it.
    GivenUp,
    /// Nothing is left to do for a query.
    Expired,
}

/// Result of receiving an answer or a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseOutcome {
    New,
    Duplicate,
    /// No such query is open.
    Unknown,
}

/// An open query of this node.
#[derive(Debug)]
struct OwnQuery {
    deadline: Instant,
    /// Number of other live members when the query started.
    members: u32,
    received: SlotSet,
    answered: SlotSet,
}

/// A query that this node may answer.
#[derive(Debug)]
struct ReceivedQuery {
    deadline: Instant,
    answer: Option<Bytes>,
    /// Time of the next transmission of the answer or receipt.
    next_send: Option<Instant>,
    /// The number of times that the answer or receipt has been sent.
    attempts: u8,
    /// The time at which the answer or receipt was first sent.
    first_sent_at: Instant,
    /// True if the query went directly to a few members, so that the response needs no random delay.
    is_direct: bool,
    /// The measured time after which the origin's acknowledgement is overdue. Only a direct query has one.
    acknowledgement_timeout: Option<Duration>,
}

impl ReceivedQuery {
    /// Returns the time to wait after the transmission with this index, if it is shorter than `limit`.
    fn quick_retry_delay(&self, index: u8, limit: Duration) -> Option<Duration> {
        let delay = doubled(self.acknowledgement_timeout?, index);
        (delay < limit).then_some(delay)
    }

    /// Returns true if the answer or receipt has been sent often enough.
    fn has_used_up_attempts(&self, quick_limit: Duration) -> bool {
        self.attempts
            .checked_sub(ATTEMPTS_MAX)
            .is_some_and(|index| self.quick_retry_delay(index, quick_limit).is_none())
    }

    /// Returns the time of the query's next action: a transmission, or the deadline.
    fn next_action_time(&self) -> Instant {
        self.next_send.map_or(self.deadline, |next| next.min(self.deadline))
    }
}

/// Open queries of this node and of others.
#[derive(Debug)]
pub(crate) struct Queries<A> {
    /// The queries of this node, by sequence number.
    own: BTreeMap<u64, OwnQuery>,
    received: BTreeMap<EventId<A>, ReceivedQuery>,
    /// Time of the next action for each query.
    schedule: BTreeSet<(Instant, EventId<A>)>,
    /// The number of queries of other members that are kept even if the configured limit is lower.
    reserved: u16,
    pub(crate) confirmation_times: ConfirmationTimes,
}

impl<A> Default for Queries<A> {
    fn default() -> Self {
        Self {
            own: BTreeMap::new(),
            received: BTreeMap::new(),
            schedule: BTreeSet::new(),
            reserved: 0,
            confirmation_times: ConfirmationTimes::default(),
        }
    }
}

impl<A: Address> Queries<A> {
    /// Returns the number of open queries of this node.
    pub(crate) fn open_count(&self) -> usize {
        self.own.len()
    }

    /// Opens a query of this node. `members` is the number of other live members.
    pub(crate) fn start(&mut self, id: EventId<A>, deadline: Instant, members: u32) {
        let own = OwnQuery {
            deadline,
            members,
            received: SlotSet::default(),
            answered: SlotSet::default(),
        };
        self.own.insert(id.sequence, own);
        self.schedule.insert((deadline, id));
    }

    /// Adds a query of another member, and schedules a receipt if `wants_receipt` is true. The number of queries may
    /// then exceed the limit until [`shrink`](Self::shrink) is called.
    pub(crate) fn receive(
        &mut self,
        now: Instant,
        id: EventId<A>,
        deadline: Instant,
        wants_receipt: bool,
        delays: &mut ResponseDelays<'_>,
    ) {
        let next = wants_receipt.then(|| now + delays.initial_delay(deadline.since(now)));
        let query = ReceivedQuery {
            deadline,
            answer: None,
            next_send: next,
            attempts: 0,
            first_sent_at: now,
            is_direct: false,
            acknowledgement_timeout: None,
        };
        self.schedule.insert((query.next_action_time(), id));
        self.received.insert(id, query);
    }

    /// Removes the random delay from the receipt and the answer of a query that was just received. With an
    /// `acknowledgement_timeout`, they are also repeated sooner.
    pub(crate) fn respond_at_once(&mut self, now: Instant, id: EventId<A>, acknowledgement_timeout: Option<Duration>) {
        self.update(id, |query| {
            query.next_send = query.next_send.map(|_| now);
            query.is_direct = true;
            query.acknowledgement_timeout = acknowledgement_timeout;
        });
    }

    /// Returns the transmissions of the answer or receipt for a query whose repetitions follow a measured timeout.
    pub(crate) fn timed_transmissions(&self, id: EventId<A>) -> Option<Transmissions> {
        let query = self.received.get(&id)?;
        let is_timed = query.acknowledgement_timeout.is_some() && query.next_send.is_some();
        is_timed.then_some(Transmissions {
            first_at: query.first_sent_at,
            count: query.attempts,
        })
    }

    /// Returns true if a query of this node is open, and a member is not known to have received it.
    pub(crate) fn awaits_receipt(&self, now: Instant, sequence: u64, member: Slot) -> bool {
        self.own
            .get(&sequence)
            .is_some_and(|own| own.deadline > now && !own.received.contains(member))
    }

    /// Ends a query of this node now.
    pub(crate) fn close(&mut self, now: Instant, id: EventId<A>) {
        if let Some(own) = self.own.get_mut(&id.sequence) {
            self.schedule.remove(&(own.deadline, id));
            own.deadline = now;
            self.schedule.insert((now, id));
        }
    }

    /// Forgets a query of another member.
    pub(crate) fn forget(&mut self, id: EventId<A>) {
        if let Some(query) = self.received.remove(&id) {
            self.schedule.remove(&(query.next_action_time(), id));
        }
    }

    /// Allows `count` queries of other members to be kept even if the configured limit is lower.
    pub(crate) fn reserve(&mut self, count: u16) {
        self.reserved = count;
    }

    /// Drops queries of other members while there are more than `max` (or `reserved`, if that is higher), earliest
    /// deadline first. Returns the number of dropped queries.
    #[inline]
    pub(crate) fn shrink(&mut self, max: usize) -> u64 {
        if self.received.len() <= max {
            0
        } else {
            self.drop_excess(max)
        }
    }

    #[cold]
    fn drop_excess(&mut self, max: usize) -> u64 {
        let mut dropped = 0;
        while self.received.len() > max.max(self.reserved.into()) {
            let earliest = self
                .received
                .iter()
                .min_by_key(|(id, query)| (query.deadline, **id))
                .map(|(&id, _)| id);
            let Some((earliest, query)) = earliest.and_then(|id| self.received.remove_entry(&id)) else {
                break;
            };
            self.schedule.remove(&(query.next_action_time(), earliest));
            dropped += 1;
        }
        dropped
    }

    /// Changes a received query and the time of its next action.
    fn update(&mut self, id: EventId<A>, change: impl FnOnce(&mut ReceivedQuery)) {
        if let Some(query) = self.received.get_mut(&id) {
            self.schedule.remove(&(query.next_action_time(), id));
            change(query);
            self.schedule.insert((query.next_action_time(), id));
        }
    }

    /// Schedules the answer to a query. Returns false if the query is unknown, has expired or was already answered.
    pub(crate) fn respond(
        &mut self,
        now: Instant,
        id: EventId<A>,
        payload: Bytes,
        delays: &mut ResponseDelays<'_>,
    ) -> bool {
        let is_open = |query: &&ReceivedQuery| query.answer.is_none() && query.deadline > now;
        let Some(query) = self.received.get(&id).filter(is_open) else {
            return false;
        };

        // If a receipt is still unsent, the answer replaces it and is sent at the receipt's time.
        let send_at = match query.next_send {
            Some(next) if query.attempts == 0 => next,
            _ if query.is_direct => now,
            _ => now + delays.initial_delay(query.deadline.since(now)),
        };
        self.update(id, |query| {
            query.answer = Some(payload);
            query.next_send = Some(send_at);
            query.attempts = 0;
        });
        true
    }

    /// Records that a member has answered a query of this node, or only received it if `is_answer` is false.
    pub(crate) fn record_response(
        &mut self,
        now: Instant,
        sequence: u64,
        member: Slot,
        is_answer: bool,
    ) -> ResponseOutcome {
        let Some(own) = self.own.get_mut(&sequence).filter(|own| own.deadline > now) else {
            return ResponseOutcome::Unknown;
        };
        // A member that answers has received the query.
        let is_first_receipt = own.received.insert(member);
        let is_new = if is_answer {
            own.answered.insert(member)
        } else {
            is_first_receipt
        };
        if is_new {
            ResponseOutcome::New
        } else {
            ResponseOutcome::Duplicate
        }
    }

    /// Clears a member table slot in all open queries, so that the next member in that slot can respond. The responses
    /// so far still count.
    pub(crate) fn release_slot(&mut self, member: Slot) {
        self.confirmation_times.forget(member);

        let sets = self
            .own
            .values_mut()
            .flat_map(|own| [&mut own.received, &mut own.answered]);
        for set in sets {
            if let Some(word) = set.words.get_mut(member as usize / 64) {
                *word &= !(1 << (member % 64));
            }
        }
    }

    /// Handles the origin's acknowledgement of the answer, or of the receipt if `is_answer` is false. Returns true if
    /// the acknowledgement ends the retransmissions.
    pub(crate) fn on_acknowledged(&mut self, id: EventId<A>, is_answer: bool) -> bool {
        // The acknowledgement of a receipt may arrive after the answer was given, and must not stop the answer.
        let ends_retries = self
            .received
            .get(&id)
            .is_some_and(|query| query.attempts > 0 && query.answer.is_some() == is_answer);
        if ends_retries && is_answer {
            self.forget(id);
        } else if ends_retries {
            self.update(id, |query| query.next_send = None);
        }
        ends_retries
    }

    /// Returns the origin of each query whose answer is still being sent.
    pub(crate) fn awaiting_acknowledgement(&self) -> impl Iterator<Item = A> {
        let sending = self
            .received
            .iter()
            .filter(|(_, query)| query.answer.is_some() && query.next_send.is_some());
        sending.map(|(id, _)| id.origin)
    }

    /// Returns the time of the next action.
    pub(crate) fn next_wake(&self) -> Option<Instant> {
        self.schedule.first().map(|&(wake, _)| wake)
    }

    /// Returns an action that is due. `local` is the address of this node.
    pub(crate) fn take_due(
        &mut self,
        local: A,
        now: Instant,
        delays: &mut ResponseDelays<'_>,
    ) -> Option<QueryAction<A>> {
        let &(_, id) = self.schedule.first().filter(|(wake, _)| *wake <= now)?;
        self.schedule.pop_first();

        if id.origin == local {
            let OwnQuery { members, received, answered, .. } = self.own.remove(&id.sequence)?;
            return Some(QueryAction::Closed {
                id,
                received: received.count,
                answered: answered.count,
                members,
            });
        }

        let query = self.received.get_mut(&id)?;
        if query.deadline <= now {
            let unacknowledged = query.next_send.is_some();
            self.received.remove(&id);
            return Some(if unacknowledged {
                QueryAction::GivenUp
            } else {
                QueryAction::Expired
            });
        }

        let due = if query.has_used_up_attempts(delays.round_trip) {
            query.next_send = None;
            QueryAction::GivenUp
        } else {
            if query.attempts == 0 {
                query.first_sent_at = now;
            }

            let quick_delay = query.quick_retry_delay(query.attempts, delays.round_trip);
            query.next_send = Some(now + quick_delay.unwrap_or_else(|| delays.retry_delay()));
            query.attempts += 1;
            QueryAction::Respond {
                id,
                answer: query.answer.clone(),
                again: query.attempts > 1,
            }
        };
        self.schedule.insert((query.next_action_time(), id));
        Some(due)
    }
}

/// The source of the random delays before answers and receipts are sent.
#[derive(Debug)]
pub(crate) struct ResponseDelays<'a> {
    rng: &'a mut Rng,
    /// The number of members that may answer.
    members: u32,
    answers_per_second_max: u32,
    /// The time allowed for an acknowledgement to arrive, which is the probe timeout.
    round_trip: Duration,
}

impl<'a> ResponseDelays<'a> {
    #[inline]
    pub(crate) fn new(rng: &'a mut Rng, members: u32, config: &Config) -> Self {
        Self {
            rng,
            members,
            answers_per_second_max: config.answers_per_second_max,
            round_trip: config.probe_timeout,
        }
    }

    /// Returns the time that the answers of all members take at `answers_per_second_max`. It is not computed in
    /// advance, because a node creates these delays at every timeout, and seldom needs them.
    fn spread(&self) -> Duration {
        Duration::from_secs(self.members.into()) / self.answers_per_second_max
    }

    /// Returns the delay before the first transmission. It is at most half of `within`, the time left until the
    /// deadline.
    fn initial_delay(&mut self, within: Duration) -> Duration {
        self.random_below(self.spread().min(within / 2))
    }

    /// Returns the time until the next transmission.
    fn retry_delay(&mut self) -> Duration {
        self.round_trip + self.random_below(self.spread().max(self.round_trip))
    }

    /// Returns a uniformly random duration below `span`.
    fn random_below(&mut self, span: Duration) -> Duration {
        let micros = u32::try_from(span.as_micros()).unwrap_or(u32::MAX).max(1);
        Duration::from_micros(self.rng.below(micros).into())
    }
}

/// A set of members, with one bit for each slot of the member table.
#[derive(Debug, Default)]
struct SlotSet {
    words: Vec<u64>,
    /// The number of members that were ever inserted. Releasing a slot does not lower it.
    count: u32,
}

impl SlotSet {
    fn contains(&self, slot: Slot) -> bool {
        self.words
            .get(slot as usize / 64)
            .is_some_and(|word| word >> (slot % 64) & 1 == 1)
    }

    /// Adds a slot, and returns true if it was not in the set.
    fn insert(&mut self, slot: Slot) -> bool {
        let word = slot as usize / 64;
        let bit = 1 << (slot % 64);
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        let is_new = self.words[word] & bit == 0;
        self.words[word] |= bit;
        self.count += u32::from(is_new);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: EventId<u16> = EventId { origin: 9, sequence: 5 };

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    /// Runs `work` with the random delays of a cluster so small that the first transmission is immediate. A round trip
    /// takes 100 ms.
    fn with_delays<R>(work: impl FnOnce(&mut ResponseDelays<'_>) -> R) -> R {
        let config = Config {
            probe_timeout: Duration::from_millis(100),
            ..Config::lan()
        };
        work(&mut ResponseDelays::new(&mut Rng::new(1), 0, &config))
    }

    /// Returns a store with the received query `ID`, whose deadline is at 10 s.
    fn with_received_query(receipt: bool) -> Queries<u16> {
        let mut queries = Queries::default();
        with_delays(|draw| queries.receive(at(0), ID, at(10_000), receipt, draw));
        queries
    }

    #[test]
    fn the_next_member_in_a_released_slot_can_answer() {
        let mut queries = Queries::default();
        queries.start(ID, at(100), 2);
        assert_eq!(
            [3, 4, 3].map(|slot| queries.record_response(at(1), 5, slot, true)),
            [ResponseOutcome::New, ResponseOutcome::New, ResponseOutcome::Duplicate]
        );

        queries.release_slot(3);
        assert_eq!(
            [3, 4].map(|slot| queries.record_response(at(2), 5, slot, true)),
            [ResponseOutcome::New, ResponseOutcome::Duplicate]
        );
    }

    #[test]
    fn a_receipt_is_repeated_until_it_is_acknowledged() {
        let mut queries = with_received_query(true);
        let receipt = |again| Some(QueryAction::Respond { id: ID, answer: None, again });

        assert!(!queries.on_acknowledged(ID, false), "nothing was sent");
        assert_eq!(with_delays(|draw| queries.take_due(1, at(0), draw)), receipt(false));
        assert_eq!(with_delays(|draw| queries.take_due(1, at(99), draw)), None);
        assert_eq!(with_delays(|draw| queries.take_due(1, at(200), draw)), receipt(true));

        assert!(!queries.on_acknowledged(ID, true), "not what was sent");
        assert!(
            !queries.on_acknowledged(EventId { origin: 8, ..ID }, false),
            "not who asked"
        );
        assert!(queries.on_acknowledged(ID, false));

        assert_eq!(with_delays(|draw| queries.take_due(1, at(9_999), draw)), None);
        assert_eq!(
            with_delays(|draw| queries.take_due(1, at(10_000), draw)),
            Some(QueryAction::Expired)
        );
        assert_eq!(queries.next_wake(), None);
    }

    #[test]
    fn an_answer_is_given_once_and_up_after_eight_times() {
        let mut queries = with_received_query(true);
        assert!(with_delays(|draw| queries.respond(
            at(0),
            ID,
            Bytes::from_static(b"yes"),
            draw
        )));
        assert!(
            !with_delays(|draw| queries.respond(at(0), ID, Bytes::from_static(b"no"), draw)),
            "answered"
        );

        let mut due = Vec::new();
        for millis in 0..10_000 {
            due.extend(with_delays(|draw| queries.take_due(1, at(millis), draw)));
        }

        let answer = |again| QueryAction::Respond {
            id: ID,
            answer: Some(Bytes::from_static(b"yes")),
            again,
        };
        let mut expected = alloc::vec![answer(false)];
        expected.extend((1..8).map(|_| answer(true)));
        expected.push(QueryAction::GivenUp);
        assert_eq!(due, expected, "the receipt goes with the answer");

        assert!(!with_delays(|draw| queries.respond(
            at(10_000),
            ID,
            Bytes::from_static(b"late"),
            draw
        )));
    }

    #[test]
    fn a_receipt_that_is_acknowledged_late_does_not_stop_the_answer() {
        let mut queries = with_received_query(true);
        assert!(with_delays(|draw| queries.take_due(1, at(0), draw)).is_some());

        assert!(with_delays(|draw| queries.respond(
            at(1),
            ID,
            Bytes::from_static(b"yes"),
            draw
        )));
        assert!(!queries.on_acknowledged(ID, false));
        assert!(matches!(
            with_delays(|draw| queries.take_due(1, at(5), draw)),
            Some(QueryAction::Respond { answer: Some(_), .. })
        ));
        assert!(queries.on_acknowledged(ID, true));
    }

    #[test]
    fn each_member_counts_once_and_none_after_the_deadline() {
        let mut queries = Queries::default();
        queries.start(EventId { origin: 1_u16, sequence: 7 }, at(1_000), 3);

        assert_eq!(queries.record_response(at(1), 7, 2, false), ResponseOutcome::New);
        assert_eq!(queries.record_response(at(1), 7, 2, false), ResponseOutcome::Duplicate);
        assert_eq!(queries.record_response(at(2), 7, 2, true), ResponseOutcome::New);
        assert_eq!(queries.record_response(at(2), 7, 2, true), ResponseOutcome::Duplicate);
        assert_eq!(queries.record_response(at(3), 7, 200, true), ResponseOutcome::New);
        assert_eq!(queries.record_response(at(3), 8, 3, true), ResponseOutcome::Unknown);
        assert_eq!(queries.record_response(at(1_000), 7, 3, true), ResponseOutcome::Unknown);

        let id = EventId { origin: 1, sequence: 7 };
        let closed = QueryAction::Closed { id, received: 2, answered: 2, members: 3 };
        assert_eq!(with_delays(|draw| queries.take_due(1, at(1_000), draw)), Some(closed));
        assert_eq!(queries.open_count(), 0);
    }

    #[test]
    fn at_the_bound_the_query_that_ends_first_is_dropped() {
        let config = Config { queries_max: 2, ..Config::lan() };
        let mut queries = Queries::default();
        let id = |sequence| EventId { origin: 9, sequence };

        let evicted: Vec<u64> = [(1, 3_000), (2, 2_000), (3, 4_000)]
            .map(|(sequence, end)| {
                with_delays(|draw| queries.receive(at(0), id(sequence), at(end), false, draw));
                queries.shrink(config.queries_max)
            })
            .into();
        assert_eq!(evicted, [0, 0, 1]);

        let answered =
            [1, 2, 3].map(|sequence| with_delays(|draw| queries.respond(at(1), id(sequence), Bytes::new(), draw)));
        assert_eq!(answered, [true, false, true]);
    }

    #[test]
    fn the_answers_of_many_are_spread() {
        let config = Config { answers_per_second_max: 1_000, ..Config::lan() };
        let mut rng = Rng::new(2);
        let mut draw = ResponseDelays::new(&mut rng, 10_000, &config);
        let longest = |draw: &mut ResponseDelays<'_>, within| {
            (0..1_000)
                .map(|_| draw.initial_delay(Duration::from_secs(within)))
                .max()
        };

        assert!(
            (9..10).contains(&longest(&mut draw, 60).unwrap().as_secs()),
            "ten thousand need ten seconds"
        );
        assert_eq!(
            longest(&mut draw, 4).unwrap().as_secs(),
            1,
            "and take half of four if there are no more"
        );
    }
}
