//! Decides when each host of an update may change, so that a service never lacks more than one member.
//!
//! A host has its *turn* from the order to install until it is healthy again, including any reboot. A restore, which
//! returns a host to its old version, is a turn too. Two hosts of one service never have their turn at once, even in
//! different updates, and the host of a service's leader comes last. Whether the service can spare the member is for
//! the host to find out, in `installer::members`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Fleet;
use super::configurations::choose_canaries;
use super::rollout::{Rollout, RolloutHost};
use super::services::{Placement, ServiceKey};
use crate::model::job::JobId;
use crate::model::release::Release;
use crate::model::step::{MemberRules, Step};
use crate::model::time::Now;
use crate::model::update::{HostState, Update};

/// The time that the scripts of one member, and its stop, may take in one step.
const MEMBER_SCRIPTS_TIME: Duration = Duration::from_secs(600);

/// A host that has yet to change, with the names of the services that it leads.
pub(super) type Contender<'a> = (&'a str, &'a [String]);

impl Update {
    /// Returns whether the update's hosts take turns with the other hosts of their services.
    pub(super) fn respects_services(&self) -> bool {
        let inherits_units = self.inherited.as_ref().is_some_and(|kept| !kept.services.is_empty());
        !self.ignore_services && (self.release.may_stop_members() || inherits_units)
    }
}

impl Fleet {
    /// Gives their turn to the hosts of a running update that may have it now. Does nothing if the update's hosts
    /// simply go in the order of their names, because it is no configuration, reboots and skips none, and none has a
    /// member.
    pub(super) fn give_due_turns(&mut self, now: Now, id: JobId) {
        let Some((stage, waiting)) = self.engine.waiting_for_turns(id) else {
            return;
        };
        let is_install = matches!(stage.action.step(), Some(Step::Install(_)));
        let waiting: BTreeSet<String> = waiting.into_iter().map(str::to_owned).collect();

        let rollout = &self.rollouts[&id];
        let hosts = if is_install {
            self.next_installations(id, waiting)
        } else if rollout.hosts.values().any(|host| self.is_rebooting(host)) {
            // The final verification of all hosts waits for the last reboot.
            BTreeSet::new()
        } else {
            waiting
        };

        let rollout = &self.rollouts[&id];
        if is_install && rollout.row.release.is_configuration() {
            let followers = hosts.iter().filter(|host| rollout.has_canaries_for(host));
            self.engine.add_followers(id, followers.cloned());
        }
        self.engine.give_turns(now, id, &hosts);
    }

    /// Returns those of the `waiting` hosts that may begin to install now.
    fn next_installations(&mut self, id: JobId, waiting: BTreeSet<String>) -> BTreeSet<String> {
        let placement = self.placement_for(&self.rollouts[&id].row);
        let hosts = &self.rollouts[&id].hosts;
        // A host that is skipped for its newer version still has its task, which does nothing.
        let (skipped, waiting): (BTreeSet<String>, BTreeSet<String>) = waiting
            .into_iter()
            .partition(|host| hosts[host].row.state == HostState::Skipped);
        let contenders = waiting.iter().map(|host| (&**host, &*hosts[host].row.notes.leads));
        let mut order = Vec::from_iter(leaders_last(contenders, &placement).into_iter().map(str::to_owned));

        // Leaders and skipped hosts are known only once all hosts have prepared, so the canaries are chosen again then.
        let taking_part = hosts.values().filter(|host| host.row.state != HostState::Skipped);
        if waiting.len() == taking_part.count() {
            let canaries = match self.rollouts[&id].row.canary {
                Some(count) => choose_canaries(
                    &Vec::from_iter(order.iter().map(|host| &hosts[host].row)),
                    count as usize,
                ),
                None => {
                    let count = hosts.values().filter(|host| host.row.canary).count();
                    order.iter().take(count).cloned().collect()
                }
            };
            for host in order.iter().chain(&skipped) {
                self.change_update_host(id, host, |row| row.canary = canaries.contains(host));
            }
        }

        let rollout = &self.rollouts[&id];
        let is_done = |host: &RolloutHost| host.row.state == HostState::Updated && !self.is_rebooting(host);
        if rollout.hosts.values().any(|host| host.row.canary && !is_done(host)) {
            order.retain(|host| rollout.hosts[host].row.canary);
        }

        let changing = rollout.hosts.values().filter(|host| self.has_turn(id, host)).count();
        if rollout.row.release.is_configuration() {
            // The hosts on which nothing changes only check their health, which may depend on the others. So they come
            // last, and all at once.
            let is_unchanged = |host: &String| rollout.hosts[host].row.unchanged;
            if changing == 0 && order.iter().all(is_unchanged) {
                return order.into_iter().collect();
            }
            order.retain(|host| !is_unchanged(host));
        }

        let free_slots = (rollout.row.parallel as usize).saturating_sub(changing);
        let mut taken = self.busy_services(&placement);
        let mut starting = BTreeSet::new();
        for host in order {
            if starting.len() == free_slots {
                break;
            }

            // A host that has to wait takes its services too, so that their leaders cannot overtake it.
            let services = Vec::from_iter(placement.services_on(&host).filter(|_| rollout.disturbs(&host)));
            let is_free = services.iter().all(|service| !taken.contains(*service));
            taken.extend(services.into_iter().cloned());
            if is_free {
                starting.insert(host);
            }
        }

        starting.extend(skipped);
        starting
    }

