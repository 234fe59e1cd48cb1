//! Answers, and requests: queries to one member whose response may be long or an error.
//!
//! A short response is an ordinary answer. Otherwise the member sends it in calls to the origin, which responds with
//! [`TAKEN`], with [`COMPLETE`], or with nothing if the request is over.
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

use super::start::Wanted;
use super::{Outcome, Query, Reply};
use crate::calls::Service;
use crate::{Agent, Change, Driver, Error, Event, EventKind};

/// Most bytes in the response to a [request](Agent::request).
pub const RESPONSE_MAX: usize = 1 << 20;

/// Bytes of a part before its payload, and most parts that are on their way.
const HEAD_LEN: usize = 17;
const WINDOW: usize = 32;

/// Most parts of a response. The shortest datagram needs half as many.
const PARTS_MAX: usize = RESPONSE_MAX / 128;

/// Time that a response gets after the news that its member has ended.
const LATE_MAX: Duration = Duration::from_millis(500);

const ENDED: &str = "it has ended without a response, and may have acted";

const TAKEN: &[u8] = &[1];
const COMPLETE: &[u8] = &[2];

impl Agent {
    /// Asks one member, by name or address, and waits for its response of up to [`RESPONSE_MAX`] bytes. The member sees
    /// a query, at most once, and calls [`answer`](Self::answer) or [`fail`](Self::fail).
    ///
    /// # Errors
    /// [`Error::RequestFailed`] with the member's error, or if it leaves or is declared dead. After `timeout`,
    /// [`Error::Unanswered`] if it has confirmed the receipt, and otherwise [`Error::NoResponse`]; in both cases it may
    /// have acted. Also those of [`query`](Self::query).
    pub async fn request(
        &self,
        to: &str,
        name: &str,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let (member, payload) = (to.to_owned(), Bytes::copy_from_slice(payload.as_ref()));
        let (mut events, wanted) = (self.events(None), member.clone());
        let address = self.with(move |driver| driver.find(&wanted, true)).await??;
        let query = Query { name: name.to_owned(), payload, to: vec![member.clone()], timeout };
        let (mut replies, mut is_received) = (self.ask(query, None, Wanted::Response).await?, false);
        let mut ended = std::pin::pin!(async {
            while events.next().await.is_some_and(|event| !ends(&event, address)) {}
            sleep(LATE_MAX).await;
        });
        loop {
            let reply = tokio::select! {
                biased;
                reply = replies.next_reply() => reply,
                () = &mut ended => Some(Reply::Failure(ENDED.to_owned())),
            };
            match reply {
                Some(Reply::Receipt(_)) => is_received = true,
                Some(Reply::Answer(answer, _)) => return Ok(answer.payload),
                Some(Reply::Failure(reason)) => return Err(Error::RequestFailed { member, reason }),
                None => break,
            }
        }
        self.with(|_| ()).await?;
        Err(if is_received { Error::Unanswered(member) } else { Error::NoResponse(member) })
    }

    /// Answers a query or request by the number of its line. A response that exceeds a datagram has arrived when this
    /// returns.
    ///
    /// # Errors
    /// If it is unknown, over or answered, or the payload too long.
    pub async fn answer(&self, query: u64, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.respond(query, Ok(Bytes::copy_from_slice(payload.as_ref()))).await
    }

    /// Answers a request with an error, by the number of its line. [`Stamp::request`](crate::Stamp::request) tells
    /// requests from other queries.
    ///
    /// # Errors
    /// As [`answer`](Self::answer), and if the query is no request.
    pub async fn fail(&self, request: u64, reason: impl Into<String>) -> Result<(), Error> {
        self.respond(request, Err(reason.into())).await
    }

    async fn respond(&self, line: u64, result: Outcome) -> Result<(), Error> {
        let first = result.clone();
        let accept = move |driver: &mut Driver| -> Result<_, Error> {
            let id = driver.answer(line, first)?;
            Ok(id.map(|id| (id, driver.call_room(), driver.queries.begin_sending(id.origin))))
        };
        // A leave waits for as long as `_sending` exists.
        let Some((EventId { origin, sequence }, room, _sending)) = self.with(accept).await?? else { return Ok(()) };

        let (is_error, whole) = (result.is_err(), result.unwrap_or_else(Bytes::from));
        let mut offsets = (0..whole.len().max(1)).step_by(room - HEAD_LEN);
        let (mut calls, mut failure) = (JoinSet::new(), None);
        loop {
            for offset in offsets.by_ref().take(if failure.is_none() { WINDOW - calls.len() } else { 0 }) {
                let mut part = sequence.to_be_bytes().to_vec();
                part.put_u8(is_error.into());
                part.put_u32(whole.len() as u32);
                part.put_u32(offset as u32);
                part.put_slice(&whole[offset..whole.len().min(offset + room - HEAD_LEN)]);
                let agent = self.clone();
                calls.spawn(async move { agent.call(origin, Service::Response, part.into()).await });
            }
            // A repeated part may find the request over because another has completed it.
            match calls.join_next().await.map(|result| result.unwrap_or(Err(Error::Ended))) {
                Some(Ok(response)) if response == COMPLETE => return Ok(()),
                Some(Ok(response)) if response == TAKEN => {}
                Some(result) => failure = failure.or(Some(result.err().unwrap_or(CommandError::NoSuchQuery.into()))),
                None => return Err(failure.unwrap_or(CommandError::NoSuchQuery.into())),
            }
        }
    }
}

