//! Connects the machine of requests to the core, to the callers and to the inbox.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::Request as CoreRequest;
use gossip_core::{CommandError, Event as CoreEvent, Instant, MemberState, event_payload_max};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::envelope::Envelope;
use super::inbox::{Arrival, Inbox, OpenRequest, Route};
use super::machine::{Cause, Machine, Outcome, Output, Ticket, Transmit, Verdict};
use super::{ABSENT_REASON, Action, REQUESTS_SERVICE, RESPONSE_MAX, Request};
use crate::target::Condition;
use crate::{Driver, Error, Event, EventKind, Stamp};

/// The most actions, and the most packets, that the driver handles before it reads its socket again.
const BATCH_MAX: usize = 128;

/// The guess for the round trip to a member that no probe has reached yet.
const UNMEASURED_ROUND_TRIP: Duration = Duration::from_millis(20);

/// The pause before a packet is offered again to a core whose rate limit has refused it.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(2);

const LEAVING_REASON: &str = "it is leaving";

/// The driver's part of the requests.
#[derive(Debug)]
pub(crate) struct RequestDriver {
    machine: Machine,
    pub(crate) inbox: Inbox,
    pub(crate) actions: mpsc::UnboundedReceiver<Action>,
    /// The open calls, by their tokens.
    callers: HashMap<u64, Caller>,
    /// The packet that waits for the core's rate limit.
    held: Option<Transmit>,
    /// The number of the last request that is not listed. These count from 1, far below the numbers of the history.
    last_number: u64,
    /// The tasks that find out whether a member takes requests at all.
    inquiries: JoinSet<()>,
    /// True once the agent has announced that it leaves.
    is_closed: bool,
}

#[derive(Debug)]
struct Caller {
    to: SocketAddr,
    id: u64,
    result: oneshot::Sender<Result<Outcome, Error>>,
}

impl RequestDriver {
    pub(crate) fn new(now: Instant, local: SocketAddr, random: u64) -> Self {
        let (sender, actions) = mpsc::unbounded_channel();
        Self {
            machine: Machine::new(now, local, random),
            inbox: Inbox::new(sender),
            actions,
            callers: HashMap::new(),
            held: None,
            last_number: 0,
            inquiries: JoinSet::new(),
            is_closed: false,
        }
    }

    pub(crate) const fn counters(&self) -> [(&'static str, u64); 3] {
        let counters = self.machine.counters();
        [
            ("requests_overloaded", counters.overloads),
            ("request_chunks_repeated", counters.repetitions),
            ("request_packets_dropped", counters.packets_dropped),
        ]
    }

    /// Returns the members that lack the reply to a request which a handler has seen.
    pub(crate) fn unsettled_callers(&self) -> impl Iterator<Item = SocketAddr> {
        self.machine.unsettled_callers()
    }

    /// Replies to a request by its number.
    pub(crate) fn answer(&mut self, number: u64, verdict: Verdict, bytes: Bytes) -> Result<(), Error> {
        if bytes.len() > RESPONSE_MAX {
            return Err(CommandError::PayloadTooLong { len: bytes.len(), max: RESPONSE_MAX }.into());
        }

        let ticket = self.inbox.answer(number).ok_or(Error::Answered)?;
        self.machine.reply(ticket, verdict, bytes);
        Ok(())
    }

    /// Refuses all requests that no handler has seen yet, because the agent leaves.
    pub(crate) fn refuse_waiting(&mut self) {
        while let Some(arrival) = self.inbox.pop_untouched(Instant::from_nanos(u64::MAX)) {
            self.machine
                .reply(arrival.ticket, Verdict::NotRun, LEAVING_REASON.into());
        }
    }
}

impl Drop for RequestDriver {
    fn drop(&mut self) {
        self.inbox.end();
    }
}

impl Driver {
    pub(crate) fn on_request_action(&mut self, now: Instant, action: Action) {
        match action {
            Action::Call { result, .. } if self.requests.is_closed => drop(result.send(Err(Error::Ended))),
            Action::Call { token, to, request, deadline, result } => match self.find_live(&to) {
                Ok(to) => {
                    if self.ensure_link(now, to) && to != self.node.local() {
                        self.inquire(to);
                    }
                    let deadline = now + deadline.saturating_duration_since(tokio::time::Instant::now());
                    let id = self.requests.machine.call(to, token, request, deadline);
                    self.requests.callers.insert(token, Caller { to, id, result });
                }
                Err(error) => drop(result.send(Err(error))),
            },
            Action::Cancel { token } => {
                if let Some(Caller { to, id, .. }) = self.requests.callers.remove(&token) {
                    self.requests.machine.cancel(to, id);
                }
            }
            Action::Reply { ticket, verdict, bytes } => self.requests.machine.reply(ticket, verdict, bytes),
        }
    }

