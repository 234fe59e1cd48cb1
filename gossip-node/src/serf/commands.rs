//! Carries out the requests of Serf's RPC that concern the members and the agent itself: `members`, `force-leave`,
//! `tags`, `join`, `stats` and `get-coordinate`.

use std::collections::BTreeSet;
use std::error::Error as StdError;
use std::time::Duration;

use gossip_core::{CommandError, SEEDS_MAX};
use regex::{Regex, RegexBuilder};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::messages::{
    Coordinate, CoordinateResponse, JoinRequest, JoinResponse, MembersFilter, MembersResponse, NodeRequest, SerfMember,
    StatsResponse, TagsRequest,
};
use crate::config::parse_address;
use crate::sync::SyncScope;
use crate::{Agent, Driver, Error, State, Tags};

/// The reason why a request is refused. The client gets its text.
pub(super) type RpcError = Box<dyn StdError + Send + Sync>;

/// The maximum size of a compiled regular expression, in bytes. It also limits the time that compiling takes.
const REGEX_BYTES_MAX: usize = 256 << 10;

/// The time that a seed has to respond to a join. PyPI's serfclient gives up after 3 s.
const JOIN_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The time from the start of a join until it stops waiting for all members to arrive. It must stay below 3 s too.
const JOIN_SYNC_TIMEOUT: Duration = Duration::from_millis(2_800);

/// The maximum number of tag filters in one request.
const TAG_FILTERS_MAX: usize = 16;

pub(super) async fn list_members(agent: &Agent, filter: MembersFilter) -> Result<MembersResponse, RpcError> {
    let member = |member: crate::Member| {
        let status = match member.state {
            State::Alive => "alive",
            State::Dead => "failed",
            State::Left => "left",
        };
        SerfMember::new(member.name, member.address, member.tags, status)
    };
    let mut members: Vec<SerfMember> = without_former_addresses(agent.members().await?)
        .into_iter()
        .map(member)
        .collect();

    retain_matching(&mut members, &filter.name, |member| &member.name)?;
    retain_matching(&mut members, &filter.status, |member| member.status)?;
    let tags = filter
        .tags
        .into_iter()
        .flatten()
        .map(|(key, expression)| (key, anchored(&expression)));
    let tags = TagFilter::new(tags.collect())?;
    members.retain(|member| tags.matches(&member.tags));

    Ok(MembersResponse { members })
}

/// Removes the departed members whose name a live member now has. Serf's clients identify members by name, so they must
/// not see the former address of a live member as failed.
fn without_former_addresses(mut members: Vec<crate::Member>) -> Vec<crate::Member> {
    let live = members.iter().filter(|member| member.state == State::Alive);
    let live: BTreeSet<String> = live.map(|member| member.name.clone()).collect();
    members.retain(|member| member.state == State::Alive || !live.contains(&member.name));
    members
}

/// Removes all dead members with the given name, or the member with the given address. As under Serf, a member that has
/// already left is not an error. With `prune`, all members also forget the removed ones. With `ignores_unknown`, it is
/// not an error either if no member has that name or address.
pub(super) async fn force_leave(agent: &Agent, request: NodeRequest, ignores_unknown: bool) -> Result<(), RpcError> {
    let NodeRequest { node, prune } = request;
    let members = agent.members().await?;
    let is_name = members.iter().any(|member| member.name == node);
    let is_meant = |member: &&crate::Member| {
        if is_name {
            member.name == node
        } else {
            parse_address(&node) == Some(member.address)
        }
    };
    let (live, gone): (Vec<_>, Vec<_>) = members
        .iter()
        .filter(is_meant)
        .partition(|member| member.state == State::Alive);

    if gone.iter().all(|member| member.state == State::Left) && !live.is_empty() {
        return Err(CommandError::NotDead.into());
    }
    if gone.is_empty() && !ignores_unknown {
        return Err(Error::NoMember(node).into());
    }

    for member in gone {
        if member.state == State::Dead {
            agent.remove(&member.address.to_string()).await?;
        }
        if !prune {
            continue;
        }

        let failed = agent.prune(member.address).await?;
        if let Some(first) = failed.first() {
            let count = failed.len();
            return Err(
                format!("{count} members, such as {first}, still list it: they are older or unreachable").into(),
            );
        }
    }
    Ok(())
}

/// Keeps the members whose `field` matches the anchored expression. An empty expression keeps all members.
fn retain_matching(
    members: &mut Vec<SerfMember>,
    expression: &str,
    field: impl Fn(&SerfMember) -> &str,
) -> Result<(), RpcError> {
    if !expression.is_empty() {
        let expression = compile_regex(&anchored(expression))?;
        members.retain(|member| expression.is_match(field(member)));
    }
    Ok(())
}

/// Anchors an expression at both ends. Like Serf, it adds no group, so `a|b` matches any text that begins with `a` or
/// ends with `b`.
fn anchored(expression: &str) -> String {
    format!("^{expression}$")
}

fn compile_regex(expression: &str) -> Result<Regex, RpcError> {
    Ok(RegexBuilder::new(expression).size_limit(REGEX_BYTES_MAX).build()?)
}

/// Pairs of a tag's key and a regular expression that its value must match. A missing tag counts as empty.
pub(super) struct TagFilter(Vec<(String, Regex)>);

