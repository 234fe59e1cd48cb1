//! The steps of updates on one host, run one by one as commands, so that the server undoes nothing.

mod archives;
mod interruptions;
mod tools;
mod tracker;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use control::model::action::Action;
use control::model::release::{Kind, Release};
use control::model::step::{Step, Target, Ticket};
use serde_json::Value;
use test_support::until;

use crate::following::{finish, start};
use crate::jobs::Demo;
use crate::support::Ended;

/// The only host of a demo, with the component `web`.
struct Host(Demo);

/// An update. Its ticket is its version.
struct Update {
    release: Release,
    ticket: Ticket,
}

impl Update {
    fn prepare(&self) -> Step {
        Step::Prepare(self.ticket.clone(), Box::new(self.release.clone()))
    }

    fn install(&self) -> Step {
        Step::Install(Target::new(&self.release, &self.ticket))
    }

    fn restore(&self) -> Step {
        Step::Restore(Target::new(&self.release, &self.ticket))
    }
}

impl Host {
    fn up() -> Self {
        Self(Demo::up("1"))
    }

    /// Returns a path below the component's folder.
    fn path(&self, name: &str) -> PathBuf {
        self.0.0.path("demo/h1/components/web").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn await_file(&self, name: &str) -> String {
        until(name, || self.read(name).ends_with('\n'));
        self.read(name).trim().to_owned()
    }

    /// Writes the folder of a version, with the lines that install, check and roll back.
    fn write(&self, version: u64, hooks: [&str; 3]) -> PathBuf {
        let folder = self.0.0.path(&format!("web-{version}"));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("version"), version.to_string()).unwrap();
        for (name, line) in ["install_update.sh", "health_check.sh", "rollback.sh"].into_iter().zip(hooks) {
            fs::write(folder.join(name), format!("#!/bin/sh\ncd \"$HEARSAY_ROOT\"\n{line}\n")).unwrap();
            fs::set_permissions(folder.join(name), Permissions::from_mode(0o755)).unwrap();
        }
        folder
    }

    /// Packs and uploads what `tar` finds with these arguments.
    fn pack(&self, version: u64, arguments: &[&str]) -> Update {
        let mut tar = Command::new("tar");
        assert!(
            tar.args(["-czf", "web.tgz"]).args(arguments).current_dir(self.0.0.path("")).status().unwrap().success()
        );
        let digest = self.0.run(&["artifact", "add", self.0.0.path("web.tgz").to_str().unwrap()]).out;
        let mut release = Release::new("web", &version.to_string(), Kind::Archive);
        release.artifact = Some(digest.trim().parse().unwrap());
        (release.ready, release.soak, release.every) = (Duration::ZERO, Duration::ZERO, Duration::from_secs(1));
        Update { release, ticket: version.into() }
    }

    fn update(&self, version: u64, hooks: [&str; 3]) -> Update {
        self.pack(version, &["-C", self.write(version, hooks).to_str().unwrap(), "."])
    }

    fn start(&self, step: &Step) -> Child {
        let Action::Exec(exec) = step.to_action() else { unreachable!() };
        let words = exec.command.iter().map(String::as_str);
        start(&self.0, &["exec", "--on", "h1", "--"].into_iter().chain(words).collect::<Vec<_>>())
    }

    /// Runs a step that must succeed, and returns its log.
    fn run(&self, step: &Step) -> String {
        let ended = finish(self.start(step));
        assert_eq!(ended.code, Some(0), "{step}: {ended:?}");
        ended.out
    }

    /// Runs a step that must fail, and returns the reason.
    fn fail(&self, step: &Step) -> String {
        reason(&finish(self.start(step)))
    }

    fn install(&self, update: &Update) -> String {
        self.run(&update.prepare()) + &self.run(&update.install())
    }

    fn facts(&self) -> Value {
        serde_json::from_str::<Value>(&self.0.print(&["host", "ls", "--json"])).unwrap()["facts"].take()
    }

    /// Returns the version and the state of `web` as the server knows them, and the reason.
    fn state(&self) -> String {
        let facts = self.facts();
        let fields = ["version", "state", "reason"].map(|key| facts["components"][0][key].as_str());
        fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    fn await_state(&self, state: &str) {
        until(state, || self.state() == state);
    }
}

fn reason(ended: &Ended) -> String {
    let reason = ended.out.lines().find_map(|line| line.strip_prefix("h1  FAILED  "));
    reason.unwrap_or_else(|| panic!("{ended:?}")).to_owned()
}

fn is_alive(pid: &str) -> bool {
    !fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty()
}
