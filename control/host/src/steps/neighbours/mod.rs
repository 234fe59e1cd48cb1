//! Tracks the neighbours of a component. Neighbours are the systemd units and Docker containers that an update or patch
//! may stop as a side effect. Those that ran before a change are started again after it, and the health check requires
//! them to run.
//!
//! This is needed because systemd passes a stop on to dependent units, but not the start that follows. Being active is
//! also not always proof of health. A unit that only groups other units (its *parts*) stays active when they fail, and
//! the unit of an init script stays active when its daemon exits. Such a daemon is called *unwatched* here.

mod engine;
mod relations;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use hearsay_control::installer::{Record, Side, current};
use serde::{Deserialize, Serialize};

use super::kind::{Footprint, StepContext, UnitEffect};
use super::services::{self, RestartCounters, Unit};
use super::{cannot, own, reserved, usage};
use engine::EngineState;
use relations::{NeighbourRule, SeedUnits};

/// The state of a component's neighbours before an update changed it. It is saved beside the update's record.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Neighbours {
    /// The affected units that were running, each with the rule by which it is judged afterwards.
    units: BTreeMap<String, NeighbourRule>,
    /// The affected units that began to run after the update. A rollback starts them again if it can.
    newcomers: Vec<String>,
    /// The parts of the release's services that had already failed.
    broken: Vec<String>,
    /// The units of the changing packages that were not running. The packages' scripts may start them.
    idle: Vec<String>,
    /// The idle units that the installation has started.
    woken: Vec<String>,
    /// The affected units and the release's services that had an unwatched daemon.
    unwatched: Vec<String>,
    /// The release's services that had an unwatched daemon after the installation.
    newly_unwatched: Vec<String>,
    /// The units that the update starts or reloads itself. They are judged like the release's services.
    watched: Vec<String>,
    /// The units that were running, and that the update stops on purpose, directly or through their dependencies.
    displaced: Vec<String>,
    /// The containers that were running, if the change may restart Docker.
    engine: Option<EngineState>,
}

impl Neighbours {
    /// Finds the neighbours that are running now. `footprint` has the installed files that the change replaces. The
    /// result is empty on a host without systemd.
    pub(super) fn find(
        context: &mut StepContext,
        record: &Record,
        footprint: &Footprint,
        effect: UnitEffect,
    ) -> Result<Self> {
        if !services::has_systemd() {
            return Ok(Self::default());
        }

        let UnitEffect { watched, stopped, removed } = effect;
        let seeds = find_seeds([&record.release.services[..], &watched].concat(), footprint);
        let stopping = find_seeds(stopped, &removed);
        if seeds.is_empty() && stopping.is_empty() {
            return Ok(Self::default());
        }

        let mut all_units = services::show_all(&mut context.shell)?;
        let displaced = stopping.stopping_units(&all_units);
        all_units.retain(|unit| !displaced.contains(&unit.name));
        let units: BTreeMap<String, NeighbourRule> = seeds.affected_units(&all_units).into_iter().collect();

        // Save the restart counters, so that the first health check notices a restart since now.
        let restarts = RestartCounters::for_component(&context.component);
        for unit in all_units.iter().filter(|unit| units.contains_key(&unit.name)) {
            restarts.observe_unit(unit);
        }

        let is_named = |unit: &Unit| seeds.named.iter().any(|name| unit.has_name(name));
        let must_run =
            |unit: &&Unit| is_named(unit) || units.get(&unit.name).is_some_and(|rule| *rule != NeighbourRule::Loose);
        let unwatched = all_units
            .iter()
            .filter(must_run)
            .filter(|unit| unit.has_unwatched_daemon());
        let unwatched = unwatched.map(|unit| unit.name.clone()).collect();

        let is_docker = |unit: &Unit| unit.is_active() && unit.name == engine::DOCKER_UNIT;
        let has_engine =
            units.contains_key(engine::DOCKER_UNIT) || all_units.iter().any(|unit| is_docker(unit) && is_named(unit));
        let engine = has_engine
            .then(|| EngineState::capture(&mut context.shell).ok())
            .flatten();

        let is_plain_service = |name: &String| name.ends_with(".service") && !name.contains('@');
        let shipped = Vec::from_iter(seeds.shipped.into_iter().filter(is_plain_service));
        // An occasional unit runs for one timer, connection or login. A unit that starts on demand may exit when idle.
        let is_daemon =
            |unit: &Unit| !unit.is_occasional() && !unit.is_on_demand() && !unit.has_value("Type", "oneshot");
        let idle = services::show(&mut context.shell, &shipped)?
            .into_iter()
            .filter(|unit| !unit.is_active_or_starting() && is_daemon(unit) && !is_named(unit))
            .map(|unit| unit.name)
            .collect();

        let broken = failed_parts(context, &seeds.named)?;

        // Repeating the installed release starts nothing. It inherits the list of daemons from the earlier update, so
        // that a daemon which has exited since does not pass as one that never existed.
        let records = if record.findings.is_identical {
            context.component.records()?
        } else {
            Vec::new()
        };
        let newly_unwatched =
            current(&records).map_or_default(|earlier| Self::load(context, earlier).required_daemons(Side::New));

        Ok(Self {
            units,
            broken,
            idle,
            unwatched,
            newly_unwatched,
            watched,
            displaced,
            engine,
            ..Self::default()
        })
    }

