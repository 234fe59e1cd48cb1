//! Collects the *facts* that an agent reports to the control server: the host's system and resources, the agent's
//! version, and the state of the software that Hearsay has installed.

use std::fs;
use std::path::Path;

use rustix::fs::statvfs;
use rustix::system::{sysinfo, uname};
use serde_json::{Value, json};

use super::levels;
use super::steps::{members, report};

/// Returns the facts as a JSON object. `folder` is `orders/` in the agent's data folder, and the disk figures refer to
/// its file system.
pub(super) fn read(folder: &Path) -> Value {
    let machine = uname();
    let system_info = sysinfo();
    let disk = statvfs(folder).ok();
    let memory_unit = u64::from(system_info.mem_unit);

    // The kernel gives the load as a fixed-point number with 16 fractional bits.
    let mut facts = json!({
        "system": distribution_name().unwrap_or_else(|| "Linux".to_owned()),
        "kernel": machine.release().to_string_lossy(),
        "architecture": machine.machine().to_string_lossy(),
        "agent": env!("CARGO_PKG_VERSION"),
        "processors": std::thread::available_parallelism().ok(),
        "load": system_info.loads[0] as f64 / 65536.0,
        "memory_bytes": widen(system_info.totalram) * memory_unit,
        "disk_bytes": disk.as_ref().map(|disk| disk.f_blocks * disk.f_frsize),
        "disk_free_bytes": disk.as_ref().map(|disk| disk.f_bavail * disk.f_frsize),
        "uptime_seconds": system_info.uptime,
    });

    let data = folder.parent().unwrap_or(folder);
    let parts = [
        json!(report::read_facts(data)),
        json!(members::tracker::read_facts(data)),
        levels::of_own_host(),
    ];
    for (key, value) in parts.iter().filter_map(Value::as_object).flatten() {
        facts[key] = value.clone();
    }
    facts
}

/// Returns the name of the distribution, such as `Debian GNU/Linux 12 (bookworm)`.
fn distribution_name() -> Option<String> {
    let text = fs::read_to_string("/etc/os-release").ok()?;
    let name = text.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="))?;
    Some(name.trim_matches(['"', '\'']).to_owned())
}

/// Converts a `c_ulong`, which has only 32 bits on some systems, to `u64`.
fn widen(number: impl Into<u64>) -> u64 {
    number.into()
}
