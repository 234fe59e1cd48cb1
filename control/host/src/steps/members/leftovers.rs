//! Checks a new member of a service against the data that a removed service of that name has left on the same host.
//!
//! `hearsay service rm` leaves each storage under the member's last role. So after a promotion, repeating the original
//! `hearsay service add` would look for the data in another folder.

use anyhow::{Result, anyhow};
use hearsay_control::model::step::service::ServiceStep;
use hearsay_control::services::member::Release;
use hearsay_control::services::{OldData, Script, member_key};

use super::folder::MemberFolder;
use super::redis;

/// Fails if `member` is new, and would take over or ignore old data without being told to. `members` are all the
/// members that the service has on this host.
pub(super) fn check(
    step: &ServiceStep,
    member: &MemberFolder,
    release: &Release,
    members: &[MemberFolder],
) -> Result<()> {
    let host = super::host_name();
    // The server says which members are new, since a host that was absent during a removal still has its records.
    let is_new = step.newcomers.contains(&member_key(&host, member.role())) && !member.record()?.is_initialising;
    // A member that has to be admitted sets its storage aside anyway, and copies from the others.
    let is_admitted = matches!(&*step.operation, "grow" | "replace")
        && (release.has_script(Script::Join) || release.has_script(Script::Admit));
    if !is_new || is_admitted {
        return Ok(());
    }

    let siblings = member.siblings().into_iter();
    let removed = siblings.filter(|other| !members.contains(other));
    let Some(old) = [member.clone()]
        .into_iter()
        .chain(removed)
        .find(|folder| matches!(folder.has_data(), Ok(true)))
    else {
        return Ok(());
    };

    let service = member.service();
    let storage = old.storage();
    match step.manner.old_data {
        None => Err(anyhow!(
            "a removed service {service} has left data in {}: use it with --old-data keep, or start empty with \
             --old-data set-aside",
            storage.display()
        )),
        // A later step compares the copies of Redis themselves, and finds which has all the data.
        Some(OldData::Keep) if old != *member && !step.manner.accept_loss && !redis::is_redis(member, release) => {
            let role = old.role();
            // A refused `grow` or `replace` drops its new member. The members of a refused `add` stay for a `start`.
            let remedy = match &*step.operation {
                "grow" | "replace" => format!("`hearsay service grow {service} --role {role}={host} --old-data keep`"),
                _ => format!("`hearsay service rm {service}`, and add it again with --role {role}={host}"),
            };
            Err(anyhow!(
                "{host} would start an empty {}, and has data of {service} as {role}. To use that, run {remedy}, \
                 unless another host has had that role since. --accept-loss starts empty, and leaves {}",
                member.role(),
                storage.display()
            ))
        }
        Some(_) => Ok(()),
    }
}
