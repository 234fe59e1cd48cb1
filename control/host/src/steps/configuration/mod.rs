//! Installs and restores the updates of the kind `configuration`, and compares this host with a manifest.
//!
//! `hearsay_control::configuration` decides the order of the work, and `machine` does it. `survey` finds differences,
//! `drift` remembers those that have appeared since the last update, and `store` keeps what a restore needs.

pub(super) mod drift;
mod machine;
mod store;
mod survey;
mod units;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use hearsay_control::configuration;
use hearsay_control::installer::{Findings, Record, Side, current};
use hearsay_control::model::configuration::{Delivery, Manifest};
use hearsay_control::model::patch::Manager;
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::component::ComponentFolder;
use super::health::CHECK_TIMEOUT;
use super::kind::{Footprint, StepContext, UnitEffect, UpdateKind, read_details};
use super::services::{self, RestartCounters};
use super::{packages, run_to_completion};
use machine::HostMachine;
use store::Store;
pub(crate) use store::secret_values;

/// The time limit for the commands that examine packages and units.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

/// The implementation of `UpdateKind` for configurations.
pub(super) struct Configuration;

/// The `details` of a record. They also have the keys that the code for packages reads.
#[derive(Deserialize)]
struct Details {
    configuration: Applied,
}

/// What the prepare step saves for the later steps, and for the search for drift.
#[derive(Serialize, Deserialize)]
struct Applied {
    manifest: Manifest,
    fingerprint: String,
    /// The package manager, if packages change.
    manager: Option<Manager>,
    /// The units that read the files which change.
    #[serde(default)]
    readers: BTreeSet<String>,
    /// The manifest's units that ran before the update.
    ran: BTreeSet<String>,
    /// The health checks of the manifest before this one.
    old_health: BTreeSet<String>,
}

impl Applied {
    fn of(record: &Record) -> Result<Self> {
        read_details::<Details>(record).map(|details| details.configuration)
    }

    /// Returns what the update that stands in a component's folder has applied, if that is a configuration.
    fn in_force(component: &ComponentFolder) -> Option<Self> {
        let records = component.records().ok()?;
        Self::of(current(&records).filter(|record| record.release.is_configuration())?).ok()
    }
}

/// Calls `work` with the code for packages, if the update changes any.
fn with_packages<T: Default>(record: &Record, work: impl FnOnce(&dyn UpdateKind) -> Result<T>) -> Result<T> {
    match Applied::of(record)?.manager {
        Some(manager) => work(packages::for_manager(Some(manager))?),
        None => Ok(T::default()),
    }
}

/// Runs the step of `hearsay plan`, which prints each difference as a line of JSON.
pub(super) fn compare(data: &Path, name: &str) -> Result<()> {
    let has_task = true;
    let mut context = StepContext::new(ComponentFolder::new(data, name), has_task, None)?;
    context.shell.set_time_limit(SURVEY_TIMEOUT);

    let delivery = read_delivery()?;
    for difference in survey::of_delivery(&mut context, &delivery)?.differences {
        context.shell.log(&serde_json::to_string(&difference)?);
    }
    Ok(())
}

fn read_delivery() -> Result<Delivery> {
    // The parser's error is left out, because it may quote a secret.
    let text = io::read_to_string(io::stdin()).context("cannot read the files of the configuration")?;
    serde_json::from_str(&text)
        .ok()
        .context("the order lacks the files of the configuration: use `hearsay plan` or `hearsay apply`")
}

/// Returns the command that runs a user's line of shell.
fn shell_command(line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "--", line]).current_dir("/");
    command
}

impl UpdateKind for Configuration {
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        let delivery = read_delivery()?;
        let manifest = &delivery.manifest;
        let survey = survey::of_delivery(context, &delivery)?;
        for difference in &survey.differences {
            context.shell.log(&difference.to_string());
            difference
                .diff
                .iter()
                .for_each(|diff| context.shell.log(diff.trim_end()));
        }
        let changes = survey.differences.iter().map(ToString::to_string).collect();
        context.notes.update(|report| {
            report.notes.changes = changes;
            report.notes.change_keys = survey.change_keys(&delivery);
        })?;

