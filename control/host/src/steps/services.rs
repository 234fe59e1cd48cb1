//! Queries, starts, stops and checks systemd units with `systemctl`, for the steps of updates and patches. In this
//! file, a service is a systemd unit, such as one that an update names with `--service`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};

use super::component::ComponentFolder;
use super::shell::{Shell, is_on_path, tool_command};

/// The properties that are read of each unit. systemd leaves out those that it does not know: `NRestarts` before
/// version 235, and `PropagatesStopTo` before version 249.
const PROPERTIES_OPTION: &str = "--property=Id,Names,LoadState,ActiveState,SubState,NRestarts,InvocationID,Type,\
                                 Transient,RemainAfterExit,TriggeredBy,WantedBy,PartOf,RequiredBy,RequisiteOf,BoundBy,\
                                 ConsistsOf,PropagatesStopTo,CanReload,InactiveExitTimestampMonotonic,\
                                 StateChangeTimestampMonotonic";

/// The state of a unit.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) name: String,
    /// The value of the property `ActiveState`.
    state: String,
    /// The output of `systemctl show` for this unit, with one `Key=value` in each line.
    properties: String,
}

impl Unit {
    pub(super) fn parse(paragraph: &str) -> Option<Self> {
        let field = |key: &str| {
            paragraph
                .lines()
                .find_map(|line| line.strip_prefix(key))
                .map(str::to_owned)
        };
        Some(Self {
            name: field("Id=")?,
            state: field("ActiveState=")?,
            properties: paragraph.to_owned(),
        })
    }

    /// Returns the words of a property.
    pub(super) fn property_values(&self, property: &str) -> impl Iterator<Item = &str> + use<'_> {
        let value = self
            .properties
            .lines()
            .find_map(|line| line.strip_prefix(property)?.strip_prefix('='));
        value.unwrap_or_default().split_whitespace()
    }

    /// Returns whether `value` is one of the words of a property.
    pub(super) fn has_value(&self, property: &str, value: &str) -> bool {
        self.property_values(property).any(|word| word == value)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.property_values("Names").chain([&*self.name])
    }

    /// Returns whether `name` is the unit's name or one of its aliases, with or without `.service`.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names()
            .any(|alias| alias == name || alias.strip_suffix(".service") == Some(name))
    }

    pub(super) fn exists(&self) -> bool {
        !self.has_value("LoadState", "not-found")
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(&*self.state, "active" | "reloading" | "refreshing")
    }

    /// Returns whether the unit is active or starting.
    pub(super) fn is_active_or_starting(&self) -> bool {
        self.is_active() || self.state == "activating"
    }

    /// Returns whether the unit has failed, or is waiting for an automatic restart.
    pub(super) fn has_crashed(&self) -> bool {
        self.state == "failed" || self.has_value("SubState", "auto-restart")
    }

    /// Returns whether the unit has processes, and would stay active without them. The units of init scripts are like
    /// that.
    pub(super) fn has_unwatched_daemon(&self) -> bool {
        self.has_value("RemainAfterExit", "yes") && self.has_value("SubState", "running")
    }

    /// Returns whether the unit is still active although its daemon has exited. A `oneshot` unit, which only groups
    /// units or sets something up, does not count.
    pub(super) fn has_exited_daemon(&self) -> bool {
        self.has_value("SubState", "exited") && !self.has_value("Type", "oneshot")
    }

    /// Returns whether the unit is active, although systemd knows of no daemon in it and it has no parts.
    pub(super) fn is_active_without_daemon(&self) -> bool {
        self.has_value("SubState", "exited") && self.property_values("ConsistsOf").count() == 0
    }

    /// Returns whether the unit runs for one occasion, such as a timer, a connection or a login. Starting such a unit
    /// again would repeat work or make no sense.
    pub(super) fn is_occasional(&self) -> bool {
        let is_occasion = |trigger: &str| !trigger.ends_with(".socket") || self.name.contains('@');
        let is_session = self.name.starts_with("user@") || self.name.contains("getty");
        self.has_value("Transient", "yes") || self.property_values("TriggeredBy").any(is_occasion) || is_session
    }

    /// Returns whether the unit is started on demand, for example by a socket or D-Bus, so that it may exit when it is
    /// idle.
    pub(super) fn is_on_demand(&self) -> bool {
        (self.has_value("Type", "dbus") || self.property_values("TriggeredBy").count() > 0)
            && self.property_values("WantedBy").count() == 0
    }

    /// Fails if the unit is not active, or if `has_restarted` says that systemd has restarted it since the last check.
    pub(super) fn check_health(&self, has_restarted: bool) -> Result<()> {
        let Self { name, state, .. } = self;
        if !self.is_active() {
            return Err(if self.exists() {
                anyhow!("{name} is {state}")
            } else {
                anyhow!("there is no unit {name}")
            });
        }
        if has_restarted {
            bail!("{name} ended, and systemd restarted it");
        }
        Ok(())
    }
}

