//! `hearsay demo`: runs a control server and some hosts as processes on this machine, for trying out the control plane.
//!
//! All of a demo's files are in the folder `demo` beside the login file. Its processes are recognised by the path of
//! this folder in their arguments.

mod ports;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IsTerminal as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::time::Duration;

use clap::Subcommand;
use hearsay_base::{log_lines, stored};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde::Deserialize;
use serde_json::json;
use tokio::net::UnixDatagram;
use tokio::time::{Instant, sleep, timeout};

use self::ports::ServerPorts;
use super::login;
use crate::client::{Client, Url, parse};
use crate::error::Error;
use crate::output;
use crate::tls::Trust;

/// The timeout for the demo's processes to come up or to exit.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout for the server to become ready. It may have to migrate its database first.
const SERVER_START_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of times that a new demo chooses other random ports because another program has taken its ports.
const PORT_RETRIES_MAX: u32 = 5;

#[derive(Debug, Subcommand)]
pub(crate) enum DemoCommand {
    /// Start a server and hosts on this machine, and log in to it. Starts again what has died.
    ///
    /// Its files are in the folder `demo` beside your login file. Its hosts run commands on this machine, as your user.
    Up {
        /// Number of hosts: h1, h2 and so on.
        #[arg(default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=500))]
        hosts: u32,
        /// Flags of `hearsay server`. The demo remembers them, and restarts a server that runs with others.
        #[arg(last = true, value_name = "SERVER_FLAGS")]
        flags: Vec<String>,
    },
    /// End all of it, with the commands that run there, and remove its files.
    Down,
}

#[derive(Debug, Deserialize)]
struct HostStatus {
    name: String,
    connected: bool,
}

#[derive(Debug, Deserialize)]
struct JoinToken {
    token: String,
}

impl DemoCommand {
    pub(crate) async fn run(self) -> Result<(), Error> {
        let login = login::file_path()?;
        let demo = Demo {
            folder: login.with_file_name("demo"),
            login_path: login,
        };
        match self {
            Self::Up { hosts, flags } => demo.up(hosts, flags).await,
            Self::Down => demo.down().await,
        }
    }
}

/// Refuses the server's flags that the demo sets itself. This must happen before a running server is stopped for them.
fn refuse_address_flags(flags: &[String]) -> Result<(), Error> {
    let mut names = flags.iter().filter_map(|flag| flag.split('=').next());

    match names.find(|name| ["--http", "--listen"].contains(name)) {
        Some(name) => Err(Error::Failed(format!(
            "the demo chooses its own addresses: leave out {name}, or run `hearsay server` yourself"
        ))),
        None => Ok(()),
    }
}

struct Demo {
    /// The path of the login file.
    login_path: PathBuf,
    folder: PathBuf,
}

impl Demo {
    /// Starts the server and the hosts that are not running yet, and waits until all hosts are connected.
    async fn up(&self, hosts: u32, flags: Vec<String>) -> Result<(), Error> {
        refuse_address_flags(&flags)?;
        if login::exists(&self.login_path)? && !self.owns_login()? {
            let login = self.login_path.display();
            return Err(Error::Failed(format!(
                "{login} is a login to another server, which the demo would replace: set HEARSAY_LOGIN to a new file first"
            )));
        }

        let running = self.running_processes().map_err(Error::failed)?;
        let is_running = |name: &str| {
            running
                .iter()
                .any(|(_, arguments)| arguments.contains(&self.data_argument(name)))
        };

        fs::create_dir_all(&self.folder).map_err(|error| self.folder_error(&error))?;
        let ServerPorts { http, .. } = self.ensure_server(flags).await?;
        let client = self.log_in(http).await?;

        for number in 1..=hosts {
            let name = format!("h{number}");
            if is_running(&name) {
                continue;
            }

            let folder = self.folder.join(&name);
            // Each host gets its own machine ID, because the server would refuse a second host of the same machine.
            let written = fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join("machine"), &name));
            written.map_err(|error| self.folder_error(&error))?;

