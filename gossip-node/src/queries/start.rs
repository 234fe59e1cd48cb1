//! Starts a query: chooses the members to ask, and splits the query if their names do not fit into one datagram.
//!
//! The asking agent resolves filters to names itself, so that members of any release act only on the queries that are
//! meant for them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::names::split_name;
use gossip_core::raw::{ADDRESSEES_MAX, Command, Outcome, Request};
use gossip_core::{CommandError, Priority, QueryOptions, event_payload_max};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::{Answers, OpenQuery, PING_QUERY, QUEUED_ANSWERS_MAX, Query, addressees};
use crate::agent::check_name;
use crate::versions::PeerKind;
use crate::{Agent, Driver, Error, Member, State, frame};

/// The backlog of events above which a query gets a high priority, so that it overtakes them.
const BACKLOG_MAX: usize = 32;

/// The longest time that a filtered query waits for tags which are still being fetched from a member.
const TAGS_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which that wait checks whether all tags have arrived.
const TAGS_POLL_INTERVAL: Duration = Duration::from_millis(20);

type MemberFilter = Arc<dyn Fn(&Member) -> bool + Send + Sync>;

/// One of the protocol's queries into which a query is split: its encoded payload, and the members that it asks.
type QueryPart = (Bytes, BTreeSet<SocketAddr>);

/// The replies that the asking agent waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WantedReplies {
    Answers,
    /// The answers of the live members. A named member that is dead or has left does not make the query fail.
    AnswersOfLive,
    /// The answers, and a receipt from each member that has received the query.
    #[cfg_attr(not(feature = "serf"), allow(dead_code))]
    AnswersAndReceipts,
}

/// The result of one attempt to start a query.
enum QueryAttempt {
    Started(Answers),
    /// Nothing was sent, because the name of this member would also address a member that is not asked.
    Ambiguous(String, SocketAddr),
}

impl Agent {
    /// Asks members, and returns their answers as they arrive. A query for up to 16 chosen members goes only to them.
    ///
    /// An agent can have `queries_max` (64) queries open. A
    /// query takes one place for each kB of the names that it selects, until it has all its answers. An agent with
    /// another name that has meanwhile taken a chosen member's address does not run the query.
    ///
    /// # Errors
    /// If a member is unknown or not alive, the payload is too long, or too many queries are open. Also if a member
    /// shares its name with one that is not asked, and does not confirm that it accepts queries by address.
    pub async fn query(&self, query: Query) -> Result<Answers, Error> {
        self.start_query(query, None, WantedReplies::Answers).await
    }

    /// Like `query`, but goes on without the named members that are dead or have left. [`Answers::not_alive`] lists
    /// them.
    ///
    /// # Errors
    /// The same as for [`query`](Self::query), except for [`Error::NotAlive`].
    pub async fn query_partial(&self, query: Query) -> Result<Answers, Error> {
        self.start_query(query, None, WantedReplies::AnswersOfLive).await
    }

    /// Like `query`, but asks only the members that `filter` accepts, for example by their tags. If there are none,
    /// nothing is sent and [`Answers::members`] is 0.
    ///
    /// # Errors
    /// The same as for [`query`](Self::query).
    pub async fn query_matching(
        &self,
        query: Query,
        filter: impl Fn(&Member) -> bool + Send + Sync + 'static,
    ) -> Result<Answers, Error> {
        self.start_query(query, Some(Arc::new(filter)), WantedReplies::Answers)
            .await
    }

    /// Starts a query. A member with an ambiguous name is asked by its address, after it has confirmed that
    /// it supports this.
    pub(crate) async fn start_query(
        &self,
        query: Query,
        filter: Option<MemberFilter>,
        wanted: WantedReplies,
    ) -> Result<Answers, Error> {
        check_name(&query.name)?;
        let matching = match filter {
            Some(filter) => Some(self.matching_members(&filter).await?),
            None => None,
        };

        let mut confirmed = BTreeSet::new();
        loop {
            let query = query.clone();
            let matching = matching.clone();
            let by_address = confirmed.clone();
            let attempt = move |driver: &mut Driver| {
                let (asked, not_alive) = driver.members_to_ask(&query, matching.as_ref())?;
                if wanted != WantedReplies::AnswersOfLive
                    && let Some(member) = not_alive.first()
                {
                    return Err(Error::NotAlive(member.clone()));
                }

                let is_for_all = query.to.is_empty() && matching.is_none();
                let is_direct = !is_for_all && asked.len() <= ADDRESSEES_MAX;

                let parts = if is_for_all {
                    vec![(frame::write_query(&query.name, &[], &query.payload)?, asked)]
                } else if let Some(&member) = driver.ambiguous_members(&asked).difference(&by_address).next() {
                    return Ok(QueryAttempt::Ambiguous(driver.member_name(member), member));
                } else {
                    driver.split_query(&query, asked, &by_address)?
                };
                let answers = driver.start_query_parts(&query, parts, wanted, is_direct)?;
                Ok(QueryAttempt::Started(Answers { not_alive, ..answers }))
            };

            match self.with(attempt).await?? {
                QueryAttempt::Started(answers) => return Ok(answers),
                QueryAttempt::Ambiguous(name, member) => {
                    self.check_addressable(&name, member).await?;
                    confirmed.insert(member);
                }
            }
        }
    }

