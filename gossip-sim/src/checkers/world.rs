//! History of all hosts: their lives, their faults, and what each node observed of the others.
//!
//! Checkers compare the nodes with it. The caller reports faults ([`World::disturb`]). A node is *healthy* while it
//! is up, is to be a member, and neither it nor the whole network has a fault. Promises concern healthy nodes,
//! whatever happens to the others.

use core::time::Duration;

use gossip_core::{Config, Event, MemberState};

use super::Nodes;
use super::bounds::Bounds;
use crate::addresses::{Addresses, NodeId};
#[allow(deprecated)]
pub use crate::compat::aliases::{Belief, Truth};

/// State of a member as a node reported it to its application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedState {
    /// `None` if the member is unknown or forgotten.
    pub state: Option<MemberState>,
    /// Time of the last change.
    pub since: Duration,
    /// Time since which the member counts as live, or as not live.
    pub live_since: Duration,
}

impl ObservedState {
    /// Returns whether the member counts as live.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.state.is_some_and(MemberState::is_live)
    }
}

/// History of a host.
#[derive(Debug, Clone)]
pub struct HostHistory {
    /// True while its process runs.
    pub up: bool,
    /// True from the command to join until it left.
    pub member: bool,
    /// Number of its lives so far.
    pub life: u32,
    /// Host number of its address: another host's for a twin.
    pub address: NodeId,
    /// Time of its crash or of the end of its goodbye.
    pub gone_since: Duration,
    /// Its configuration, once it is known.
    pub config: Option<Config>,
    /// True if this life ever knew another live member.
    pub met: bool,
    /// Highest health score since the node became healthy, or since the last departure of any node.
    pub health: u8,
    suspended: Duration,
    disturbances: u32,
    healthy_since: Duration,
    observed: Vec<ObservedState>,
}

/// Histories of all hosts.
#[derive(Debug, Clone, Default)]
pub struct World {
    now: Duration,
    nodes: Vec<HostHistory>,
    /// End of all faults, arrivals and departures.
    calm_since: Option<Duration>,
    settled_since: Option<Duration>,
    idle_since: Option<Duration>,
    everywhere: u32,
    paused: Duration,
    /// Hosts that changed their names with a restart: each with a former name and its last life.
    former_names: Vec<(NodeId, String, u32)>,
    broken_link: Option<(NodeId, NodeId)>,
}

