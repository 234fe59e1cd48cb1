//! Keeps track of an agent's seeds. It does no IO.
//!
//! The book decides when the names of seeds are resolved, which addresses the core *calls* by sending a `Join`, and
//! which addresses are greeted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Instant, MemberState, Node, SEEDS_MAX};

use super::SEED_TIMEOUT;
use super::found::FoundSeeds;
use super::resolve::{ResolvedAddress, parse_ip_seed};
use super::seed::Seed;
use crate::address::LocalAddresses;
use crate::paths::{AgentView, Paths};
use crate::socket::SendRoute;
use crate::warnings::Diagnosis;

/// The interval between the first handshakes with a seed that is not a member.
const GREET_INTERVAL_FIRST: Duration = Duration::from_millis(500);
/// The interval between later handshakes while the agent has no other member.
const GREET_INTERVAL_ALONE: Duration = Duration::from_secs(2);
/// The interval between later handshakes while the agent has other members.
const GREET_INTERVAL_JOINED: Duration = Duration::from_secs(20);

/// The number of handshakes that use the interval `GREET_INTERVAL_FIRST`.
const FAST_GREET_ATTEMPTS: u32 = 8;

/// The seeds of an agent, and the state of its attempts to join through them.
#[derive(Debug)]
pub(crate) struct SeedBook {
    /// The addresses of this agent.
    own_addresses: LocalAddresses,
    /// All seeds, both the given and the found ones.
    seeds: Vec<Seed>,
    pub(crate) found: FoundSeeds,
    /// The seeds that were restored from the snapshot. They are dropped when another seed is added, or when their
    /// member leaves. Once the agent has a member, only those remain that the core knows.
    restored: Vec<SocketAddr>,
    /// The addresses that the core was given last.
    called: Vec<SocketAddr>,
    /// True if the core must call the addresses again, although they have not changed.
    is_call_due: bool,
    called_at: Instant,
    /// The time of the last datagram from each member. It is recorded only until `listens_until`.
    last_heard: BTreeMap<SocketAddr, Instant>,
    /// The time until which a join may be waiting for responses.
    listens_until: Instant,
    /// For each address, the time of the last handshake and the number of attempts so far.
    handshakes: BTreeMap<SocketAddr, (Instant, u32)>,
    /// The last time at which the agent had another live member.
    joined_at: Instant,
    /// The members that have left since the seeds were last reviewed.
    pub(crate) just_left: Vec<SocketAddr>,
    /// The number of seeds and addresses that were left out because of the limit `SEEDS_MAX`.
    pub(crate) dropped: u64,
}

impl SeedBook {
    pub(crate) fn new(own: LocalAddresses, restored: &[SocketAddr], found: FoundSeeds) -> Self {
        Self {
            own_addresses: own,
            seeds: Vec::new(),
            found,
            restored: restored.to_vec(),
            called: restored.to_vec(),
            is_call_due: false,
            called_at: Instant::ZERO,
            last_heard: BTreeMap::new(),
            listens_until: Instant::ZERO,
            handshakes: BTreeMap::new(),
            joined_at: Instant::ZERO,
            just_left: Vec::new(),
            dropped: 0,
        }
    }

    pub(crate) const fn own_addresses(&self) -> LocalAddresses {
        self.own_addresses
    }

    /// Replaces the list of seeds by the given and the found ones. A seed that stays keeps its resolved addresses.
    pub(super) fn set_seeds(&mut self, now: Instant, given: &[String]) {
        let texts: Vec<String> = self.found.texts().chain(given).cloned().collect();
        self.seeds.retain(|seed| texts.contains(&seed.text));

        for text in &texts {
            if self.seeds.iter().all(|seed| seed.text != *text) {
                self.restored.clear();
                self.seeds.push(Seed::new(now, text.clone()));
                if let Some(found) = parse_ip_seed(text) {
                    self.on_resolved(now, text, Ok(vec![found]));
                }
            }
        }
    }

    /// Treats the seeds in `texts` as new, so that they are resolved and called at once, and starts to record
    /// responses.
    pub(super) fn reset_seeds(&mut self, now: Instant, texts: &[String]) {
        self.listens_until = now + 2 * SEED_TIMEOUT;
        self.seeds.retain(|seed| !texts.contains(&seed.text));
        self.is_call_due = true;
        self.handshakes.clear();
    }

