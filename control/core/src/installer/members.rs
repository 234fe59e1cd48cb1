//! Protects the members of services while an update changes their host.
//!
//! Two rules hold. Nothing that may stop a member begins before the stack's `safe.sh` has confirmed that the service
//! can spare it. A member that was healthy before a change must be healthy after it. The server adds the third, that
//! the hosts of one service take turns.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::health::{CHECK_INTERVAL, FIRST_CHECK_INTERVAL};
use super::{Cancelled, Failure, Record, Surroundings};

/// The number of failed checks in a row after which a running member counts as unhealthy, and may stop without
/// `safe.sh`. It is this high because a few checks fail during an election.
const FAILED_CHECKS_MAX: u32 = 5;

/// The longest time for which a restore waits until a service can spare its member. It is short because the server
/// repeats the restore, and no other host of the service can be repaired meanwhile.
const RESTORE_WAIT_MAX: Duration = Duration::from_secs(5);

/// A member of a service on this host that has been started, and not stopped since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostMember {
    /// The name of its service.
    pub service: String,
    /// The role in which it joined, which names its folder.
    pub role: String,
    /// True if the server knows that the service can never spare it.
    #[serde(default)]
    pub is_indispensable: bool,
}

/// The result of one health check of a member. Each failure has its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberCheck {
    /// The member is healthy.
    Passed,
    /// The member runs, and its check has failed.
    Failed(String),
    /// The check got no response in time, so the service may still depend on the member.
    TimedOut(String),
    /// The member does not run.
    Exited(String),
}

/// The response of a stack's `safe.sh`. Each refusal has its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sparing {
    /// The service can spare the member.
    Safe,
    /// The service needs the member at present.
    NotNow(String),
    /// The service could not spare the member even if all other members were healthy.
    Never(String),
}

/// The direction of a step: forward installs, and back restores.
///
/// It decides how long the step waits, and whether a cancellation ends the wait.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Forward,
    Back,
}

impl fmt::Display for HostMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the member of {}", self.service)
    }
}

impl HostMember {
    /// Returns this member's entry in a list, whatever the server knew about it at the time.
    #[must_use]
    pub fn find_in<'a>(&self, members: &'a [Self]) -> Option<&'a Self> {
        members
            .iter()
            .find(|other| other.service == self.service && other.role == self.role)
    }
}

impl MemberCheck {
    fn into_result(self) -> Result<()> {
        match self {
            Self::Passed => Ok(()),
            Self::Failed(reason) | Self::TimedOut(reason) | Self::Exited(reason) => Err(anyhow!(reason)),
        }
    }

    /// Returns whether the service may depend on a member with this result.
    fn may_serve(&self) -> bool {
        matches!(self, Self::Passed | Self::TimedOut(_))
    }
}

/// Returns the members that an update has to respect on this host.
async fn present_members(host: &mut impl Surroundings, record: &Record) -> Result<Vec<HostMember>> {
    if !record.release.may_stop_members() {
        return Ok(Vec::new());
    }

    let mut members = host.members().await?;
    // A restore that the agent begins by itself has no word from the server, and relies on the record.
    for member in &mut members {
        member.is_indispensable |= member
            .find_in(&record.members)
            .is_some_and(|known| known.is_indispensable);
    }
    Ok(members)
}

/// Returns the members that must be healthy. One that has been stopped or removed since is not among them.
async fn required_members(host: &mut impl Surroundings, record: &Record) -> Result<Vec<HostMember>> {
    if record.members.is_empty() {
        return Ok(Vec::new());
    }

    let mut members = present_members(host, record).await?;
    members.retain(|member| member.find_in(&record.members).is_some());
    Ok(members)
}

/// Judges a member's health with up to `FAILED_CHECKS_MAX` checks. One check that passes or times out decides.
async fn assess(host: &mut impl Surroundings, member: &HostMember) -> MemberCheck {
    let mut result = host.check_member(member).await;
    for _ in 1..FAILED_CHECKS_MAX {
        if !matches!(result, MemberCheck::Failed(_)) {
            break;
        }
        host.sleep(CHECK_INTERVAL).await;
        result = host.check_member(member).await;
    }
    result
}