    /// Checks that a member accepts queries that name it by its address.
    async fn check_addressable(&self, name: &str, member: SocketAddr) -> Result<(), Error> {
        match self.handle.downgrade().peer_kind(member).await? {
            PeerKind::Agent => Ok(()),
            PeerKind::CoreOnly => Err(Error::NotDelivered {
                member: member.to_string(),
                reason: format!("it is built on gossip-core alone, and shares the name {name} with another member"),
            }),
        }
    }

    /// Returns the live members that a filter accepts, once all tags are known.
    async fn matching_members(&self, filter: &MemberFilter) -> Result<BTreeSet<SocketAddr>, Error> {
        let member_with_missing_tags = |driver: &mut Driver| {
            let member = driver
                .node
                .members()
                .find(|member| driver.missing_tags_marker(member.addr).is_some())?;
            Some(driver.member_name(member.addr))
        };

        let deadline = Instant::now() + TAGS_TIMEOUT;
        while let Some(name) = self.with(member_with_missing_tags).await? {
            if Instant::now() >= deadline {
                return Err(Error::NoResponse(name));
            }
            sleep(TAGS_POLL_INTERVAL).await;
        }

        let live = self
            .members()
            .await?
            .into_iter()
            .filter(|member| member.state == State::Alive);
        Ok(live
            .filter(|member| filter(member))
            .map(|member| member.address)
            .collect())
    }
}

impl Driver {
    /// Starts each part as a query of the protocol, and returns one stream with the replies to all of them. If
    /// `is_direct` is true, the parts go straight to their members instead of being gossiped.
    fn start_query_parts(
        &mut self,
        query: &Query,
        parts: Vec<QueryPart>,
        wanted: WantedReplies,
        is_direct: bool,
    ) -> Result<Answers, Error> {
        let receipts = wanted == WantedReplies::AnswersAndReceipts;

        // Queries whose reader has been dropped are closed first, to free their slots.
        let abandoned = self.queries.open.values().filter(|open| open.answers.is_closed());
        self.queries.finished.extend(abandoned.map(|open| open.id));
        self.close_queries();
        let max = self.node.config().queries_max;
        if self.queries.open.len() + parts.len() > max {
            return Err(CommandError::TooManyQueries { max }.into());
        }

        let priority = if self.node.event_backlog() > BACKLOG_MAX {
            Priority::High
        } else {
            Priority::Normal
        };
        let options = QueryOptions { priority, receipts };
        let coalesce = false;
        let stamp = self.lamport_clock.tick(self.wall_clock.now_ms(), coalesce);
        let (answers, receiver) = mpsc::channel(if receipts {
            2 * QUEUED_ANSWERS_MAX
        } else {
            QUEUED_ANSWERS_MAX
        });
        let me = self.node.local();
        let members = parts.iter().map(|(_, asked)| asked.len()).sum();

        for (payload, expected) in parts {
            let overhead = payload.len() - query.payload.len();
            if is_direct {
                // This makes the node send the query that the next command starts directly to these members.
                self.request(Request::Address { members: expected.iter().copied().collect() })?;
            }
            let started =
                self.command_with_stamp(Command::StartQuery { payload, deadline: query.timeout, options }, stamp);
            let Outcome::Started(id) = started.map_err(|error| error.without_framing(overhead))? else {
                unreachable!("a query that was accepted has an identity");
            };

            // If this agent is asked too, its application sees the query, unless that is a ping.
            let line = (expected.contains(&me) && query.name != PING_QUERY)
                .then(|| self.offer_query(me, (query.name.clone(), query.payload.clone()), query.timeout, stamp));

            let receipts = if receipts { expected.clone() } else { BTreeSet::new() };
            let answers = answers.clone();
            self.queries.open.insert(
                id.sequence,
                OpenQuery {
                    id,
                    line,
                    awaited_answers: expected,
                    awaited_receipts: receipts,
                    answers,
                },
            );

            // If this agent is asked too, its own receipt and its answer to a ping need no datagram.
            self.queries.on_receipt(id.sequence, me, self.member_name(me));
            if query.name == PING_QUERY {
                self.on_answer(id.sequence, me, Bytes::new());
            }
        }

        Ok(Answers { answers: receiver, members, not_alive: Vec::new() })
    }