/// Returns whether systemd manages this host.
pub(super) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists() && is_on_path("systemctl")
}

/// Sorts the named units into two lists: those that are running or starting, and those that exist but are stopped.
/// Units that do not exist are only logged.
pub(super) fn partition_running(shell: &mut Shell, names: &[String]) -> Result<[Vec<String>; 2]> {
    if !names.is_empty() && !is_on_path("systemctl") {
        bail!("this host has no systemd: leave out --service");
    }

    let mut running = Vec::new();
    let mut stopped = Vec::new();
    for (name, unit) in names.iter().zip(show(shell, names)?) {
        if unit.is_active_or_starting() {
            running.push(name.clone());
        } else if unit.exists() {
            stopped.push(name.clone());
        } else {
            shell.log(&format!("there is no unit {name} yet: the new version must bring it"));
        }
    }
    Ok([running, stopped])
}

/// Stops those of the named units that are not stopped already.
pub(super) fn stop(shell: &mut Shell, names: &[String]) -> Result<()> {
    let to_stop: Vec<String> = show(shell, names)?
        .into_iter()
        .filter(|unit| !matches!(&*unit.state, "inactive" | "failed"))
        .map(|unit| unit.name)
        .collect();
    run_verb(shell, "stop", "stopping", &to_stop)
}

/// Starts units, after reloading systemd's configuration, because their files may have changed.
pub(super) fn start(shell: &mut Shell, names: &[String]) -> Result<()> {
    if !names.is_empty() {
        reload_manager(shell)?;
        reset_failed(shell, names);
    }
    run_verb(shell, "start", "starting", names)
}

/// Makes systemd read the files of its units again.
pub(super) fn reload_manager(shell: &mut Shell) -> Result<()> {
    let mut command = tool_command("systemctl", &["--no-ask-password", "daemon-reload"]);
    shell.run("systemctl daemon-reload", &mut command).map(drop)
}

/// Lets units start again that have crashed, and may have used up their limit of starts.
pub(super) fn reset_failed(shell: &mut Shell, names: &[String]) {
    // The error is ignored, because the command fails for a unit that never ran.
    let _ = shell.capture(
        "systemctl",
        tool_command("systemctl", &["--no-ask-password", "reset-failed", "--"]).args(names),
    );
}

/// Runs `systemctl VERB` for the units. `doing` is the word for it in the log, such as "stopping".
pub(super) fn run_verb(shell: &mut Shell, verb: &str, doing: &str, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }

    shell.log(&format!("{doing} {}", names.join(", ")));
    let name = format!("systemctl {verb} {}", names.join(" "));
    shell
        .run(
            &name,
            tool_command("systemctl", &["--no-ask-password", verb, "--"]).args(names),
        )
        .map(drop)
}

/// Starts those of the named units that exist and are not running.
pub(super) fn start_stopped(shell: &mut Shell, names: &[String]) -> Result<()> {
    let stopped = show(shell, names)?
        .into_iter()
        .filter(|unit| unit.exists() && !unit.is_active_or_starting());
    start(shell, &stopped.map(|unit| unit.name).collect::<Vec<_>>())
}

pub(super) fn restart(shell: &mut Shell, names: &[String]) -> Result<()> {
    run_verb(shell, "restart", "restarting", names)
}

/// Fails unless all units are active, and systemd has restarted none of them since the last check.
pub(super) fn check(shell: &mut Shell, names: &[String], restarts: &RestartCounters) -> Result<()> {
    // All verdicts are collected first, so that the counter of every unit is saved even if an earlier unit fails.
    let verdicts: Vec<_> = show(shell, names)?
        .iter()
        .map(|unit| unit.check_health(restarts.observe_unit(unit)))
        .collect();
    verdicts.into_iter().collect()
}

/// The file that stores the restart counters of a component's units as they were at its last check.
pub(super) struct RestartCounters(PathBuf);

impl RestartCounters {
    pub(super) fn for_component(component: &ComponentFolder) -> Self {
        Self(component.state_file("restarts"))
    }

    /// Saves the restart counter of a unit. Returns whether the unit has been restarted since the counter was last
    /// saved.
    pub(super) fn observe_unit(&self, unit: &Unit) -> bool {
        let count: u64 = unit
            .property_values("NRestarts")
            .find_map(|count| count.parse().ok())
            .unwrap_or(0);
        self.observe_count(&unit.name, count)
    }