/// Returns the members that are healthy while an update prepares, and reports the services that this host leads.
pub(super) async fn survey(host: &mut impl Surroundings, record: &Record) -> Vec<HostMember> {
    // An error is left to the installation, since only that step knows whether the update ignores services.
    let members = present_members(host, record).await.unwrap_or_default();

    let mut healthy = Vec::new();
    let mut serving = Vec::new();
    for member in members {
        let health = assess(host, &member).await;
        // A member whose check was too slow may still lead.
        if health.may_serve() {
            serving.push(member.clone());
        }

        match health.into_result() {
            Ok(()) => healthy.push(member),
            Err(reason) => host.warn(&format!("{member} has failed its check before the change: {reason:#}")),
        }
    }

    report_leadership(host, &serving).await;
    healthy
}

/// Tells the server which services these members lead. Returns whether they lead any.
async fn report_leadership(host: &mut impl Surroundings, members: &[HostMember]) -> bool {
    let mut leads = Vec::new();
    for member in members {
        if host.is_leader(member).await {
            leads.push(member.service.clone());
        }
    }

    let leads_any = !leads.is_empty();
    host.note(|notes| notes.leads = leads);
    leads_any
}

/// Waits until the services can spare all members on this host, before an installation or a reboot. Afterwards, the
/// record lists the members that must be healthy again.
pub(super) async fn await_clearance(host: &mut impl Surroundings, record: &mut Record) -> Result<()> {
    // The previous host's change may have caused an election here. A member that is only recovering from that must not
    // pass as one that nobody needs.
    await_healthy(host, record)
        .await
        .map_err(|reason| anyhow!("{reason:#}. It was healthy when this {} began", record.release.noun()))?;

    let mut healthy = Vec::new();
    let mut serving = Vec::new();
    for member in present_members(host, record).await? {
        let health = assess(host, &member).await;
        if health == MemberCheck::Passed || member.find_in(&record.members).is_some() {
            healthy.push(member.clone());
            serving.push(member);
        } else if health.may_serve() {
            serving.push(member);
        }
    }

    await_safety(host, record, &serving, Direction::Forward).await?;
    record.members = healthy;
    Ok(())
}

/// Like [`await_clearance`], but before a restore. Returns the members that the update may have broken: those that were
/// healthy before it, and are not now.
///
/// Such a member stays in the record only if the installation never ended. Otherwise it has been healthy with the new
/// version, so its fault may have another cause, and must not make the restore fail.
pub(super) async fn await_clearance_for_restore(
    host: &mut impl Surroundings,
    record: &mut Record,
) -> Result<Vec<HostMember>, Failure> {
    let mut required = Vec::new();
    let mut serving = Vec::new();
    let mut broken = Vec::new();
    for member in present_members(host, record).await? {
        let health = assess(host, &member).await;
        let was_healthy = member.find_in(&record.members).is_some();
        if health == MemberCheck::Passed || (was_healthy && record.is_unfinished()) {
            required.push(member.clone());
        }

        // After a finished installation, a member that does not run may have been stopped by hand for repairs.
        let may_be_on_purpose = matches!(health, MemberCheck::Exited(_)) && !record.is_unfinished();
        if health.may_serve() {
            serving.push(member);
        } else if was_healthy && !may_be_on_purpose {
            broken.push(member);
        } else if let Err(reason) = health.into_result() {
            host.warn(&format!("{member} is not healthy before the rollback: {reason:#}"));
        }
    }

    let rules = host.member_rules();
    if let Some(member) = serving
        .iter()
        .find(|member| rules.out_of_turn.contains(&member.service))
    {
        return Err(postpone(
            host,
            format!("another host of {} is changing", member.service),
        ));
    }
    if rules.yields_if_leader && broken.is_empty() && report_leadership(host, &serving).await {
        host.say("a member here leads its service, so the other hosts go first");
        return Err(Failure::Yielded);
    }
    await_safety(host, record, &serving, Direction::Back)
        .await
        .map_err(|reason| postpone(host, format!("{reason:#}")))?;

    record.members = required;
    Ok(broken)
}

/// Tells the server why a restore has to wait for a service.
pub(super) fn postpone(host: &mut impl Surroundings, reason: String) -> Failure {
    host.say(&reason);
    host.note(|notes| notes.waits = Some(reason));
    Failure::Later
}

