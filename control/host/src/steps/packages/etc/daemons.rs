//! Finds the daemons that the scripts of packages have started or reloaded during a restore. If files below `/etc` are
//! restored after that, these daemons have read the wrong configuration, and must read it again.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::steps::kind::StepContext;
use crate::steps::own;
use crate::steps::services::{self, Unit};
use crate::steps::shell::{Shell, tool_command};

/// A time on the clock by which systemd dates the changes of units. That clock starts again at each boot.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct BootMoment {
    boot: String,
    microseconds: i64,
}

impl BootMoment {
    pub(super) fn now() -> Self {
        let time = clock_gettime(ClockId::Monotonic);
        Self {
            boot: fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default(),
            microseconds: time.tv_sec * 1_000_000 + time.tv_nsec / 1000,
        }
    }

    /// Returns the moment that was some seconds before this one.
    pub(super) fn earlier_by(&self, seconds: i64) -> Self {
        Self {
            boot: self.boot.clone(),
            microseconds: self.microseconds - seconds.max(0) * 1_000_000,
        }
    }

    fn is_before(&self, unit: &Unit, property: &str) -> bool {
        let mut times = unit.property_values(property);
        times.any(|time| time.parse().is_ok_and(|time: i64| time > self.microseconds))
    }
}

/// The names of systemd units.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct StartedDaemons {
    started: BTreeSet<String>,
    reloaded: BTreeSet<String>,
}

impl StartedDaemons {
    pub(super) fn is_empty(&self) -> bool {
        self.started.is_empty() && self.reloaded.is_empty()
    }

    /// Adds the daemons that were started or reloaded between two moments.
    pub(super) fn add_between(&mut self, shell: &mut Shell, since: &BootMoment, until: &BootMoment) -> Result<()> {
        if since.boot != until.boot {
            return Ok(());
        }

        let is_daemon = |unit: &Unit| {
            unit.name.ends_with(".service")
                && !unit.is_occasional()
                && !unit.has_value("Type", "oneshot")
                && !own::is_agent_unit(&unit.name)
        };
        for unit in services::show_all(shell)?.into_iter().filter(is_daemon) {
            let is_between = |property| since.is_before(&unit, property) && !until.is_before(&unit, property);
            if is_between("InactiveExitTimestampMonotonic") {
                self.started.insert(unit.name);
            } else if is_between("StateChangeTimestampMonotonic") && unit.has_value("CanReload", "yes") {
                self.reloaded.insert(unit.name);
            }
        }
        Ok(())
    }

    /// Restarts or reloads those of the daemons that run. A failure is only a warning, since the health check follows.
    pub(super) fn reread_configuration(&self, context: &mut StepContext) {
        let reloaded = Vec::from_iter(self.reloaded.difference(&self.started));
        for (verb, names) in [
            ("try-restart", Vec::from_iter(&self.started)),
            ("try-reload-or-restart", reloaded),
        ] {
            for name in names {
                context
                    .shell
                    .log(&format!("giving {name} the restored configuration: systemctl {verb}"));
                let mut command = tool_command("systemctl", &["--no-ask-password", verb, "--", name]);
                if let Err(error) = context.shell.run("systemctl", &mut command) {
                    context.warn(&format!("{name} may lack the restored configuration: {error:#}"));
                }
            }
        }
    }
}
