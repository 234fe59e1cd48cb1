//! Implements `hearsay agent`, the long-running process that is a member of the gossip cluster.
//!
//! The module reads the settings, starts a `gossip_node::Agent` with its API and event handlers, and handles signals
//! and reloads. If the setting `server` has a join token, the agent also runs the control server's tasks on this host.

mod handlers;
mod join_command;
pub(crate) mod log;
mod secret_file;
mod serf;
mod settings;
mod settings_file;
#[cfg(all(test, feature = "ssh"))]
mod settings_schema;
#[cfg(feature = "ssh")]
mod ssh;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use gossip_node::http::{self, Listen};
use gossip_node::{Agent, Builder, Change, MemberChange, Reloaded, serf as rpc};
use hearsay_web::Problem;
use sd_notify::NotifyState;
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Mutex, watch};
use tokio::time::{Interval, interval};
use tracing::{error, info, warn};

use crate::agent::handlers::EventHandlers;
use crate::agent::join_command::JoinCommand;
use crate::agent::log::Log;
pub(crate) use crate::agent::settings::SettingsSources;
use crate::agent::settings::{ProgramSettings, Settings};
use crate::error::Error;
use crate::socket;

/// A running agent, together with its settings, log and event handlers.
#[derive(Debug, Clone)]
struct RunningAgent {
    agent: Agent,
    /// The file, variables and flags from which a reload reads the settings again.
    sources: SettingsSources,
    log: Arc<Log>,
    /// The settings that are in use. Their `config` is for `gossip_node`, and their `program` for this program itself.
    settings: watch::Sender<Settings>,
    /// A lock that is held during a reload, so that reloads do not overlap.
    reload_lock: Arc<Mutex<()>>,
    handlers: Arc<EventHandlers>,
}

/// The Unix signals that the agent handles.
struct Signals {
    /// SIGHUP, which reloads the settings.
    hangup: Signal,
    interrupt: Signal,
    terminate: Signal,
    /// SIGUSR1, which logs the counters.
    user_defined1: Signal,
}

/// The way in which an agent ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shutdown {
    /// The agent leaves the cluster gracefully, and announces that to the other members.
    Leave,
    /// The agent stops without announcing it.
    Stop,
    /// The agent has already left, at the request of a client.
    AlreadyLeft,
    /// The agent leaves and starts again, because its address is out of date.
    Restart,
}

/// Runs an agent until it leaves or stops. The agent is restarted if its address becomes outdated.
pub(crate) async fn run(sources: SettingsSources) -> Result<(), Error> {
    // The signals are caught first, because they terminate a process that does not handle them.
    let mut signals = Signals::new().map_err(Error::failed)?;
    let mut settings = sources.read()?;
    let log = Arc::new(Log::start(log::parse_filter(&settings.program.log)?)?);
    settings.warnings.iter().for_each(|warning| warn!("{warning}"));

    #[cfg(feature = "ssh")]
    if let Some(destination) = &settings.program.ssh {
        // The future is boxed, so that agents without `--ssh` do not reserve memory for it.
        let ended = Box::pin(ssh::run(&settings, destination, &mut signals)).await;
        log.flush();
        return ended;
    } else if settings.program.ssh_config.is_some() {
        return Err(Error::Usage("ssh_config: it needs --ssh".to_owned()));
    }

    loop {
        match run_once(&sources, settings, &log, &mut signals).await {
            Ok(Some(current)) => settings = current,
            result => {
                log.flush();
                return result.map(drop);
            }
        }
    }
}

