//! Examines and controls the systemd units of a configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, bail};
use hearsay_control::configuration::{UnitState, UnitVerb};

use crate::steps::services::{self, Unit};
use crate::steps::shell::{OutputMode, Shell, tool_command};

const PROPERTIES_OPTION: &str = "--property=Id,LoadState,ActiveState,SubState,Type,UnitFileState";

/// The folder in which `systemctl link` and `enable` put their links.
const LINKS_FOLDER: &str = "/etc/systemd/system";

/// Returns the states of these units.
pub(super) fn find(shell: &mut Shell, names: &BTreeSet<String>) -> Result<BTreeMap<String, UnitState>> {
    if let Some(name) = names.first().filter(|_| !services::has_systemd()) {
        bail!("this host has no systemd, which the unit {name} needs: leave the host out of `on`");
    }

    let names = Vec::from_iter(names.iter().cloned());
    let units = services::show_properties(shell, PROPERTIES_OPTION, &names)?;
    let mut states = BTreeMap::new();
    for (name, unit) in names.into_iter().zip(units) {
        let state = UnitState {
            exists: unit.exists(),
            is_running: unit.is_active(),
            is_started: unit.is_active_or_starting(),
            is_enabled: is_enabled(shell, &unit)?,
        };
        states.insert(name, state);
    }
    Ok(states)
}

/// Returns whether a unit starts with the machine, or `None` if `systemctl enable` and `disable` do not apply to it.
/// systemctl(1) lists the states under `is-enabled`.
fn is_enabled(shell: &mut Shell, unit: &Unit) -> Result<Option<bool>> {
    let mut state = unit.property_values("UnitFileState").collect::<String>();
    if state == "generated" {
        // The unit may stand for an init script, about which only this command asks the init system's own tools.
        let mut command = tool_command("systemctl", &["is-enabled", "--", &unit.name]);
        let ended = shell.execute("systemctl", &mut command, OutputMode::Captured)?;
        ended.stdout.trim().clone_into(&mut state);
    }

    Ok(match &*state {
        "enabled" => Some(true),
        "static" | "generated" | "transient" | "indirect" | "alias" => None,
        _ => Some(false),
    })
}

/// Fails if enabling or disabling one of these units could not be undone. `systemctl disable` also removes the link by
/// which systemd knows an alias, or a unit whose file lies elsewhere.
pub(super) fn ensure_switchable(names: &[String]) -> Result<()> {
    for name in names {
        let mut links = [name.clone(), format!("{name}.service")]
            .map(|file| Path::new(LINKS_FOLDER).join(file))
            .into_iter();
        // A link to /dev/null masks the unit, which `systemctl enable` refuses itself.
        if let Some(target) = links.find_map(|link| link.read_link().ok().filter(|target| target != "/dev/null")) {
            bail!(
                "the unit {name} is only a link to {}, which a rollback could lose: declare it by its own name, with its \
                 file in {LINKS_FOLDER}",
                target.display()
            );
        }
    }
    Ok(())
}

pub(super) fn control(shell: &mut Shell, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()> {
    let mut names = Vec::from_iter(names.iter().cloned());
    if matches!(verb, UnitVerb::Reload | UnitVerb::Restart) {
        services::reset_failed(shell, &names);
    }

    if verb == UnitVerb::Reload {
        // The unit of an init script stays active without its daemon, and a reload would not bring that back.
        let mut units = services::show_properties(shell, PROPERTIES_OPTION, &names)?.into_iter();
        let exited = names.extract_if(.., |_| units.next().is_some_and(|unit| unit.has_exited_daemon()));
        services::restart(shell, &Vec::from_iter(exited))?;
    }

    let (verb, doing) = match verb {
        UnitVerb::Enable => ("enable", "enabling"),
        UnitVerb::Disable => ("disable", "disabling"),
        UnitVerb::Stop => ("stop", "stopping"),
        UnitVerb::Reload => ("reload-or-restart", "reloading"),
        UnitVerb::Restart => ("restart", "starting anew"),
    };
    services::run_verb(shell, verb, doing, &names)
}

/// Makes systemd read its files again, if one of the paths is in a folder of units or of init scripts.
pub(super) fn reread(shell: &mut Shell, paths: &[String]) -> Result<()> {
    let defines_unit = |path: &String| path.contains("/systemd/system") || path.starts_with("/etc/init.d/");
    if paths.iter().any(defines_unit) && services::has_systemd() {
        services::reload_manager(shell)?;
    }
    Ok(())
}