/// Waits until `safe.sh` passes for all these members in one round, because an earlier response may be out of date once
/// the last one comes. A member that its service can never spare gets only a warning.
async fn await_safety(
    host: &mut impl Surroundings,
    record: &Record,
    members: &[HostMember],
    direction: Direction,
) -> Result<()> {
    let limit = match direction {
        Direction::Forward => record.release.ready,
        Direction::Back => record.release.ready.min(RESTORE_WAIT_MAX),
    };
    let deadline = host.now() + limit;

    let mut has_logged = false;
    loop {
        let refusal = match ask_all(host, members).await {
            Ok(warnings) => {
                warnings.iter().for_each(|warning| host.warn(warning));
                return Ok(());
            }
            Err(refusal) => refusal,
        };

        if host.now() >= deadline {
            bail!("{refusal:#}. Repair the service, or use --ignore-services");
        }
        if direction == Direction::Forward && host.is_cancelled() {
            bail!(Cancelled);
        }
        if !has_logged {
            has_logged = true;
            host.say(&format!("waiting: {refusal:#}"));
        }
        host.sleep(CHECK_INTERVAL).await;
    }
}

/// Asks once whether the services can spare these members. Returns the first refusal, or else the warnings about the
/// members that can never be spared.
async fn ask_all(host: &mut impl Surroundings, members: &[HostMember]) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for member in members {
        let service = &member.service;
        match host.ask_to_spare(member).await {
            Sparing::Safe => {}
            Sparing::NotNow(reason) if !member.is_indispensable => {
                bail!("{service} cannot spare its member: {reason}");
            }
            Sparing::NotNow(reason) | Sparing::Never(reason) => {
                warnings.push(format!("{service} can never spare its member, and may pause: {reason}"));
            }
        }
    }
    Ok(warnings)
}

/// Restarts the members that the installation or restore has left running on replaced files, one at a time. `safe.sh`
/// is asked again, because another member may have failed during the transaction.
pub(super) async fn restart_stale(host: &mut impl Surroundings, record: &Record, direction: Direction) -> Result<()> {
    for member in host.take_stale_members() {
        if assess(host, &member).await.may_serve() {
            await_safety(host, record, std::slice::from_ref(&member), direction).await?;
        }

        host.restart_member(&member).await?;
        // A failure is left to the health check, which follows.
        if member.find_in(&record.members).is_some() && await_member(host, record, &member).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Restarts those of the `broken` members that a restore alone has not healed, and waits for them. A failure is only a
/// warning here, since the record says which members must be healthy.
pub(super) async fn revive(host: &mut impl Surroundings, record: &Record, broken: &[HostMember]) {
    for member in broken {
        if assess(host, member).await.may_serve() {
            continue;
        }

        let mut outcome = host.restart_member(member).await;
        if outcome.is_ok() && member.find_in(&record.members).is_none() {
            outcome = await_member(host, record, member).await;
        }
        if let Err(reason) = outcome {
            host.warn(&format!("{member} has not recovered after the rollback: {reason:#}"));
        }
    }
}

/// Checks once that all members which must be healthy are.
pub(super) async fn check(host: &mut impl Surroundings, record: &Record) -> Result<()> {
    for member in required_members(host, record).await? {
        let health = host.check_member(&member).await.into_result();
        health.with_context(|| format!("{member} is not healthy"))?;
    }
    Ok(())
}

/// Requires each member that must be healthy to pass a check within the release's `ready` time.
pub(super) async fn await_healthy(host: &mut impl Surroundings, record: &Record) -> Result<()> {
    for member in required_members(host, record).await? {
        let health = await_member(host, record, &member).await;
        health.with_context(|| format!("{member} is not healthy"))?;
    }
    Ok(())
}

async fn await_member(host: &mut impl Surroundings, record: &Record, member: &HostMember) -> Result<()> {
    let deadline = host.now() + record.release.ready;
    let mut interval = FIRST_CHECK_INTERVAL;
    loop {
        let health = host.check_member(member).await.into_result();
        if health.is_ok() || host.now() >= deadline {
            return health;
        }

        host.sleep(interval).await;
        interval = CHECK_INTERVAL.min(interval * 2);
    }
}