            let token = self.join_token(&client, &name).await?;
            let api = folder.join("agent.sock").display().to_string();
            let flags = ["--name", &name, "--bind", "127.0.0.1:0", "--api", &api].map(str::to_owned);
            self.spawn_process(&name, "agent", &flags, ("HEARSAY_SERVER", token.as_ref()))?;
        }

        let deadline = Instant::now() + PROCESS_TIMEOUT;
        loop {
            let enrolled: Vec<HostStatus> = client.get_json("/api/hosts").await?;
            let count = enrolled.len();
            let disconnected = enrolled.iter().find(|host| !host.connected);
            if disconnected.is_none() && count >= hosts as usize {
                let password = self.folder.join("server/first-password");
                let password = password
                    .exists()
                    .then(|| format!(", password in {}", password.display()));
                return output::print(format_args!(
                    "{count} hosts: hearsay exec --on all -- uname -r\npage http://127.0.0.1:{http}/ · account admin{}",
                    password.unwrap_or_default()
                ));
            }

            if Instant::now() > deadline {
                let message = match disconnected {
                    Some(host) => {
                        let log = self.folder.join(format!("{}.log", host.name));
                        format!("{} does not connect: see {}", host.name, log.display())
                    }
                    None => format!("only {count} of {hosts} hosts are there: start afresh with `hearsay demo down`"),
                };
                return Err(Error::Failed(message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Ensures that the server runs with `given_flags`, restarting it if they have changed. If none are given, the
    /// flags of its last start apply.
    async fn ensure_server(&self, given_flags: Vec<String>) -> Result<ServerPorts, Error> {
        let saved_ports = ServerPorts::read(&self.folder).map_err(Error::failed)?;
        let mut ports = saved_ports
            .map_or_else(|| ServerPorts::choose_and_save(&self.folder), Ok)
            .map_err(Error::failed)?;

        let flags_file = self.folder.join("server-flags");
        let unreadable =
            |error: io::Error| Error::Failed(format!("cannot read {}: {error}. Move it away", flags_file.display()));
        let saved_flags = stored::read(&flags_file)
            .map_err(unreadable)?
            .map(|text| serde_json::from_str(&text));
        let saved_flags: Vec<String> = saved_flags
            .transpose()
            .map_err(|error| unreadable(error.into()))?
            .unwrap_or_default();
        let is_changed = !given_flags.is_empty() && given_flags != saved_flags;

        let deadline = Instant::now() + PROCESS_TIMEOUT;
        while let Some(pid) = self.server_pid()? {
            if !is_changed {
                return Ok(ports);
            }
            if Instant::now() > deadline {
                return Err(Error::Failed(format!("the server does not end: pid {pid}")));
            }
            let _ = kill_process(pid, Signal::TERM);
            sleep(POLL_INTERVAL * 4).await;
        }

        // Another program can take a port between its choice and the server's start. Once the server has run, the login
        // and the hosts know its ports, so only a new demo can choose others.
        let flags = if is_changed { given_flags } else { saved_flags };
        let mut retries_left = if saved_ports.is_none() { PORT_RETRIES_MAX } else { 0 };
        while !self.launch_server(ports, &flags).await? {
            if retries_left == 0 || ports.are_free() {
                return Err(self.server_exit_error());
            }
            retries_left -= 1;
            ports = ServerPorts::choose_and_save(&self.folder).map_err(Error::failed)?;
        }

        if is_changed {
            hearsay_base::atomic::write(&flags_file, json!(flags).to_string().as_bytes())
                .map_err(|error| self.folder_error(&error))?;
        }
        Ok(ports)
    }

    /// Starts the server, and waits until it serves. Returns false if it exits instead.
    ///
    /// The server reports its readiness through `NOTIFY_SOCKET`, as it does to systemd. Polling its port would not do:
    /// another program could answer there, and would then be sent the demo's password.
    async fn launch_server(&self, ports: ServerPorts, flags: &[String]) -> Result<bool, Error> {
        let socket_path = self.folder.join("ready.sock");
        let _ = fs::remove_file(&socket_path);
        let socket = UnixDatagram::bind(&socket_path).map_err(|error| self.folder_error(&error))?;

        let mut arguments = vec![
            "--http".to_owned(),
            format!("127.0.0.1:{}", ports.http),
            "--listen".to_owned(),
            format!("127.0.0.1:{}", ports.listen),
        ];
        arguments.extend_from_slice(flags);
        let mut server = self.spawn_process("server", "server", &arguments, ("NOTIFY_SOCKET", socket_path.as_ref()))?;

        let deadline = Instant::now() + SERVER_START_TIMEOUT;
        let mut message = [0; 64];
        let is_ready = loop {
            if let Ok(Ok(length)) = timeout(POLL_INTERVAL, socket.recv(&mut message)).await
                && message[..length].starts_with(b"READY=1")
            {
                break Ok(true);
            }
            if server.try_wait().is_ok_and(|status| status.is_some()) {
                break Ok(false);
            }
            if Instant::now() > deadline {
                let log = self.folder.join("server.log");
                break Err(Error::Failed(format!(
                    "the server is still starting. Its log is {}",
                    log.display()
                )));
            }
        };

        let _ = fs::remove_file(&socket_path);
        is_ready
    }

    /// Returns the error about a server that has exited, with the reason from its log.
    fn server_exit_error(&self) -> Error {
        let log = self.folder.join("server.log");
        let text = fs::read_to_string(&log).unwrap_or_default();

        // The parser of the command line begins its errors with `error:`.
        let last_message = text
            .lines()
            .rev()
            .find_map(|line| log_lines::parse_message(line).or_else(|| line.strip_prefix("error: ")));
        let reason = last_message.map_or_else(String::new, |message| format!(": {}", output::escape(message)));

        Error::Failed(format!("the server has ended{reason}. Its log is {}", log.display()))
    }

    /// Returns the process ID of the demo's server, or `None` if it is not running.
    fn server_pid(&self) -> Result<Option<Pid>, Error> {
        let mut running = self.running_processes().map_err(Error::failed)?.into_iter();
        Ok(running
            .find(|(_, arguments)| arguments.contains(&self.data_argument("server")))
            .map(|(pid, _)| pid))
    }

    /// Stops all processes of the demo, and deletes its folder and its login.
    async fn down(&self) -> Result<(), Error> {
        if !self.folder.exists() {
            return Err(Error::Failed("there is no demo: hearsay demo up 3".to_owned()));
        }

        let deadline = Instant::now() + PROCESS_TIMEOUT;
        loop {
            let running = self.running_processes().map_err(Error::failed)?;
            let steps = self.step_processes().map_err(Error::failed)?;
            if running.is_empty() && steps.is_empty() {
                break;
            }
            if Instant::now() > deadline {
                let pids: Vec<_> = running
                    .iter()
                    .map(|(pid, _)| pid)
                    .chain(&steps)
                    .map(Pid::to_string)
                    .collect();
                return Err(Error::Failed(format!("these processes do not end: {}", pids.join(" "))));
            }

            for (pid, arguments) in running {
                match arguments.iter().find(|argument| argument.contains("/orders/")) {
                    // This is a runner, the process that runs one task on a host. The file `cancel` in its folder makes
                    // it stop its command.
                    Some(order) => drop(File::create(Path::new(order).join("cancel"))),
                    None => drop(kill_process(pid, Signal::TERM)),
                }
            }
            for pid in steps {
                // A daemon may have overwritten its environment, but is still in the group of its supervisor.
                let _ = kill_process_group(pid, Signal::KILL);
                let _ = kill_process(pid, Signal::KILL);
            }

            // Most processes exit at once. A slow one gets some time before its next signal.
            for _ in 0..10 {
                sleep(POLL_INTERVAL).await;
                if self.running_processes().map_err(Error::failed)?.is_empty() {
                    break;
                }
            }
        }

        // Only delete what is recognisably a demo and its login.
        let has_login = self.owns_login()?;
        fs::remove_dir_all(&self.folder).map_err(|error| self.folder_error(&error))?;
        if has_login {
            fs::remove_file(&self.login_path).map_err(|error| self.folder_error(&error))?;
        }
        Ok(())
    }

    /// Returns whether the login is the demo's. The user may have logged in elsewhere since the demo began.
    fn owns_login(&self) -> Result<bool, Error> {
        let ports = if self.folder.exists() {
            ServerPorts::read(&self.folder).map_err(Error::failed)?
        } else {
            None
        };
        ports.map_or(Ok(false), |ports| login::is_at_port(&self.login_path, ports.http))
    }

    /// Returns the join token with which a host enrols. A host that has run before keeps its saved token, because
    /// enrolling with a new one would stop its running commands.
    async fn join_token(&self, client: &Client, host: &str) -> Result<String, Error> {
        // The host's agent saves its join token in this file.
        let file = self.folder.join(host).join("server");
        let unreadable = |error: io::Error| {
            Error::Failed(format!(
                "cannot read {}: {error}. Move it away to enrol {host} again",
                file.display()
            ))
        };
        if let Some(saved) = stored::read(&file).map_err(unreadable)? {
            let JoinToken { token } = serde_json::from_str(&saved).map_err(|error| unreadable(error.into()))?;
            return Ok(token);
        }

        let body = json!({ "host": host, "cluster": "demo" }).to_string();
        let JoinToken { token } = parse(&client.send("POST", "/api/join-tokens", &body).await?)?;
        Ok(token)
    }

    /// Starts `hearsay COMMAND` as a process that outlives this one, with its log and its data folder named after
    /// `name`. `variable` is added to its environment.
    fn spawn_process(
        &self,
        name: &str,
        command: &str,
        flags: &[String],
        variable: (&str, &OsStr),
    ) -> Result<Child, Error> {
        let start = || {
            let log = File::options()
                .create(true)
                .append(true)
                .open(self.folder.join(format!("{name}.log")))?;
            let mut process = Process::new(std::env::current_exe()?);
            process
                .arg(command)
                .arg(self.data_argument(name))
                .args(flags)
                .process_group(0);

            // The `HEARSAY_` variables of the user's shell are meant for other agents, not for the demo's.
            let variables = std::env::vars_os().map(|(name, _)| name);
            for variable in variables.filter(|name| name.as_encoded_bytes().starts_with(b"HEARSAY_")) {
                process.env_remove(variable);
            }

            // The key of the language model is passed on to the server, because as a secret it has no flag.
            let key = std::env::var_os("HEARSAY_LLM_KEY").filter(|_| command == "server");
            process.envs(key.map(|key| ("HEARSAY_LLM_KEY", key)));
            process.envs([variable]);

            process
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn()
        };
        start().map_err(|error: io::Error| Error::Failed(format!("cannot start {name}: {error}")))
    }

    /// Waits until the server answers, logs in unless a login exists, and returns a client with that login.
    async fn log_in(&self, port: u16) -> Result<Client, Error> {
        let url: Url = format!("127.0.0.1:{port}").parse().map_err(Error::failed)?;
        let client = Client::server(url.clone(), Trust::System, String::new());
        let password = self.folder.join("server/first-password");
        let deadline = Instant::now() + PROCESS_TIMEOUT;

        loop {
            match client.get("/healthz").await {
                Ok(_) => break,
                Err(error) if Instant::now() > deadline => {
                    let log = self.folder.join("server.log");
                    return Err(Error::Failed(format!("{error}. Its log is {}", log.display())));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }

        // A new password, which may have been set in the web UI, ends the saved login.
        let is_logged_in = login::exists(&self.login_path)? && login::client()?.get("/api/whoami").await.is_ok();
        if !is_logged_in {
            let password = match fs::read_to_string(&password) {
                Ok(first) => first.trim().to_owned(),
                Err(_) if io::stdin().is_terminal() => login::read_hidden("password of admin: ", "password")?,
                Err(_) => {
                    return Err(Error::Failed(format!(
                        "the password of admin has changed: run `hearsay login {url}`, and then this command again"
                    )));
                }
            };
            login::log_in_locally(&self.login_path, url, "admin", &password).await?;
        }
        login::client()
    }

    /// Returns the `--data` argument of the server or host with this name, by which its process is also recognised.
    fn data_argument(&self, name: &str) -> String {
        format!("--data={}", self.folder.join(name).display())
    }

    /// Returns the processes of the demo, with their arguments.
    fn running_processes(&self) -> io::Result<Vec<(Pid, Vec<String>)>> {
        let folder = format!("{}/", self.folder.display());
        let read = |entry: fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let arguments = fs::read(entry.path().join("cmdline")).ok()?;
            let arguments = arguments
                .split(|&byte| byte == 0)
                .map(|bytes| String::from_utf8_lossy(bytes).into_owned());
            let arguments: Vec<String> = arguments.collect();
            let command = arguments.get(1).map(String::as_str);
            let is_ours = matches!(command, Some("server" | "agent" | "runner"))
                && arguments.iter().any(|argument| argument.contains(&folder));
            is_ours.then_some((pid, arguments))
        };
        Ok(fs::read_dir("/proc")?.filter_map(|entry| read(entry.ok()?)).collect())
    }

    /// Returns the processes that updates have started on the demo's hosts: their steps, the hook scripts that the
    /// steps run, and the daemons that the hooks have started. Cancelling a task would not stop them.
    fn step_processes(&self) -> io::Result<Vec<Pid>> {
        let folder = format!("{}/", fs::canonicalize(&self.folder)?.display());
        let task_variable = format!("HEARSAY_TASK={folder}");
        let step_variable = format!("HEARSAY_STEP={folder}");
        let read = |entry: fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let read =
                |name| fs::read(entry.path().join(name)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            let arguments = read("cmdline").ok()?;
            let variables = read("environ").ok()?;
            let has_entry = |words: &str, prefix: &str| words.split('\0').any(|word| word.starts_with(prefix));

            let is_step = arguments.split('\0').nth(1) == Some("step");
            let is_our_step = is_step && (has_entry(&variables, &task_variable) || has_entry(&arguments, &folder));
            let is_started_by_step = has_entry(&variables, &step_variable);
            (is_our_step || is_started_by_step).then_some(pid)
        };
        Ok(fs::read_dir("/proc")?.filter_map(|entry| read(entry.ok()?)).collect())
    }

    fn folder_error(&self, error: &io::Error) -> Error {
        Error::Failed(format!("cannot use {}: {error}", self.folder.display()))
    }
}