    /// Works like [`observe_unit`](Self::observe_unit) for anything with a name and a counter of automatic restarts.
    pub(super) fn observe_count(&self, name: &str, count: u64) -> bool {
        let read = || serde_json::from_slice(&fs::read(&self.0).ok()?).ok();
        let mut counters: BTreeMap<String, u64> = read().unwrap_or_default();

        let before = counters.insert(name.to_owned(), count);
        if before == Some(count) {
            return false;
        }

        // The error is ignored, so that a full disk only spoils the next comparison, and does not fail this check.
        let _ = fs::write(&self.0, serde_json::to_vec(&counters).unwrap_or_default());
        // A manual start resets the counter to 0, which is no automatic restart.
        before.is_some() && count > 0
    }
}

/// Returns the states of the units with these names, in the same order.
pub(super) fn show(shell: &mut Shell, names: &[String]) -> Result<Vec<Unit>> {
    show_properties(shell, PROPERTIES_OPTION, names)
}

/// Like [`show`], but reads the properties that `option` names, which must include `Id` and `ActiveState`.
pub(super) fn show_properties(shell: &mut Shell, option: &str, names: &[String]) -> Result<Vec<Unit>> {
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let text = shell.capture(
        "systemctl show",
        tool_command("systemctl", &["show", option, "--"]).args(names),
    )?;
    parse_units(names, &text)
}

/// Returns all loaded units of the types to which systemd can pass on a stop.
pub(super) fn show_all(shell: &mut Shell) -> Result<Vec<Unit>> {
    let types = ["*.service", "*.socket", "*.target", "*.timer", "*.path", "*.mount"];
    let text = shell.capture(
        "systemctl show",
        tool_command("systemctl", &["show", PROPERTIES_OPTION, "--"]).args(types),
    )?;
    Ok(text.split("\n\n").filter_map(Unit::parse).collect())
}

/// Parses the output of `systemctl show`, which has one paragraph for each of the names.
fn parse_units(names: &[String], text: &str) -> Result<Vec<Unit>> {
    let mut paragraphs = text.split("\n\n");
    let missing_error = |name| anyhow!("systemd says nothing about {name}: is it running?");
    names
        .iter()
        .map(|name| {
            paragraphs
                .next()
                .and_then(Unit::parse)
                .ok_or_else(|| missing_error(name))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_must_be_active_without_new_restarts() {
        let text = "NRestarts=2\nId=a\nLoadState=loaded\nActiveState=active\n\n\
                    Id=b\nLoadState=not-found\nActiveState=inactive\n\n\
                    NRestarts=0\nId=c\nLoadState=loaded\nActiveState=failed\n";
        let names = ["a", "b", "c", "d"].map(str::to_owned);
        let units = parse_units(&names[..3], text).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let restarts = RestartCounters(folder.path().join("restarts"));

        units[0].check_health(restarts.observe_unit(&units[0])).unwrap();
        assert_eq!(
            [2, 3, 3, 0, 1].map(|count| restarts.observe_count("a", count)),
            [false, true, false, false, true]
        );
        assert_eq!(
            format!("{:#}", units[0].check_health(true).unwrap_err()),
            "a ended, and systemd restarted it"
        );
        assert_eq!(
            format!("{:#}", units[1].check_health(false).unwrap_err()),
            "there is no unit b"
        );
        assert_eq!(
            format!("{:#}", units[2].check_health(false).unwrap_err()),
            "c is failed"
        );
        assert!(format!("{:#}", parse_units(&names, text).unwrap_err()).contains("nothing about d"));
    }

    #[test]
    fn the_daemon_of_an_init_script_is_told_from_its_unit() {
        let judge = |properties: &str| {
            let unit = Unit::parse(&format!("Id=a ActiveState=active {properties}").replace(' ', "\n")).unwrap();
            (unit.has_unwatched_daemon(), unit.has_exited_daemon())
        };

        assert_eq!(
            judge("Type=forking RemainAfterExit=yes SubState=running"),
            (true, false)
        );
        assert_eq!(judge("Type=forking RemainAfterExit=yes SubState=exited"), (false, true));
        assert_eq!(
            judge("Type=oneshot RemainAfterExit=yes SubState=exited"),
            (false, false)
        );
        assert_eq!(
            judge("Type=forking RemainAfterExit=no SubState=running"),
            (false, false)
        );
    }

    #[test]
    fn an_exited_unit_lacks_a_daemon_unless_it_has_parts() {
        let cases = [
            ("Type=forking SubState=exited ConsistsOf=", true),
            ("Type=oneshot SubState=exited ConsistsOf=", true),
            ("Type=oneshot SubState=exited ConsistsOf=db@main.service", false),
            ("Type=forking SubState=running ConsistsOf=", false),
        ];
        for (properties, expected) in cases {
            let unit = Unit::parse(&format!("Id=a ActiveState=active {properties}").replace(' ', "\n")).unwrap();
            assert_eq!(unit.is_active_without_daemon(), expected, "{properties}");
        }
    }
}