    /// Returns the live members that a query asks, restricted to `matching` if that is given, and the members that it
    /// names but that are dead or have left. Fails if a member that the query names is unknown.
    fn members_to_ask(
        &self,
        query: &Query,
        matching: Option<&BTreeSet<SocketAddr>>,
    ) -> Result<(BTreeSet<SocketAddr>, Vec<String>), Error> {
        let mut asked = BTreeSet::new();
        if query.to.is_empty() {
            let live = self.node.members().filter(|member| member.state.is_live());
            asked.extend(live.map(|member| member.addr));
        }

        let mut not_alive = Vec::new();
        for member in &query.to {
            match self.find_live(&member.into()) {
                Ok(address) => {
                    asked.insert(address);
                }
                Err(Error::NotAlive(_)) if not_alive.contains(member) => {}
                Err(Error::NotAlive(name)) => not_alive.push(name),
                Err(error) => return Err(error),
            }
        }

        asked.retain(|member| matching.is_none_or(|matching| matching.contains(member)));
        Ok((asked, not_alive))
    }

    /// Returns the asked members that share their name with a live member that is not asked.
    fn ambiguous_members(&self, asked: &BTreeSet<SocketAddr>) -> BTreeSet<SocketAddr> {
        let others = self
            .node
            .members()
            .filter(|member| member.state.is_live() && !asked.contains(&member.addr));
        let names: BTreeSet<&str> = others
            .filter_map(|member| Some(split_name(member.metadata)?.0))
            .collect();
        asked
            .iter()
            .copied()
            .filter(|&member| names.contains(self.member_name(member).as_str()))
            .collect()
    }

    /// Divides the addressees among as many queries as their names need. The members in `by_address` are listed by
    /// their address instead of their name.
    fn split_query(
        &self,
        query: &Query,
        asked: BTreeSet<SocketAddr>,
        by_address: &BTreeSet<SocketAddr>,
    ) -> Result<Vec<QueryPart>, Error> {
        let encode = |to: &[String]| frame::write_query(&query.name, to, &query.payload);
        let room = event_payload_max::<SocketAddr>(self.node.config()).saturating_sub(encode(&[])?.len());

        let label = |member: SocketAddr| {
            if by_address.contains(&member) {
                member.to_string()
            } else {
                self.member_name(member)
            }
        };
        let groups = group_by_room(asked.into_iter().map(|member| (label(member), member)).collect(), room);
        let part = |(labels, asked)| Ok((encode(&addressees::with_addresses(labels, &asked, room))?, asked));
        groups.into_iter().map(part).collect()
    }
}

/// Divides members into groups whose names fit into `room` bytes. Returns the names and the addresses of each group.
///
/// The longest name comes first, so that if it does not fit, the query fails before anything is sent.
fn group_by_room(mut members: Vec<(String, SocketAddr)>, room: usize) -> Vec<(Vec<String>, BTreeSet<SocketAddr>)> {
    members.sort_by(|(a, _), (b, _)| (b.len(), a).cmp(&(a.len(), b)));

    let mut groups: Vec<(Vec<String>, BTreeSet<SocketAddr>)> = Vec::new();
    let mut used = 0;
    for namesakes in members.chunk_by(|a, b| a.0 == b.0) {
        let name = &namesakes[0].0;
        let addresses = namesakes.iter().map(|&(_, address)| address);
        used += 1 + name.len();
        match groups.last_mut() {
            Some((names, asked)) if used <= room && names.len() < usize::from(u8::MAX) => {
                names.push(name.clone());
                asked.extend(addresses);
            }
            _ => {
                used = 1 + name.len();
                groups.push((vec![name.clone()], addresses.collect()));
            }
        }
    }

    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_addressees_are_each_named_once() {
        let members: Vec<_> = (0..1000)
            .map(|port| (format!("web-{port:05}"), ([10, 0, 0, 1], port).into()))
            .collect();
        for (room, count) in [(1000, 10), (999, 11), (60_000, 4)] {
            let groups = group_by_room(members.clone(), room);
            assert_eq!(groups.len(), count);
            assert!(
                groups
                    .into_iter()
                    .flat_map(|(names, asked)| names.into_iter().zip(asked))
                    .eq(members.clone())
            );
        }
    }
}
