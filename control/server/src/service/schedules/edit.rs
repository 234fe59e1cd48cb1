//! Changes single parts of a schedule. A run has the rights of the schedule's owner, so whoever changes what runs, or
//! where, becomes the owner, and cannot borrow the rights of another account.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::duration;
use hearsay_control::model::text;
use hearsay_control::model::time::Time;
#[cfg(test)]
use hearsay_control::schema::{Base, DurationText, extend_base};
use hearsay_control::template::withheld::{self, Fingerprint, Withhold};
use hearsay_control::template::{JobTemplate, names_in};
use hearsay_web::Problem;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::check::{check_catch_up, check_runs_unattended, describe_runs, invalid, parse_timing};
use super::owners::{HandOver, StatedHosts};
use super::view::ScheduleDetails;
use crate::clock::wall_time;
use crate::schedules::{ExportedWork, SavedWork, Schedule, ScheduleNote, WorkFields, template_problem};
use crate::service::App;
use crate::service::access::Account;
use crate::store::schedules::ScheduleChange;

/// The new value of a field that can be removed.
#[derive(Default)]
pub(crate) enum FieldChange<T> {
    #[default]
    Keep,
    Remove,
    Set(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for FieldChange<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Option::deserialize(deserializer)?.map_or(Self::Remove, Self::Set))
    }
}

#[derive(Deserialize)]
struct Delay(#[serde(with = "duration")] Duration);

/// The body of a request that edits a schedule. What it does not name stays as it is.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScheduleEdit {
    /// Null: run only on request.
    #[cfg_attr(test, schemars(with = "Option<String>", example = &"30 2 * * *"))]
    cron: FieldChange<String>,
    #[cfg_attr(test, schemars(example = &"Europe/Berlin"))]
    zone: Option<String>,
    /// A missed run still starts if it is at most this late. At most 31 days. Null: it is lost.
    #[cfg_attr(test, schemars(with = "Option<DurationText>", example = &"2h"))]
    catch_up: FieldChange<Delay>,
    /// Another account than your own needs the role admin in all clusters.
    owner: Option<String>,
    /// The new choice of hosts.
    pub(crate) on: Option<String>,
    /// The stage that gets `on`, from 1. Default: all, if they have the same hosts.
    pub(crate) stage: Option<usize>,
    /// The new saved values of parameters. `null` removes one.
    values: BTreeMap<String, Option<String>>,
    #[cfg_attr(test, schemars(with = "Option<crate::schedules::RequestedJob>"))]
    job: Option<Value>,
    #[cfg_attr(test, schemars(with = "Option<hearsay_control::model::patch::NewPatch>"))]
    patch: Option<Value>,
    #[cfg_attr(test, schemars(with = "Option<crate::schedules::SyncOptions>"))]
    sync: Option<Value>,
}

/// A schedule after an edit.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = extend_base))]
pub(crate) struct EditedSchedule {
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "Base<ScheduleDetails>"))]
    details: ScheduleDetails,
    /// False if the schedule was already as the edit asks, so that there is nothing to save.
    changed: bool,
    /// The work as an export shows it. After a dry run, compare it with the present export.
    export: ExportedWork,
}

impl ScheduleEdit {
    fn replaces_work(&self) -> bool {
        self.job.is_some() || self.patch.is_some() || self.sync.is_some()
    }

    fn changes_work(&self) -> bool {
        self.replaces_work() || self.on.is_some() || !self.values.is_empty()
    }

    fn stated_hosts(&self) -> StatedHosts {
        match (&self.on, self.stage) {
            (None, _) => StatedHosts::None,
            (Some(_), Some(number)) => StatedHosts::OfStage(number),
            (Some(_), None) => StatedHosts::OfAllStages,
        }
    }

    /// Names the changed parts of the work for the history, such as `, with new hosts`.
    fn describe_work(&self) -> String {
        let mut parts = Vec::new();
        parts.extend(self.replaces_work().then(|| "new work".to_owned()));
        parts.extend(self.on.as_ref().map(|on| format!("the hosts {}", text::clean(on, 200))));
        parts.extend(self.values.iter().map(|(name, value)| match value {
            Some(_) => format!("a new value of {name}"),
            None => format!("no saved value of {name}"),
        }));

        if parts.is_empty() {
            String::new()
        } else {
            format!(", with {}", parts.join(" and "))
        }
    }