    /// Records the sender of a datagram that the core has accepted, as long as a join may be waiting for it.
    pub(crate) fn on_datagram(&mut self, now: Instant, from: SocketAddr, node: &Node<SocketAddr>) {
        if now < self.listens_until && node.member(&from).is_some() {
            self.last_heard.insert(from, now);
        } else if now >= self.listens_until && !self.last_heard.is_empty() {
            self.last_heard.clear();
        }
    }

    /// Returns true if `member` has sent a datagram at or after `since`. Without `since`, it always returns true.
    pub(super) fn has_responded(&self, member: SocketAddr, since: Option<Instant>) -> bool {
        self.last_heard.get(&member).copied() >= since
    }

    /// Schedules another call if the last one is at least `pause` ago. This is needed because the core does not repeat
    /// its call to a seed that is already a member.
    pub(super) fn call_again_after(&mut self, now: Instant, pause: Duration) {
        self.is_call_due |= now.since(self.called_at) >= pause;
    }

    /// Schedules another call if `address` is among the addresses that the core was given last.
    pub(crate) fn call_again(&mut self, address: SocketAddr) {
        self.is_call_due |= self.called.contains(&address);
    }

    /// Returns the names to resolve now. The caller must report each result to [`on_resolved`](Self::on_resolved).
    pub(super) fn take_lookups(&mut self, now: Instant) -> Vec<String> {
        let take = |seed: &mut Seed| seed.lookup_at.take_if(|at| *at <= now).map(|_| seed.text.clone());
        self.seeds.iter_mut().filter_map(take).collect()
    }

