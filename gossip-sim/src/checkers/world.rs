//! The true history of all simulated hosts: their lives, their faults, and what each node has observed of the others.
//!
//! The checkers compare the nodes with this history. The test reports faults to it (`World::disturb`). A node is
//! *healthy* while it is up, is supposed to be a member, and neither it nor the whole network has a fault. The
//! checkers' properties apply to healthy nodes, whatever happens to the other nodes. The world is *calm* once the
//! faults, arrivals and departures are over, and *settled* once all nodes have agreed.

use core::time::Duration;

use gossip_core::{Config, Event, MemberState};

use super::Nodes;
use super::bounds::Bounds;
use crate::addresses::{Addresses, NodeId};

/// State of a member as a node reported it to its application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObservedState {
    /// `None` if the member is unknown or forgotten.
    pub state: Option<MemberState>,
    /// Time of the last change.
    pub since: Duration,
    /// The time at which the member last changed between live and not live.
    pub live_since: Duration,
}

impl ObservedState {
    /// Returns whether the member counts as live.
    #[must_use]
    pub(crate) fn is_live(&self) -> bool {
        self.state.is_some_and(MemberState::is_live)
    }
}

/// History of a host.
#[derive(Debug, Clone)]
pub(crate) struct HostHistory {
    /// True while its process runs.
    pub up: bool,
    /// True while the node is supposed to be a member: from the command to join until it leaves or crashes.
    pub member: bool,
    /// The number of times that its process has started.
    pub life: u32,
    /// The id of the host whose address it uses. This is its own id, unless it is a twin, which is a second process at
    /// another host's address.
    pub address: NodeId,
    /// The time at which it crashed or finished leaving.
    pub gone_since: Duration,
    /// Its configuration, once it is known.
    pub config: Option<Config>,
    /// True if the current process has ever known another live member.
    pub met: bool,
    /// The highest of Lifeguard's health scores (0 is best) since the node became healthy, or since the last departure
    /// of any node.
    pub health: u8,
    /// The total time for which its clock has stood still.
    suspended: Duration,
    /// The number of faults that currently affect it.
    disturbances: u32,
    healthy_since: Duration,
    /// The state of each other host as this node last reported it, by host id.
    observed: Vec<ObservedState>,
}

/// Histories of all hosts.
#[derive(Debug, Clone, Default)]
pub(crate) struct World {
    now: Duration,
    nodes: Vec<HostHistory>,
    /// The time since which there have been no faults, arrivals or departures.
    calm_since: Option<Duration>,
    settled_since: Option<Duration>,
    idle_since: Option<Duration>,
    /// The number of faults that currently affect the whole network.
    network_faults: u32,
    /// The sum of the pauses of all processes.
    total_paused: Duration,
    /// Hosts that changed their names with a restart. Each entry has the host, its former name, and the last life that
    /// had this name.
    former_names: Vec<(NodeId, String, u32)>,
    /// The origin and the receiver at the two ends of a broken link, while that link is the only fault.
    broken_link: Option<(NodeId, NodeId)>,
}

