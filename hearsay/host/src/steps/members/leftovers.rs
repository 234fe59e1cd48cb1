//! Checks a new member of a service against the data that a removed member has left on the same host. The prepare step
//! calls these checks for all stacks but Redis.
//!
//! `hearsay service rm` leaves each storage under the member's last role. So after a promotion, repeating the original
//! `hearsay service add` would look for the data in another folder.
//!
//! A *member* is one role of a service on this host, its *storage* is the folder with its data, and a *stack* describes
//! the software that it runs. A step's `manner` has the time limits and flags of the operation. A member's
//! *record* is the state that this host has saved for it, in which `current` is the release that was started last.

use control::model::step::service::ServiceStep;

use super::folder::MemberFolder;
use super::site::is_data;
use crate::steps::component::list_names;

/// Fails if `member` is new and has no data, while a removed member of the same service has left data under another
/// role. `members` are all the members that the service has on this host.
pub(super) fn refuse_empty_start(
    step: &ServiceStep,
    member: &MemberFolder,
    members: &[MemberFolder],
) -> Result<(), String> {
    let may_initialise = ["add", "start", "grow", "replace"].contains(&step.operation.as_str());
    if !may_initialise || step.manner.force || member.record()?.current.is_some() || has_data(member) {
        return Ok(());
    }

    let mut others = member.siblings().into_iter().filter(|other| !members.contains(other));
    let Some(removed) = others.find(|other| !other.has_record() && has_data(other)) else {
        return Ok(());
    };

    let host = super::host_name();
    let service = member.service();
    let remedy = match step.operation.as_str() {
        "add" => format!("`hearsay service rm {service}`, and add"),
        // The member either belongs to a failed `add`, or has joined a running service that must not be removed for its
        // sake. The message gives the remedy for both cases.
        "start" => format!(
            "`hearsay service shrink {service} --on {host}` and grow, or if {service} has never run, \
             `hearsay service rm {service}` and add, either"
        ),
        other => other.to_owned(),
    };

    Err(format!(
        "{host} would start an empty {}, and has data of {service} as {}. To use that: {remedy} with \
         --role {}={host}, unless another host has had that role since. --force starts empty, and leaves {}",
        member.role(),
        removed.role(),
        removed.role(),
        removed.storage().display()
    ))
}

/// Returns a warning if `member` is new and takes over the data of a removed member.
///
/// The host cannot judge whether that is safe. It does not know the storage of other hosts, and only the stack knows
/// how a member with data behaves beside an empty one, such as a standby beside its primary.
pub(super) fn old_data_warning(member: &MemberFolder) -> Option<String> {
    if member.has_record() || !has_data(member) {
        return None;
    }

    let storage = member.storage();
    Some(format!(
        "warning: the new {} starts with the data that is already in {}",
        member.role(),
        storage.display()
    ))
}

fn has_data(folder: &MemberFolder) -> bool {
    list_names(&folder.storage()).is_ok_and(|names| names.iter().any(|name| is_data(name)))
}
