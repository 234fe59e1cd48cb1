//! Finds a promotion that the hosts have carried out and the server does not know, as after the restore of a backup.
//! The server would otherwise give the members their former roles, and so demote the one with the newest data.

use super::report::{Report, State};
use super::{Member, Service};

/// The members of a service have other roles than the server has saved.
#[derive(Debug)]
pub struct UnknownPromotion<'a> {
    service: &'a str,
    /// The host of the member that was promoted, if it has reported that and is healthy.
    pub(crate) promoted: Option<&'a str>,
}

impl<'a> UnknownPromotion<'a> {
    /// Compares the saved role of each member with the one that its host reports.
    pub fn find(service: &'a Service, report_of: impl Fn(&Member) -> Report) -> Option<Self> {
        let manifest = &service.version().recipe.stack.manifest;
        let mut found = None;

        // A member that is behind has missed a promotion which the server does know.
        for member in service.members.iter().filter(|it| it.initialised && !it.behind) {
            let report = report_of(member);
            let Some(role) = report.present_role.filter(|role| *role != member.role) else {
                continue;
            };

            let promotion = found.get_or_insert(Self { service: &service.name, promoted: None });
            let leads = manifest.role(&role).is_ok_and(|role| role.successor.is_some());
            if leads && report.state == State::Healthy {
                promotion.promoted = Some(&member.host);
            }
        }
        found
    }

    /// Returns the problem and its remedy.
    #[must_use]
    pub fn describe(&self) -> String {
        let service = self.service;
        let remedy = match self.promoted {
            Some(host) => format!("repeat it with `hearsay service promote {service} {host}`"),
            None => format!("run `hearsay service promote {service} HOST` for the host with the newest data"),
        };
        format!("the server does not know the last promotion in {service}, as after a restore: {remedy}")
    }
}
