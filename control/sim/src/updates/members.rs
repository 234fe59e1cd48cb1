//! Gives the control plane's simulation an ensemble, and checks that updates respect it.
//!
//! - `quorum`: no step takes the quorum, unless the user has asked for that or another change has surprised the step.
//! - `turns`: no step stops a member while the server waits for a step that has stopped another.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use hearsay_control::model::update::HostState;

use super::checker::{NamedVerdict, is_task_open, require};
use super::ensemble::{Ensemble, LocalMember, MEMBERS_MAX, MemberState, MemberStop};
use crate::store::Store;
use crate::world::World;

/// The ensemble, and what its checker remembers.
#[derive(Debug)]
pub(in super::super) struct WatchedEnsemble {
    pub(super) ensemble: Rc<RefCell<Ensemble>>,
    /// For each host, the mark of the last step that has stopped its member in its turn.
    last_marks: BTreeMap<String, String>,
}

impl World {
    /// Adds an ensemble on the first hosts, as if a user had added it before the simulation begins.
    pub(in super::super) fn add_ensemble(&mut self) {
        let hosts = &self.hosts[..self.hosts.len().min(MEMBERS_MAX)];
        let ensemble = Ensemble::new(hosts.iter().map(|host| host.name.clone()));
        self.server.store.updates.service = Some(ensemble.service_row());

        let ensemble = Rc::new(RefCell::new(ensemble));
        for host in hosts {
            let member = LocalMember {
                ensemble: Rc::clone(&ensemble),
                host: host.name.clone(),
            };
            host.machine.borrow().update_site.software_mut().member = Some(member);
        }
        self.ensemble = Some(WatchedEnsemble { ensemble, last_marks: BTreeMap::new() });
    }

    /// Advances the ensemble by one simulation step, if there is one, and checks the stops of its members.
    pub(in super::super) fn step_ensemble(&mut self) {
        let Some(watched) = &mut self.ensemble else { return };

        let stops = std::mem::take(&mut watched.ensemble.borrow_mut().stops);
        for stop in stops {
            self.context.count_event("steps stop a member", &stop.host);
            if let Err((property, violation)) = watched.check_stop(&self.server.store, stop) {
                self.context.checkers.record(property, Err(violation));
            }
        }

        let ballot = self.context.draw.below(u64::MAX);
        watched.ensemble.borrow_mut().advance(self.context.now.steady, ballot);
        if self.context.draw.chance(5) {
            self.repair_members();
        }
    }

    /// Simulates an administrator who repairs the members that stay down. Those whose host has yet to be restored are
    /// left alone, so that a rollback which can never end is noticed.
    fn repair_members(&mut self) {
        for host in &self.hosts {
            let site = &host.machine.borrow().update_site;
            let is_left_to_update = self.server.store.updates.has_open_row(&host.name, HostState::Owed);
            if !site.is_idle() || is_left_to_update {
                continue;
            }

            let mut software = site.software_mut();
            let is_down = |member: &LocalMember| matches!(member.state(), MemberState::Stopped | MemberState::Broken);
            if software.member.as_ref().is_some_and(is_down) {
                self.context.count_event("members are repaired by hand", &host.name);
                software.versions_that_break_member.clear();
                software.start_member();
            }
        }
    }
}

impl WatchedEnsemble {
    fn check_stop(&mut self, store: &Store, stop: MemberStop) -> NamedVerdict {
        let MemberStop { host, cause, takes_quorum, is_surprised } = stop;
        if cause.ignores_services {
            return Ok(());
        }

        require("quorum", !takes_quorum || is_surprised, || {
            format!("step {} on {host} takes the quorum", cause.mark)
        })?;

        // The server cannot order steps that it has given up, or that an agent has begun by itself.
        if cause.is_out_of_turn || !is_task_open(store, &host, &cause.mark) {
            return Ok(());
        }
        for (other, mark) in self.last_marks.iter().filter(|(other, _)| **other != host) {
            require("turns", !is_task_open(store, other, mark), || {
                format!("{host} stops its member during step {mark} of {other}")
            })?;
        }
        self.last_marks.insert(host, cause.mark);
        Ok(())
    }
}