/// Starts an agent and runs it until it ends. Returns its current settings if it must be started again, and `None`
/// otherwise.
async fn run_once(
    sources: &SettingsSources,
    settings: Settings,
    log: &Arc<Log>,
    signals: &mut Signals,
) -> Result<Option<Settings>, Error> {
    let socket = settings.program.api.clone().map_or_else(socket::prepare_path, Ok)?;
    // This is checked before joining, so that the cluster never sees a member that exits at once.
    if let Ok(other) = UnixStream::connect(&socket).await {
        let pid = other.peer_cred().ok().and_then(|other| other.pid()).unwrap_or_default();
        let socket = socket.display();
        return Err(Error::Failed(format!(
            "another agent, pid {pid}, answers at {socket}: stop it, or name a socket with --api"
        )));
    }

    #[cfg(feature = "tasks")]
    let (tasks, settings) = match &settings.program.server {
        Some(token) => tokio::select! {
            // Enrolment waits until the server is up, so a signal must be able to interrupt it. The settings are then
            // read again, because the server may have said how to join its gossip network.
            tasks = hearsay_host::EnrolledHost::prepare(token, &settings.config) => (Some(tasks?), sources.read()?),
            _ = signals.interrupt.recv() => return Ok(None),
            _ = signals.terminate.recv() => return Ok(None),
        },
        None => (None, settings),
    };

    let handlers = Arc::new(EventHandlers::new(socket.clone(), &settings));
    // The agent takes the TCP side of its gossip port if that is free, so an API at the same port must come first.
    // An error is reported later, when the API binds.
    let api_addresses = [settings.program.http, settings.program.serf_rpc].into_iter().flatten();
    let reserved_ports: Vec<_> = api_addresses.map(std::net::TcpListener::bind).collect();

    let (agent, _) = match &settings.program.join_command {
        None => Builder::from(settings.config.clone()).start().await,
        Some(line) => {
            let command = JoinCommand::new(line);
            let builder = Builder::from(settings.config.clone()).seeds_from(move || command.clone().run());
            // The start may wait for the command, so a signal must be able to interrupt it.
            tokio::select! {
                started = builder.start() => started,
                _ = signals.interrupt.recv() => return Ok(None),
                _ = signals.terminate.recv() => return Ok(None),
            }
        }
    }
    .map_err(to_command_error)?;
    drop(reserved_ports);
    let running = RunningAgent {
        agent: agent.clone(),
        sources: sources.clone(),
        log: Arc::clone(log),
        settings: watch::Sender::new(settings),
        reload_lock: Arc::default(),
        handlers,
    };

    let (api, serf) = match running.start_services(&socket).await {
        Ok(servers) => servers,
        Err(error) => {
            let _ = agent.leave().await;
            return Err(error);
        }
    };
    info!(api = %socket.display(), version = env!("CARGO_PKG_VERSION"), "serving");

    #[cfg(feature = "tasks")]
    if let Some(tasks) = tasks {
        tasks.start(agent.address());
    }
    // Errors are ignored, because without systemd there is nobody to notify.
    let _ = sd_notify::notify(&[NotifyState::Ready]);

    let shutdown = running.serve(signals).await;
    if shutdown != Shutdown::Restart {
        let _ = sd_notify::notify(&[NotifyState::Stopping]);
    }

    let result = match shutdown {
        Shutdown::Leave | Shutdown::Stop => running.shut_down(shutdown == Shutdown::Leave).await,
        // The restart goes ahead even if no member has confirmed the last events. That error has been logged.
        Shutdown::Restart => {
            let leaves = true;
            running.shut_down(leaves).await.or(Ok(()))
        }
        Shutdown::AlreadyLeft => Ok(()),
    };

    let has_left = matches!(shutdown, Shutdown::Leave | Shutdown::AlreadyLeft);
    // The event handlers may finish their work, but one that takes too long is killed.
    running.handlers.drain(has_left).await;
    api.end().await;
    if let Some(serf) = serf {
        serf.end().await;
    }

    result?;
    Ok((shutdown == Shutdown::Restart).then(|| running.settings.borrow().clone()))
}

/// Logs a change if it says that a member has joined, failed, left or restarted.
fn log_membership(MemberChange { change, member, .. }: &MemberChange) {
    let what = match change {
        Change::Alive => "joined",
        Change::Dead => "failed",
        Change::Left => "left",
        Change::Restarted => "restarted",
        _ => return,
    };

    info!(name = member.name, address = %member.address, "member {what}");
}

/// Handles `POST /api/reload`.
async fn handle_reload(State(running): State<RunningAgent>) -> Result<Json<Value>, Problem> {
    match running.reload().await {
        Ok(Reloaded { changed, restart, .. }) => Ok(Json(json!({ "changed": changed, "restart": restart }))),
        Err(error) => Err(Problem::new(400, "nothing was reloaded", error)),
    }
}

