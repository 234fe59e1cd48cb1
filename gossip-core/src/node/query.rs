//! Starts queries, answers the queries of other members, and handles the answers and receipts that come back.
//! [`crate::queries`] holds their state.

use core::time::Duration;

use bytes::Bytes;

use super::Node;
use super::direct::DirectQuery;
use super::transmit::MessageContent;
use crate::api::{CommandError, Event};
use crate::base::time::Instant;
use crate::delivery::log::LogEntry;
use crate::model::address::Address;
use crate::model::event::{EventId, QueryOptions};
use crate::queries::timing::Transmissions;
use crate::queries::{QueryAction, ResponseDelays, ResponseOutcome};
use crate::wire::{Message, Part, Response, RumorAttributes, RumorKind};

impl<A: Address> Node<A> {
    /// Returns the origin of each query whose answer from this node has not been acknowledged yet, if that origin is a
    /// live member. Such an answer is still being repeated, and may be lost if this node leaves.
    pub fn answers_unconfirmed(&self) -> impl Iterator<Item = A> {
        self.queries
            .awaiting_acknowledgement()
            .filter(|origin| self.live_peer(origin).is_some())
    }

    /// Validates and starts a query, and returns its identity. The query is direct if a preceding `Request::Address`
    /// has put its receivers into `next_addressees`.
    pub(super) fn start_query(
        &mut self,
        now: Instant,
        payload: Bytes,
        deadline: Duration,
        options: &QueryOptions,
    ) -> Result<EventId<A>, CommandError> {
        self.check_lifetime(deadline)?;
        if self.queries.open_count() >= self.config.queries_max {
            return Err(CommandError::TooManyQueries { max: self.config.queries_max });
        }
        self.check_room(&payload, options.priority)?;

        let mut addressees = self.next_addressees.take();
        if let Some(members) = &mut addressees {
            members.iter_mut().for_each(|member| *member = member.canonical());
            members.retain(|member| self.live_peer(member).is_some());
            members.sort_unstable();
            members.dedup();
        }

        let kind = RumorKind::Query { receipts: options.receipts || addressees.is_some() };
        let id = self.next_id(kind);
        self.counters.queries_started += 1;
        let receiver_count = addressees
            .as_ref()
            .map_or(self.members.peer_count(), |members| members.len() as u32);
        self.queries.start(id, now + deadline, receiver_count);

        let attributes = RumorAttributes {
            priority: options.priority,
            lifetime_ms: Some(u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX)),
            kind,
        };

