//! Units of systemd.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::component::Component;
use super::shell::{Shell, has, tool};

/// systemd leaves out those that it does not know: before 235 `NRestarts`, and before 249 `PropagatesStopTo`.
const PROPERTIES: &str = "--property=Id,Names,LoadState,ActiveState,SubState,NRestarts,InvocationID,Type,Transient,\
                          RemainAfterExit,TriggeredBy,WantedBy,PartOf,RequiredBy,RequisiteOf,BoundBy,ConsistsOf,\
                          PropagatesStopTo";

/// The state of a unit.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) name: String,
    /// `ActiveState`.
    state: String,
    /// The lines of `systemctl show`.
    properties: String,
}

impl Unit {
    pub(super) fn parse(paragraph: &str) -> Option<Self> {
        let field = |key: &str| paragraph.lines().find_map(|line| line.strip_prefix(key)).map(str::to_owned);
        Some(Self { name: field("Id=")?, state: field("ActiveState=")?, properties: paragraph.to_owned() })
    }

    /// Returns the words of a property.
    pub(super) fn list(&self, property: &str) -> impl Iterator<Item = &str> + use<'_> {
        let value = self.properties.lines().find_map(|line| line.strip_prefix(property)?.strip_prefix('='));
        value.unwrap_or_default().split_whitespace()
    }

    pub(super) fn is(&self, property: &str, value: &str) -> bool {
        self.list(property).any(|word| word == value)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.list("Names").chain([&*self.name])
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        self.names().any(|own| own == name || own.strip_suffix(".service") == Some(name))
    }

    pub(super) fn exists(&self) -> bool {
        !self.is("LoadState", "not-found")
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(&*self.state, "active" | "reloading" | "refreshing")
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.is_active() || self.state == "activating"
    }

    pub(super) fn has_crashed(&self) -> bool {
        self.state == "failed" || self.is("SubState", "auto-restart")
    }

    /// Returns whether it has processes, and would stay active without them. Units of init scripts are like that.
    pub(super) fn has_unwatched_daemon(&self) -> bool {
        self.is("RemainAfterExit", "yes") && self.is("SubState", "running")
    }

    /// Returns whether it is active without a process, and not because it only groups units or sets something up.
    pub(super) fn has_exited(&self) -> bool {
        self.is("SubState", "exited") && !self.is("Type", "oneshot")
    }

    /// Returns whether it serves one occasion, so that starting it again would repeat work or make no sense.
    pub(super) fn is_job(&self) -> bool {
        let is_occasion = |trigger: &str| !trigger.ends_with(".socket") || self.name.contains('@');
        let is_session = self.name.starts_with("user@") || self.name.contains("getty");
        self.is("Transient", "yes") || self.list("TriggeredBy").any(is_occasion) || is_session
    }

    /// Returns whether a request starts it, so that it may exit when it is idle.
    pub(super) fn is_on_demand(&self) -> bool {
        (self.is("Type", "dbus") || self.list("TriggeredBy").count() > 0) && self.list("WantedBy").count() == 0
    }

    pub(super) fn judge(&self, has_restarted: bool) -> Result<(), String> {
        let Self { name, state, .. } = self;
        if !self.is_active() {
            return Err(if self.exists() { format!("{name} is {state}") } else { format!("there is no unit {name}") });
        }
        if has_restarted {
            return Err(format!("{name} ended, and systemd restarted it"));
        }
        Ok(())
    }
}

/// Returns whether systemd manages this host.
pub(super) fn is_booted() -> bool {
    Path::new("/run/systemd/system").exists() && has("systemctl")
}

