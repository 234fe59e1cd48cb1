//! Finds stale processes, which still run a program or library that a package has replaced on the disk, and decides
//! whether the host needs a reboot. Package updates, patches and the search for pending upgrades report the result.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use control::model::report::Staleness;
use control::model::select::fits;
use rustix::system::uname;

use super::component::list_names;
use super::usage::{self, ProcessUsage};

/// Patterns of the systemd units that are never restarted unless a patch names them. Their restart would end sessions
/// or containers, cut off the network, or repeat work of the boot. `fits` matches them, with `*` for any characters.
const CRITICAL_UNITS: [&str; 19] = [
    "dbus.service",
    "dbus-broker.service",
    "systemd-logind.service",
    "*getty*.service",
    "gdm*.service",
    "lightdm.service",
    "sddm.service",
    "docker.service",
    "containerd.service",
    "libvirtd.service",
    "NetworkManager.service",
    "networking.service",
    "network.service",
    "ifup@*",
    "auditd.service",
    "cloud-*",
    "rc-local.service",
    "apt-daily*",
    "unattended-upgrades.service",
];

/// The stale processes at one moment.
pub(super) struct StaleProcesses {
    processes: Vec<ProcessUsage>,
    /// The number of processes that could not be examined, for lack of permission.
    pub(super) hidden_count: usize,
}

impl StaleProcesses {
    pub(super) fn find() -> Self {
        let only_services = false;
        let mut processes = usage::list_processes(only_services);
        let hidden_count = processes.iter().filter(|process| process.is_hidden).count();
        processes.retain(|process| process.is_stale);
        Self { processes, hidden_count }
    }

    /// Returns the stale units that may be restarted even if a patch does not name them.
    pub(super) fn restartable_units(&self) -> BTreeSet<&str> {
        self.processes
            .iter()
            .filter_map(|process| process.unit.as_deref())
            .filter(|unit| !is_critical(unit))
            .collect()
    }

    /// Returns whether a unit has a stale process.
    pub(super) fn includes_unit(&self, unit: &str) -> bool {
        self.processes
            .iter()
            .any(|process| process.unit.as_deref() == Some(unit))
    }

    /// Returns the names of the stale units and processes, and the reason for a reboot if one is needed.
    pub(super) fn staleness(&self) -> Staleness {
        let name = |process: &ProcessUsage| {
            process
                .unit
                .clone()
                .unwrap_or_else(|| format!("{} (pid {})", process.name, process.pid))
        };
        // Process 1 and the critical units are not restarted automatically, so they are a reason for a reboot.
        let critical = self
            .processes
            .iter()
            .filter(|process| process.pid == 1 || process.unit.as_deref().is_some_and(is_critical));
        let critical = Vec::from_iter(critical.map(name).collect::<BTreeSet<_>>());

        let stale = self
            .processes
            .iter()
            .map(name)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let reboot = new_kernel_reason().or_else(requested_reboot_reason).or_else(|| {
            (!critical.is_empty()).then(|| format!("replaced files are in use by {}", critical.join(", ")))
        });
        Staleness { stale, reboot }
    }
}

fn is_critical(unit: &str) -> bool {
    CRITICAL_UNITS.iter().any(|pattern| fits(pattern, unit))
}

/// Returns the release of the running kernel.
pub(super) fn running_kernel() -> String {
    uname().release().to_string_lossy().into_owned()
}

/// Returns a reason for a reboot if a kernel was installed since the boot.
fn new_kernel_reason() -> Option<String> {
    let statistics = fs::read_to_string("/proc/stat").ok()?;
    let boot_time: i64 = statistics
        .lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .parse()
        .ok()?;

    let is_new =
        |name: &String| fs::symlink_metadata(Path::new("/boot").join(name)).is_ok_and(|file| file.ctime() > boot_time);
    let name = list_names(Path::new("/boot"))
        .ok()?
        .into_iter()
        .filter(|name| name.starts_with("vmlinuz-"))
        .rfind(is_new)?;
    Some(format!(
        "{name} was installed after the boot of Linux {}",
        running_kernel()
    ))
}

/// Returns a reason for a reboot if the scripts of Debian packages have requested one in `/run/reboot-required`.
fn requested_reboot_reason() -> Option<String> {
    let packages = fs::read_to_string("/run/reboot-required.pkgs").unwrap_or_default();
    let packages = Vec::from_iter(packages.lines().collect::<BTreeSet<_>>()).join(", ");
    let by = if packages.is_empty() { "a package" } else { &packages };
    Path::new("/run/reboot-required")
        .exists()
        .then(|| format!("requested by {by}"))
}
