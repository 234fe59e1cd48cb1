//! Finds stale processes, which still run a program or library that a package has replaced on the disk, and decides
//! whether the host needs a reboot. Package updates, patches and the search for pending upgrades report the result.
//!
//! Java processes with a deleted jar file count too. Replaced scripts and data files are not detected.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use hearsay_control::model::report::Staleness;
use hearsay_control::model::select::fits;
use rustix::system::uname;

use super::component::list_names;
use super::usage::{self, ProcessUsage};

/// Patterns of the systemd services that are never restarted unless a patch names them, separated by spaces, in groups
/// by the harm of a restart. `fits` matches them, with `*` for any characters.
const CRITICAL_SERVICES: [&str; 6] = [
    // It would end sessions.
    "dbus dbus-broker systemd-logind user@* *getty* gdm* lightdm sddm xdm lxdm kdm wdm nodm slim greetd xrdp* usbguard",
    // It would disturb containers or guests.
    "docker containerd crio podman* lxc* lxd* incus* snap.lxd.* snap.docker.* systemd-nspawn@* libvirt* virt*d \
     xendomains xenstored xenconsoled",
    // It would take down the host's links, addresses or routes.
    "NetworkManager* networking network ifup@* systemd-networkd wicked* connman dhcpcd* dhclient* wpa_supplicant* iwd \
     hostapd* ModemManager ppp* openvswitch* ovs* frr* quagga zebra bird* keepalived",
    // It would drop tunnels, over which the agent itself may be connected.
    "openvpn* strongswan* ipsec tinc* wg-quick@* tailscaled zerotier-one",
    // It would interrupt disks, backups or the audit log.
    "iscsid open-iscsi multipathd bacula-* auditd",
    // It would repeat work of the boot, or interrupt another upgrade.
    "cloud-* rc-local emergency rescue apt-daily* unattended-upgrades",
];

/// The folders into which packages install firmware and microcode, which the kernel loads at its start.
const FIRMWARE_FOLDERS: [&str; 2] = ["/lib/firmware", "/usr/share/microcode_ctl"];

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
        let reboot = boot_time()
            .and_then(|time| new_kernel_reason(time).or_else(|| new_firmware_reason(&FIRMWARE_FOLDERS, time)))
            .or_else(requested_reboot_reason)
            .or_else(|| {
                (!critical.is_empty()).then(|| format!("replaced files are in use by {}", critical.join(", ")))
            });
        Staleness { stale, reboot }
    }
}

fn is_critical(unit: &str) -> bool {
    let name = unit.trim_end_matches(".service");
    let mut patterns = CRITICAL_SERVICES.iter().flat_map(|group| group.split(' '));
    patterns.any(|pattern| fits(pattern, name))
}

/// Returns the release of the running kernel.
pub(super) fn running_kernel() -> String {
    uname().release().to_string_lossy().into_owned()
}

/// Returns the time of the boot, in seconds since 1970.
fn boot_time() -> Option<i64> {
    let statistics = fs::read_to_string("/proc/stat").ok()?;
    statistics
        .lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .parse()
        .ok()
}

/// Returns a reason for a reboot if firmware or microcode was installed below these folders since the boot.
///
/// A package manager renames each new file into place, which changes its folder. So the files need not be examined.
fn new_firmware_reason(tops: &[&str], boot_time: i64) -> Option<String> {
    let mut unvisited = Vec::from_iter(tops.iter().map(PathBuf::from));
    while let Some(folder) = unvisited.pop() {
        if fs::metadata(&folder).is_ok_and(|found| found.ctime() > boot_time) {
            return Some(format!(
                "firmware or microcode was installed in {} after the boot",
                folder.display()
            ));
        }

        let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
        let subfolders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        unvisited.extend(subfolders.map(|entry| entry.path()));
    }
    None
}

/// Returns a reason for a reboot if a kernel was installed since the boot.
fn new_kernel_reason(boot_time: i64) -> Option<String> {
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn what_carries_the_network_or_guests_is_never_restarted_unasked() {
        let spared = "openvpn@office openvpn-server@a strongswan-starter tinc@net frr bird6 wpa_supplicant \
            ModemManager lxc-monitord lxcfs virtlogd virtlockd xendomains usbguard bacula-fd xrdp xdm lxdm greetd \
            dbus serial-getty@ttyS0 libvirtd ifup@eth0 cloud-final";
        for name in spared.split(' ') {
            assert!(is_critical(&format!("{name}.service")), "{name}");
        }
        for name in [
            "nginx",
            "ssh",
            "postgresql@15-main",
            "docker-registry",
            "hearsay-host",
            "cron",
        ] {
            assert!(!is_critical(&format!("{name}.service")), "{name}");
        }
    }

    #[test]
    fn microcode_that_is_newer_than_the_boot_needs_a_reboot() {
        let top = tempfile::tempdir().unwrap();
        let folder = top.path().join("intel-ucode");
        fs::create_dir(&folder).unwrap();
        let boot_time = fs::metadata(top.path())
            .unwrap()
            .ctime()
            .max(fs::metadata(&folder).unwrap().ctime());
        let reason = || new_firmware_reason(&["/nonexistent", top.path().to_str().unwrap()], boot_time);
        assert_eq!(reason(), None);

        std::thread::sleep(Duration::from_millis(1100));
        fs::write(folder.join("06-55-04"), "new").unwrap();
        assert!(reason().unwrap().ends_with("intel-ucode after the boot"));
    }
}