        let is_identical = survey.differences.is_empty() && !new.force;
        Store::new(&context.component, ticket).create(&delivery, is_identical)?;
        let (manager, mut details) =
            packages::prepare_declared(context, ticket, new, &manifest.packages, &survey.packages)?;

        let refreshed = manifest
            .files
            .iter()
            .filter(|(path, _)| new.force || survey.files.contains(path));
        let readers = refreshed
            .flat_map(|(_, file)| file.readers.keys().cloned())
            .collect::<BTreeSet<_>>();

        let changes_only_files = survey.packages.is_empty() && !survey.has_differing_units;
        let is_unobserved = manifest.health.is_empty() && readers.is_empty();
        details["configuration"] = serde_json::to_value(Applied {
            manifest: manifest.clone(),
            fingerprint: delivery.fingerprint.clone(),
            manager,
            readers,
            ran: survey.running_units,
            old_health: current
                .map(Applied::of)
                .transpose()?
                .map_or_default(|old| old.manifest.health),
        })?;

        Ok(Findings {
            previous: current.map(|record| record.release.version.clone()),
            is_identical,
            is_inert: is_identical || (changes_only_files && is_unobserved),
            details,
        })
    }

    fn acquire_lock(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        with_packages(record, |packages| packages.acquire_lock(context, record))
    }

    /// Files and units need not be as they were, because the installation compares them again.
    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        with_packages(record, |packages| packages.confirm_unchanged(context, record))
    }

    fn footprint(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        with_packages(record, |packages| packages.footprint(context, record))
    }

    fn effect_on_units(&self, context: &mut StepContext, record: &Record) -> Result<UnitEffect> {
        let Applied { manifest, readers, .. } = Applied::of(record)?;
        let stopped = manifest.units_with_running(false);
        Ok(UnitEffect {
            watched: (&(&readers | &manifest.units_with_running(true)) - &stopped)
                .into_iter()
                .collect(),
            stopped: stopped.into_iter().collect(),
            ..with_packages(record, |packages| packages.effect_on_units(context, record))?
        })
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let manifest = Applied::of(record)?.manifest;
        let mut machine = HostMachine::open(context, record)?;
        run_to_completion(configuration::apply(&mut machine, &manifest, record.release.force))
    }

    fn commit(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        with_packages(record, |packages| packages.commit(context, record))
    }

    fn confirm_restorable(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        if !Store::new(&context.component, &record.ticket).exists() {
            bail!("the old files are not stored: check out the old commit, and apply that");
        }
        with_packages(record, |packages| packages.confirm_restorable(context, record))
    }

    fn confirm_restore_harmless(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        self.confirm_restorable(context, record)?;
        with_packages(record, |packages| packages.confirm_restore_harmless(context, record))
    }

    fn removed_files(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        with_packages(record, |packages| packages.removed_files(context, record))
    }

    fn has_leftovers(&self, context: &mut StepContext, record: &Record) -> Result<bool> {
        with_packages(record, |packages| packages.has_leftovers(context, record))
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let manifest = Applied::of(record)?.manifest;
        let mut machine = HostMachine::open(context, record)?;
        run_to_completion(configuration::undo(&mut machine, &manifest))
    }

    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        let Applied { manifest, ran, old_health, .. } = Applied::of(record)?;
        let store = Store::new(&context.component, &record.ticket);

        let (units, commands) = if side == Side::Old {
            (ran, &old_health)
        } else {
            // Between updates, somebody may stop a unit that is not managed.
            let journal = store.journal()?.filter(|_| context.has_task).unwrap_or_default();
            let units = &journal.running_readers(&manifest) | &manifest.units_with_running(true);
            (units, &manifest.health)
        };

        let restarts = RestartCounters::for_component(&context.component);
        services::check(&mut context.shell, &Vec::from_iter(units), &restarts)?;
        for line in commands {
            context.shell.set_time_limit(CHECK_TIMEOUT);
            let checked = context.shell.probe(&format!("`{line}`"), &mut shell_command(line));
            // The verdict of a routine check passes no runner that would mask it.
            checked.map_err(|error| store::without_secrets(&context.component, &error))?;
        }
        Ok(())
    }
}
