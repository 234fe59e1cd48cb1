//! Reads the clock from which the records of an experiment get their timestamps (`at_ns`), and identifies that clock,
//! so that processes can tell whether they share it. The module also reads the processor time of the process.

use rustix::time::{ClockId, clock_gettime};

/// Returns `CLOCK_BOOTTIME` in nanoseconds. This clock keeps counting while the machine is suspended, so that old
/// events do not seem recent afterwards. All processes under one running kernel read the same clock, also in
/// containers.
#[must_use]
pub fn now_ns() -> u64 {
    read_clock_ns(ClockId::Boottime)
}

/// Returns the processor time of this process, user and system, in nanoseconds.
#[must_use]
pub fn process_cpu_ns() -> u64 {
    read_clock_ns(ClockId::ProcessCPUTime)
}

fn read_clock_ns(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    let seconds = u64::try_from(now.tv_sec).expect("these clocks count from 0");
    let nanos = u64::try_from(now.tv_nsec).expect("nanoseconds are positive");
    seconds * 1_000_000_000 + nanos
}

/// Returns the identity of the running kernel, or an empty string if it is unknown. Two processes with the same
/// non-empty identity read the same clock. To keep that true, the identity includes the clock's offset if the process
/// is in a time namespace.
#[must_use]
pub fn boot_id() -> String {
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    clock_identity(boot_id.trim(), &offsets)
}

/// Appends the offset of `CLOCK_BOOTTIME` to `boot_id`, unless that offset is zero. `offsets` has a line for each
/// clock, with its name or number, seconds and nanoseconds (time_namespaces(7)).
fn clock_identity(boot_id: &str, offsets: &str) -> String {
    let offset = offsets
        .lines()
        .find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            // 7 is the number of `CLOCK_BOOTTIME`.
            ["boottime" | "7", seconds, nanos] if (seconds, nanos) != ("0", "0") => Some(format!("/{seconds}/{nanos}")),
            _ => None,
        });
    if boot_id.is_empty() {
        String::new()
    } else {
        format!("{boot_id}{}", offset.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shifted_clock_has_another_identity() {
        assert_eq!(clock_identity("b", ""), "b");
        assert_eq!(
            clock_identity(
                "b",
                "monotonic           9         0\nboottime            0         0\n"
            ),
            "b"
        );
        assert_eq!(
            clock_identity(
                "b",
                "monotonic           0         0\nboottime         -100         5\n"
            ),
            "b/-100/5"
        );
        assert_eq!(clock_identity("", "boottime 1 0"), "");
    }

    #[test]
    fn the_clock_advances_by_about_what_was_slept() {
        let before = now_ns();
        std::thread::sleep(std::time::Duration::from_millis(20));
        let passed = now_ns() - before;
        assert!(
            (20_000_000..5_000_000_000).contains(&passed),
            "{passed} ns passed while 20 ms were slept"
        );
    }
}
