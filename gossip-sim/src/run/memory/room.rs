//! Reads from Linux how much more memory this process may use, according to the machine's free memory, its control
//! groups and its resource limits. The simulator compares this with its estimate before it starts an experiment.

use std::fs::read_to_string;
use std::path::Path;

/// The address space that each thread reserves without using it, for its stack and an arena of the allocator.
const THREAD_ADDRESS_BYTES: u64 = 70 << 20;

/// The memory that is still available under one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Headroom {
    /// The name of the limit, for messages.
    pub(super) name: &'static str,
    pub(super) bytes: u64,
    /// The bytes that each thread counts against this limit, in addition to the memory of its work.
    pub(super) per_thread: u64,
}

/// Returns the available memory under each limit. Limits that are not set or cannot be read are omitted.
pub(super) fn read_headrooms() -> Vec<Headroom> {
    let read = |path| read_to_string(path).unwrap_or_default();
    let meminfo = read("/proc/meminfo");
    let limits = read("/proc/self/limits");
    let status = read("/proc/self/status");
    let rlimit_headroom =
        |limit, used| Some(number_after(&limits, limit)?.saturating_sub(number_after(&status, used)? << 10));

    // Each entry has the name of the limit, the available bytes, and the bytes per thread.
    let rooms = [
        (
            "free memory of this machine",
            number_after(&meminfo, "MemAvailable:").map(|kib| kib << 10),
            0,
        ),
        (
            "limit of the container or job",
            cgroup_headroom(Path::new("/sys/fs/cgroup"), &read("/proc/self/cgroup")),
            0,
        ),
        (
            "ulimit -v",
            rlimit_headroom("Max address space", "VmSize:"),
            THREAD_ADDRESS_BYTES,
        ),
        ("ulimit -d", rlimit_headroom("Max data size", "VmData:"), 0),
    ];

    rooms
        .into_iter()
        .filter_map(|(name, bytes, per_thread)| Some(Headroom { name, bytes: bytes?, per_thread }))
        .collect()
}

/// Returns the number that follows `name` at the start of a line. Returns `None` if there is no such line, or if the
/// value is not a number, such as `unlimited`.
fn number_after(text: &str, name: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix(name))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

/// Returns the smallest amount of available memory among the control groups of the process and their ancestors, for
/// cgroups v1 or v2. `groups` is the text of `/proc/self/cgroup`. Cached files do not count as used, because the kernel
/// can drop them.
fn cgroup_headroom(root: &Path, groups: &str) -> Option<u64> {
    let line_headroom = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        // A line of cgroups v2 lists no controllers.
        let (root, limit_file, used_key) = match controllers {
            "" => (root.to_owned(), "memory.max", "anon "),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), "memory.limit_in_bytes", "total_rss ")
            }
            _ => return None,
        };

        let group_headroom = |group: &Path| {
            let read = |file| read_to_string(root.join(group).join(file)).ok();
            let used = read("memory.stat")
                .and_then(|stat| number_after(&stat, used_key))
                .unwrap_or(0);
            Some(number_after(&read(limit_file)?, "")?.saturating_sub(used))
        };
        Path::new(group.trim_start_matches('/'))
            .ancestors()
            .filter_map(group_headroom)
            .min()
    };

    groups.lines().filter_map(line_headroom).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_group_above_the_process_counts() {
        let root = tempfile::tempdir().expect("a temporary folder");
        for (file, text) in [
            ("job/step/memory.max", "max\n"),
            ("job/memory.max", "1000\n"),
            ("job/memory.stat", "anon_thp 7\nanon 300\nfile 600\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
            ("memory/memory.stat", "rss 1\ntotal_rss 100\n"),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
            std::fs::write(path, text).expect("a file");
        }

        assert_eq!(cgroup_headroom(root.path(), "0::/job/step\n"), Some(700));
        // In a container the path may name a group that is mounted as the root.
        assert_eq!(
            cgroup_headroom(root.path(), "5:cpu:/a\n4:memory:/docker/abc\n"),
            Some(400)
        );
        assert_eq!(cgroup_headroom(root.path(), "0::/other\n"), None);
    }
}
