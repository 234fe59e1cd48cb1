//! Decides what an account may do with a schedule. Its roles count if it has them in all clusters of the schedule.
//! Without any role, it may still have been allowed to run the schedule.

use std::sync::Arc;

use hearsay_control::model::account::Role;
use hearsay_control::model::text;
use hearsay_web::Problem;
use serde::Serialize;

use crate::schedules::Schedule;
use crate::service::App;
use crate::service::access::Account;

/// What an account may do with a schedule.
#[derive(Debug, Clone, Copy, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[expect(clippy::struct_excessive_bools, reason = "the API shows each right by its name")]
pub(crate) struct ScheduleRights {
    /// True if it may see the work and the clusters.
    pub(super) view: bool,
    pub(crate) run: bool,
    /// True if it may edit, export, pause and remove the schedule.
    pub(super) edit: bool,
    /// True if it may choose the grantees and the owner.
    pub(super) grant: bool,
}

impl ScheduleRights {
    pub(crate) fn new(account: &Account, schedule: &Schedule, is_grantee: bool) -> Self {
        let has_role = |role| require_schedule_role(account, role, schedule).is_ok();
        Self {
            view: has_role(Role::Viewer),
            run: has_role(Role::Operator) || is_grantee,
            edit: has_role(Role::Operator),
            grant: has_role(Role::Admin),
        }
    }

    /// Returns whether the account may know that the schedule exists.
    pub(crate) fn reveal_schedule(self) -> bool {
        self.view || self.run
    }
}

/// Fails with status 403 unless the account has `role` in all clusters of the schedule.
pub(crate) fn require_schedule_role(account: &Account, role: Role, schedule: &Schedule) -> Result<(), Problem> {
    schedule
        .clusters
        .iter()
        .try_for_each(|cluster| account.require_role(role, cluster))
}

impl App {
    /// Returns the named schedule with the account's rights. A schedule that the account may neither view nor run
    /// counts as missing.
    pub(crate) async fn find_schedule(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
    ) -> Result<(Schedule, ScheduleRights), Problem> {
        let missing = || {
            let name = text::clean(name, text::NAME_MAX);
            let detail = format!("there is no schedule {name}: `hearsay schedule ls` lists them");
            Problem::new(404, "not found", detail)
        };
        let schedule = self.read_schedule(name).await?.ok_or_else(missing)?;

        let rights = ScheduleRights::new(account, &schedule, self.is_grantee(account, &schedule).await?);
        if rights.reveal_schedule() {
            Ok((schedule, rights))
        } else {
            Err(missing())
        }
    }

    /// Returns the named schedule if the account has `role` in all its clusters.
    pub(crate) async fn check_schedule(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        role: Role,
    ) -> Result<Schedule, Problem> {
        let (schedule, rights) = self.find_schedule(account, name).await?;
        if !rights.view {
            // The usual message would name a cluster that the account may not see.
            let detail = format!("{} may only run the schedule {name}", account.name);
            return Err(Problem::new(403, "not allowed", detail));
        }

        require_schedule_role(account, role, &schedule)?;
        Ok(schedule)
    }

    /// Returns whether the account has been allowed to run the schedule.
    pub(super) async fn is_grantee(self: &Arc<Self>, account: &Account, schedule: &Schedule) -> Result<bool, Problem> {
        let name = schedule.name.clone();
        let grantees = self.read(move |store| store.grantees_of_schedule(&name)).await?;
        Ok(grantees.contains(&account.name))
    }
}
