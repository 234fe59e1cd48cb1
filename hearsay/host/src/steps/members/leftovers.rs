//! The data that a removed member has left on a host, and what it means for a new member there.
//!
//! `rm` leaves each storage under the member's last role. After a promotion, the same `add` would look elsewhere.

use control::model::step::service::ServiceStep;

use super::folder::Folder;
use super::site::is_data;
use crate::steps::component::list;

/// Fails if `member` is new and empty, and a removed member has left data beside it. `members` are all those that the
/// service has on this host.
pub(super) fn refuse_empty_start(step: &ServiceStep, member: &Folder, members: &[Folder]) -> Result<(), String> {
    let may_initialise = ["add", "start", "grow", "replace"].contains(&step.operation.as_str());
    if !may_initialise || step.manner.force || member.record()?.current.is_some() || has_data(member) {
        return Ok(());
    }

    let mut others = member.siblings().into_iter().filter(|other| !members.contains(other));
    let Some(left) = others.find(|other| !other.has_record() && has_data(other)) else { return Ok(()) };

    let host = super::host();
    let service = member.service();
    let remedy = match step.operation.as_str() {
        "add" => format!("`hearsay service rm {service}`, and add"),
        // The member is one of a failed `add`, or it has joined a service that must not be removed for its sake.
        "start" => format!(
            "`hearsay service shrink {service} --on {host}` and grow, or if {service} has never run, \
             `hearsay service rm {service}` and add, either"
        ),
        other => other.to_owned(),
    };
    Err(format!(
        "{host} would start an empty {}, and has data of {service} as {}. To use that: {remedy} with \
         --role {}={host}. --force starts empty, and leaves {}",
        member.role(),
        left.role(),
        left.role(),
        left.storage().display()
    ))
}

/// Returns a warning if `member` is new, and takes over the data of a removed one. Hosts do not know each other's
/// storage, and only the stack knows what a member does beside an empty one, such as a standby beside its primary.
pub(super) fn warn_of_old_data(member: &Folder) -> Option<String> {
    if member.has_record() || !has_data(member) {
        return None;
    }

    let storage = member.storage();
    Some(format!("warning: the new {} starts with the data that is already in {}", member.role(), storage.display()))
}

fn has_data(folder: &Folder) -> bool {
    list(&folder.storage()).is_ok_and(|names| names.iter().any(|name| is_data(name)))
}
