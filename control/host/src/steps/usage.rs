//! Reads from `/proc` which programs, libraries and other files the processes of this host use. Updates use this to
//! find the units that a change affects, and the processes that still run replaced files.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;

use super::own;

/// The path prefixes of installed programs and libraries. A deleted file that a process has mapped from anywhere else
/// does not make the process stale.
const INSTALL_PREFIXES: [&str; 5] = ["/usr/", "/lib", "/bin/", "/sbin/", "/opt/"];

/// What Linux appends in `/proc` to the path of a file that has been deleted or replaced.
const DELETED_SUFFIX: &str = " (deleted)";

/// A process, as a user of files.
#[derive(Debug, Default)]
pub(super) struct ProcessUsage {
    pub(super) pid: u32,
    pub(super) name: String,
    /// The systemd system service to which the process belongs.
    pub(super) unit: Option<String>,
    /// The paths of the process's program and libraries, and the absolute paths among its arguments.
    pub(super) files: BTreeSet<String>,
    /// True if its program or a library has been deleted or replaced.
    pub(super) is_stale: bool,
    /// True if this agent may not read its memory map.
    pub(super) is_hidden: bool,
}

/// Returns all processes, or with `only_services` those of system services. Kernel threads, processes in containers,
/// and Hearsay's own processes for tasks (`hearsay runner` and `hearsay step`) are left out.
pub(super) fn list_processes(only_services: bool) -> Vec<ProcessUsage> {
    let pids = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.filter_map(|pid| read_process(pid, only_services)).collect()
}

/// Reads one process. Returns `None` if it has exited, or if [`list_processes`] leaves it out.
fn read_process(pid: u32, only_services: bool) -> Option<ProcessUsage> {
    let file =
        |name: &str| fs::read(format!("/proc/{pid}/{name}")).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let unit = unit_from_cgroups(&file("cgroup").ok()?);
    if only_services && unit.is_none() {
        return None;
    }

    let status = file("status").ok()?;
    let cmdline = file("cmdline").ok()?;
    let field = |key: &str| {
        status
            .lines()
            .find_map(|entry| entry.strip_prefix(key))
            .unwrap_or_default()
            .trim()
    };
    let words: Vec<&str> = cmdline.split('\0').collect();
    let is_runner_or_step = (words[0].ends_with("hearsay") || words[0] == "/proc/self/exe")
        && matches!(words.get(1), Some(&("runner" | "step")));
    // A kernel thread has no command line. A process in a container has several ids in `NSpid`.
    if cmdline.is_empty() || is_runner_or_step || field("NSpid:").contains('\t') {
        return None;
    }

    // Only the agent itself counts as part of its unit, because a restart of the agent does not stop what its commands
    // have started.
    let unit = unit.filter(|unit| !own::is_agent_unit(unit) || words.get(1) == Some(&"agent"));

    let maps = file("maps");
    let is_hidden = maps
        .as_ref()
        .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let mut process = ProcessUsage {
        pid,
        name: field("Name:").to_owned(),
        unit,
        is_hidden,
        ..ProcessUsage::default()
    };
    process.add_maps(&maps.unwrap_or_default());
    if process.name == "java" {
        process.add_open_jars();
    }
    // A colon separates the entries of a class path.
    process.files.extend(
        cmdline
            .split(['\0', ' ', ':'])
            .filter(|word| word.starts_with('/'))
            .map(str::to_owned),
    );
    Some(process)
}

impl ProcessUsage {
    /// Adds the executable files from the content of `/proc/PID/maps`, and notes whether one of them was replaced.
    fn add_maps(&mut self, maps: &str) {
        let executable = maps
            .lines()
            .filter(|line| line.split(' ').nth(1).is_some_and(|mode| mode.contains('x')));
        for path in executable.filter_map(|line| Some(&line[line.find('/')?..])) {
            self.add_code(path);
        }
    }

    /// Adds the jar files that the process has open. Java reads its code from them, and does not map them.
    fn add_open_jars(&mut self) {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", self.pid)).into_iter().flatten();
        for target in descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok()) {
            let path = target.to_string_lossy();
            if path.trim_end_matches(DELETED_SUFFIX).ends_with(".jar") {
                self.add_code(&path);
            }
        }
    }

    /// Adds a file of code, with its path as `/proc` shows it.
    fn add_code(&mut self, path: &str) {
        let deleted = path.strip_suffix(DELETED_SUFFIX);
        self.is_stale |= deleted.is_some() && INSTALL_PREFIXES.iter().any(|folder| path.starts_with(folder));
        self.files.insert(deleted.unwrap_or(path).to_owned());
    }
}

/// Returns the system service that the content of `/proc/PID/cgroup` names, if any.
fn unit_from_cgroups(cgroups: &str) -> Option<String> {
    let mut slice_paths = cgroups
        .lines()
        .filter_map(|line| Some(line.split_once("/system.slice/")?.1));
    slice_paths
        .find_map(|path| path.split('/').find(|part| part.ends_with(".service")))
        .map(str::to_owned)
}

/// Returns a path without a leading `/usr`, so that paths can be compared. Packages list `/lib/x` for a file that
/// processes know as `/usr/lib/x`.
pub(super) fn without_usr_prefix(path: &str) -> &str {
    path.strip_prefix("/usr")
        .filter(|rest| rest.starts_with('/'))
        .unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deleted_code_of_installed_software_is_stale() {
        let is_stale = |line: &str| {
            let mut user = ProcessUsage::default();
            user.add_maps(&format!("7f00-7f01 {line}\n"));
            user.is_stale
        };

        assert!(is_stale(
            "r-xp 0 00:2c 936006    /usr/lib/x86_64-linux-gnu/libssl.so.3 (deleted)"
        ));
        assert!(!is_stale(
            "r-xp 0 00:2c 936006    /usr/lib/x86_64-linux-gnu/libssl.so.3"
        ));
        assert!(!is_stale(
            "r--p 0 00:2c 936006    /usr/lib/locale/locale-archive (deleted)"
        ));
        assert!(!is_stale("r-xs 0 00:01 7         /memfd:jit (deleted)"));
    }

    #[test]
    fn a_process_belongs_to_its_system_service() {
        let groups = "1:cpu:/\n0::/system.slice/system-postgresql.slice/postgresql@15-main.service/workers\n";
        assert_eq!(unit_from_cgroups(groups).unwrap(), "postgresql@15-main.service");
        assert_eq!(
            unit_from_cgroups("0::/user.slice/user-0.slice/user@0.service/app.slice/a.service\n"),
            None
        );
        assert!(
            list_processes(false)
                .iter()
                .any(|user| user.pid == std::process::id() && !user.files.is_empty())
        );
    }
}