    fn ensure_link(&mut self, now: Instant, member: SocketAddr) -> bool {
        let round_trip = || self.node.round_trip(&member).unwrap_or(UNMEASURED_ROUND_TRIP);
        self.requests.machine.ensure_link(now, member, round_trip)
    }

    /// Asks a member what it runs, because one that takes no requests would just be silent. This goes on beside the
    /// link's own hello, so that other members lose no time.
    fn inquire(&mut self, member: SocketAddr) {
        let agent = self.network.agent.clone();
        while self.requests.inquiries.try_join_next().is_some() {}

        self.requests.inquiries.spawn(async move {
            loop {
                let obstacle = agent.obstacle_to_requests(member).await;
                let asks_again = agent.with(move |driver| match obstacle {
                    Ok(Some(cause)) => {
                        driver.requests.machine.drop_link(member, cause);
                        false
                    }
                    Err(Error::NoResponse(_)) => driver.requests.machine.is_opening(member),
                    Ok(None) | Err(_) => false,
                });
                if !asks_again.await.unwrap_or(false) {
                    return;
                }
            }
        });
    }

    /// Passes an event of the core to the machine, if it concerns requests.
    pub(crate) fn pass_event_to_requests(&mut self, at: Instant, event: &CoreEvent<SocketAddr>) {
        let machine = &mut self.requests.machine;
        match *event {
            CoreEvent::ServiceMessage { from, ref payload, .. } if payload.first() == Some(&REQUESTS_SERVICE) => {
                self.ensure_link(at, from);
                self.requests.machine.on_packet(at, from, payload.clone());
            }
            CoreEvent::MemberChanged { addr, state: MemberState::Dead, .. } => machine.drop_link(addr, Cause::Dead),
            CoreEvent::MemberChanged { addr, state: MemberState::Left, .. } => machine.drop_link(addr, Cause::Left),
            CoreEvent::MemberRestarted { addr } if machine.has_link(addr) => {
                machine.on_restart(addr);
                self.inquire(addr);
            }
            _ => {}
        }
    }

    /// Does all work on requests that is due, and returns the time of the next.
    pub(crate) fn serve_requests(&mut self, now: Instant) -> Option<Instant> {
        for _ in 0..BATCH_MAX {
            let Ok(action) = self.requests.actions.try_recv() else {
                break;
            };
            self.on_request_action(now, action);
        }
        while let Some(Arrival { ticket, name, .. }) = self.requests.inbox.pop_untouched(now) {
            let reason = format!("no handler has taken the request {name:?} in time: check that one runs there");
            self.requests.machine.reply(ticket, Verdict::NotRun, reason.into());
        }

        self.network.socket.set_corked(true);
        let due = self.drain_requests(now);
        self.network.socket.set_corked(false);
        due
    }

