//! Answers queries and requests, and receives the responses to this agent's own requests.
//!
//! A short response is sent as an ordinary answer. A long response or an error goes to the asking agent in `parts`.
//! Their `id` is the query's sequence number, and their `kind` is 1 for an error.

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::CommandError;

use super::AnswerResult;
use crate::calls::Service;
use crate::parts::{Part, PartReply};
use crate::{Agent, Driver, Error};

/// The maximum size of the response to a [request](Agent::ask), in bytes.
pub const RESPONSE_MAX: usize = 1 << 20;

/// The `kind` of the parts of an error.
const KIND_ERROR: u8 = 1;

impl Agent {
    /// Answers a query, given the id of its entry in the history. The same goes for a request that is in the history,
    /// because no [`requests`](Self::requests) stream was open. If the response exceeds one datagram, this returns only
    /// when all of it has arrived.
    ///
    /// # Errors
    /// If the query is unknown, has ended or is already answered, or if the payload is too long.
    pub async fn answer(&self, query: u64, payload: impl AsRef<[u8]>) -> Result<(), Error> {
        self.respond(query, Ok(Bytes::copy_from_slice(payload.as_ref()))).await
    }

    /// Sends an answer, in parts if it is an error or does not fit into one datagram.
    pub(crate) async fn respond(&self, line: u64, result: AnswerResult) -> Result<(), Error> {
        let accept = move |driver: &mut Driver| -> Result<_, Error> {
            // The driver returns the query's id only if the response still has to be sent in parts.
            let Some(id) = driver.answer(line, result.clone())? else {
                return Ok(None);
            };

            let kind = if result.is_err() { KIND_ERROR } else { 0 };
            let whole = result.unwrap_or_else(Bytes::from);
            let transfer = driver.transfer(id.origin, Service::Response, id.sequence, kind, whole);
            Ok(Some((transfer, driver.queries.track_long_response(id.origin))))
        };
        // A leaving agent waits, up to its timeout, for as long as `_sending` exists.
        let Some((transfer, _sending)) = self.with(accept).await?? else {
            return Ok(());
        };

        match transfer.send_parts(self, 0).await? {
            Some(PartReply::Complete) => Ok(()),
            _ => Err(CommandError::NoSuchQuery.into()),
        }
    }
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
    /// Stores a received part of a response. Returns `None` if the part is invalid or no open request expects it.
    pub(crate) fn on_response_part(&mut self, from: SocketAddr, part: Bytes) -> Option<PartReply> {
        let part = Part::decode(part).filter(|part| part.len <= RESPONSE_MAX)?;
        let sequence = part.id;
        let is_error = part.kind == KIND_ERROR;

        let open = self.queries.open.get_mut(&sequence)?;
        let is_awaited = open.awaited_answers.contains(&from) && !open.answers.is_closed();
        let assembly = open.response.as_mut().filter(|_| is_awaited)?;
        assembly.add(part)?;
        if !assembly.is_complete() {
            return Some(PartReply::Stored);
        }

        let whole = assembly.concatenate();
        let result = if is_error {
            Err(String::from_utf8_lossy(&whole).into_owned())
        } else {
            Ok(whole)
        };
        self.on_answer(sequence, from, result);
        Some(PartReply::Complete)
    }
}
