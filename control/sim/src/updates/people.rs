//! The simulated users of updates and patches. At random, they start them, extend them to more hosts, cancel them and
//! roll them back.

use std::sync::Arc;
use std::time::Duration;

use hearsay_control::engine;
use hearsay_control::fleet::{Request, Start};
use hearsay_control::model::configuration::{Deliveries, Refresh};
use hearsay_control::model::patch::{Choice, RebootRule};
use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::update::{NewUpdate, State};

use super::{COMPONENT_NAME, configuration};
use crate::world::World;

impl World {
    /// Lets a user make at most one random request that concerns updates.
    pub(in super::super) fn make_update_request(&mut self) {
        let who = "olga".to_owned();
        let tables = &self.server.store.updates;
        // The request concerns the newest update in two of three cases, and otherwise the one before it.
        let age = self.context.draw.below(3).saturating_sub(1) as usize;
        let update = tables.updates.keys().nth_back(age).copied();
        let last_job = self.server.store.jobs.keys().next_back().copied();

        let request = match (self.context.draw.below(1000), update, last_job) {
            (0..40, ..) => Request::Start(Box::new(self.draw_update(who))),
            (40..44, Some(update), _) => Request::Cancel { who, update },
            (44..46, _, Some(job)) => return self.server.request(&self.context, engine::Request::Cancel { who, job }),
            (46..80, Some(id), _) => {
                // Like the real server, save the pending decisions before reading the database.
                self.server.flush(&mut self.context, &mut self.network);
                let tables = &self.server.store.updates;
                let mut saved = tables.saved_update(id);
                saved.update.ignore_services = self.ensemble.is_some() && self.context.draw.chance(10);
                // `later` lists the later updates and patches that share a host with this one.
                Request::RollBack {
                    who,
                    update: Box::new(saved),
                    later: tables.later_updates(id),
                }
            }
            _ => return,
        };

        self.server.request_update(&self.context, request);
    }

    /// Draws a random update or patch. Some updates repeat the previous version, and some versions are broken on one
    /// host.
    fn draw_update(&mut self, who: String) -> Start {
        let draw = &mut self.context.draw;
        let ticket = draw.below(u64::MAX);
        let last = self.server.store.updates.updates.values().next_back();
        let is_patch = !self.has_configuration && draw.chance(25);
        // Few updates succeed, so those are repeated more often.
        let repeat_percent = if last.is_some_and(|last| last.state == State::Successful) {
            70
        } else {
            30
        };
        let version = match last.filter(|last| !is_patch && !last.release.is_patch() && draw.chance(repeat_percent)) {
            Some(last) => last.release.version.clone(),
            None => self.context.now.steady.as_millis().to_string(),
        };

        if draw.chance(25) && last.is_none_or(|last| last.release.version != version) {
            let host = &self.hosts[draw.below(self.hosts.len() as u64) as usize];
            host.machine
                .borrow()
                .update_site
                .software_mut()
                .broken_versions
                .insert(version.clone());
        }

        // Some versions break the member of the service, on one host or on several.
        if self.ensemble.is_some() && draw.chance(20) && last.is_none_or(|last| last.release.version != version) {
            for host in self.hosts.iter().filter(|_| draw.chance(50)) {
                let site = &host.machine.borrow().update_site;
                site.software_mut().versions_that_break_member.insert(version.clone());
            }
        }

        // The hosts' package repositories offer a new version, possibly during an earlier rollout. Some repositories
        // lag behind.
        for host in self.hosts.iter().filter(|_| is_patch && !draw.chance(10)) {
            host.machine
                .borrow()
                .update_site
                .software_mut()
                .offered_version
                .clone_from(&version);
        }

        let mut release = if is_patch {
            let reboot = draw.pick(&[None, None, Some(RebootRule::Needed), Some(RebootRule::Always)]);
            Release::of_patch(Choice { reboot, ..Choice::default() })
        } else if self.has_configuration {
            Release {
                artifact: Some([0; 32].into()),
                ..Release::new(COMPONENT_NAME, &version, Kind::Configuration)
            }
        } else {
            Release::new(COMPONENT_NAME, &version, Kind::Apt)
        };
        // `ready` is the time that the service gets to become healthy, and `soak` how long it must then stay healthy.
        release.ready = Duration::from_secs(draw.below(5));
        if self.ensemble.is_some() {
            // A member needs some seconds to start.
            release.ready += Duration::from_secs(draw.below(20));
        }
        release.soak = Duration::from_secs(draw.below(4));
        release.timeout = Duration::from_secs(40);
        release.no_rollback = !self.has_configuration && draw.chance(5);
        // A forced release is installed even on hosts that have it already, or whose version is uncertain.
        release.force = draw.chance(30);

        let on = draw
            .pick(&["all", "all", "all", "h1,h2", "h2"])
            .to_owned()
            .try_into()
            .expect("a choice of hosts");
        let mut update = NewUpdate::new(release, on);
        // Canaries are the hosts that install before all others.
        update.canary = draw.below(3) as u32;
        update.skip_absent = draw.chance(20);
        update.ignore_services = self.ensemble.is_some() && draw.chance(10);
        // This is the number of hosts that are changed at once, and 0 means all.
        update.parallel = Some(Parallel::Hosts(draw.below(4) as u32));

        let deliveries = self.draw_deliveries(&version);
        Start {
            deliveries,
            ..Start::new(who, update, ticket.into())
        }
    }

    /// Returns what the hosts get of a configuration, if the run has one. Its files may fail their check on one host.
    fn draw_deliveries(&mut self, version: &str) -> Deliveries {
        if !self.has_configuration {
            return Deliveries::new();
        }

        let draw = &mut self.context.draw;
        if draw.chance(15) {
            let host = &self.hosts[draw.below(self.hosts.len() as u64) as usize];
            let site = &host.machine.borrow().update_site;
            site.software_mut()
                .configured
                .rejected_versions
                .insert(version.to_owned());
        }

        let delivery = configuration::delivery(version, draw.pick(&[Refresh::Reload, Refresh::Restart]));
        self.hosts
            .iter()
            .map(|host| (host.name.clone(), Arc::clone(&delivery)))
            .collect()
    }
}