    /// Returns the members that an update has to respect, which are none if it ignores services.
    pub(super) fn placement_for(&self, update: &Update) -> Placement {
        if update.respects_services() {
            self.placement()
        } else {
            Placement::default()
        }
    }

    /// Returns whether a host is installing, rebooting or restoring for update `id`.
    fn has_turn(&self, id: JobId, host: &RolloutHost) -> bool {
        let is_in_own_job = self.engine.has_active_task(&host.row.host, id);
        // Preparing and verifying are tasks of the update's own job too, but they stop nothing.
        let is_installing = is_in_own_job && self.engine.is_installing(id) && host.row.state != HostState::Skipped;
        // Another update may advance between the end of the installation and the start of the reboot.
        let is_about_to_reboot = self.rollouts[&id].is_reboot_due(host);

        is_installing || is_about_to_reboot || self.is_rebooting(host) || host.is_restoring
    }

    /// Returns each host that has its turn in any open update and may stop a member in it, together with that update.
    fn hosts_in_turn(&self) -> impl Iterator<Item = (&Rollout, &RolloutHost)> {
        self.rollouts.iter().flat_map(move |(&id, rollout)| {
            let hosts = rollout.hosts.values();
            hosts
                .filter(move |host| self.has_turn(id, host) && rollout.disturbs(&host.row.host))
                .map(move |host| (rollout, host))
        })
    }

    /// Returns the services of which an update, an operation or a reboot may be stopping a member now.
    pub(super) fn busy_services(&self, placement: &Placement) -> BTreeSet<ServiceKey> {
        self.hosts_in_turn()
            .map(|(_, host)| &*host.row.host)
            .chain(self.hosts_rebooted_by_jobs())
            .flat_map(|host| placement.services_on(host).cloned())
            .chain(self.services_in_operation())
            .collect()
    }

    /// Returns whether the host of one of a service's members has its turn in an update, or reboots.
    pub(super) fn is_changed_by_update(&self, service: &ServiceKey) -> bool {
        let has_member = |host| self.placement().services_on(host).any(|other| other == service);
        self.turns_in(service).next().is_some() || self.hosts_rebooted_by_jobs().any(has_member)
    }

    /// Describes the restore that is running on the host of one of a service's members, if there is one.
    pub(super) fn restore_in(&self, service: &ServiceKey) -> Option<String> {
        let (rollout, host) = self.turns_in(service).find(|(_, host)| host.is_restoring)?;
        let noun = rollout.row.release.noun();
        Some(format!("{noun} {} is restoring {}", rollout.row.id, host.row.host))
    }

