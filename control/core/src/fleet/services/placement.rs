//! Tells updates where the members of services are, so that an update can respect them.

use std::collections::BTreeMap;

use super::{Fleet, ServiceKey, service_key};
use crate::services::stack::WhenEmpty;
use crate::services::{Member, Service, State, Wanted};

/// The smallest number of voters of which one may stop, because the others are still a majority.
const VOTERS_WITH_A_SPARE_MIN: usize = 3;

/// The members of the services that should be running, by host.
#[derive(Debug, Default)]
pub(in crate::fleet) struct Placement(BTreeMap<String, Vec<PlacedMember>>);

/// A member of a service, as an update sees it.
#[derive(Debug)]
pub(in crate::fleet) struct PlacedMember {
    /// The cluster and the name of its service.
    pub(in crate::fleet) service: ServiceKey,
    folder: String,
    /// True if the service can never spare the member, whatever the state of the others.
    is_indispensable: bool,
}

impl Placement {
    pub(in crate::fleet) fn members_on(&self, host: &str) -> &[PlacedMember] {
        self.0.get(host).map_or(&[], Vec::as_slice)
    }

    pub(in crate::fleet) fn services_on(&self, host: &str) -> impl Iterator<Item = &ServiceKey> + use<'_> {
        self.members_on(host).iter().map(|member| &member.service)
    }

    /// Returns the members on these hosts that their service can never spare, in the form in which a step lists them.
    pub(in crate::fleet) fn indispensable_on<'a>(
        &self,
        hosts: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, Vec<String>> {
        let mut by_host = BTreeMap::<String, Vec<String>>::new();
        for host in hosts {
            for member in self.members_on(host).iter().filter(|member| member.is_indispensable) {
                let (_, service) = &member.service;
                let name = format!("{service}/{}", member.folder);
                by_host.entry(host.to_owned()).or_default().push(name);
            }
        }
        by_host
    }
}

impl Fleet {
    pub(in crate::fleet) fn placement(&self) -> Placement {
        let mut by_host = BTreeMap::<String, Vec<PlacedMember>>::new();
        for (key, service) in &self.services.rows {
            let should_run = |member: &&Member| service.wanted == Wanted::Running && !member.kept_down;
            for member in service.members.iter().filter(should_run) {
                by_host.entry(member.host.clone()).or_default().push(PlacedMember {
                    service: key.clone(),
                    folder: member.folder().to_owned(),
                    is_indispensable: is_indispensable(service, member),
                });
            }
        }
        Placement(by_host)
    }

    /// Returns the services of which an operation, or its rollback, may be stopping a member now.
    pub(in crate::fleet) fn services_in_operation(&self) -> impl Iterator<Item = ServiceKey> {
        self.services
            .open_operations
            .values()
            .filter(|open| open.job.is_some_and(|job| self.engine.is_job_running(job)))
            .map(|open| service_key(&open.row))
    }

    /// Returns whether a host has reported that all its members of a service are stopped or unhealthy.
    pub(in crate::fleet) fn is_down_in(&self, key: &ServiceKey, host: &str) -> bool {
        let service = &self.services.rows[key];
        service
            .members
            .iter()
            .filter(|member| member.host == host)
            .all(|member| {
                matches!(
                    self.member_report(service, member).state,
                    State::Stopped | State::Unhealthy
                )
            })
    }
}

/// Returns whether the number of members alone shows that a service can never spare this one. In other cases, only the
/// stack's `safe.sh` can tell.
fn is_indispensable(service: &Service, member: &Member) -> bool {
    if service.members.len() == 1 {
        return true;
    }

    let peers = service.members.iter().filter(|other| other.role == member.role);
    is_voter(service, member) && peers.count() < VOTERS_WITH_A_SPARE_MIN
}

/// Returns whether a member is known to belong to a quorum. The default of `when_empty` is only a precaution.
fn is_voter(service: &Service, member: &Member) -> bool {
    let role = service.version().recipe.stack.manifest.role(&member.role);
    role.is_ok_and(|role| role.when_empty == Some(WhenEmpty::Votes))
        || matches!(
            (service.stack(), &*member.role),
            ("zookeeper", "server") | ("kafka", "controller")
        )
}
