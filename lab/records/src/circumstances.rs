//! Describes the circumstances of an experiment (machine, build and time) for the manifest. Both the master and the
//! simulator use this module.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use gossip_plan::{Backend, Plan};

use crate::clock;
use crate::manifest::{Machine, Manifest};

/// The environment variable with the commit that the programs were built from. It is set during the build, or when the
/// master is started in a place without a checkout, such as a container.
pub const COMMIT_VARIABLE: &str = "HEARSAY_COMMIT";
/// Environment variable that says whether the checkout differed from the commit: `true` or `false`.
pub const DIRTY_VARIABLE: &str = "HEARSAY_DIRTY";

/// The version of the source code that the programs were built from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Build {
    /// Commit, or `unknown`.
    pub commit: String,
    /// True if the checkout differed from the commit.
    pub dirty: bool,
    /// See [`Manifest::executable_crc32`].
    pub executable_crc32: Option<u32>,
}

const UNKNOWN_COMMIT: &str = "unknown";

impl Build {
    /// Returns the build that the environment variables name, at run time or else at build time. If they are not set,
    /// asks git about the first of `places` that lies within a checkout.
    #[must_use]
    pub fn find(places: &[&Path]) -> Self {
        let read_variable = |name: &str, build_time_value: Option<&str>| {
            std::env::var(name)
                .ok()
                .or_else(|| build_time_value.map(str::to_owned))
                .filter(|value| !value.is_empty())
        };

        if let Some(commit) = read_variable(COMMIT_VARIABLE, option_env!("HEARSAY_COMMIT")) {
            let dirty =
                read_variable(DIRTY_VARIABLE, option_env!("HEARSAY_DIRTY")).is_some_and(|value| value == "true");
            return Self { commit, dirty, ..Self::default() };
        }

        let mut commits = places
            .iter()
            .filter_map(|place| Some((place, run_git(place, &["rev-parse", "HEAD"])?)));
        let Some((place, commit)) = commits.next() else {
            return Self {
                commit: UNKNOWN_COMMIT.to_owned(),
                ..Self::default()
            };
        };

        // Untracked files count, because the commit does not contain them. The plan may be one of them.
        let dirty = run_git(place, &["status", "--porcelain"]).is_none_or(|changes| !changes.is_empty());
        Self { commit, dirty, ..Self::default() }
    }

    /// Adds the checksum of the executable at `path`, which has the code of the nodes.
    #[must_use]
    pub fn with_executable(self, path: &Path) -> Self {
        let executable_crc32 = std::fs::read(path).ok().map(|bytes| crc32fast::hash(&bytes));
        Self { executable_crc32, ..self }
    }

    /// Returns true if this build and `other` may have different code, although their commits may be equal. Builds of
    /// one clean commit count as equal, because their executables can differ between machines.
    #[must_use]
    pub fn differs_in_code(&self, other: &Self) -> bool {
        let is_identified = |build: &Self| !build.dirty && build.commit != UNKNOWN_COMMIT;
        self.executable_crc32 != other.executable_crc32 && !(is_identified(self) && is_identified(other))
    }
}

/// Runs git in the folder `place`, or in its parent folder if `place` is a file. Returns the trimmed output, or `None`
/// if git fails.
fn run_git(place: &Path, arguments: &[&str]) -> Option<String> {
    let folder = if place.is_dir() {
        place
    } else {
        place.parent().filter(|p| !p.as_os_str().is_empty())?
    };
    let output = Command::new("git")
        .arg("-C")
        .arg(folder)
        .args(arguments)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the manifest of a result folder called `name`.
#[must_use]
pub fn describe(name: String, plan: &Plan, backend: Backend, build: Build, started: SystemTime) -> Manifest {
    Manifest {
        schema: crate::SCHEMA,
        name,
        plan_sha256: plan.sha256(),
        seed: plan.seed,
        plan: Plan { folder: None, ..plan.clone() },
        backend,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: build.commit,
        dirty: build.dirty,
        executable_crc32: build.executable_crc32,
        machine: describe_machine(),
        // The master's backends run all nodes under its own kernel. If a node had another clock, its `ClockOffset`
        // record would bound the error.
        clock_error_ns: 0,
        started: humantime::format_rfc3339_seconds(started).to_string(),
        started_ns: clock::now_ns(),
        // The simulator fills in the hash of its records and its cost when it has finished.
        trace_hash: None,
        simulation: None,
        part: None,
        awaited: None,
        node_program: None,
    }
}

/// Formats `time` as `yyyymmdd-hhmmss` in UTC, for the name of a result folder.
#[must_use]
pub fn stamp(time: SystemTime) -> String {
    let text = humantime::format_rfc3339_seconds(time).to_string();
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let (date, time_of_day) = digits.split_at(digits.len().min(8));
    format!("{date}-{time_of_day}")
}

fn describe_machine() -> Machine {
    let uname = rustix::system::uname();
    let memory = rustix::system::sysinfo();
    // The width of these C types depends on the machine.
    #[allow(clippy::useless_conversion)]
    let memory_bytes = u64::from(memory.totalram) * u64::from(memory.mem_unit);

    Machine {
        cpu: cpu_model(&std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default()),
        cores: std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        memory_bytes,
        kernel: format!(
            "{} {}",
            uname.sysname().to_string_lossy(),
            uname.release().to_string_lossy()
        ),
        load: std::fs::read_to_string("/proc/loadavg")
            .ok()
            .and_then(|text| text.split_whitespace().next().map(str::to_owned))
            .unwrap_or_default(),
    }
}

fn cpu_model(cpuinfo: &str) -> String {
    let model = cpuinfo.lines().find(|line| line.starts_with("model name"));
    model
        .and_then(|line| line.split_once(':'))
        .map_or_else(|| "unknown".to_owned(), |(_, name)| name.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use hearsay_testing::{need, require, require_that};

    use std::time::Duration;

    use super::*;

    #[test]
    fn the_stamp_is_the_date_and_the_time_in_utc() {
        assert_eq!(
            stamp(SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000)),
            "20231114-221320"
        );
    }

    #[test]
    fn the_cpu_model_is_the_first_one() {
        assert_eq!(
            cpu_model("processor\t: 0\nmodel name\t: A CPU @ 2 GHz\nmodel name\t: B\n"),
            "A CPU @ 2 GHz"
        );
        assert_eq!(cpu_model(""), "unknown");
    }

    #[test]
    fn the_machine_has_a_processor_memory_and_a_kernel() {
        let machine = describe_machine();
        assert!(machine.cores >= 1);
        assert!(machine.memory_bytes > 1 << 26, "{machine:?}");
        assert!(machine.kernel.starts_with("Linux "), "{machine:?}");
    }

    #[test]
    fn outside_a_checkout_the_commit_is_unknown_and_within_one_it_is_a_hash() {
        let outside = tempfile::tempdir().expect("a temporary folder");
        let is_named = std::env::var_os(COMMIT_VARIABLE).is_some() || option_env!("HEARSAY_COMMIT").is_some();
        if !require_that(!is_named, "an environment without HEARSAY_COMMIT") {
            return;
        }

        assert_eq!(
            Build::find(&[outside.path()]),
            Build { commit: "unknown".to_owned(), ..Build::default() }
        );
        let inside = Path::new(env!("CARGO_MANIFEST_DIR"));
        if require(&[need::GIT_CHECKOUT]) {
            assert_eq!(Build::find(&[outside.path(), inside]).commit.len(), 40);
        }
    }
}
