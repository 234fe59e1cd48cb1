//! A server and some hosts as processes on this machine, to try the control plane.
//!
//! All files are in the folder `demo` beside the login, and the processes are found by this folder in their arguments.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::time::Duration;

use base::stored;
use clap::Subcommand;
use rand::TryRng as _;
use rand::rngs::SysRng;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::login;
use crate::client::{Client, Url, parse};
use crate::error::Error;
use crate::output;
use crate::tls::Trust;

/// Longest time until everything runs, or has ended.
const PATIENCE: Duration = Duration::from_secs(30);

const LOOK: Duration = Duration::from_millis(50);

/// Ports for the server. They are below Linux's ephemeral range, so no other socket gets one by chance before the
/// server starts or while it is down.
const PORTS: Range<u16> = 20_000..32_768;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a server and hosts on this machine, and log in to it. Starts again what has died.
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
struct Host {
    name: String,
    connected: bool,
}

#[derive(Debug, Deserialize)]
struct Token {
    token: String,
}

impl Command {
    pub(crate) async fn run(self) -> Result<(), Error> {
        let login = login::file()?;
        let demo = Demo { folder: login.with_file_name("demo"), login };
        match self {
            Self::Up { hosts, flags } => demo.up(hosts, flags).await,
            Self::Down => demo.down().await,
        }
    }
}

struct Demo {
    login: PathBuf,
    folder: PathBuf,
}