    pub(super) fn on_resolved(&mut self, now: Instant, text: &str, result: Result<Vec<ResolvedAddress>, String>) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.text == text) {
            self.dropped += seed.on_resolved(now, &self.own_addresses, result) as u64;
        }
    }

    /// Returns the addresses of all seeds. They are interleaved, beginning with the newest seed, so that a seed with
    /// many addresses cannot use up the limit `SEEDS_MAX`.
    fn addresses(&self, view: AgentView<'_>, paths: &Paths) -> Vec<SocketAddr> {
        let lists = self
            .seeds
            .iter()
            .rev()
            .map(|seed| seed.addresses(view, paths))
            .chain([self.restored.clone()]);
        let mut ranked: Vec<_> = lists.flat_map(|list| list.into_iter().enumerate()).collect();
        ranked.sort_by_key(|&(rank, _)| rank);
        ranked.into_iter().map(|(_, address)| address).collect()
    }

    /// Returns the live members among the seeds, the newest first.
    pub(crate) fn members(&self, view: AgentView<'_>, paths: &Paths) -> Vec<SocketAddr> {
        let mut members = Vec::new();
        for member in self
            .addresses(view, paths)
            .into_iter()
            .map(|address| paths.target(view, address))
        {
            if member != view.node.local() && view.is_live(member) && !members.contains(&member) {
                members.push(member);
            }
        }
        members
    }

    /// Returns the addresses that the core should call now, or `None` if no call is due. Each called member sends its
    /// member list, so a change that concerns only live members does not cause a call.
    pub(super) fn take_calls(&mut self, view: AgentView<'_>, paths: &Paths) -> Option<Vec<SocketAddr>> {
        let has_joined = view.node.live_members() > 1;
        if has_joined {
            self.joined_at = view.now;
        }
        self.restored.retain(|seed| match view.node.member(seed) {
            Some(member) => member.state != MemberState::Left,
            None => !has_joined,
        });

        let seed_addresses = self.addresses(view, paths);
        let mut calls: Vec<_> = seed_addresses
            .iter()
            .take(SEEDS_MAX)
            .map(|&address| paths.target(view, address))
            .collect();
        calls.retain(|&address| address != view.node.local());
        calls.sort_unstable();
        calls.dedup();

        let is_not_live = |address: &&SocketAddr| !view.is_live(**address);
        let is_same = calls
            .iter()
            .filter(is_not_live)
            .eq(self.called.iter().filter(is_not_live));
        if !std::mem::take(&mut self.is_call_due) && is_same {
            return None;
        }

        self.dropped += seed_addresses.len().saturating_sub(SEEDS_MAX) as u64;
        self.called.clone_from(&calls);
        self.called_at = view.now;
        Some(calls)
    }

    /// Starts the handshakes that are due with addresses at which a `Join` has found no live member.
    pub(super) fn greet_seeds(&mut self, view: AgentView<'_>, paths: &mut Paths) {
        let mut addresses = self.addresses(view, paths);
        addresses.truncate(SEEDS_MAX);
        addresses.retain(|&address| !view.is_live(address));
        self.handshakes.retain(|address, _| addresses.contains(address));

        let later_interval = if view.node.live_members() > 1 {
            GREET_INTERVAL_JOINED
        } else {
            GREET_INTERVAL_ALONE
        };
        for address in addresses {
            let (last_attempt_at, attempts) = self.handshakes.entry(address).or_insert((view.now, 0));
            let interval = if *attempts < FAST_GREET_ATTEMPTS {
                GREET_INTERVAL_FIRST
            } else {
                later_interval
            };
            if view.now.since(*last_attempt_at) < interval {
                continue;
            }
            *last_attempt_at = view.now;
            *attempts = attempts.saturating_add(1);

            let target = paths.target(view, address);
            if !view.is_live(target) {
                // The attempts alternate between the advertised source address and the one that the kernel chooses.
                let route = if *attempts % 2 == 1 {
                    SendRoute::Advertised
                } else {
                    SendRoute::Routed
                };
                paths.greet(view, target, route);
            }

            // A load balancer sends a whole flow to one member, which may be this agent or a dead one. Two new flows in
            // a row reach different members, even if all agents take turns. Each new source port begins a flow.
            let new_flows = if target == address { 1 } else { 2 };
            for _ in 0..new_flows {
                paths.greet(view, address, SendRoute::NewPort);
            }
        }
    }

    /// Returns the seeds whose text is in `texts`.
    pub(super) fn select_seeds<'b>(&'b self, texts: &'b [String]) -> impl Iterator<Item = &'b Seed> {
        self.seeds.iter().filter(|seed| texts.contains(&seed.text))
    }

    /// Returns the seeds from the snapshot and from the program's source of seeds.
    pub(super) fn found_seeds(&self) -> impl Iterator<Item = &Seed> {
        self.seeds
            .iter()
            .filter(|seed| self.found.texts().any(|text| *text == seed.text))
    }

    /// Drops the seeds of the snapshot if they are no longer needed.
    pub(super) fn review_snapshot_seeds(&mut self, view: AgentView<'_>, paths: &Paths) {
        let has_led_to_member = self
            .select_seeds(self.found.snapshot_seeds())
            .any(|seed| !seed.members(view, paths).is_empty());
        let is_alone = view.node.live_members() < 2;
        self.found.review_snapshot_seeds(view.now, is_alone, has_led_to_member);
    }

    /// Returns the seeds that are not configured and whose member has left. They should be dropped, because another
    /// cluster may get their addresses.
    pub(super) fn take_obsolete_seeds(
        &mut self,
        view: AgentView<'_>,
        paths: &Paths,
        configured: &[String],
    ) -> Vec<String> {
        let just_left = std::mem::take(&mut self.just_left);
        // A seed that was added after its member had left gets time to respond.
        let is_due = |seed: &Seed| {
            view.now.since(seed.added_at) > SEED_TIMEOUT
                || seed.targets(view, paths).any(|target| just_left.contains(&target))
        };

        let added = self.seeds.iter().filter(|seed| !configured.contains(&seed.text));
        let obsolete = added.filter(|seed| is_due(seed) && seed.has_left(view, paths));
        obsolete.map(|seed| seed.text.clone()).collect()
    }

    /// Returns the causes that are worth a warning. A silent seed is not worth one while the agent has other members.
    pub(super) fn warnings(&self, view: AgentView<'_>, paths: &Paths) -> Vec<Diagnosis> {
        let warnings_of_seed = |seed: &Seed| {
            let is_late = view.now.since(seed.changed_at.max(self.joined_at)) >= SEED_TIMEOUT;
            // A cause that is not certain could be a mere delay or a lost datagram, so it is reported only late.
            let is_due = move |cause: &Diagnosis| is_late || cause.is_certain();
            seed.failure_causes(view, paths).into_iter().filter(is_due)
        };

        let source_failure = self.found.source_trouble().filter(|trouble| trouble.is_certain());
        self.seeds
            .iter()
            .flat_map(warnings_of_seed)
            .chain(source_failure.cloned())
            .collect()
    }
}
