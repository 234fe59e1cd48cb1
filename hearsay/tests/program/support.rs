//! Helpers that the tests of the program share. They start agents as processes, and run `hearsay` commands that talk to
//! them.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use hearsay_testing::{until, until_seen};
pub(crate) use rustix::process::Signal;
use rustix::process::{Pid, kill_process};
use tempfile::TempDir;

/// The folder with files that a host and the command line of release 0.1.1 (commit 5318529) have stored.
#[cfg(feature = "tasks")]
pub(crate) const RELEASED_HOST_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../checks/released/5318529/host");

/// A temporary folder for the sockets and files of a test, and a range of loopback addresses for its agents.
/// `Sandbox::new(N)` selects 127.0.N.x.
pub(crate) struct Sandbox {
    folder: TempDir,
    /// The third byte of the agents' addresses, 127.0.NETWORK.x. Tests that run in parallel need different numbers if
    /// they use these addresses.
    network: u8,
}

/// A child process that is killed when it is dropped.
pub(crate) struct Process(pub(crate) Child);

/// A running `hearsay agent`.
pub(crate) struct Agent {
    pub(crate) process: Process,
    /// The path of the Unix socket on which the agent serves its API.
    pub(crate) api: PathBuf,
    /// The path of the file that receives the agent's log.
    pub(crate) log: PathBuf,
}

/// The exit code and the output of a command that has exited.
#[derive(Debug, PartialEq)]
pub(crate) struct CommandOutput {
    /// The exit code, or `None` if a signal killed the command.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Returns a command with empty standard input, and without the `HEARSAY_` variables of the person who runs the tests.
pub(crate) fn clean_command(program: &str) -> Command {
    let mut command = Command::new(program);
    for (key, _) in std::env::vars().filter(|(key, _)| key.starts_with("HEARSAY_")) {
        command.env_remove(key);
    }
    command.stdin(Stdio::null());
    command
}

/// Returns a command that runs the built `hearsay` with these arguments.
pub(crate) fn hearsay(arguments: &[&str]) -> Command {
    let mut command = clean_command(env!("CARGO_BIN_EXE_hearsay"));
    command.args(arguments);
    command
}

/// Returns a command that runs `hearsay` bound by the permissions of files, even if root runs the tests.
pub(crate) fn hearsay_bound_by_permissions() -> Command {
    let mut command = clean_command("env");
    if rustix::process::geteuid().is_root() {
        // The program must lose these capabilities, because they let root read every file.
        command.args([
            "setpriv",
            "--inh-caps=-all",
            "--bounding-set=-dac_override,-dac_read_search",
        ]);
    }

    command.arg(env!("CARGO_BIN_EXE_hearsay"));
    command
}

/// Returns a command that runs `hearsay` for at most 60 s. If the time runs out, the exit code is 124.
fn time_limited_hearsay(arguments: &[&str]) -> Command {
    let mut command = clean_command("timeout");
    command.args(["60", env!("CARGO_BIN_EXE_hearsay")]).args(arguments);
    command
}

/// Runs `hearsay` with these arguments, and waits until it exits.
pub(crate) fn run(arguments: &[&str]) -> CommandOutput {
    time_limited_hearsay(arguments).output().unwrap().into()
}

impl CommandOutput {
    /// Returns the fingerprint that `hearsay login` has printed: 32 bytes of two digits each, with colons between them.
    #[cfg(feature = "server")]
    pub(crate) fn fingerprint(&self) -> &str {
        &self.stderr.split(" is ").nth(1).unwrap()[..32 * 3 - 1]
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }
}

impl Sandbox {
    pub(crate) fn new(network: u8) -> Self {
        Self { folder: TempDir::new().unwrap(), network }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file in the folder, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Does the same as [`Self::write`], and gives the file the permissions `mode`.
    pub(crate) fn write_with_mode(&self, name: &str, text: &str, mode: u32) -> String {
        let path = self.write(name, text);
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        path
    }

    /// Returns the address of the agent with this number, as `IP:PORT`.
    pub(crate) fn address(&self, number: u8) -> String {
        format!("127.0.{}.{number}:7400", self.network)
    }

    /// Starts the agent `n<number>` with additional flags. It joins n1, unless the flags include `--join`.
    pub(crate) fn start_agent(&self, number: u8, flags: &[&str]) -> Agent {
        let api = self.path(&format!("n{number}.sock"));
        let log = self.path(&format!("n{number}.log"));
        let name = format!("n{number}");
        let bind = self.address(number);
        let seed = self.address(1);

        let mut command = hearsay(&["agent", "--name", &name, "--bind", &bind]);
        if !flags.contains(&"--join") {
            command.args(["--join", &seed]);
        }
        command
            .arg("--api")
            .arg(&api)
            .args(flags)
            .stderr(fs::File::options().create(true).append(true).open(&log).unwrap());

        Agent {
            process: Process(command.spawn().unwrap()),
            api,
            log,
        }
    }

    /// Starts three agents, and waits until they know each other.
    pub(crate) fn start_three_agents(&self) -> [Agent; 3] {
        let agents = [1, 2, 3].map(|number| self.start_agent(number, &[]));
        for agent in &agents {
            let ended = agent.run(&["members", "--wait", "3"]);
            assert_eq!(ended.code, Some(0), "{ended:?}");
        }
        agents
    }
}

impl Agent {
    /// Returns a `hearsay` command that talks to this agent.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = hearsay(arguments);
        command.env("HEARSAY_API", &self.api);
        command
    }

    /// Runs a command that talks to this agent, and waits until it exits.
    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        time_limited_hearsay(arguments)
            .env("HEARSAY_API", &self.api)
            .output()
            .unwrap()
            .into()
    }

    /// Runs a command that must succeed without writing to standard error, and returns its standard output.
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        let ended = self.run(arguments);
        assert_eq!(
            (ended.code, ended.stderr.as_str()),
            (Some(0), ""),
            "{arguments:?}: {ended:?}"
        );
        ended.stdout
    }

    /// Waits until the agent's log contains `text`.
    #[track_caller]
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for_text(&self.log, text);
    }
}

impl Process {
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Waits until the process exits. Returns its exit code, or `None` if a signal killed it.
    pub(crate) fn wait_for_exit(&mut self) -> Option<i32> {
        until_seen("the end of a process", || self.0.try_wait().unwrap(), Option::is_some)
            .unwrap()
            .code()
    }

    /// Stops the process with SIGTERM, as a service manager does, and asserts that it exits with 0.
    pub(crate) fn terminate(&mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.wait_for_exit(), Some(0));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until `file` exists and contains `text`.
#[track_caller]
pub(crate) fn wait_for_text(file: &Path, text: &str) {
    until(&format!("{text:?} in {}", file.display()), || {
        fs::read_to_string(file).is_ok_and(|contents| contents.contains(text))
    });
}