impl Demo {
    async fn up(&self, hosts: u32, flags: Vec<String>) -> Result<(), Error> {
        if login::exists(&self.login)? && !self.owns_login()? {
            let login = self.login.display();
            return Err(Error::Failed(format!(
                "{login} is a login to another server, which the demo would replace: set HEARSAY_LOGIN to a new file first"
            )));
        }
        let running = self.running().map_err(Error::failed)?;
        let is_running = |name: &str| running.iter().any(|(_, arguments)| arguments.contains(&self.argument(name)));
        fs::create_dir_all(&self.folder).map_err(|error| self.cannot_write(&error))?;
        self.start_server(flags).await?;
        let client = self.log_in().await?;
        for number in 1..=hosts {
            let name = format!("h{number}");
            if is_running(&name) {
                continue;
            }
            let folder = self.folder.join(&name);
            // Another host of this machine, which the server would otherwise refuse.
            let written = fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join("machine"), &name));
            written.map_err(|error| self.cannot_write(&error))?;
            let token = self.token(&client, &name).await?;
            let api = folder.join("agent.sock").display().to_string();
            let flags = ["--name", &name, "--bind", "127.0.0.1:0", "--api", &api].map(str::to_owned);
            self.start(&name, "agent", &flags, Some(&token))?;
        }
        let until = Instant::now() + PATIENCE;
        loop {
            let all: Vec<Host> = client.read("/api/hosts").await?;
            let Some(host) = all.iter().find(|host| !host.connected) else {
                if all.len() >= hosts as usize {
                    let ([http, _], count) = (self.ports().map_err(Error::failed)?, all.len());
                    let password = self.folder.join("server/first-password");
                    return output::print(format_args!(
                        "{count} hosts: hearsay exec --on all -- uname -r\npage http://127.0.0.1:{http}/ · account admin, password in {}",
                        password.display()
                    ));
                }
                if Instant::now() > until {
                    return Err(Error::Failed(format!(
                        "only {} of {hosts} hosts are there: start afresh with `hearsay demo down`",
                        all.len()
                    )));
                }
                sleep(LOOK).await;
                continue;
            };
            if Instant::now() > until {
                let log = self.folder.join(format!("{}.log", host.name));
                return Err(Error::Failed(format!("{} does not connect: see {}", host.name, log.display())));
            }
            sleep(LOOK).await;
        }
    }

    /// Makes the server run with these flags, or without any with those of its last start.
    async fn start_server(&self, given: Vec<String>) -> Result<(), Error> {
        let [http, listen] = self.ports().map_err(Error::failed)?;
        let file = self.folder.join("server-flags");
        let unreadable =
            |error: io::Error| Error::Failed(format!("cannot read {}: {error}. Move it away", file.display()));
        let saved = stored::read(&file).map_err(unreadable)?.map(|text| serde_json::from_str(&text));
        let saved: Vec<String> = saved.transpose().map_err(|error| unreadable(error.into()))?.unwrap_or_default();
        let is_changed = !given.is_empty() && given != saved;
        let until = Instant::now() + PATIENCE;
        while let Some(pid) = self.server()? {
            if !is_changed {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(Error::Failed(format!("the server does not end: pid {pid}")));
            }
            let _ = kill_process(pid, Signal::TERM);
            sleep(LOOK * 4).await;
        }
        let flags = if is_changed { given } else { saved };
        let addresses = ["--http", &format!("127.0.0.1:{http}"), "--listen", &format!("127.0.0.1:{listen}")];
        let mut server = self.start("server", "server", &[&addresses.map(str::to_owned), &flags[..]].concat(), None)?;
        let client = Client::server(self.url()?, Trust::System, String::new());
        while client.get("/healthz").await.is_err() && Instant::now() < until {
            if server.try_wait().is_ok_and(|status| status.is_some()) {
                let log = self.folder.join("server.log");
                let text = fs::read_to_string(&log).unwrap_or_default();
                let reason = text.lines().rfind(|line| line.starts_with("error: ") || line.starts_with("hearsay: "));
                let reason = reason.and_then(|line| line.split_once(": ")).map(|(_, text)| format!(": {text}"));
                let (reason, log) = (output::escape(&reason.unwrap_or_default()), log.display());
                return Err(Error::Failed(format!("the server has ended{reason}. Its log is {log}")));
            }
            sleep(LOOK).await;
        }
        if is_changed {
            base::atomic::write(&file, json!(flags).to_string().as_bytes())
                .map_err(|error| self.cannot_write(&error))?;
        }
        Ok(())
    }

    fn server(&self) -> Result<Option<Pid>, Error> {
        let mut running = self.running().map_err(Error::failed)?.into_iter();
        Ok(running.find(|(_, arguments)| arguments.contains(&self.argument("server"))).map(|(pid, _)| pid))
    }

    fn url(&self) -> Result<Url, Error> {
        let [http, _] = self.ports().map_err(Error::failed)?;
        format!("127.0.0.1:{http}").parse().map_err(Error::failed)
    }

    async fn down(&self) -> Result<(), Error> {
        if !self.folder.exists() {
            return Err(Error::Failed("there is no demo: hearsay demo up 3".to_owned()));
        }
        let until = Instant::now() + PATIENCE;
        loop {
            let running = self.running().map_err(Error::failed)?;
            let steps = self.of_steps().map_err(Error::failed)?;
            if running.is_empty() && steps.is_empty() {
                break;
            }
            if Instant::now() > until {
                let pids: Vec<_> = running.iter().map(|(pid, _)| pid).chain(&steps).map(Pid::to_string).collect();
                return Err(Error::Failed(format!("these processes do not end: {}", pids.join(" "))));
            }
            for (pid, arguments) in running {
                match arguments.iter().find(|argument| argument.contains("/orders/")) {
                    // A runner, which ends its command.
                    Some(order) => drop(File::create(Path::new(order).join("cancel"))),
                    None => drop(kill_process(pid, Signal::TERM)),
                }
            }
            for pid in steps {
                // A daemon may have overwritten its environment, but is still in the group of its supervisor.
                let _ = (kill_process_group(pid, Signal::KILL), kill_process(pid, Signal::KILL));
            }

            // Most processes end at once. A slow one gets some time before its next signal.
            for _ in 0..10 {
                sleep(LOOK).await;
                if self.running().map_err(Error::failed)?.is_empty() {
                    break;
                }
            }
        }
        // Only delete what is recognisably a demo and its login.
        let has_login = self.owns_login()?;
        let remove_login = |()| if has_login { fs::remove_file(&self.login) } else { Ok(()) };
        let removed = fs::remove_dir_all(&self.folder).and_then(remove_login);
        removed.map_err(|error| self.cannot_write(&error))
    }

    /// Returns whether the login is the demo's. The user may have logged in elsewhere since the demo began.
    fn owns_login(&self) -> Result<bool, Error> {
        let ports = if self.folder.exists() { self.saved_ports().map_err(Error::failed)? } else { None };
        ports.map_or(Ok(false), |[http, _]| login::is_at_port(&self.login, http))
    }

    /// Returns the join token of a host. One that has died keeps its token: with a new one its commands would end.
    async fn token(&self, client: &Client, host: &str) -> Result<String, Error> {
        let file = self.folder.join(host).join("server");
        let unreadable = |error: io::Error| {
            Error::Failed(format!("cannot read {}: {error}. Move it away to enrol {host} again", file.display()))
        };
        if let Some(saved) = stored::read(&file).map_err(unreadable)? {
            let Token { token } = serde_json::from_str(&saved).map_err(|error| unreadable(error.into()))?;
            return Ok(token);
        }
        let body = json!({ "host": host, "cluster": "demo" }).to_string();
        let Token { token } = parse(&client.send("POST", "/api/join-tokens", &body).await?)?;
        Ok(token)
    }

    /// Starts a process that goes on after this one.
    fn start(&self, name: &str, command: &str, flags: &[String], token: Option<&str>) -> Result<Child, Error> {
        let start = || {
            let log = File::options().create(true).append(true).open(self.folder.join(format!("{name}.log")))?;
            let mut process = Process::new(std::env::current_exe()?);
            process.arg(command).arg(self.argument(name)).args(flags).process_group(0);
            // The variables of this shell are for other agents.
            let variables = std::env::vars_os().map(|(name, _)| name);
            for variable in variables.filter(|name| name.as_encoded_bytes().starts_with(b"HEARSAY_")) {
                process.env_remove(variable);
            }
            // It has no flag, since it is a secret.
            let key = std::env::var_os("HEARSAY_LLM_KEY").filter(|_| command == "server");
            process.envs(key.map(|key| ("HEARSAY_LLM_KEY", key)));
            process.envs(token.map(|token| ("HEARSAY_SERVER", token)));
            process.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
        };
        start().map_err(|error: io::Error| Error::Failed(format!("cannot start {name}: {error}")))
    }

    /// Waits for the server, and logs in unless that was done before.
    async fn log_in(&self) -> Result<Client, Error> {
        let url = self.url()?;
        let client = Client::server(url.clone(), Trust::System, String::new());
        let password = self.folder.join("server/first-password");
        let until = Instant::now() + PATIENCE;
        loop {
            match client.get("/healthz").await {
                Ok(_) => break,
                Err(error) if Instant::now() > until => {
                    let log = self.folder.join("server.log");
                    return Err(Error::Failed(format!("{error}. Its log is {}", log.display())));
                }
                Err(_) => sleep(LOOK).await,
            }
        }
        if !login::exists(&self.login)? {
            let password = fs::read_to_string(&password).map_err(|error| self.cannot_write(&error))?;
            login::log_in_here(&self.login, url, "admin", password.trim()).await?;
        }
        login::client()
    }

    /// Returns the server's ports, which are drawn once.
    fn ports(&self) -> io::Result<[u16; 2]> {
        if let Some(ports) = self.saved_ports()? {
            return Ok(ports);
        }
        let first = SysRng.try_next_u32().map_err(io::Error::other)? as usize % PORTS.len();
        let [http, listen] = free_ports(PORTS.cycle().skip(first).take(PORTS.len()))?;
        fs::write(self.folder.join("ports"), format!("{http} {listen}"))?;
        Ok([http, listen])
    }

    /// Reads the ports. They are the first file of a demo, so a folder that has only other files is not one.
    fn saved_ports(&self) -> io::Result<Option<[u16; 2]>> {
        let file = self.folder.join("ports");
        let unreadable = |problem: &str| {
            let (file, folder) = (file.display(), self.folder.display());
            io::Error::other(format!(
                "cannot read {file}: {problem}. Move {folder} away, or set HEARSAY_LOGIN to a file in another folder"
            ))
        };
        if stored::is_missing(&file) && fs::read_dir(&self.folder)?.next().is_some() {
            return Err(unreadable("it is missing, so this folder is not a demo"));
        }
        let parse = |text: String| {
            let (http, listen) = text.trim().split_once(' ')?;
            Some([http.parse().ok()?, listen.parse().ok()?])
        };
        let text = stored::read_unless_blank(&file).map_err(|error| unreadable(&error.to_string()))?;
        text.map(|text| parse(text).ok_or_else(|| unreadable("expected two port numbers"))).transpose()
    }

    /// The argument by which the process of this name is found.
    fn argument(&self, name: &str) -> String {
        format!("--data={}", self.folder.join(name).display())
    }

    /// Returns the processes of the demo, with their arguments.
    fn running(&self) -> io::Result<Vec<(Pid, Vec<String>)>> {
        let folder = format!("{}/", self.folder.display());
        let read = |entry: fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let arguments = fs::read(entry.path().join("cmdline")).ok()?;
            let arguments = arguments.split(|&byte| byte == 0).map(|it| String::from_utf8_lossy(it).into_owned());
            let arguments: Vec<String> = arguments.collect();
            let is_ours = arguments.get(1).is_some_and(|command| ["server", "agent", "runner"].contains(&&**command))
                && arguments.iter().any(|argument| argument.contains(&folder));
            is_ours.then_some((pid, arguments))
        };
        Ok(fs::read_dir("/proc")?.filter_map(|entry| read(entry.ok()?)).collect())
    }

    /// Returns the steps of updates, their hooks, and the daemons of those. Cancelling would not end them.
    fn of_steps(&self) -> io::Result<Vec<Pid>> {
        let folder = format!("{}/", fs::canonicalize(&self.folder)?.display());
        let (task, step) = (format!("HEARSAY_TASK={folder}"), format!("HEARSAY_STEP={folder}"));
        let read = |entry: fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let read = |name| fs::read(entry.path().join(name)).map(|it| String::from_utf8_lossy(&it).into_owned());
            let (arguments, variables) = (read("cmdline").ok()?, read("environ").ok()?);
            let has = |words: &str, start: &str| words.split('\0').any(|word| word.starts_with(start));
            let is_step = arguments.split('\0').nth(1) == Some("step");
            (has(&variables, &step) || is_step && (has(&variables, &task) || has(&arguments, &folder))).then_some(pid)
        };
        Ok(fs::read_dir("/proc")?.filter_map(|entry| read(entry.ok()?)).collect())
    }

    fn cannot_write(&self, error: &io::Error) -> Error {
        Error::Failed(format!("cannot use {}: {error}", self.folder.display()))
    }
}

/// Returns the first two candidates that are free on loopback for both TCP and UDP.
fn free_ports(candidates: impl Iterator<Item = u16>) -> io::Result<[u16; 2]> {
    let mut free = candidates.filter(|&port| {
        let address = (Ipv4Addr::LOCALHOST, port);
        TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    });
    let (first, last) = (PORTS.start, PORTS.end - 1);
    let none = || io::Error::other(format!("cannot listen at 127.0.0.1 on ports {first} to {last}: is loopback up?"));
    Ok([free.next().ok_or_else(none)?, free.next().ok_or_else(none)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_taken_for_tcp_or_udp_is_not_drawn() {
        let (tcp, udp) = (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        let taken = [tcp.local_addr().unwrap().port(), udp.local_addr().unwrap().port()];
        let ports = free_ports(taken.into_iter().chain(PORTS)).unwrap();
        assert!(ports[0] != ports[1] && ports.iter().all(|port| PORTS.contains(port)), "{ports:?}");
        assert!(free_ports(taken.into_iter()).unwrap_err().to_string().contains("cannot listen at 127.0.0.1"));
    }
}
