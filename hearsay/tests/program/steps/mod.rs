//! Tests the steps of an update (prepare, install and restore) on one host. The tests run each step as an ordinary
//! command, so the server does not know of an update and rolls nothing back.

mod archives;
mod interruptions;
mod tools;
mod tracker;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::step::{Step, Target, Ticket};
use hearsay_testing::until;
use serde_json::Value;

use crate::following::{spawn_hearsay, wait_for_output};
use crate::jobs::Demo;
use crate::support::CommandOutput;

/// The only host of a demo. The tests install a component called `web` on it.
///
/// `Demo` in turn wraps the sandbox, the test's temporary folder, so `self.0.0` is that sandbox.
struct StepHost(Demo);

/// An update of `web`. Its ticket, which identifies an update on the host, is derived from the version number.
struct ArchiveUpdate {
    release: Release,
    ticket: Ticket,
}

impl ArchiveUpdate {
    fn prepare_step(&self) -> Step {
        Step::Prepare(self.ticket.clone(), Box::new(self.release.clone()))
    }

    fn install_step(&self) -> Step {
        Step::Install(Target::new(&self.release, &self.ticket))
    }

    fn verify_step(&self) -> Step {
        Step::Verify(Target::new(&self.release, &self.ticket))
    }

    fn restore_step(&self) -> Step {
        Step::Restore(Target::new(&self.release, &self.ticket))
    }
}

impl StepHost {
    /// Starts a demo with one host, `h1`.
    fn up() -> Self {
        Self(Demo::up("1"))
    }

    /// Returns a path below the component's folder.
    fn path(&self, name: &str) -> PathBuf {
        self.0.0.path("demo/h1/components/web").join(name)
    }

    /// Returns the text of a file below the component's folder, or an empty string if it cannot be read.
    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until a file below the component's folder ends with a newline, and returns its trimmed text.
    fn wait_for_file(&self, name: &str) -> String {
        until(name, || self.read(name).ends_with('\n'));
        self.read(name).trim().to_owned()
    }

    /// Writes the folder of a version, and returns its path. `hooks` has one line of shell each for the installation,
    /// the health check and the rollback. Each runs in `$HEARSAY_ROOT`, the subfolder `root` of the component's folder.
    fn write_version(&self, version: u64, hooks: [&str; 3]) -> PathBuf {
        let folder = self.0.0.path(&format!("web-{version}"));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("version"), version.to_string()).unwrap();

        for (name, line) in ["install_update.sh", "health_check.sh", "rollback.sh"]
            .into_iter()
            .zip(hooks)
        {
            fs::write(folder.join(name), format!("#!/bin/sh\ncd \"$HEARSAY_ROOT\"\n{line}\n")).unwrap();
            fs::set_permissions(folder.join(name), Permissions::from_mode(0o755)).unwrap();
        }
        folder
    }

    /// Runs `tar` with these arguments, uploads the archive, and returns an update that installs it as `version`.
    fn pack_update(&self, version: u64, arguments: &[&str]) -> ArchiveUpdate {
        let status = Command::new("tar")
            .args(["-czf", "web.tgz"])
            .args(arguments)
            .current_dir(self.0.0.path(""))
            .status()
            .unwrap();
        assert!(status.success());

        let archive = self.0.0.path("web.tgz");
        let digest = self.0.run(&["artifact", "add", archive.to_str().unwrap()]).stdout;

        let mut release = Release::new("web", &version.to_string(), Kind::Archive);
        release.artifact = Some(digest.trim().parse().unwrap());
        // The first health check decides: there is no time to become healthy (`ready`) or to stay so (`soak`).
        // `every` is the interval between the agent's checks after the update.
        release.ready = Duration::ZERO;
        release.soak = Duration::ZERO;
        release.every = Duration::from_secs(1);
        ArchiveUpdate { release, ticket: version.into() }
    }

    /// Builds and uploads an update with these hooks, which are in the same order as for `write_version`.
    fn build_update(&self, version: u64, hooks: [&str; 3]) -> ArchiveUpdate {
        let folder = self.write_version(version, hooks);
        self.pack_update(version, &["-C", folder.to_str().unwrap(), "."])
    }

    /// Starts a step on the host through `hearsay exec`, without waiting for it.
    fn start_step(&self, step: &Step) -> Child {
        let exec = step.to_exec();
        let mut arguments = vec!["exec", "--on", "h1", "--"];
        arguments.extend(exec.command.iter().map(String::as_str));
        spawn_hearsay(&self.0, &arguments)
    }

    /// Runs a step that must succeed, and returns its log.
    fn run_step(&self, step: &Step) -> String {
        let ended = wait_for_output(self.start_step(step));
        assert_eq!(ended.code, Some(0), "{step}: {ended:?}");
        ended.stdout
    }

    /// Runs a step that must fail, and returns the reason.
    fn run_failing_step(&self, step: &Step) -> String {
        failure_reason(&wait_for_output(self.start_step(step)))
    }

    /// Prepares and installs an update, and returns the logs of both steps.
    fn install(&self, update: &ArchiveUpdate) -> String {
        self.run_step(&update.prepare_step()) + &self.run_step(&update.install_step())
    }

    /// Returns the facts that the agent has reported to the server about its host.
    fn facts(&self) -> Value {
        serde_json::from_str::<Value>(&self.0.run_ok(&["host", "ls", "--json"])).unwrap()["facts"].take()
    }

    /// Returns the version, the state and the reason for that state, as the server knows them for `web`. They are
    /// joined with spaces, such as `1 healthy`. The string is empty if the host has no component.
    fn component_state(&self) -> String {
        let facts = self.facts();
        let fields = ["version", "state", "reason"].map(|key| facts["components"][0][key].as_str());
        fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    fn wait_for_state(&self, state: &str) {
        until(state, || self.component_state() == state);
    }
}

/// Returns the reason from the output of a step that has failed.
fn failure_reason(ended: &CommandOutput) -> String {
    let reason = ended.stdout.lines().find_map(|line| line.strip_prefix("h1  FAILED  "));
    reason.unwrap_or_else(|| panic!("{ended:?}")).to_owned()
}

fn is_alive(pid: &str) -> bool {
    !fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty()
}