/// Converts an error of `gossip_node` into the error with the right exit code. Invalid or refused settings are usage
/// errors.
fn to_command_error(error: gossip_node::Error) -> Error {
    match error {
        gossip_node::Error::Config { .. } | gossip_node::Error::Refused(_) => Error::Usage(error.to_string()),
        _ => Error::failed(error),
    }
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        catch_ignored_signals();
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            user_defined1: signal(SignalKind::user_defined1())?,
        })
    }
}

/// Gives the signals that the agent has inherited as ignored a handler that does nothing. A shell ignores SIGQUIT for
/// a program that it starts with `&`. Children inherit that too, whereas a handler becomes the default action for them.
fn catch_ignored_signals() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());

    // Rust ignores SIGPIPE, and resets it for children by itself. The terminal's signals would interrupt a write for
    // ever.
    let stays_ignored = [
        rustix::process::Signal::PIPE,
        rustix::process::Signal::TTIN,
        rustix::process::Signal::TTOU,
    ];
    for number in (1..32).filter(|number| ignored.unwrap_or(0) >> (number - 1) & 1 == 1) {
        if !stays_ignored.map(rustix::process::Signal::as_raw).contains(&number) {
            // The handler stays installed when the stream is dropped.
            drop(signal(SignalKind::from_raw(number)));
        }
    }
}

impl RunningAgent {
    /// Starts the HTTP API, Serf's RPC server if it is configured, and the event handlers.
    async fn start_services(&self, socket: &Path) -> Result<(http::Server, Option<rpc::Server>), Error> {
        let settings = self.settings.borrow().program.clone();

        let mut listen = Listen::new(socket);
        listen.http = settings.http;
        listen.token.clone_from(&settings.token);
        let routes = Router::new()
            .route("/api/reload", post(handle_reload))
            .with_state(self.clone());
        // The relay serves `POST /agent/update`, which asks the control server to update this host. It gets the data
        // folder only if the agent has a server.
        #[cfg(feature = "tasks")]
        let routes = routes.merge(hearsay_host::relay::routes(
            settings.server.as_ref().and(self.settings.borrow().config.data.clone()),
        ));
        let api = http::serve(&self.agent, listen, routes)
            .await
            .map_err(to_command_error)?;

        let mut access = rpc::Access::default();
        access.token = settings.rpc_auth.or(settings.token);
        access.socket = Some(socket.to_owned());
        access.keys_without_token = settings.serf_keys;
        // With `ignore_unknown`, `force-leave` succeeds for an unknown name. `log` is what `serf monitor` shows.
        access.ignore_unknown = settings.serf_ignore_unknown;
        access.log = settings.serf_rpc.map(|_| self.log.recent());
        let serf = match settings.serf_rpc {
            Some(address) => Some(
                rpc::serve(&self.agent, address, access)
                    .await
                    .map_err(to_command_error)?,
            ),
            None => None,
        };

        // At the start, the agent's whole history is new to the handlers.
        let is_agent_new = true;
        self.handlers.set(&settings.event_handlers, is_agent_new).await?;
        Ok((api, serf))
    }

    /// Handles signals, membership events and systemd's watchdog until the agent must end, and returns how it ends.
    async fn serve(&self, signals: &mut Signals) -> Shutdown {
        // A reader of the whole history could answer requests, so their callers would never learn that none has run.
        let mut members = self.agent.watch_members();
        let mut watchdog = watchdog_interval();
        let mut outdated = std::pin::pin!(self.wait_for_outdated_address());
        let leave_or_stop = |leaves| if leaves { Shutdown::Leave } else { Shutdown::Stop };

        loop {
            tokio::select! {
                change = members.next() => match change {
                    Some(change) if change.member.address == self.agent.address() => {}
                    Some(change) => log_membership(&change),
                    None => return Shutdown::AlreadyLeft,
                },
                () = &mut outdated => return Shutdown::Restart,
                // The reload runs in a task of its own, because a disk or a name server may be slow.
                _ = signals.hangup.recv() => drop(tokio::spawn(self.clone().reload_and_log())),
                _ = signals.user_defined1.recv() => self.log_counters().await,
                _ = signals.interrupt.recv() => {
                    return leave_or_stop(!self.settings.borrow().program.skip_leave_on_interrupt);
                }
                _ = signals.terminate.recv() => return leave_or_stop(self.settings.borrow().program.leave_on_terminate),
                () = next_watchdog_tick(&mut watchdog) => {
                    // The watchdog is notified only if the agent's own loop still responds.
                    if self.agent.with(|_| ()).await.is_ok() {
                        let _ = sd_notify::notify(&[NotifyState::Watchdog]);
                    }
                }
            }
        }
    }