    /// Changes the times of the schedule. New times count after `since`.
    fn apply_to_times(&self, schedule: &mut Schedule, since: Time) -> Result<(), Problem> {
        let old = schedule.timing.as_ref();
        let cron = match &self.cron {
            FieldChange::Keep => old.map(|timing| &timing.cron),
            FieldChange::Remove => None,
            FieldChange::Set(cron) => Some(cron),
        };
        let kept_zone = old.map(|timing| &timing.zone).filter(|_| cron.is_some());
        let zone = self.zone.as_ref().or(kept_zone);
        let timing = parse_timing(cron.map(String::as_str), zone.map(String::as_str))?;

        schedule.catch_up = match self.catch_up {
            FieldChange::Keep => schedule.catch_up.filter(|_| timing.is_some()),
            FieldChange::Remove => None,
            FieldChange::Set(Delay(delay)) => Some(delay),
        };
        check_catch_up(timing.as_ref(), schedule.catch_up)?;

        if timing != schedule.timing {
            schedule.progress.change_calendar(since);
            schedule.paused &= timing.is_some();
            schedule.timing = timing;
        }
        Ok(())
    }

    fn apply_to_work(
        self,
        old: &SavedWork,
        schedule_name: &str,
        fingerprint: Fingerprint<'_>,
    ) -> Result<SavedWork, Problem> {
        let mut fields = old.to_fields();
        // The parameters whose default the edit keeps without knowing it.
        let mut kept_defaults = BTreeSet::new();

        if self.replaces_work() {
            let mut job = self.job;
            if let Some(job) = &mut job {
                let markers = withheld::markers(job).into_iter();
                kept_defaults.extend(
                    markers
                        .filter(|path| path[0] == "parameters")
                        .map(|path| path[1].clone()),
                );
                withheld::restore(job, &fields.job.unwrap_or_default(), fingerprint).map_err(template_problem)?;
            }

            let mut values = fields.values;
            values.retain(|name, _| job.as_ref().is_some_and(|job| job["parameters"].get(name).is_some()));
            fields = WorkFields { job, patch: self.patch, sync: self.sync, values };
        }

        let mut kept_values = BTreeSet::from_iter(fields.values.keys().cloned());
        kept_values.retain(|name| !self.values.contains_key(name));
        for (name, value) in self.values {
            if let Some(value) = value {
                fields.values.insert(name, value);
            } else if fields.values.remove(&name).is_none() {
                let name = text::clean(&name, text::NAME_MAX);
                return Err(invalid(
                    "values",
                    format!("`{name}` has no saved value that could be removed"),
                ));
            }
        }
        if let Some(on) = self.on {
            set_hosts(&mut fields, &on, self.stage)?;
        }

        let work = fields.parse(schedule_name)?;
        refuse_disclosure(old, &work, &kept_defaults, JobTemplate::hides_default)?;
        refuse_disclosure(old, &work, &kept_values, JobTemplate::is_hidden)?;
        Ok(work)
    }
}

/// Fails if the new job would show the value of a parameter in `kept`, which the old job has hidden.
fn refuse_disclosure(
    old: &SavedWork,
    new: &SavedWork,
    kept: &BTreeSet<String>,
    hides: fn(&JobTemplate, &str) -> bool,
) -> Result<(), Problem> {
    let (Some((old, _)), Some((new, _))) = (old.template(), new.template()) else {
        return Ok(());
    };

    let loses =
        |is_protected: fn(&JobTemplate, &str) -> bool, name| is_protected(old, name) && !is_protected(new, name);
    match kept
        .iter()
        .find(|name| loses(JobTemplate::is_secret, name) || loses(hides, name))
    {
        Some(name) => Err(invalid(
            &format!("values.{name}"),
            format!(
                "the new job would show the value of `{name}`, which is hidden now: give the value again, or keep the \
                 parameter where it was"
            ),
        )),
        None => Ok(()),
    }
}

/// Sets the choice of hosts of one stage, or of all stages if they have the same.
fn set_hosts(fields: &mut WorkFields, on: &str, stage: Option<usize>) -> Result<(), Problem> {
    let Some(work) = [&mut fields.job, &mut fields.patch, &mut fields.sync]
        .into_iter()
        .flatten()
        .next()
    else {
        return Ok(());
    };
    let has_parameters = work.get("parameters").is_some();

    // A patch, a sync and the short form of a job count as one stage.
    let stages = if let Some(Value::Array(_)) = work.get("stage") {
        work["stage"].as_array_mut().map_or_default(Vec::as_mut_slice)
    } else {
        std::slice::from_mut(work)
    };

    let count = stages.len();
    let changed = match stage {
        Some(number) if (1..=count).contains(&number) => &mut stages[number - 1..number],
        Some(_) => return Err(invalid("stage", format!("the stages have the numbers 1 to {count}"))),
        None if stages.iter().all(|stage| stage["on"] == stages[0]["on"]) => stages,
        None => {
            let detail = "the stages run on different hosts: add --stage (`stage`) with the number of one";
            return Err(invalid("stage", detail));
        }
    };
    // Otherwise runs would go on accepting the parameter, and ignore it.
    for stage in changed.iter().filter(|_| has_parameters) {
        let old = stage["on"].to_string();
        if let Some(name) = names_in(&old).into_iter().find(|name| !names_in(on).contains(name)) {
            let detail = format!(
                "the parameter `{name}` chooses these hosts: change it with --param {name}=HOSTS, or keep \
                 {{{{{name}}}}} in the new hosts"
            );
            return Err(invalid("on", detail));
        }
    }

    for stage in changed.iter_mut().filter_map(Value::as_object_mut) {
        stage.insert("on".to_owned(), on.into());
    }
    Ok(())
}

