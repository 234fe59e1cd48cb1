//! The units of systemd that a release names.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use super::component::Component;
use super::shell::{Shell, has, tool};

/// The state of a unit.
#[derive(Debug, PartialEq)]
struct Unit {
    name: String,
    exists: bool,
    /// `ActiveState`.
    state: String,
    /// Number of automatic restarts since somebody started it.
    restarts: u64,
}

impl Unit {
    fn is_active(&self) -> bool {
        matches!(&*self.state, "active" | "reloading" | "refreshing")
    }

    fn is_wanted(&self) -> bool {
        self.is_active() || self.state == "activating"
    }
}

/// Returns the units that run or are starting.
pub(super) fn running(shell: &mut Shell, names: &[String]) -> Result<Vec<String>, String> {
    if !names.is_empty() && !has("systemctl") {
        return Err("this host has no systemd: leave out --service".to_owned());
    }
    let units = show(shell, names)?;
    for unit in units.iter().filter(|unit| !unit.exists) {
        shell.say(&format!("there is no unit {} yet: the new version must bring it", unit.name));
    }
    Ok(units.into_iter().filter(Unit::is_wanted).map(|unit| unit.name).collect())
}

/// Stops those of the units that are not stopped.
pub(super) fn stop(shell: &mut Shell, names: &[String]) -> Result<(), String> {
    let units = show(shell, names)?.into_iter().filter(|unit| !matches!(&*unit.state, "inactive" | "failed"));
    change(shell, "stop", "stopping", &units.map(|unit| unit.name).collect::<Vec<_>>())
}

/// Starts units, whose files may have changed.
pub(super) fn start(shell: &mut Shell, names: &[String]) -> Result<(), String> {
    if !names.is_empty() {
        shell.run("systemctl daemon-reload", &mut tool("systemctl", &["--no-ask-password", "daemon-reload"]))?;
        // A version that crashed may have used up the unit's limit of starts. This fails for a unit that never ran.
        let _ = shell.ask("systemctl", tool("systemctl", &["--no-ask-password", "reset-failed", "--"]).args(names));
    }
    change(shell, "start", "starting", names)
}

fn change(shell: &mut Shell, verb: &str, doing: &str, names: &[String]) -> Result<(), String> {
    if names.is_empty() {
        return Ok(());
    }
    shell.say(&format!("{doing} {}", names.join(", ")));
    let name = format!("systemctl {verb} {}", names.join(" "));
    shell.run(&name, tool("systemctl", &["--no-ask-password", verb, "--"]).args(names)).map(drop)
}

/// Requires the units to be active, without a restart since the last check.
pub(super) fn check(shell: &mut Shell, names: &[String], restarts: &Restarts) -> Result<(), String> {
    let units = show(shell, names)?;
    let verdicts: Vec<_> = units.iter().map(|unit| judge(unit, restarts.note(&unit.name, unit.restarts))).collect();
    verdicts.into_iter().collect()
}

/// The file with the restart counters at a component's last check.
pub(super) struct Restarts(PathBuf);

impl Restarts {
    pub(super) fn of(component: &Component) -> Self {
        Self(component.state("restarts"))
    }

    /// Saves a counter. Returns whether it shows a new restart.
    pub(super) fn note(&self, name: &str, count: u64) -> bool {
        let read = || serde_json::from_slice(&fs::read(&self.0).ok()?).ok();
        let mut counters: BTreeMap<String, u64> = read().unwrap_or_default();
        let before = counters.insert(name.to_owned(), count);
        if before == Some(count) {
            return false;
        }
        // A full disk costs the next comparison, not the check.
        let _ = fs::write(&self.0, serde_json::to_vec(&counters).unwrap_or_default());
        // A start by hand resets the counter.
        before.is_some() && count > 0
    }
}

fn judge(unit: &Unit, has_restarted: bool) -> Result<(), String> {
    let Unit { name, state, .. } = unit;
    if !unit.is_active() {
        return Err(if unit.exists { format!("{name} is {state}") } else { format!("there is no unit {name}") });
    }
    if has_restarted {
        return Err(format!("{name} ended, and systemd restarted it"));
    }
    Ok(())
}

fn show(shell: &mut Shell, names: &[String]) -> Result<Vec<Unit>, String> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut command = tool("systemctl", &["show", "--property=LoadState,ActiveState,NRestarts", "--"]);
    parse(names, &shell.ask("systemctl show", command.args(names))?)
}

/// Reads a paragraph for each unit. systemd before 235 has no `NRestarts`.
fn parse(names: &[String], text: &str) -> Result<Vec<Unit>, String> {
    let mut paragraphs = text.split("\n\n");
    let unit = |name: &String| {
        let paragraph = paragraphs.next().unwrap_or_default();
        let field = |key: &str| paragraph.lines().find_map(|line| line.strip_prefix(key));
        let state =
            field("ActiveState=").ok_or_else(|| format!("systemd says nothing about {name}: is it running?"))?;
        Ok(Unit {
            name: name.clone(),
            exists: field("LoadState=") != Some("not-found"),
            state: state.to_owned(),
            restarts: field("NRestarts=").and_then(|count| count.parse().ok()).unwrap_or(0),
        })
    };
    names.iter().map(unit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_must_be_active_without_new_restarts() {
        let text = "NRestarts=2\nLoadState=loaded\nActiveState=active\n\nLoadState=not-found\nActiveState=inactive\n\n\
                    NRestarts=0\nLoadState=loaded\nActiveState=failed\n";
        let names = ["a", "b", "c", "d"].map(str::to_owned);
        let units = parse(&names[..3], text).unwrap();
        assert_eq!((units[0].restarts, judge(&units[0], false)), (2, Ok(())));
        let folder = tempfile::tempdir().unwrap();
        let restarts = Restarts(folder.path().join("restarts"));
        assert_eq!([2, 2, 3, 3, 0, 1].map(|count| restarts.note("a", count)), [false, false, true, false, false, true]);
        assert_eq!(judge(&units[0], true).unwrap_err(), "a ended, and systemd restarted it");
        assert_eq!(judge(&units[1], false).unwrap_err(), "there is no unit b");
        assert_eq!(judge(&units[2], false).unwrap_err(), "c is failed");
        assert!(parse(&names, text).unwrap_err().contains("nothing about d"));
    }
}