    /// Waits until the machine's addresses have changed so that the agent can join only after a restart. It never
    /// returns if the agent runs the tasks of a control server.
    async fn wait_for_outdated_address(&self) {
        // Such an agent never restarts itself, because its connection to the server lasts as long as the process.
        #[cfg(feature = "tasks")]
        if self.settings.borrow().program.server.is_some() {
            return std::future::pending().await;
        }

        match self.agent.address_outdated().await {
            Ok(new) => warn!("the addresses of this machine or its seeds have changed: restarting at {new}"),
            Err(_) => std::future::pending().await,
        }
    }

    /// Ends the agent: with a graceful leave if `leaves` is true, and otherwise without announcing it.
    async fn shut_down(&self, leaves: bool) -> Result<(), Error> {
        let agent = self.agent.clone();
        info!(goodbye = leaves, "ending");
        let result = if leaves {
            agent.leave().await
        } else {
            agent.stop().await
        };

        match result {
            // The agent may already have ended by itself.
            Ok(()) | Err(gossip_node::Error::Ended) => Ok(()),
            Err(reason) => {
                error!("{reason}");
                Err(Error::failed(reason))
            }
        }
    }

    /// Reads the settings again and applies the changes. Returns the settings that have changed, and the settings that
    /// need a restart.
    async fn reload(&self) -> Result<Reloaded, Error> {
        let _reloading = self.reload_lock.lock().await;
        let old = self.settings.borrow().clone();
        let sources = self.sources.clone();

        // The files are read on another thread, because a slow disk must not delay the agent's responses to other
        // members.
        let new = tokio::task::spawn_blocking(move || sources.read())
            .await
            .map_err(Error::failed)??;
        let filter = log::parse_filter(&new.program.log)?;

        let mut reloaded = self.agent.reload(new.config.clone()).await.map_err(to_command_error)?;
        self.log.set_filter(filter)?;
        let is_agent_new = false;
        self.handlers.set(&new.program.event_handlers, is_agent_new).await?;

        new.warnings
            .iter()
            .filter(|warning| !old.warnings.contains(warning))
            .for_each(|warning| warn!("{warning}"));
        let (changed, restart) = new.program.differences(&old.program);
        reloaded.changed.extend(changed);
        reloaded.restart.extend(restart);

        // All other settings keep their old values, so that every reload reports them until the agent is restarted.
        let in_use = ProgramSettings {
            log: new.program.log,
            leave_on_terminate: new.program.leave_on_terminate,
            skip_leave_on_interrupt: new.program.skip_leave_on_interrupt,
            replay_on_join: new.program.replay_on_join,
            event_handlers: new.program.event_handlers,
            serf_config: new.program.serf_config,
            ..old.program
        };
        self.settings.send_replace(Settings { program: in_use, ..new });

        info!(
            changed = reloaded.changed.join(","),
            restart = reloaded.restart.join(","),
            "reloaded"
        );
        Ok(reloaded)
    }

    async fn reload_and_log(self) {
        if let Err(reason) = self.reload().await {
            error!("nothing was reloaded: {reason}");
        }
    }

    /// Logs all counters that are above 0.
    async fn log_counters(&self) {
        if let Ok(counters) = self.agent.counters().await {
            let counters = counters.into_iter().filter(|&(_, count)| count > 0);
            let counters: Vec<_> = counters.map(|(name, count)| format!("{name}={count}")).collect();
            info!("counters: {}", counters.join(" "));
        }
    }
}

/// Returns the interval at which to notify systemd's watchdog, which is half its timeout, or `None` if the watchdog is
/// off.
fn watchdog_interval() -> Option<Interval> {
    let timeout = sd_notify::watchdog_enabled()?;
    Some(interval((timeout / 2).max(Duration::from_millis(1))))
}

/// Waits for the next tick of the watchdog's interval, or forever if there is no watchdog.
async fn next_watchdog_tick(watchdog: &mut Option<Interval>) {
    match watchdog {
        Some(watchdog) => drop(watchdog.tick().await),
        None => std::future::pending().await,
    }
}
