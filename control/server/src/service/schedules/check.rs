//! Checks the name, the times and the work of a schedule.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::account::Role;
use hearsay_control::model::duration;
use hearsay_control::schedules::Calendar as _;
use hearsay_control::template::JobTemplate;
use hearsay_web::Problem;

use super::rights::require_schedule_role;
use super::targets::Inventory;
use crate::clock::wall_time;
use crate::schedules::{CronCalendar, SavedWork, Schedule, Timing};
use crate::service::App;
use crate::service::access::Account;
use crate::store::Store;
use crate::store::readers::ReadKind;

/// The longest delay with which a schedule may start a missed run. The history must still have any restore in that
/// time.
const CATCH_UP_MAX: Duration = Duration::from_hours(31 * 24);

/// The largest number of schedules on a server.
const SCHEDULES_MAX: u64 = 1000;

/// The result of checking work against the present hosts and rights.
pub(crate) struct CheckedWork {
    /// The clusters of all hosts that the work can select.
    pub(crate) clusters: BTreeSet<String>,
    /// The reason why a run would be refused now, if that may pass.
    pub(crate) warning: Option<String>,
}

pub(crate) fn invalid(field: &str, detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}")).at(field)
}

pub(crate) fn check_catch_up(timing: Option<&Timing>, catch_up: Option<Duration>) -> Result<(), Problem> {
    match catch_up {
        Some(_) if timing.is_none() => Err(invalid("catch_up", "`catch_up` belongs to `cron`, which is missing")),
        Some(delay) if delay.is_zero() || delay > CATCH_UP_MAX => Err(invalid(
            "catch_up",
            "`catch_up` is a delay of up to 31 days, such as 2h",
        )),
        _ => Ok(()),
    }
}

/// Fails if a schedule has times, but a parameter that only somebody who asks for a run could give a value.
pub(crate) fn check_runs_unattended(timing: Option<&Timing>, work: &SavedWork) -> Result<(), Problem> {
    let template = work.template().filter(|_| timing.is_some());
    match template.and_then(|(template, saved)| template.missing(saved).next()) {
        Some(name) => Err(invalid(
            &format!("values.{name}"),
            format!("`{name}` is required, and a timed run has nobody to ask: add --param {name}=VALUE"),
        )),
        None => Ok(()),
    }
}

/// Validates a cron expression and its time zone, and returns both in their normal form.
pub(crate) fn parse_timing(cron: Option<&str>, zone: Option<&str>) -> Result<Option<Timing>, Problem> {
    let (cron, zone) = match (cron, zone) {
        (None, None) => return Ok(None),
        (Some(cron), Some(zone)) => (cron, zone),
        (Some(_), None) => return Err(invalid("zone", "`cron` needs `zone`, such as Europe/Berlin or UTC")),
        (None, Some(_)) => return Err(invalid("cron", "`zone` belongs to `cron`, which is missing")),
    };

    let calendar = CronCalendar::new(cron, zone)?;
    if calendar.after(wall_time()).is_none() {
        return Err(invalid(
            "cron",
            format!("the cron expression {cron:?} is never due: check its day and month"),
        ));
    }
    Ok(Some(Timing {
        cron: Vec::from_iter(cron.split_whitespace()).join(" "),
        zone: calendar.zone_name().to_owned(),
    }))
}

/// Describes for the history when and as whom a schedule runs.
pub(crate) fn describe_runs(schedule: &Schedule) -> String {
    let when = schedule.timing.as_ref().map_or("on request".to_owned(), |timing| {
        format!("at {} in {}", timing.cron, timing.zone)
    });
    let catch_up = schedule
        .catch_up
        .map(|delay| format!(", up to {} late", duration::format(delay)));
    format!("runs {when} as {}{}", schedule.owner, catch_up.unwrap_or_default())
}

impl App {
    /// Checks that `owner` could run the work now, also with each choice that selects hosts or a setting.
    pub(crate) async fn check_work(
        self: &Arc<Self>,
        owner: &Account,
        work: &SavedWork,
    ) -> Result<CheckedWork, Problem> {
        // Each `ReadKind` has its own share of the database's connections.
        let inventory = self.read_in(ReadKind::List, Inventory::read).await?;
        let mut hosts = BTreeSet::new();
        let mut warning = None;

        // Any choice may be unfit for its place, for example in a line of shell.
        work.samples_of_choices(|_, _| true)
            .try_for_each(|sample| sample.map(drop))?;

        let varies =
            |template: &JobTemplate, name: &str| template.chooses_hosts(name) || template.chooses_setting(name);
        for sample in [work.sample()].into_iter().chain(work.samples_of_choices(varies)) {
            let sample = sample?;
            hosts.extend(inventory.select(owner, &sample)?.into_iter().flatten());

            // Without an idempotency key, `submit` is a dry run that only validates the work.
            match sample.submit(self, owner.clone(), None, Vec::new()).await {
                Ok(_) => {}
                // A conflict such as an absent host (409), or a full queue (429), causes only a warning, because it may
                // be over by the first run.
                Err(problem) if [409, 429].contains(&problem.status) => warning = warning.or(Some(problem.detail)),
                Err(problem) => return Err(problem),
            }
        }

        Ok(CheckedWork { clusters: inventory.clusters_of(&hosts), warning })
    }

    /// Checks that the account may save a schedule under this name, and that the server has room for it. Returns the
    /// existing schedule that would be replaced, if any.
    pub(crate) async fn check_schedule_name(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        replace: bool,
    ) -> Result<Option<Schedule>, Problem> {
        let conflict = |detail| Err(Problem::new(409, "conflict", detail));
        match self.read_schedule(name).await? {
            None if self.read(Store::schedule_count).await? >= SCHEDULES_MAX => conflict(format!(
                "the server has {SCHEDULES_MAX} schedules, which is the limit: remove one"
            )),
            None => Ok(None),
            Some(old) if require_schedule_role(account, Role::Viewer, &old).is_err() => {
                conflict(format!("the name {name} is taken: choose another"))
            }
            Some(old) if replace => require_schedule_role(account, Role::Operator, &old).map(|()| Some(old)),
            Some(_) => conflict(format!(
                "there is a schedule {name} already: choose another name, or add --replace (`replace`)"
            )),
        }
    }
}