/// Returns the names of the units that run or are starting, and of those that exist and do not.
pub(super) fn running(shell: &mut Shell, names: &[String]) -> Result<[Vec<String>; 2], String> {
    if !names.is_empty() && !has("systemctl") {
        return Err("this host has no systemd: leave out --service".to_owned());
    }
    let [mut running, mut stopped] = Default::default();
    for (name, unit) in names.iter().zip(show(shell, names)?) {
        match unit {
            _ if unit.is_wanted() => Vec::push(&mut running, name.clone()),
            _ if unit.exists() => Vec::push(&mut stopped, name.clone()),
            _ => shell.say(&format!("there is no unit {name} yet: the new version must bring it")),
        }
    }
    Ok([running, stopped])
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

/// Starts those of the units that exist and do not run.
pub(super) fn start_stopped(shell: &mut Shell, names: &[String]) -> Result<(), String> {
    let stopped = show(shell, names)?.into_iter().filter(|unit| unit.exists() && !unit.is_wanted());
    start(shell, &stopped.map(|unit| unit.name).collect::<Vec<_>>())
}

pub(super) fn restart(shell: &mut Shell, names: &[String]) -> Result<(), String> {
    change(shell, "restart", "restarting", names)
}

/// Requires the units to be active, without a restart since the last check.
pub(super) fn check(shell: &mut Shell, names: &[String], restarts: &Restarts) -> Result<(), String> {
    let verdicts: Vec<_> = show(shell, names)?.iter().map(|unit| unit.judge(restarts.note(unit))).collect();
    verdicts.into_iter().collect()
}

/// The file with the restart counters at a component's last check.
pub(super) struct Restarts(PathBuf);

impl Restarts {
    pub(super) fn of(component: &Component) -> Self {
        Self(component.state("restarts"))
    }

    /// Saves the counter of a unit. Returns whether it shows a new restart.
    pub(super) fn note(&self, unit: &Unit) -> bool {
        self.count(&unit.name, unit.list("NRestarts").find_map(|count| count.parse().ok()).unwrap_or(0))
    }

    /// Like [`note`](Self::note), for anything that is restarted automatically.
    pub(super) fn count(&self, name: &str, count: u64) -> bool {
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

/// Returns the units with these names, in their order.
pub(super) fn show(shell: &mut Shell, names: &[String]) -> Result<Vec<Unit>, String> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    parse(names, &shell.ask("systemctl show", tool("systemctl", &["show", PROPERTIES, "--"]).args(names))?)
}

/// Returns the loaded units of the types that a stop can reach.
pub(super) fn show_all(shell: &mut Shell) -> Result<Vec<Unit>, String> {
    let types = ["*.service", "*.socket", "*.target", "*.timer", "*.path", "*.mount"];
    let text = shell.ask("systemctl show", tool("systemctl", &["show", PROPERTIES, "--"]).args(types))?;
    Ok(text.split("\n\n").filter_map(Unit::parse).collect())
}

/// Reads a paragraph for each unit.
fn parse(names: &[String], text: &str) -> Result<Vec<Unit>, String> {
    let mut paragraphs = text.split("\n\n");
    let silent = |name| format!("systemd says nothing about {name}: is it running?");
    names.iter().map(|name| paragraphs.next().and_then(Unit::parse).ok_or_else(|| silent(name))).collect()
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
        let units = parse(&names[..3], text).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let restarts = Restarts(folder.path().join("restarts"));
        assert_eq!(units[0].judge(restarts.note(&units[0])), Ok(()));
        assert_eq!([2, 3, 3, 0, 1].map(|count| restarts.count("a", count)), [false, true, false, false, true]);
        assert_eq!(units[0].judge(true).unwrap_err(), "a ended, and systemd restarted it");
        assert_eq!(units[1].judge(false).unwrap_err(), "there is no unit b");
        assert_eq!(units[2].judge(false).unwrap_err(), "c is failed");
        assert!(parse(&names, text).unwrap_err().contains("nothing about d"));
    }

    #[test]
    fn the_daemon_of_an_init_script_is_told_from_its_unit() {
        let judge = |properties: &str| {
            let unit = Unit::parse(&format!("Id=a ActiveState=active {properties}").replace(' ', "\n")).unwrap();
            (unit.has_unwatched_daemon(), unit.has_exited())
        };
        assert_eq!(judge("Type=forking RemainAfterExit=yes SubState=running"), (true, false));
        assert_eq!(judge("Type=forking RemainAfterExit=yes SubState=exited"), (false, true));
        assert_eq!(judge("Type=oneshot RemainAfterExit=yes SubState=exited"), (false, false));
        assert_eq!(judge("Type=forking RemainAfterExit=no SubState=running"), (false, false));
    }
}