    /// Reads the neighbours that were saved for an update. The result is empty if none were saved, as with updates by
    /// an agent of release 0.1.2.
    pub(super) fn load(context: &StepContext, record: &Record) -> Self {
        reserved::read(&context.component.neighbours_file(record))
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Saves the neighbours beside the update's record. No file is created if there is nothing to save.
    pub(super) fn save(&self, context: &StepContext, record: &Record) -> Result<()> {
        let path = context.component.neighbours_file(record);
        let lists = [
            &self.broken,
            &self.idle,
            &self.unwatched,
            &self.newly_unwatched,
            &self.watched,
            &self.displaced,
        ];
        let is_empty = self.units.is_empty() && lists.iter().all(|list| list.is_empty()) && self.engine.is_none();
        if is_empty && !path.exists() {
            Ok(())
        } else {
            reserved::write(&path, self).with_context(cannot("write", &path))
        }
    }

    pub(super) fn warn_of_broken(&self, context: &mut StepContext) {
        for unit in &self.broken {
            context.warn(&format!("{unit} had failed before the update, and is not checked"));
        }
    }

    /// Returns the neighbours that the rollback of a finished update has to keep running. `self` has the neighbours
    /// from before the update, and `present` has the present ones.
    pub(super) fn for_rollback(self, context: &mut StepContext, record: &Record, present: Self) -> Result<Self> {
        let names = Vec::from_iter(self.units.keys().chain(&record.release.services).cloned());
        // If no unit has failed, the units that no longer run were stopped on purpose, and the rollback leaves them
        // stopped.
        let has_failure = services::show(&mut context.shell, &names)?
            .iter()
            .any(Unit::has_crashed)
            || !units_with_exited_daemon(context, &self.unwatched)?.is_empty();

        let is_known = |name: &String| self.units.contains_key(name) || self.woken.contains(name);
        let newcomers = present
            .units
            .iter()
            .filter(|(name, rule)| **rule != NeighbourRule::Loose && !is_known(name))
            .map(|(name, _)| name.clone())
            .collect();

        let units: BTreeMap<String, NeighbourRule> = self
            .units
            .into_iter()
            .filter(|(name, _)| has_failure || present.units.contains_key(name))
            .collect();
        let idle = present
            .idle
            .into_iter()
            .filter(|name| !units.contains_key(name))
            .chain(self.woken.clone())
            .collect();
        Ok(Self {
            units,
            newcomers,
            idle,
            engine: present.engine,
            ..self
        })
    }

    /// Adds units that the health check must cover from now on.
    pub(super) fn require(&mut self, units: &[Unit]) {
        for unit in units {
            let rule = if unit.is_on_demand() {
                NeighbourRule::Loose
            } else {
                NeighbourRule::Dependent
            };
            if self.units.get(&unit.name) != Some(&NeighbourRule::Part) {
                self.units.insert(unit.name.clone(), rule);
            }

            if unit.has_unwatched_daemon() && !self.unwatched.contains(&unit.name) {
                self.unwatched.push(unit.name.clone());
            }
        }
    }

    /// Starts the neighbours that the change has stopped. Errors are only logged, because [`check`](Self::check)
    /// reports each neighbour that does not run.
    pub(super) fn start_stopped(&self, context: &mut StepContext) {
        let wanted = self
            .units
            .iter()
            .filter(|(_, rule)| **rule != NeighbourRule::Loose)
            .map(|(name, _)| name.clone());
        // Docker itself is started too, because its containers do not bring up an engine that waits for socket
        // activation.
        let wanted = Vec::from_iter(wanted.chain(self.engine.iter().map(|_| engine::DOCKER_UNIT.to_owned())));

        // Starting an active unit does nothing, so a unit whose unwatched daemon has exited is stopped first.
        let unwatched = Vec::from_iter(self.unwatched.iter().filter(|name| wanted.contains(name)).cloned());
        let exited = units_with_exited_daemon(context, &unwatched)
            .map(|units| Vec::from_iter(units.into_iter().map(|unit| unit.name)));
        let stopped = exited.and_then(|names| services::stop(&mut context.shell, &names));

        let started = services::start_stopped(&mut context.shell, &wanted);
        let revived = self
            .engine
            .as_ref()
            .map_or(Ok(()), |engine| engine.restart_containers(&mut context.shell));
        for error in [stopped, started, revived].into_iter().filter_map(Result::err) {
            context.shell.log(&format!("{error:#}"));
        }
    }

    /// Starts the units that the update has stopped on purpose, once its restore has brought them back.
    pub(super) fn start_displaced(&self, context: &mut StepContext) -> Result<()> {
        services::start_stopped(&mut context.shell, &self.displaced)
    }

    /// Starts the units that began to run after the update, once its rollback has stopped them. A failure is only a
    /// warning.
    pub(super) fn start_newcomers(&self, context: &mut StepContext) {
        if let Err(error) = services::start_stopped(&mut context.shell, &self.newcomers) {
            context.warn(&format!(
                "a unit that was started after the update does not run without it: {error:#}"
            ));
        }
    }

    /// Records the idle units that the scripts of packages have started, and warns of each.
    pub(super) fn record_woken(&mut self, context: &mut StepContext) -> Result<()> {
        self.woken = services::show(&mut context.shell, &self.idle)?
            .into_iter()
            .filter(Unit::is_active_or_starting)
            .map(|unit| unit.name)
            .collect();
        for unit in &self.woken {
            context.warn(&format!("{unit} did not run before, and its package has started it"));
        }
        Ok(())
    }

    /// Records and saves the services whose new version has an unwatched daemon.
    pub(super) fn record_unwatched(&mut self, context: &mut StepContext, record: &Record) -> Result<()> {
        let named = [&record.release.services[..], &self.watched].concat();
        let units = services::show(&mut context.shell, &named)?.into_iter();
        self.newly_unwatched = units.filter(Unit::has_unwatched_daemon).map(|unit| unit.name).collect();
        if self.newly_unwatched.is_empty() {
            Ok(())
        } else {
            self.save(context, record)
        }
    }

    /// Warns of each of the release's services that is active without any process. Its daemon may have exited at once,
    /// which the health check cannot tell from a unit that only sets something up.
    pub(super) fn warn_of_empty_services(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        // The health check covers the daemons that a unit is known to have.
        let required = self.required_daemons(Side::New);
        let mut units = services::show(&mut context.shell, &record.release.services)?;
        units.retain(|unit| unit.is_active_without_daemon() && !required.contains(&unit.name));
        if units.is_empty() {
            return Ok(());
        }

        let only_services = true;
        let processes = usage::list_processes(only_services);
        for Unit { name, .. } in units {
            if processes.iter().all(|process| process.unit.as_ref() != Some(&name)) {
                context.warn(&format!(
                    "{name} is active, but has no process. If it should have a daemon, that has exited: give a --check \
                     that notices this"
                ));
            }
        }
        Ok(())
    }

    /// Returns the units that must have an unwatched daemon when the old or the new version is installed.
    fn required_daemons(&self, side: Side) -> Vec<String> {
        let newly = self
            .newly_unwatched
            .iter()
            .filter(|name| side == Side::New && !self.unwatched.contains(name));
        self.unwatched.iter().chain(newly).cloned().collect()
    }

    /// Stops the units of the changing packages that were not running before the change.
    pub(super) fn stop_idle(&self, context: &mut StepContext) -> Result<()> {
        services::stop(&mut context.shell, &self.idle)
    }

    /// Fails if neighbours are not running, and names them all in the error. `only_parts` is true between updates, when
    /// only the parts of the `services` count.
    pub(super) fn check(
        &self,
        context: &mut StepContext,
        services: &[String],
        side: Side,
        only_parts: bool,
    ) -> Result<()> {
        let watched = self
            .units
            .iter()
            .filter(|(_, rule)| !only_parts || **rule == NeighbourRule::Part);
        let (names, rules): (Vec<String>, Vec<NeighbourRule>) =
            watched.map(|(name, rule)| (name.clone(), *rule)).unzip();

        let restarts = RestartCounters::for_component(&context.component);
        let find_problem = |(unit, rule): (&Unit, NeighbourRule)| {
            let has_restarted = restarts.observe_unit(unit);
            // A unit may be gone, because the new version may no longer have it. A loosely bound unit may have exited.
            let is_loose = rule == NeighbourRule::Loose;
            let is_gone = !unit.exists() && !unit.is_active_or_starting();
            let is_excused = is_gone || (is_loose && !unit.has_crashed());
            unit.check_health(has_restarted)
                .err()
                .filter(|_| !is_excused || (has_restarted && !is_loose))
        };
        let mut problems: Vec<String> = services::show(&mut context.shell, &names)?
            .iter()
            .zip(rules)
            .filter_map(find_problem)
            .map(|error| format!("{error:#}"))
            .collect();

        // The parts of a watched unit that ran before are among the `names`. Others concern only the new version.
        let named = [services, &self.watched].concat();
        let failed = failed_parts(context, if side == Side::New { &named } else { services })?
            .into_iter()
            .filter(|part| !self.broken.contains(part) && !names.contains(part));
        problems.extend(failed.map(|part| format!("{part} is failed")));

        let is_watched = |unit: &Unit| names.contains(&unit.name) || named.iter().any(|name| unit.has_name(name));
        for unit in units_with_exited_daemon(context, &self.required_daemons(side))? {
            if is_watched(&unit) {
                problems.push(format!("the daemon of {} has exited", unit.name));
            }
        }

        if !only_parts && let Some(engine) = &self.engine {
            for name in engine.stopped_containers(&mut context.shell)? {
                problems.push(format!("the container {name} does not run"));
            }
        }

        if problems.is_empty() {
            Ok(())
        } else {
            Err(anyhow!(problems.join(", and ")))
        }
    }
}

/// Returns the units from which a search starts: the `named` ones, and those that a footprint contains, or whose
/// processes use it.
fn find_seeds(named: Vec<String>, footprint: &Footprint) -> SeedUnits {
    if footprint.files.is_empty() && footprint.folders.is_empty() {
        return SeedUnits { named, ..SeedUnits::default() };
    }

    let uses_footprint = |user: &usage::ProcessUsage| user.files.iter().any(|file| footprint.contains(file));
    let only_services = true;
    let users = usage::list_processes(only_services).into_iter().filter(uses_footprint);
    let users = users
        .filter_map(|user| user.unit)
        .filter(|unit| !own::is_agent_unit(unit));
    SeedUnits {
        named,
        shipped: footprint
            .files
            .iter()
            .filter_map(|file| unit_defined_by(file))
            .collect(),
        users: users.collect(),
    }
}

/// Returns those of the named units that are still active although their daemon has exited.
fn units_with_exited_daemon(context: &mut StepContext, names: &[String]) -> Result<Vec<Unit>> {
    Ok(services::show(&mut context.shell, names)?
        .into_iter()
        .filter(Unit::has_exited_daemon)
        .collect())
}

/// Returns the names of the failed parts of the named units. Parts that are one-off jobs are ignored.
fn failed_parts(context: &mut StepContext, names: &[String]) -> Result<Vec<String>> {
    let groups = services::show(&mut context.shell, names)?;
    let part_names: Vec<String> = groups
        .iter()
        .flat_map(|unit| unit.property_values("ConsistsOf"))
        .map(str::to_owned)
        .collect();
    let parts = services::show(&mut context.shell, &part_names)?.into_iter();
    Ok(parts
        .filter(|part| part.has_crashed() && !part.is_occasional())
        .map(|part| part.name)
        .collect())
}

/// Returns the name of the unit that a package's file defines, or `None` if the file is no unit file or init script.
fn unit_defined_by(file: &str) -> Option<String> {
    let folder = Path::new(file).parent()?;
    let name = Path::new(file).file_name()?.to_str()?;
    if folder == Path::new("/etc/init.d") {
        return Some(format!("{}.service", name.trim_end_matches(".sh")));
    }

    let is_unit = folder.ends_with("systemd/system") && (name.ends_with(".service") || name.ends_with(".socket"));
    is_unit.then(|| name.to_owned())
}