impl TagFilter {
    pub(super) fn new(tags: Tags) -> Result<Self, RpcError> {
        if tags.len() > TAG_FILTERS_MAX {
            return Err(format!(
                "{} tags are more than the {TAG_FILTERS_MAX} that are allowed",
                tags.len()
            )
            .into());
        }
        tags.into_iter()
            .map(|(key, expression)| Ok((key, compile_regex(&expression)?)))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(super) fn matches(&self, tags: &Tags) -> bool {
        self.0
            .iter()
            .all(|(key, expression)| expression.is_match(tags.get(key).map_or("", String::as_str)))
    }
}

pub(super) async fn change_tags(agent: &Agent, change: TagsRequest) -> Result<(), RpcError> {
    let deleted = change.delete_tags.into_iter().flatten().map(|key| (key, None));
    let set = change.tags.into_iter().flatten().map(|(key, value)| (key, Some(value)));
    Ok(agent.change_tags(deleted.chain(set).collect()).await?)
}

/// Joins through each seed separately, because Serf's answer contains the number of seeds that were reached.
pub(super) async fn join(agent: &Agent, JoinRequest { existing }: JoinRequest) -> Result<JoinResponse, RpcError> {
    let seeds = existing.unwrap_or_default();
    if seeds.len() > SEEDS_MAX {
        return Err(format!("{} members are more than the {SEEDS_MAX} that are allowed", seeds.len()).into());
    }

    let join = |seed: String| {
        let agent = agent.clone();
        async move { agent.join_within(&[seed], JOIN_TIMEOUT).await }
    };
    let began = Instant::now();
    let results = seeds.into_iter().map(join).collect::<JoinSet<_>>().join_all().await;

    let reached = results.iter().filter(|result| result.is_ok()).count();
    if reached == 0 {
        let error = results.into_iter().find_map(Result::err).unwrap_or(Error::NoAnswer);
        return Err(error.into());
    }

    // The result is ignored: the join has succeeded even if the members run a release that is too old for this sync, or
    // respond too slowly.
    let time_left = JOIN_SYNC_TIMEOUT.saturating_sub(began.elapsed());
    let _ = agent.handle.downgrade().sync(time_left, SyncScope::Members).await;
    Ok(JoinResponse { num: reached })
}

/// Returns the agent's description and statistics, in the sections that Serf's `stats` request expects.
pub(super) async fn stats(agent: &Agent) -> Result<StatsResponse, RpcError> {
    let members = agent.members().await?;
    let counters = agent.counters().await?;
    let (health, is_encrypted) = agent
        .with(|driver| (driver.node().health_score(), driver.keyring.is_some()))
        .await?;

    let me = members.iter().find(|member| member.address == agent.address());
    let name = me.map_or_default(|me| me.name.clone());
    let count = |state| {
        members
            .iter()
            .filter(|member| member.state == state)
            .count()
            .to_string()
    };
    let section = |rows: &[(&str, String)]| {
        rows.iter()
            .map(|(key, value)| ((*key).to_owned(), value.clone()))
            .collect()
    };

    Ok(StatsResponse::from([
        (
            "agent",
            section(&[("name", name), ("address", agent.address().to_string())]),
        ),
        ("runtime", section(&[("version", env!("CARGO_PKG_VERSION").to_owned())])),
        (
            "serf",
            section(&[
                ("members", members.len().to_string()),
                ("failed", count(State::Dead)),
                ("left", count(State::Left)),
                ("health_score", health.to_string()),
                ("encrypted", is_encrypted.to_string()),
            ]),
        ),
        ("tags", me.map_or_default(|me| me.tags.clone())),
        (
            "counters",
            counters
                .iter()
                .filter(|(_, count)| **count > 0)
                .map(|(counter, total)| ((*counter).to_owned(), total.to_string()))
                .collect(),
        ),
    ]))
}

/// Returns a member's network coordinate. If the member or its coordinate is unknown, `ok` is false in the answer.
pub(super) async fn coordinate(
    agent: &Agent,
    NodeRequest { node, .. }: NodeRequest,
) -> Result<CoordinateResponse, RpcError> {
    let find = move |driver: &mut Driver| {
        let prefer_live = true;
        let address = driver.find_member(&node.as_str().into(), prefer_live).ok()?;
        driver.node().coordinate_of(&address)
    };

    let seconds = |nanos: i64| nanos as f64 / 1e9;
    let answer = agent.with(find).await?.map(|estimate| CoordinateResponse {
        coord: Coordinate {
            vec: estimate.position.map(seconds).to_vec(),
            error: estimate.error().into(),
            adjustment: seconds(estimate.adjustment),
            height: seconds(estimate.height),
        },
        ok: true,
    });
    Ok(answer.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_former_address_of_a_live_name_is_not_listed() {
        let members = [
            ("a", 1, State::Dead),
            ("a", 2, State::Alive),
            ("a", 3, State::Left),
            ("b", 4, State::Dead),
        ];
        let members = members.map(|(name, port, state)| crate::Member {
            name: name.to_owned(),
            address: ([10, 0, 0, 1], port).into(),
            state,
            tags: Tags::new(),
            rtt: None,
        });

        assert!(
            without_former_addresses(members.into())
                .iter()
                .map(|member| member.address.port())
                .eq([2, 4])
        );
    }
}