    /// Takes the machine's outputs and a batch of its packets. Returns the time at which there is more to do.
    fn drain_requests(&mut self, now: Instant) -> Option<Instant> {
        let len_max = event_payload_max::<SocketAddr>(self.node.config());
        let mut sent_count = 0;
        loop {
            if let Some(output) = self.requests.machine.poll_output() {
                self.on_request_output(now, output);
            } else if sent_count == BATCH_MAX {
                return Some(now);
            } else if let Some(packet) = self.requests.held.take() {
                if !self.send_request_packet(now, packet) {
                    return Some(now + RATE_LIMIT_PAUSE);
                }
                sent_count += 1;
            } else {
                self.requests.held = self.requests.machine.poll_transmit(now, len_max);
                if self.requests.held.is_none() && !self.requests.machine.has_outputs() {
                    break;
                }
            }
        }

        [self.requests.machine.poll_timeout(), self.requests.inbox.next_expiry()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Sends a packet. Returns false if the core's rate limit refuses it, so that it is held.
    fn send_request_packet(&mut self, now: Instant, packet: Transmit) -> bool {
        let to = packet.to;
        if to == self.node.local() {
            self.requests.machine.on_packet(now, to, packet.bytes);
            return true;
        }
        if self.node.is_rate_limited() {
            self.requests.held = Some(packet);
            return false;
        }

        let payload = packet.bytes;
        // Only the slower form of a service message, which the core acknowledges, gets around a broken link.
        let request = if packet.needs_helper {
            CoreRequest::RepeatService { to, payload }
        } else if self.node.needs_detour(now, &to) {
            CoreRequest::SendService { to, payload }
        } else {
            CoreRequest::PostService { to, payload }
        };
        // A packet that the core refuses is lost, as it could be on its way.
        let _ = self.request(request);
        true
    }

    fn on_request_output(&mut self, now: Instant, output: Output) {
        match output {
            Output::Finished { token, outcome } => {
                if let Some(caller) = self.requests.callers.remove(&token) {
                    let _ = caller.result.send(Ok(outcome));
                }
            }
            Output::Arrived { ticket, request, deadline } => {
                if let Err(reason) = self.admit_request(now, ticket, request, deadline) {
                    self.requests.machine.reply(ticket, Verdict::NotRun, reason.into());
                }
            }
            Output::Withdrawn(ticket) => {
                if self.requests.inbox.withdraw(ticket) {
                    // Nobody gets this reply. It returns the ticket.
                    self.requests.machine.reply(ticket, Verdict::Unfinished, Bytes::new());
                }
            }
        }
    }

    /// Passes a request to its handler or to the inbox, or returns the reason for refusing it.
    fn admit_request(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: Bytes,
        deadline: Instant,
    ) -> Result<(), &'static str> {
        let Envelope { name, addressee, payload } = Envelope::decode(request).ok_or("it cannot read the request")?;
        let time_left = deadline.since(now);
        self.check_admission(addressee, time_left)?;

        // The handler may look the caller up among the members, whose list follows the history.
        let caller = ticket.caller;
        self.introduce_sender(caller);
        let arrival = Arrival {
            ticket,
            name,
            payload,
            who: self.member_name(caller),
            sender: self.origin(caller),
            deadline: tokio::time::Instant::now() + time_left,
        };

        match self.requests.inbox.route(&arrival.name) {
            Route::Handler(handler) => handler(Request::new(arrival, self.requests.inbox.actions.clone())),
            Route::Stream => {
                self.requests.last_number += 1;
                self.keep_request(now, self.requests.last_number, arrival, time_left);
            }
            Route::History => {
                self.keep_request(now, self.history.next_id(), arrival, time_left);
                self.history.skip_id();
                self.reporting.lines_since_yield += 1;
            }
            Route::Nowhere => return Err(ABSENT_REASON),
        }
        Ok(())
    }

    fn check_admission(&self, addressee: Option<Condition>, time_left: Duration) -> Result<(), &'static str> {
        let me = self.node.local();
        match addressee {
            _ if self.leaving.is_some() => Err(LEAVING_REASON),
            _ if time_left.is_zero() => Err("the request came after its timeout"),
            Some(Condition::Name(name)) if name != self.member_name(me) => Err("another name has its address now"),
            Some(Condition::Generation(wanted)) if wanted != self.origin(me).generation => Err("it has restarted"),
            _ => Ok(()),
        }
    }

    /// Puts a request into the inbox.
    fn keep_request(&mut self, now: Instant, number: u64, arrival: Arrival, time_left: Duration) {
        let at = self.wall_clock.now_ms();
        let what = EventKind::Query {
            name: arrival.name.clone(),
            payload: arrival.payload.clone(),
            ends_at: at + time_left.as_millis() as u64,
        };
        let coalesce = false;
        let entry = Event {
            who: arrival.who.clone(),
            sender: Some(arrival.sender),
            stamp: Stamp {
                request: true,
                ..self.lamport_clock.tick(at, coalesce)
            },
            ..Event::without_sender(number, at, what)
        };

        // The news that nobody has taken the request must reach the caller before its deadline.
        let round_trip = self
            .node
            .round_trip(&arrival.sender.address)
            .unwrap_or(UNMEASURED_ROUND_TRIP);
        let margin = (time_left / 20 + 2 * round_trip).min(time_left / 2);
        self.requests.inbox.insert(OpenRequest {
            arrival,
            entry,
            take_by: now + (time_left - margin),
        });
    }

    /// Tells the callers that their remaining requests have not run, just before the agent announces its leave.
    pub(crate) fn close_requests(&mut self, now: Instant) {
        self.requests.is_closed = true;
        self.requests.machine.close();
        while self.serve_requests(now) == Some(now) {}
    }
}