impl World {
    /// Returns the time of the last event.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns all hosts that ever existed.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        0..self.nodes.len() as NodeId
    }

    /// Returns the history of a host.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&HostHistory> {
        self.nodes.get(id as usize)
    }

    /// Returns whether a host is up and is to be a member.
    #[must_use]
    pub fn is_member(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|host| host.up && host.member)
    }

    /// Returns the members.
    pub fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.ids().filter(|&id| self.is_member(id))
    }

    /// Returns the time since which a member is healthy, or `None` if it is not.
    #[must_use]
    pub fn healthy_since(&self, id: NodeId) -> Option<Duration> {
        let host = self.node(id).filter(|host| host.up && host.member && host.disturbances == 0)?;
        (self.everywhere == 0).then_some(host.healthy_since)
    }

    /// Returns the time since which a host has no fault, whether it is up or not. `None` if it has one.
    #[must_use]
    pub fn undisturbed_since(&self, id: NodeId) -> Option<Duration> {
        self.node(id).filter(|host| host.disturbances == 0).map(|host| host.healthy_since)
    }

    /// Returns what a node observed of another.
    #[must_use]
    pub fn observed(&self, of: NodeId, about: NodeId) -> Option<&ObservedState> {
        self.node(of)?.observed.get(about as usize)
    }

    /// Returns the bounds that apply to a node, once its configuration is known.
    #[must_use]
    pub fn bounds(&self, id: NodeId) -> Option<Bounds<'_>> {
        let host = self.node(id)?;
        Some(Bounds { config: host.config.as_ref()?, members: self.nodes.len(), health: host.health })
    }

    /// Returns the time since which there are no faults, arrivals and departures.
    #[must_use]
    pub fn calm_since(&self) -> Option<Duration> {
        self.calm_since
    }

    /// Returns the time since which all nodes agree, as the caller reported.
    #[must_use]
    pub fn settled_since(&self) -> Option<Duration> {
        self.settled_since
    }

    /// Returns the time since which there is no news either.
    #[must_use]
    pub fn idle_since(&self) -> Option<Duration> {
        self.idle_since
    }

    /// Reports that all faults, arrivals and departures are over, or that new ones begin. Open deaths are to be
    /// detected from now on.
    pub fn set_calm(&mut self, calm: bool) {
        self.calm_since = calm.then_some(self.now);
        (self.settled_since, self.idle_since) = (None, None);
    }

    /// Reports that all nodes agree from now on.
    pub fn set_settled(&mut self) {
        self.settled_since = Some(self.now);
    }

    /// Reports whether there is news to spread.
    pub fn set_idle(&mut self, idle: bool) {
        self.idle_since = idle.then_some(self.now);
    }

    /// Reports that the clock of a host will stand still for a time.
    pub(crate) fn suspend(&mut self, id: NodeId, span: Duration) {
        self.host_mut(id).suspended += span;
    }

    /// Returns the time for which the clock of a host has stood still.
    pub(super) fn suspended(&self, id: NodeId) -> Duration {
        self.node(id).map(|host| host.suspended).unwrap_or_default()
    }

    /// Reports that a process will be paused for a time, in which datagrams wait for it.
    pub(crate) fn pause(&mut self, span: Duration) {
        self.paused += span;
    }

    /// Returns the sum of the pauses of all processes.
    pub(super) fn paused(&self) -> Duration {
        self.paused
    }

    /// Reports that a process has ended in a life, and that the next one at its address has another name.
    pub(crate) fn retire_name(&mut self, id: NodeId, name: &str, life: u32) {
        self.former_names.push((id, name.to_owned(), life));
    }

    pub(super) fn former_names(&self) -> &[(NodeId, String, u32)] {
        &self.former_names
    }

    /// Reports that the link between an origin and a receiver is the only fault, or that this is over.
    pub(crate) fn set_broken_link(&mut self, link: Option<(NodeId, NodeId)>) {
        self.broken_link = link;
    }

    pub(super) fn broken_link(&self) -> Option<(NodeId, NodeId)> {
        self.broken_link
    }

    /// Reports a new fault of a host.
    pub fn disturb(&mut self, id: NodeId) {
        self.host_mut(id).disturbances += 1;
    }

    /// Reports the end of a fault.
    pub fn relieve(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host_mut(id);
        host.disturbances = host.disturbances.saturating_sub(1);
        if host.disturbances == 0 {
            host.is_healthy_from(now);
        }
    }

    /// Reports a fault of the whole network.
    pub fn disturb_all(&mut self) {
        self.everywhere += 1;
    }

    /// Reports the end of such a fault.
    pub fn relieve_all(&mut self) {
        self.everywhere = self.everywhere.saturating_sub(1);
        if self.everywhere == 0 {
            let now = self.now;
            self.nodes.iter_mut().for_each(|host| host.is_healthy_from(now));
        }
    }

    pub(super) fn at(&mut self, now: Duration) {
        self.now = now;
    }

    /// A process starts for the first time or again.
    pub(super) fn on_start(&mut self, id: NodeId) {
        let now = self.now;
        let unknown = ObservedState { state: None, since: now, live_since: now };
        self.host_mut(id);
        let count = self.nodes.len();
        let host = self.host_mut(id);
        (host.up, host.member, host.met) = (true, false, false);
        host.life += 1;
        host.config = None;
        host.observed = vec![unknown; count];
        host.is_healthy_from(now);
    }

    /// Reports that a process uses the address of another. It never counts as a member or as healthy.
    pub fn set_twin(&mut self, id: NodeId, of: NodeId) {
        self.host_mut(id).address = of;
        self.disturb(id);
    }

    pub(super) fn on_member(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host_mut(id);
        if !host.member && host.address == id {
            host.member = true;
            host.is_healthy_from(now);
        }
    }

    pub(super) fn on_config(&mut self, id: NodeId, config: &Config) {
        self.host_mut(id).config = Some(config.clone());
    }

    /// A process crashed, or its node left while the process goes on.
    pub(super) fn on_gone(&mut self, id: NodeId, up: bool) {
        let now = self.now;
        let host = self.host_mut(id);
        (host.up, host.member, host.gone_since) = (up, false, now);
        // This departure is to be detected: only the health scores from now on matter.
        self.nodes.iter_mut().for_each(|host| host.health = 0);
    }

    pub(super) fn on_event<A: Addresses>(&mut self, id: NodeId, event: &Event<A>) {
        match event {
            Event::MemberChanged { addr, state, .. } => self.observe(id, addr, Some(*state)),
            Event::MemberForgotten { addr } => self.observe(id, addr, None),
            Event::Left => self.on_gone(id, true),
            _ => {}
        }
    }

    fn observe<A: Addresses>(&mut self, id: NodeId, about: &A, state: Option<MemberState>) {
        self.host_mut(id);
        let Some(about) = about.id() else { return };
        // A claim may concern an address without a host.
        self.host_mut(about);
        let now = self.now;
        let host = self.host_mut(id);
        let observed = &mut host.observed[about as usize];
        let next = ObservedState { state, since: now, live_since: now };
        host.met |= next.is_live();
        *observed = if next.is_live() == observed.is_live() {
            ObservedState { live_since: observed.live_since, ..next }
        } else {
            next
        };
    }

    pub(super) fn on_tick<A: Addresses>(&mut self, nodes: &Nodes<'_, A>) {
        for id in self.ids() {
            let Some(node) = nodes(id) else { continue };
            let host = self.host_mut(id);
            if host.config.as_ref() != Some(node.config()) {
                host.config = Some(node.config().clone());
            }
            host.health = host.health.max(node.health_score());
        }
    }

    fn host_mut(&mut self, id: NodeId) -> &mut HostHistory {
        let now = self.now;
        let unknown = ObservedState { state: None, since: now, live_since: now };
        while self.nodes.len() <= id as usize {
            self.nodes.iter_mut().for_each(|host| host.observed.push(unknown));
            let observed = vec![unknown; self.nodes.len() + 1];
            self.nodes.push(HostHistory {
                up: false,
                member: false,
                life: 0,
                address: self.nodes.len() as NodeId,
                gone_since: now,
                config: None,
                met: false,
                health: 0,
                suspended: Duration::ZERO,
                disturbances: 0,
                healthy_since: now,
                observed,
            });
        }
        &mut self.nodes[id as usize]
    }
}

impl HostHistory {
    fn is_healthy_from(&mut self, now: Duration) {
        self.healthy_since = now;
        self.health = 0;
    }
}