        if let Some(members) = addressees {
            // Remember the id as known, with an age of zero. This may displace other ids.
            self.counters.event_ids_evicted += self.rumors.note_identity(now, id, Duration::ZERO, &self.config);
            let entry = LogEntry {
                started: now,
                attributes,
                stamp: self.next_stamp,
                payload,
            };
            self.start_direct_query(now, DirectQuery { sequence: id.sequence, entry }, members);
        } else {
            self.start_rumor(now, id, attributes, payload);
        }
        Ok(id)
    }

    /// Registers a received query, so that the application can answer it. Returns false if the query names this node as
    /// its origin. It is then from an earlier run of this node or forged, and nobody waits for an answer.
    pub(super) fn on_query(
        &mut self,
        now: Instant,
        id: EventId<A>,
        (wants_receipts, is_direct): (bool, bool),
        respond_within: Duration,
    ) -> bool {
        if id.origin == self.local() {
            self.counters.queries_dropped += 1;
            return false;
        }

        let mut delays = ResponseDelays::new(&mut self.rng, self.members.live_count(), &self.config);
        let deadline = now + respond_within;
        self.queries.receive(now, id, deadline, wants_receipts, &mut delays);
        if is_direct {
            let timeout = self.times_confirmations().then(|| self.response_timeout(&id.origin));
            self.queries.respond_at_once(now, id, timeout);
        }
        true
    }

    /// Stores the application's answer to a query, and sends it if it is already due.
    pub(super) fn on_respond(&mut self, now: Instant, id: EventId<A>, payload: Bytes) -> Result<(), CommandError> {
        self.check_payload(&payload)?;

        let id = EventId { origin: id.origin.canonical(), ..id };
        let mut delays = ResponseDelays::new(&mut self.rng, self.members.live_count(), &self.config);
        if !self.queries.respond(now, id, payload, &mut delays) {
            return Err(CommandError::NoSuchQuery);
        }

        self.serve_queries(now);
        Ok(())
    }

    /// Handles a `Response` message: a receipt or an answer for a query of this node, or the acknowledgement of one
    /// that this node sent.
    pub(super) fn on_response(&mut self, now: Instant, from: A, response: &Response<'_>, sender_is_live: bool) {
        let &Response { sequence, part } = response;
        let payload = match part {
            Part::Acknowledged { answer: is_for_answer } => {
                return self.on_acknowledged(now, EventId { origin: from, sequence }, is_for_answer);
            }
            Part::Received => None,
            Part::Answer(payload) => Some(payload),
        };

        let member = self.members.find(&from).filter(|_| sender_is_live);
        if let Some(slot) = member.filter(|&slot| self.queries.awaits_receipt(now, sequence, slot)) {
            self.on_direct_query_confirmed(now, sequence, slot);
        }

        let outcome = member.map_or(ResponseOutcome::Unknown, |slot| {
            self.queries.record_response(now, sequence, slot, payload.is_some())
        });
        match outcome {
            ResponseOutcome::New => {
                if let Some(payload) = payload {
                    self.counters.answers_received += 1;
                    let id = EventId { origin: self.local(), sequence };
                    let payload = Bytes::copy_from_slice(payload);
                    self.events.push_back(Event::QueryAnswer { id, from, payload });
                } else {
                    self.events.push_back(Event::QueryReceipt {
                        id: EventId { origin: self.local(), sequence },
                        from,
                    });
                }
            }
            ResponseOutcome::Duplicate => self.counters.answers_duplicate += 1,
            ResponseOutcome::Unknown => {
                self.counters.answers_refused += 1;
                // A query usually closes with its last answer. If the acknowledgement of that answer is lost, only
                // another one keeps the member from repeating the answer for seconds.
                if member.is_none() {
                    return;
                }
            }
        }

        // A duplicate is acknowledged too, because it suggests that the first acknowledgement was lost.
        let part = Part::Acknowledged { answer: payload.is_some() };
        self.send(from, Message::Response(Response { sequence, part }));
    }

    /// Handles the origin's acknowledgement of this node's answer, or of its receipt if `is_for_answer` is false.
    fn on_acknowledged(&mut self, now: Instant, id: EventId<A>, is_for_answer: bool) {
        let sent = self.queries.timed_transmissions(id);
        let was_awaited = self.queries.on_acknowledged(id, is_for_answer);

        if let (true, Some(sent), Some(slot)) = (was_awaited, sent, self.members.find(&id.origin)) {
            self.queries.confirmation_times.on_confirmed(now, slot, sent);
        }
    }

    /// Returns true if the response that is being sent to the origin of a query should also go through a third member.
    /// `again` says that it is a repetition.
    fn response_needs_helper(&self, now: Instant, id: EventId<A>, again: bool) -> bool {
        let Some(sent) = self.queries.timed_transmissions(id) else {
            return again;
        };

        // The present transmission is already counted.
        let earlier = Transmissions { count: sent.count - 1, ..sent };
        earlier.suggest_broken_link(now, &self.config)
    }

    /// Sends the answers and receipts that are due, and closes the queries whose deadline has passed.
    pub(super) fn serve_queries(&mut self, now: Instant) {
        let local = self.local();
        loop {
            let mut delays = ResponseDelays::new(&mut self.rng, self.members.live_count(), &self.config);
            let Some(action) = self.queries.take_due(local, now, &mut delays) else {
                return;
            };

            match action {
                QueryAction::Closed { id, received, answered, members } => {
                    self.stop_direct_query(id.sequence);
                    self.events
                        .push_back(Event::QueryClosed { id, received, answered, members });
                }
                QueryAction::Respond { id, answer, again } => {
                    // Responses go only to live members, so that a query cannot make this node send datagrams to
                    // arbitrary addresses.
                    if self
                        .members
                        .find(&id.origin)
                        .is_some_and(|slot| self.members.row(slot).state.is_live())
                    {
                        self.counters.responses_repeated += u64::from(again);
                        let response = || MessageContent::Response { sequence: id.sequence, answer: answer.clone() };
                        // A response is queued like a request, because it expects an acknowledgement.
                        let needs_helper = self.response_needs_helper(now, id, again);
                        self.enqueue_request(now, id.origin, needs_helper, response);
                    }
                }
                // The origin has not acknowledged the response, and this node stops repeating it.
                QueryAction::GivenUp => self.counters.responses_given_up += 1,
                QueryAction::Expired => {}
            }
        }
    }
}