/// Returns true if a line says that the process at an address is gone, or has said goodbye.
fn ends(event: &Event, member: SocketAddr) -> bool {
    matches!(event.what, EventKind::Member { change: Change::Dead | Change::Left, address, .. } if address == member)
}

/// Checks what the core does not: only a request can fail, and its response has a limit.
pub(super) fn check(result: &Outcome, is_request: bool) -> Result<(), Error> {
    let len = result.as_ref().map_or_else(String::len, Bytes::len);
    match result {
        Err(_) if !is_request => {
            Err(Error::config("error", "only a request can fail: answer this query, or ignore it"))
        }
        _ if is_request && len > RESPONSE_MAX => Err(CommandError::PayloadTooLong { len, max: RESPONSE_MAX }.into()),
        _ => Ok(()),
    }
}

impl Driver {
    pub(crate) fn on_response_part(&mut self, from: SocketAddr, mut part: Bytes) -> Bytes {
        let Ok(sequence) = part.try_get_u64() else { return Bytes::new() };
        let open = self.queries.open.get_mut(&sequence);
        let open = open.filter(|open| open.expected.contains(&from) && !open.answers.is_closed());
        let Some(assembly) = open.and_then(|open| open.response.as_mut()) else { return Bytes::new() };
        if assembly.add(part).is_none() {
            return Bytes::new();
        }
        let Some(result) = assembly.finish() else { return Bytes::from_static(TAKEN) };
        self.on_answer(sequence, from, result);
        Bytes::from_static(COMPLETE)
    }
}

/// The parts of a response.
#[derive(Debug, Default)]
pub(super) struct Assembly {
    /// True for an error, and the length of the whole.
    shape: Option<(bool, usize)>,
    parts: BTreeMap<usize, Bytes>,
    received: usize,
}

impl Assembly {
    /// Returns `None` for a part that does not match the others.
    fn add(&mut self, mut part: Bytes) -> Option<()> {
        let shape @ (_, len) = (part.try_get_u8().ok()? == 1, part.try_get_u32().ok()? as usize);
        let offset = part.try_get_u32().ok()? as usize;
        let end = offset.checked_add(part.len()).filter(|&end| end <= len && len <= RESPONSE_MAX)?;
        if *self.shape.get_or_insert(shape) != shape || self.parts.len() >= PARTS_MAX {
            return None;
        }
        if self.parts.get(&offset) == Some(&part) {
            return Some(());
        }
        if self.parts.range(..end.max(offset + 1)).next_back().is_some_and(|(at, other)| at + other.len() > offset) {
            return None;
        }
        self.received += part.len();
        self.parts.insert(offset, part);
        Some(())
    }

    fn finish(&self) -> Option<Outcome> {
        let (is_error, _) = self.shape.filter(|&(_, len)| len == self.received)?;
        let whole = self.parts.values().map(|part| &part[..]).collect::<Vec<_>>().concat();
        Some(if is_error { Err(String::from_utf8_lossy(&whole).into_owned()) } else { Ok(whole.into()) })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn parts_in_any_order_give_the_whole_or_nothing() {
        let (mut rng, whole, mut complete) = (Xoshiro256PlusPlus::seed_from_u64(1), b"response", 0);
        for _ in 0..2_000 {
            let mut assembly = Assembly::default();
            for _ in 0..40 {
                let offset = rng.random_range(0..=8);
                let bytes = &whole[offset..rng.random_range(offset..=8)];
                assembly.add([&[0, 0, 0, 0, 8, 0, 0, 0, offset as u8], bytes].concat().into());
            }
            complete += assembly.finish().inspect(|result| assert_eq!(*result, Ok(whole[..].into()))).iter().count();
        }
        assert!(complete > 100, "{complete}");
        assert_eq!(Assembly::default().add(Bytes::from_static(b"\0\0\x10\0\x01\0\0\0\0a")), None, "above the limit");
    }
}
