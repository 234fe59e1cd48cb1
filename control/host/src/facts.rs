//! Collects the *facts* that an agent reports to the control server: the host's system and resources, the agent's
//! version, and the state of the software that Hearsay has installed.

use std::fs;
use std::path::Path;

use rustix::fs::statvfs;
use rustix::system::{sysinfo, uname};
use serde_json::{Value, json};

use super::steps::{members, report};
use super::{levels, platform};

/// Returns the facts as a JSON object. `folder` is `orders/` in the agent's data folder, and the disk figures refer to
/// its file system.
pub(super) fn read(folder: &Path) -> Value {
    let machine = uname();
    let system_info = sysinfo();
    let disk = statvfs(folder).ok();
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let memory_unit = u64::from(system_info.mem_unit);

    // The kernel gives the load as a fixed-point number with 16 fractional bits.
    let mut facts = json!({
        "system": platform::release_field(&release, "PRETTY_NAME").unwrap_or("Linux"),
        "kernel": machine.release().to_string_lossy(),
        "architecture": machine.machine().to_string_lossy(),
        "agent": env!("CARGO_PKG_VERSION"),
        "processors": std::thread::available_parallelism().ok(),
        "load": system_info.loads[0] as f64 / 65536.0,
        "memory_bytes": widen(system_info.totalram) * memory_unit,
        "disk_bytes": disk.as_ref().map(|disk| disk.f_blocks * disk.f_frsize),
        "disk_free_bytes": disk.as_ref().map(|disk| disk.f_bavail * disk.f_frsize),
        "uptime_seconds": system_info.uptime,
        "platform": platform::read(&release),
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

/// Converts a `c_ulong`, which has only 32 bits on some systems, to `u64`.
fn widen(number: impl Into<u64>) -> u64 {
    number.into()
}
