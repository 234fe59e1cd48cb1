//! Answers queries, and implements requests. A request is a query to one member whose response may be long or an error.
//! Applications see a query as a line (an entry) of the agent's history, and answer it by that line's number. The
//! `Driver` is the task that owns the agent's state, and `with` runs a closure in that task.
//!
//! A short response is sent as an ordinary answer. A long response or an error is split into parts, each of which is an
//! internal call to the asking agent. That agent responds with [`PART_STORED`], with [`RESPONSE_COMPLETE`], or with an
//! empty response if the request has ended. A part has this layout:
//!
//! ```text
//!   sequence u64 | 1 if it is an error u8 | length of the whole u32 | offset u32 | bytes
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use gossip_core::{CommandError, EventId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::start::WantedReplies;
use super::{AnswerResult, Query, QueryReply};
use crate::calls::Service;
use crate::{Agent, Change, Driver, Error, Event, EventKind};

/// The maximum size of the response to a [request](Agent::request), in bytes.
pub const RESPONSE_MAX: usize = 1 << 20;

/// The length of a part's header.
const PART_HEADER_LEN: usize = 17;
/// The maximum number of parts in flight.
const PARTS_IN_FLIGHT_MAX: usize = 32;

/// The maximum number of parts of one response. Even with the shortest datagrams, a response needs only half as many.
const PARTS_MAX: usize = RESPONSE_MAX / 128;

/// The time to keep waiting for a response after learning that the asked member has died or left.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

const MEMBER_ENDED_REASON: &str = "it has ended without a response, and may have acted";

/// The response to a part that was stored, while other parts are still missing.
const PART_STORED: &[u8] = &[1];
/// The response to the part that completed the whole.
const RESPONSE_COMPLETE: &[u8] = &[2];

impl Agent {
    /// Asks one member, by name or address, and waits for its response of up to [`RESPONSE_MAX`] bytes. The member sees
    /// a query, at most once, and calls [`answer`](Self::answer) or [`fail`](Self::fail).
    ///
    /// # Errors
    /// [`Error::RequestFailed`] if the member responds with an error, leaves or is declared dead. After `timeout`,
    /// [`Error::Unanswered`] if the member has confirmed that it received the request, and otherwise
    /// [`Error::NoResponse`]. In both cases it may have acted on the request. The errors of [`query`](Self::query)
    /// apply too.
    pub async fn request(
        &self,
        to: &str,
        name: &str,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let member = to.to_owned();
        let payload = Bytes::copy_from_slice(payload.as_ref());
        let from_now_on = None;
        let mut events = self.events(from_now_on);
        let name_or_address = member.clone();
        let prefer_live = true;
        let address = self
            .with(move |driver| driver.find_member(&name_or_address, prefer_live))
            .await??;

        let query = Query {
            name: name.to_owned(),
            payload,
            to: vec![member.clone()],
            timeout,
        };
        let filter = None;
        let mut replies = self.start_query(query, filter, WantedReplies::Response).await?;
        let mut is_received = false;

        let mut member_ended = std::pin::pin!(async {
            while events
                .next()
                .await
                .is_some_and(|event| !reports_departure(&event, address))
            {}
            sleep(LATE_RESPONSE_TIMEOUT).await;
        });

        loop {
            let reply = tokio::select! {
                biased;
                reply = replies.next_reply() => reply,
                () = &mut member_ended => Some(QueryReply::Failure(MEMBER_ENDED_REASON.to_owned())),
            };
            match reply {
                Some(QueryReply::Receipt(_)) => is_received = true,
                Some(QueryReply::Answer(answer, _)) => return Ok(answer.payload),
                Some(QueryReply::Failure(reason)) => return Err(Error::RequestFailed { member, reason }),
                None => break,
            }
        }

        // The replies also end when the agent does. This empty call turns that case into `Error::Ended`.
        self.with(|_| ()).await?;
        Err(if is_received {
            Error::Unanswered(member)
        } else {
            Error::NoResponse(member)
        })
    }

    /// Answers a query or request, given the number of its line in the history. If the response exceeds one datagram,
    /// this returns only when all of it has arrived.
    ///
    /// # Errors
    /// If the query is unknown, has ended or is already answered, or if the payload is too long.
    pub async fn answer(&self, query: u64, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.respond(query, Ok(Bytes::copy_from_slice(payload.as_ref()))).await
    }

    /// Answers a request with an error, given the number of its line in the history.
    /// [`Stamp::request`](crate::Stamp::request) distinguishes requests from other queries.
    ///
    /// # Errors
    /// The same as for [`answer`](Self::answer), and also if the query is not a request.
    pub async fn fail(&self, request: u64, reason: impl Into<String>) -> Result<(), Error> {
        self.respond(request, Err(reason.into())).await
    }

    /// Sends an answer, in parts if it is an error or does not fit into one datagram.
    async fn respond(&self, line: u64, result: AnswerResult) -> Result<(), Error> {
        let result_copy = result.clone();
        let accept = move |driver: &mut Driver| -> Result<_, Error> {
            // The driver returns the query's id only if the response still has to be sent in parts.
            let id = driver.answer(line, result_copy)?;
            Ok(id.map(|id| {
                (
                    id,
                    driver.call_payload_max(),
                    driver.queries.track_long_response(id.origin),
                )
            }))
        };
        // A leaving agent waits, up to its timeout, for as long as `_sending` exists.
        let Some((EventId { origin, sequence }, room, _sending)) = self.with(accept).await?? else {
            return Ok(());
        };

        let is_error = result.is_err();
        let response_bytes = result.unwrap_or_else(Bytes::from);
        let mut offsets = (0..response_bytes.len().max(1)).step_by(room - PART_HEADER_LEN);
        let mut calls = JoinSet::new();
        let mut failure = None;
        loop {
            let free_slots = if failure.is_none() {
                PARTS_IN_FLIGHT_MAX - calls.len()
            } else {
                0
            };
            for offset in offsets.by_ref().take(free_slots) {
                let mut part = sequence.to_be_bytes().to_vec();
                part.put_u8(is_error.into());
                part.put_u32(response_bytes.len() as u32);
                part.put_u32(offset as u32);
                part.put_slice(&response_bytes[offset..response_bytes.len().min(offset + room - PART_HEADER_LEN)]);
                let agent = self.clone();
                calls.spawn(async move { agent.call(origin, Service::Response, part.into()).await });
            }

            // A failure stops new parts, but the calls in flight are awaited: a repeated part may find the request
            // ended only because another part has completed it.
            let finished = calls.join_next().await;
            match finished.map(|result| result.unwrap_or(Err(Error::Ended))) {
                Some(Ok(response)) if response == RESPONSE_COMPLETE => return Ok(()),
                Some(Ok(response)) if response == PART_STORED => {}
                Some(result) => failure = failure.or(Some(result.err().unwrap_or(CommandError::NoSuchQuery.into()))),
                None => return Err(failure.unwrap_or(CommandError::NoSuchQuery.into())),
            }
        }
    }
}

/// Returns true if a line says that the member at this address has died or left.
fn reports_departure(event: &Event, member: SocketAddr) -> bool {
    matches!(event.what, EventKind::Member { change: Change::Dead | Change::Left, address, .. } if address == member)
}

/// Checks two rules that `gossip-core` does not know: only a request can be answered with an error, and a request's
/// response is at most `RESPONSE_MAX` bytes long.
pub(super) fn check_response(result: &AnswerResult, is_request: bool) -> Result<(), Error> {
    let len = result.as_ref().map_or_else(String::len, Bytes::len);
    match result {
        Err(_) if !is_request => Err(Error::config(
            "error",
            "only a request can fail: answer this query, or ignore it",
        )),
        _ if is_request && len > RESPONSE_MAX => Err(CommandError::PayloadTooLong { len, max: RESPONSE_MAX }.into()),
        _ => Ok(()),
    }
}

impl Driver {
    /// Stores a received part of a response. Returns `PART_STORED` or `RESPONSE_COMPLETE`, or nothing if the part is
    /// invalid or no open request expects it.
    pub(crate) fn on_response_part(&mut self, from: SocketAddr, mut part: Bytes) -> Bytes {
        let Ok(sequence) = part.try_get_u64() else {
            return Bytes::new();
        };
        let open = self.queries.open.get_mut(&sequence);
        let open = open.filter(|open| open.awaited_answers.contains(&from) && !open.answers.is_closed());
        let Some(assembly) = open.and_then(|open| open.response.as_mut()) else {
            return Bytes::new();
        };

        if assembly.add_part(part).is_none() {
            return Bytes::new();
        }

        let Some(result) = assembly.finish() else {
            return Bytes::from_static(PART_STORED);
        };
        self.on_answer(sequence, from, result);
        Bytes::from_static(RESPONSE_COMPLETE)
    }
}

/// The reassembly of a response from its parts.
#[derive(Debug, Default)]
pub(super) struct ResponseAssembly {
    /// Whether the response is an error, and its total length. All parts must agree on both.
    shape: Option<(bool, usize)>,
    /// The bytes of each part, by offset.
    parts: BTreeMap<usize, Bytes>,
    /// The total length of the parts so far.
    received_len: usize,
}

impl ResponseAssembly {
    /// Stores a part. Returns `None` if it is malformed, exceeds a limit, or contradicts or overlaps the other parts.
    /// An exact duplicate is accepted without effect.
    fn add_part(&mut self, mut part: Bytes) -> Option<()> {
        let is_error = part.try_get_u8().ok()? == 1;
        let len = part.try_get_u32().ok()? as usize;
        let offset = part.try_get_u32().ok()? as usize;
        let end = offset
            .checked_add(part.len())
            .filter(|&end| end <= len && len <= RESPONSE_MAX)?;

        let shape = (is_error, len);
        if *self.shape.get_or_insert(shape) != shape || self.parts.len() >= PARTS_MAX {
            return None;
        }

        if self.parts.get(&offset) == Some(&part) {
            return Some(());
        }
        let last_before_end = self.parts.range(..end.max(offset + 1)).next_back();
        let overlaps = last_before_end.is_some_and(|(start, other)| start + other.len() > offset);
        if overlaps {
            return None;
        }

        self.received_len += part.len();
        self.parts.insert(offset, part);
        Some(())
    }

    /// Returns the whole response, or `None` while parts are missing.
    fn finish(&self) -> Option<AnswerResult> {
        let (is_error, _) = self.shape.filter(|&(_, len)| len == self.received_len)?;
        let whole = self.parts.values().map(|part| &part[..]).collect::<Vec<_>>().concat();
        Some(if is_error {
            Err(String::from_utf8_lossy(&whole).into_owned())
        } else {
            Ok(whole.into())
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn parts_in_any_order_give_the_whole_or_nothing() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        let whole = b"response";
        let mut complete = 0;
        for _ in 0..2_000 {
            let mut assembly = ResponseAssembly::default();
            for _ in 0..40 {
                let offset = rng.random_range(0..=8);
                let bytes = &whole[offset..rng.random_range(offset..=8)];
                assembly.add_part([&[0, 0, 0, 0, 8, 0, 0, 0, offset as u8], bytes].concat().into());
            }

            if let Some(result) = assembly.finish() {
                assert_eq!(result, Ok(whole[..].into()));
                complete += 1;
            }
        }

        assert!(complete > 100, "{complete}");
        assert_eq!(
            ResponseAssembly::default().add_part(Bytes::from_static(b"\0\0\x10\0\x01\0\0\0\0a")),
            None,
            "above the limit"
        );
    }
}