    fn turns_in(&self, service: &ServiceKey) -> impl Iterator<Item = (&Rollout, &RolloutHost)> {
        let placement = self.placement();
        self.hosts_in_turn()
            .filter(move |(_, host)| placement.services_on(&host.row.host).any(|other| other == service))
    }

    /// Makes all open updates look again for hosts that may have their turn, because a service may have become free.
    pub(super) fn wake_updates(&mut self) {
        self.updates_to_advance.extend(self.rollouts.keys());
    }
}

impl Rollout {
    /// Returns whether other hosts are the canaries for all changes of a configuration on this host. That is not so for
    /// a leader with a change of its own.
    fn has_canaries_for(&self, host: &str) -> bool {
        let row = &self.hosts[host].row;
        let canaries = self.hosts.values().filter(|other| other.row.canary);
        let tried = BTreeSet::from_iter(canaries.flat_map(|canary| &canary.row.notes.change_keys));
        !row.canary && !tried.is_empty() && row.notes.change_keys.iter().all(|change| tried.contains(change))
    }

    /// Returns whether this update may stop a member on a host. It does not if the host has the release already, unless
    /// the release asks for restarts.
    pub(super) fn disturbs(&self, host: &str) -> bool {
        let release = &self.row.release;
        let restarts = release
            .patch
            .as_ref()
            .is_some_and(|choice| choice.restart_stale || !choice.restart.is_empty() || choice.reboot.is_some());
        let is_harmless_kind = !self.row.ignore_services && !self.row.respects_services();
        !is_harmless_kind && (restarts || !self.hosts[host].row.unchanged)
    }
}

/// Returns the rules for a step of an update on these hosts.
pub(super) fn member_rules<'a>(
    update: &Update,
    placement: &Placement,
    hosts: impl Iterator<Item = &'a str>,
) -> MemberRules {
    MemberRules {
        ignore: update.ignore_services,
        indispensable: placement.indispensable_on(hosts),
        ..MemberRules::default()
    }
}

/// Returns the time that a step needs in addition on a host with this number of members.
///
/// For each member, the step may wait until it is healthy and until it is safe to stop, both before the transaction and
/// before its restart. The time for installing begins again after that wait.
pub(super) fn time_for_members(release: &Release, member_count: usize) -> Duration {
    match u32::try_from(member_count).unwrap_or(u32::MAX) {
        0 => Duration::ZERO,
        count => release.timeout + (release.ready * 6 + MEMBER_SCRIPTS_TIME) * count,
    }
}

/// Orders hosts so that the leader of each service comes after the other hosts of that service, and otherwise keeps
/// their order. That is impossible if two hosts each lead a service in which the other follows. The host that leads
/// fewer such services then goes first.
pub(super) fn leaders_last<'a>(hosts: impl Iterator<Item = Contender<'a>>, placement: &Placement) -> Vec<&'a str> {
    let led_by = |(host, leads): Contender<'_>| {
        let services = placement.services_on(host);
        Vec::from_iter(services.filter(|(_, name)| leads.contains(name)))
    };
    let (followers, mut leaders): (Vec<_>, Vec<_>) = hosts
        .map(|contender| (contender.0, led_by(contender)))
        .partition(|(_, led)| led.is_empty());
    let mut order = Vec::from_iter(followers.into_iter().map(|(host, _)| host));

    while !leaders.is_empty() {
        let has_follower = |leader: &str, service: &ServiceKey| {
            let mut others = leaders.iter().filter(|(other, _)| *other != leader);
            others.any(|(other, _)| placement.services_on(other).any(|known| known == service))
        };
        let early_count = |index: &usize| {
            let (host, led) = &leaders[*index];
            led.iter().filter(|service| has_follower(host, service)).count()
        };

        // Most leaders have no follower left, and the search then stops at the first of them.
        let indexes = 0..leaders.len();
        let unopposed = indexes.clone().find(|index| early_count(index) == 0);
        let next = unopposed
            .or_else(|| indexes.min_by_key(early_count))
            .unwrap_or_default();
        order.push(leaders.remove(next).0);
    }
    order
}