impl World {
    /// Returns the time of the last event.
    #[must_use]
    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    /// Returns all hosts that ever existed.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        0..self.nodes.len() as NodeId
    }

    /// Returns the history of a host.
    #[must_use]
    pub(crate) fn node(&self, id: NodeId) -> Option<&HostHistory> {
        self.nodes.get(id as usize)
    }

    /// Returns whether a host is up and is supposed to be a member.
    #[must_use]
    pub(crate) fn is_member(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|host| host.up && host.member)
    }

    /// Returns the members.
    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.ids().filter(|&id| self.is_member(id))
    }

    /// Returns the time since which a member is healthy, or `None` if it is not.
    #[must_use]
    pub(crate) fn healthy_since(&self, id: NodeId) -> Option<Duration> {
        let host = self
            .node(id)
            .filter(|host| host.up && host.member && host.disturbances == 0)?;
        (self.network_faults == 0).then_some(host.healthy_since)
    }

    /// Returns the time since which a host has had no fault, whether it is up or not. Returns `None` while it has a
    /// fault.
    #[must_use]
    pub(crate) fn undisturbed_since(&self, id: NodeId) -> Option<Duration> {
        self.node(id)
            .filter(|host| host.disturbances == 0)
            .map(|host| host.healthy_since)
    }

    /// Returns the state of the node `about` as the node `of` last reported it.
    #[must_use]
    pub(crate) fn observed(&self, of: NodeId, about: NodeId) -> Option<&ObservedState> {
        self.node(of)?.observed.get(about as usize)
    }

    /// Returns the time bounds within which a node must detect failures and spread news, once its configuration is
    /// known.
    #[must_use]
    pub(crate) fn bounds(&self, id: NodeId) -> Option<Bounds<'_>> {
        let host = self.node(id)?;
        Some(Bounds {
            config: host.config.as_ref()?,
            members: self.nodes.len(),
            health: host.health,
        })
    }

    /// Returns the time since which there have been no faults, arrivals or departures.
    #[must_use]
    pub(crate) fn calm_since(&self) -> Option<Duration> {
        self.calm_since
    }

    /// Returns the time since which all nodes agree, as the caller reported.
    #[must_use]
    pub(crate) fn settled_since(&self) -> Option<Duration> {
        self.settled_since
    }

    /// Returns the time since which there has been no news to spread, as the caller reported.
    #[must_use]
    pub(crate) fn idle_since(&self) -> Option<Duration> {
        self.idle_since
    }

    /// Reports that all faults, arrivals and departures are over (`true`), or that new ones begin (`false`). The time
    /// allowed for agreement, which includes detecting outstanding deaths, starts now.
    pub(crate) fn set_calm(&mut self, calm: bool) {
        self.calm_since = calm.then_some(self.now);
        self.settled_since = None;
        self.idle_since = None;
    }

    /// Reports that all nodes agree from now on.
    pub(crate) fn set_settled(&mut self) {
        self.settled_since = Some(self.now);
    }

    /// Reports that there is no more news to spread (`true`), or that there is news again (`false`).
    pub(crate) fn set_idle(&mut self, idle: bool) {
        self.idle_since = idle.then_some(self.now);
    }

    /// Reports that the clock of a host will stand still for a time.
    pub(crate) fn record_suspension(&mut self, id: NodeId, span: Duration) {
        self.host_mut(id).suspended += span;
    }

    /// Returns the time for which the clock of a host has stood still.
    pub(super) fn time_suspended(&self, id: NodeId) -> Duration {
        self.node(id).map_or_default(|host| host.suspended)
    }

    /// Reports that a process will be paused for a time, in which datagrams wait for it.
    pub(crate) fn record_pause(&mut self, span: Duration) {
        self.total_paused += span;
    }

    /// Returns the sum of the pauses of all processes.
    pub(super) fn time_paused(&self) -> Duration {
        self.total_paused
    }

    /// Reports that the process called `name` has stopped in the life `life`, and that the next process at its address
    /// has another name.
    pub(crate) fn retire_name(&mut self, id: NodeId, name: &str, life: u32) {
        self.former_names.push((id, name.to_owned(), life));
    }

    pub(super) fn former_names(&self) -> &[(NodeId, String, u32)] {
        &self.former_names
    }

    /// Reports that the link between an origin and a receiver is the only fault. `None` reports that the link works
    /// again.
    pub(crate) fn set_broken_link(&mut self, link: Option<(NodeId, NodeId)>) {
        self.broken_link = link;
    }

    pub(super) fn broken_link(&self) -> Option<(NodeId, NodeId)> {
        self.broken_link
    }

    /// Reports a new fault of a host.
    pub(crate) fn disturb(&mut self, id: NodeId) {
        self.host_mut(id).disturbances += 1;
    }

    /// Reports the end of one fault of a host.
    pub(crate) fn relieve(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host_mut(id);
        host.disturbances = host.disturbances.saturating_sub(1);
        if host.disturbances == 0 {
            host.restart_healthy_time(now);
        }
    }

    /// Reports a fault of the whole network.
    pub(crate) fn disturb_all(&mut self) {
        self.network_faults += 1;
    }

    /// Reports the end of a fault of the whole network.
    pub(crate) fn relieve_all(&mut self) {
        self.network_faults = self.network_faults.saturating_sub(1);
        if self.network_faults == 0 {
            let now = self.now;
            self.nodes.iter_mut().for_each(|host| host.restart_healthy_time(now));
        }
    }

    /// Sets the current time.
    pub(super) fn set_now(&mut self, now: Duration) {
        self.now = now;
    }

    /// Records that a process has started, for the first time or again.
    pub(super) fn on_start(&mut self, id: NodeId) {
        let now = self.now;
        let unknown = ObservedState { state: None, since: now, live_since: now };
        // This call creates the host's history if it is new, so that `count` includes the host.
        self.host_mut(id);
        let count = self.nodes.len();

        let host = self.host_mut(id);
        host.up = true;
        host.member = false;
        host.met = false;
        host.life += 1;
        host.config = None;
        host.observed = vec![unknown; count];
        host.restart_healthy_time(now);
    }

    /// Reports that the process `id` uses the address of the host `of`. Such a twin never counts as a member or as
    /// healthy.
    pub(crate) fn set_twin(&mut self, id: NodeId, of: NodeId) {
        self.host_mut(id).address = of;
        self.disturb(id);
    }

    /// Records that a node is now supposed to be a member. Has no effect on a twin.
    pub(super) fn mark_as_member(&mut self, id: NodeId) {
        let now = self.now;
        let host = self.host_mut(id);
        if !host.member && host.address == id {
            host.member = true;
            host.restart_healthy_time(now);
        }
    }

    pub(super) fn on_config(&mut self, id: NodeId, config: &Config) {
        self.host_mut(id).config = Some(config.clone());
    }

    /// Records that a process has crashed (`up` is false), or that its node has left while the process keeps running
    /// (`up` is true).
    pub(super) fn on_gone(&mut self, id: NodeId, up: bool) {
        let now = self.now;
        let host = self.host_mut(id);
        host.up = up;
        host.member = false;
        host.gone_since = now;

        // The time for detecting this departure starts now, so only the health scores from now on matter.
        self.nodes.iter_mut().for_each(|host| host.health = 0);
    }

    pub(super) fn on_event<A: Addresses>(&mut self, id: NodeId, event: &Event<A>) {
        match event {
            Event::MemberChanged { addr, state, .. } => self.record_observation(id, addr, Some(*state)),
            Event::MemberForgotten { addr } => self.record_observation(id, addr, None),
            Event::Left => self.on_gone(id, true),
            _ => {}
        }
    }

    /// Records the state that the node `id` has reported for the member at the address `about`.
    fn record_observation<A: Addresses>(&mut self, id: NodeId, about: &A, state: Option<MemberState>) {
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

    /// Records the current configuration and health score of each node that is up.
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

    /// Returns the history of a host. Creates the missing histories of all hosts up to `id`.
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
    /// Restarts the host's healthy time at `now`, and resets its highest health score.
    fn restart_healthy_time(&mut self, now: Duration) {
        self.healthy_since = now;
        self.health = 0;
    }
}