impl App {
    /// The caller must hold the scheduler's lock.
    pub(crate) async fn edit_schedule(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        edit: ScheduleEdit,
        dry_run: bool,
    ) -> Result<EditedSchedule, Problem> {
        let mut schedule = self.check_schedule(account, name, Role::Operator).await?;
        let named_owner = edit.owner.clone();
        if named_owner.as_ref().is_some_and(|owner| *owner != account.name) {
            // The other account may have roles anywhere, and a choice such as `all` would then reach those clusters.
            account.require_role(Role::Admin, ALL)?;
        }

        let edited_at = wall_time();
        let changes_times = !matches!(edit.cron, FieldChange::Keep) || edit.zone.is_some();
        if changes_times && !dry_run {
            // A time that has just become due would be lost with the old expression.
            self.run_if_due(&mut schedule).await?;
        }
        let old_schedule = schedule.clone();
        edit.apply_to_times(&mut schedule, edited_at)?;

        let stated_hosts = edit.stated_hosts();
        let work_detail = edit.describe_work();
        let old_work = self.read_schedule_work(&schedule).await?;
        let work = self.edited_work(&schedule, &old_work, edit).await?;
        check_runs_unattended(schedule.timing.as_ref(), &work)?;

        let changes_work = !work.is_same_as(&old_work);
        let takes_over = changes_work || stated_hosts != StatedHosts::None;
        let new_owner = named_owner.or_else(|| takes_over.then(|| account.name.clone()));

        // Hold this lock, so that no artifact is deleted between its check and the saving of the schedule that keeps
        // it.
        let catalogue = self.artifacts.catalogue_lock.lock().await;
        let mut warning = None;
        if let Some(owner) = &new_owner {
            let change = HandOver {
                owner,
                old_work: &old_work,
                work: &work,
                stated_hosts,
            };
            warning = self.hand_over(&mut schedule, change).await?;
        }

        schedule.kind = work.kind();
        schedule.takes_parameters = work.template().is_some();
        let changed = changes_work || schedule != old_schedule;
        if changed && !dry_run {
            schedule.saved_at = wall_time();
            let (change, detail) = if changes_work {
                (
                    ScheduleChange::Work(work.clone()),
                    describe_runs(&schedule) + &work_detail,
                )
            } else {
                (ScheduleChange::Progress, describe_runs(&schedule))
            };
            let note = ScheduleNote::new(&account.name, "schedule.changed", detail);
            self.save_schedule(&schedule, change, vec![note]).await?;
        }
        drop(catalogue);

        if !dry_run && new_owner.is_some() {
            self.run_if_refused(&mut schedule).await?;
        }

        let export = self.export_work(&schedule, work.clone(), Withhold::Hidden).await?;
        let mut details = ScheduleDetails::read(self, account, schedule, work).await?;
        details.warning = warning;
        Ok(EditedSchedule { details, changed, export })
    }

    /// Returns the work that a schedule has after an edit.
    async fn edited_work(
        self: &Arc<Self>,
        schedule: &Schedule,
        old_work: &SavedWork,
        edit: ScheduleEdit,
    ) -> Result<SavedWork, Problem> {
        let old_work = old_work.clone();
        if !edit.changes_work() {
            return Ok(old_work);
        }

        let Schedule { id, name, .. } = schedule.clone();
        self.read(move |store| {
            Ok(edit.apply_to_work(&old_work, &name, &|value| store.fingerprint_in_schedule(&id, value)))
        })
        .await?
    }

    /// Returns the work of a schedule as a request writes it, without the values of `scope`.
    pub(crate) async fn export_work(
        self: &Arc<Self>,
        schedule: &Schedule,
        work: SavedWork,
        scope: Withhold,
    ) -> Result<ExportedWork, Problem> {
        let id = schedule.id.clone();
        self.read(move |store| Ok(work.export(scope, &|value| store.fingerprint_in_schedule(&id, value))))
            .await
    }
}
