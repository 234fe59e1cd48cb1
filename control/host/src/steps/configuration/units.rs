//! Examines and controls the systemd units of a configuration.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use hearsay_control::configuration::{UnitState, UnitVerb};

use crate::steps::services::{self, Unit};
use crate::steps::shell::{OutputMode, Shell, tool_command};

const PROPERTIES_OPTION: &str = "--property=Id,LoadState,ActiveState,UnitFileState";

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

pub(super) fn control(shell: &mut Shell, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()> {
    let names = Vec::from_iter(names.iter().cloned());
    if matches!(verb, UnitVerb::Reload | UnitVerb::Restart) {
        services::reset_failed(shell, &names);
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
