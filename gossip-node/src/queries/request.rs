//! Sends requests. A request is a query to one member whose response may be long or an error.
//!
//! A payload that does not fit into a datagram is uploaded first (`uploads`), and the query then carries only the
//! upload's number.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::CommandError;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::start::WantedReplies;
use super::{Answers, Query, QueryReply};
use crate::agent::check_name;
use crate::parts::PartReply;
use crate::uploads::UploadKind;
use crate::{Agent, Change, Driver, Error, Event, EventKind, Events};

/// The maximum size of the payload of a [request](Agent::ask), in bytes.
pub const REQUEST_MAX: usize = 1 << 20;

/// The time to keep waiting for a response after learning that the asked member has died or left.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause before a request tries again, if queries that do not wait for their turn have taken all the room.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The shortest timeout that the protocol accepts for a query.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);

const MEMBER_ENDED_REASON: &str = "it has ended without a response, and may have acted";

/// The limits that a request may exceed. By default, it fails if it is too long or too many are open.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RequestAllowances {
    /// The payload may be longer than a datagram.
    pub(crate) may_be_long: bool,
    /// The request waits for its turn while too many are open.
    pub(crate) may_wait: bool,
}

/// The turns of the requests that wait while too many are open.
#[derive(Debug)]
pub(super) struct RequestTurns {
    semaphore: Arc<Semaphore>,
    /// The number of permits, whether they are taken or not.
    count: usize,
}

impl Default for RequestTurns {
    fn default() -> Self {
        Self { semaphore: Arc::new(Semaphore::new(0)), count: 0 }
    }
}

impl RequestTurns {
    /// Returns the semaphore, after adapting it to the present limit on open queries. An eighth of that limit is left
    /// over, so that a queue of requests does not make every other query fail.
    fn semaphore(&mut self, queries_max: usize) -> Arc<Semaphore> {
        let wanted = (queries_max - queries_max / 8).max(1);
        if wanted >= self.count {
            self.semaphore.add_permits(wanted - self.count);
            self.count = wanted;
        } else {
            self.count -= self.semaphore.forget_permits(self.count - wanted);
        }

        Arc::clone(&self.semaphore)
    }
}

/// A request that has not been sent yet.
struct UnsentRequest {
    /// The member as the caller has named it.
    member: String,
    address: SocketAddr,
    name: String,
    payload: Bytes,
    deadline: Instant,
    allowances: RequestAllowances,
}

impl UnsentRequest {
    /// Returns the error which says that no handler has run, and why.
    fn not_delivered(&self, reason: &str) -> Error {
        Error::NotDelivered {
            member: self.member.clone(),
            reason: reason.to_owned(),
        }
    }

    fn too_many_open(&self) -> Error {
        self.not_delivered("too many requests were open until its timeout: send fewer at once, or raise queries_max")
    }
}

impl Agent {
    /// Sends a request to one member, by name or address, and returns its response. Each has up to 1 MiB. The member
    /// takes the request from its [`requests`](Self::requests), at most once.
    ///
    /// While too many requests are open, this one waits for its turn. `timeout` includes that wait.
    ///
    /// # Errors
    /// The member has not acted if it is unknown or not alive, if the payload is too long, or after
    /// [`Error::NotDelivered`] or [`Error::OldMember`].
    ///
    /// It may have acted after the other errors: [`Error::RequestFailed`] if it responds with an error, leaves or is
    /// declared dead; at the timeout, [`Error::Unanswered`] if it has confirmed the request, or else
    /// [`Error::NoResponse`].
    pub async fn ask(
        &self,
        to: impl Display,
        name: &str,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let payload = Bytes::copy_from_slice(payload.as_ref());
        let allowances = RequestAllowances { may_be_long: true, may_wait: true };
        self.send_request(to.to_string(), name, payload, timeout, allowances)
            .await
    }

    /// Does the work of [`ask`](Self::ask), within the given allowances.
    pub(crate) async fn send_request(
        &self,
        member: String,
        name: &str,
        payload: Bytes,
        timeout: Duration,
        allowances: RequestAllowances,
    ) -> Result<Bytes, Error> {
        check_name(name)?;
        if allowances.may_be_long && payload.len() > REQUEST_MAX {
            return Err(CommandError::PayloadTooLong { len: payload.len(), max: REQUEST_MAX }.into());
        }

        let name_or_address = member.clone();
        let prepare = move |driver: &mut Driver| -> Result<_, Error> {
            let address = driver.find_live(&name_or_address)?;

            // The protocol checks this too, but it sees only what a wait has left of the timeout.
            let config = driver.node.config();
            if !(TIMEOUT_MIN..=config.event_lifetime).contains(&timeout) {
                return Err(CommandError::Lifetime { max: config.event_lifetime }.into());
            }
            Ok((address, driver.queries.request_turns.semaphore(config.queries_max)))
        };
        let (address, turns) = self.with(prepare).await??;

        let request = UnsentRequest {
            member,
            address,
            name: name.to_owned(),
            payload,
            deadline: Instant::now() + timeout,
            allowances,
        };
        let _turn = if allowances.may_wait {
            let turn = timeout_at(request.deadline, turns.acquire()).await;
            Some(turn.map_err(|_| request.too_many_open())?)
        } else {
            None
        };

        let from_now_on = None;
        let events = self.events(from_now_on);
        let short = self.start_request(&request, request.payload.clone(), WantedReplies::Response);
        let replies = match short.await {
            Err(Error::Refused(CommandError::PayloadTooLong { .. })) if allowances.may_be_long => {
                let upload_number = self.upload_payload(&request).await?;
                self.start_request(&request, upload_number, WantedReplies::ResponseToUpload)
                    .await?
            }
            result => result?,
        };
        self.await_response(request, replies, events).await
    }

    /// Starts the query of a request, with this payload. If the request may wait, it does so while there is no room.
    async fn start_request(
        &self,
        request: &UnsentRequest,
        payload: Bytes,
        wanted: WantedReplies,
    ) -> Result<Answers, Error> {
        loop {
            let time_left = request.deadline.saturating_duration_since(Instant::now());
            let query = Query {
                name: request.name.clone(),
                payload: payload.clone(),
                to: vec![request.member.clone()],
                timeout: time_left.max(TIMEOUT_MIN),
            };

            let filter = None;
            match self.start_query(query, filter, wanted).await {
                Err(Error::Refused(CommandError::TooManyQueries { .. } | CommandError::NoRoom))
                    if request.allowances.may_wait =>
                {
                    if time_left <= RETRY_INTERVAL {
                        return Err(request.too_many_open());
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Uploads the payload of a long request. Returns the upload's number, as the payload for the query.
    async fn upload_payload(&self, request: &UnsentRequest) -> Result<Bytes, Error> {
        let address = request.address;
        let payload = request.payload.clone();
        let (number, transfer) = self
            .with(move |driver| driver.prepare_upload(address, UploadKind::Request, payload))
            .await?;

        let reason = match timeout_at(request.deadline, self.upload(address, &transfer)).await {
            Ok(Ok(Some(PartReply::Complete))) => return Ok(Bytes::copy_from_slice(&number.to_be_bytes())),
            Ok(Err(error @ (Error::OldMember(_) | Error::NotDelivered { .. } | Error::Ended))) => return Err(error),
            Ok(Ok(_)) => "it lost a part of the payload, as in a restart: try again",
            Ok(Err(_)) => "it stopped responding during the transfer: try again when it is reachable",
            Err(_) => "the payload was not transferred in time: the link is slow, or its handlers are behind",
        };
        Err(request.not_delivered(reason))
    }

    /// Waits for the response among the `replies` to a request. `events` began before the request did.
    async fn await_response(
        &self,
        request: UnsentRequest,
        mut replies: Answers,
        mut events: Events,
    ) -> Result<Bytes, Error> {
        let UnsentRequest { member, address, .. } = request;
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
                Some(QueryReply::Answer(answer)) => return Ok(answer.payload),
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
}

/// Returns true if an entry of the history says that the member at this address has died or left.
fn reports_departure(event: &Event, member: SocketAddr) -> bool {
    matches!(event.what, EventKind::Member { change: Change::Dead | Change::Left, address, .. } if address == member)
}
