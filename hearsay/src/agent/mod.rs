//! `hearsay agent`: an agent with its settings, log and signals.

mod handlers;
pub(crate) mod log;
mod serf;
mod settings;
mod settings_file;
#[cfg(feature = "ssh")]
mod ssh;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use gossip_node::http::{self, Listen, Problem};
use gossip_node::{Agent, Change, Event, EventKind, Events, Reloaded, Tags, serf as rpc};
use sd_notify::NotifyState;
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Mutex, watch};
use tokio::time::{Interval, interval};
use tracing::{error, info, warn};

use crate::agent::handlers::Handlers;
use crate::agent::log::Log;
pub(crate) use crate::agent::settings::Sources;
use crate::agent::settings::{Own, Settings};
use crate::error::Error;
use crate::socket;

/// A running agent and the places from which it has its settings.
#[derive(Debug, Clone)]
struct Program {
    agent: Agent,
    sources: Sources,
    log: Arc<Log>,
    /// The settings that are in use.
    settings: watch::Sender<Settings>,
    /// Held during a reload.
    reloading: Arc<Mutex<()>>,
    handlers: Arc<Handlers>,
}

/// The signals that an agent knows.
struct Signals {
    hangup: Signal,
    interrupt: Signal,
    terminate: Signal,
    user: Signal,
}

/// The way in which an agent ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// With a goodbye.
    Leave,
    /// Without one.
    Stop,
    /// It has left at a client's request.
    Left,
    /// It starts again, since its address is out of date.
    Restart,
}

/// Runs an agent until it has left.
pub(crate) async fn run(sources: Sources) -> Result<(), Error> {
    // They end a process that does not know them.
    let mut signals = Signals::new().map_err(Error::failed)?;
    let mut settings = sources.read()?;
    let log = Arc::new(Log::start(log::parse(&settings.own.log)?)?);
    settings.warnings.iter().for_each(|warning| warn!("{warning}"));
    #[cfg(feature = "ssh")]
    if let Some(destination) = &settings.own.ssh {
        // Boxed, so that other agents do not hold its state.
        let ended = Box::pin(ssh::run(&settings, destination, &mut signals)).await;
        log.flush();
        return ended;
    } else if settings.own.ssh_config.is_some() {
        return Err(Error::Usage("ssh_config: it needs --ssh".to_owned()));
    }
    loop {
        match start(&sources, settings, &log, &mut signals).await {
            Ok(Some(current)) => settings = current,
            result => {
                log.flush();
                return result.map(drop);
            }
        }
    }
}

/// Runs an agent to its end. Returns its settings if it is to start again.
async fn start(
    sources: &Sources,
    settings: Settings,
    log: &Arc<Log>,
    signals: &mut Signals,
) -> Result<Option<Settings>, Error> {
    let socket = settings.own.api.clone().map_or_else(socket::place, Ok)?;
    // Before the agent joins: the others need not see one that ends at once.
    if let Ok(other) = UnixStream::connect(&socket).await {
        let pid = other.peer_cred().ok().and_then(|other| other.pid()).unwrap_or_default();
        let socket = socket.display();
        return Err(Error::Failed(format!(
            "another agent, pid {pid}, answers at {socket}: stop it, or name a socket with --api"
        )));
    }
    #[cfg(feature = "tasks")]
    let (tasks, settings) = match &settings.own.server {
        Some(token) => tokio::select! {
            // The server may not be there yet. It may say how to join its gossip network.
            tasks = host::Tasks::prepare(token, &settings.config) => (Some(tasks?), sources.read()?),
            _ = signals.interrupt.recv() => return Ok(None),
            _ = signals.terminate.recv() => return Ok(None),
        },
        None => (None, settings),
    };
    let handlers = Arc::new(Handlers::new(socket.clone(), &settings));
    let (agent, events) = Agent::start(settings.config.clone()).await.map_err(explain)?;
    let program = Program {
        agent: agent.clone(),
        sources: sources.clone(),
        log: Arc::clone(log),
        settings: watch::Sender::new(settings),
        reloading: Arc::default(),
        handlers,
    };
    let (api, serf) = match program.listen(&socket).await {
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
    // Without systemd there is nobody to notify.
    let _ = sd_notify::notify(&[NotifyState::Ready]);
    let end = program.serve(signals, events).await;
    if end != End::Restart {
        let _ = sd_notify::notify(&[NotifyState::Stopping]);
    }
    let ended = match end {
        End::Leave | End::Stop => program.end(end == End::Leave).await,
        // The log names events that nobody took.
        End::Restart => program.end(true).await.or(Ok(())),
        End::Left => Ok(()),
    };
    program.handlers.end(matches!(end, End::Leave | End::Left)).await;
    api.end().await;
    if let Some(serf) = serf {
        serf.end().await;
    }
    ended.map(|()| (end == End::Restart).then(|| program.settings.borrow().clone()))
}

/// Logs joins, deaths and goodbyes.
fn log_membership(event: &Event) {
    let EventKind::Member { change, address, .. } = &event.what else { return };
    let what = match change {
        Change::Alive => "joined",
        Change::Dead => "failed",
        Change::Left => "left",
        Change::Restarted => "restarted",
        _ => return,
    };
    info!(name = event.who, %address, "member {what}");
}

/// `POST /api/reload`
async fn reload(State(program): State<Program>) -> Result<Json<Value>, Problem> {
    match program.reload().await {
        Ok(Reloaded { changed, restart, .. }) => Ok(Json(json!({ "changed": changed, "restart": restart }))),
        Err(error) => Err(Problem::new(400, "nothing was reloaded", error)),
    }
}

/// Returns an error of the library with its exit code.
fn explain(error: gossip_node::Error) -> Error {
    match error {
        gossip_node::Error::Config { .. } | gossip_node::Error::Refused(_) => Error::Usage(error.to_string()),
        _ => Error::failed(error),
    }
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            user: signal(SignalKind::user_defined1())?,
        })
    }
}

impl Program {
    /// Starts the servers and the handlers.
    async fn listen(&self, socket: &Path) -> Result<(http::Server, Option<rpc::Server>), Error> {
        let own = self.settings.borrow().own.clone();
        let mut listen = Listen::new(socket);
        (listen.http, listen.token) = (own.http, own.token.clone());
        let routes = Router::new().route("/api/reload", post(reload)).with_state(self.clone());
        #[cfg(feature = "tasks")]
        let routes =
            routes.merge(host::relay::routes(own.server.as_ref().and(self.settings.borrow().config.data.clone())));
        let api = http::serve(&self.agent, listen, routes).await.map_err(explain)?;
        let mut access = rpc::Access::default();
        (access.token, access.keys_without_token) = (own.rpc_auth.or(own.token), own.serf_keys);
        (access.ignore_unknown, access.log) = (own.serf_ignore_unknown, own.serf_rpc.map(|_| self.log.recent()));
        let serf = match own.serf_rpc {
            Some(address) => Some(rpc::serve_with(&self.agent, address, access).await.map_err(explain)?),
            None => None,
        };
        self.handlers.set(&own.event_handlers, true).await?;
        Ok((api, serf))
    }

    /// Follows signals and events until the agent is to end.
    async fn serve(&self, signals: &mut Signals, mut events: Events) -> End {
        let mut watchdog = watchdog();
        let mut outdated = std::pin::pin!(self.address_outdated());
        let end = |leaves| if leaves { End::Leave } else { End::Stop };
        loop {
            tokio::select! {
                event = events.next() => match event {
                    Some(event) => log_membership(&event),
                    None => return End::Left,
                },
                () = &mut outdated => return End::Restart,
                // Beside this loop, since a disk or a name server may be slow.
                _ = signals.hangup.recv() => drop(tokio::spawn(self.clone().reload_and_log())),
                _ = signals.user.recv() => self.log_counters().await,
                _ = signals.interrupt.recv() => return end(!self.settings.borrow().own.skip_leave_on_interrupt),
                _ = signals.terminate.recv() => return end(self.settings.borrow().own.leave_on_terminate),
                () = tick(&mut watchdog) => {
                    // Only an agent whose loop goes on is alive.
                    if self.agent.with(|_| ()).await.is_ok() {
                        let _ = sd_notify::notify(&[NotifyState::Watchdog]);
                    }
                }
            }
        }
    }

    /// Waits until only a restart can let the agent join.
    async fn address_outdated(&self) {
        // A host's session with its server lasts as long as the process.
        #[cfg(feature = "tasks")]
        if self.settings.borrow().own.server.is_some() {
            return std::future::pending().await;
        }
        match self.agent.address_outdated().await {
            Ok(new) => warn!("the addresses of this machine have changed: restarting at {new}"),
            Err(_) => std::future::pending().await,
        }
    }

    async fn end(&self, leaves: bool) -> Result<(), Error> {
        let agent = self.agent.clone();
        info!(goodbye = leaves, "ending");
        match if leaves { agent.leave().await } else { agent.stop().await } {
            // It may have ended by itself.
            Ok(()) | Err(gossip_node::Error::Ended) => Ok(()),
            Err(reason) => {
                error!("{reason}");
                Err(Error::failed(reason))
            }
        }
    }

    /// Reads the settings again, and takes what has changed.
    async fn reload(&self) -> Result<Reloaded, Error> {
        let _reloading = self.reloading.lock().await;
        let settings = self.settings.borrow().clone();
        let sources = self.sources.clone();
        // A disk may be slow, and the members wait for this agent's answers.
        let new = tokio::task::spawn_blocking(move || sources.read()).await.map_err(Error::failed)??;
        let filter = log::parse(&new.own.log)?;
        let mut reloaded = self.agent.reload(new.config.clone()).await.map_err(explain)?;
        self.log.set_filter(filter)?;
        self.handlers.set(&new.own.event_handlers, false).await?;
        let resets_tags = !new.own.serf_config.is_empty();
        if resets_tags && self.restore_tags(&new.config.tags).await.map_err(explain)? {
            reloaded.changed.push("tags");
        }
        new.warnings.iter().filter(|warning| !settings.warnings.contains(warning)).for_each(|new| warn!("{new}"));
        let (changed, restart) = new.own.differences(&settings.own);
        reloaded.changed.extend(changed);
        reloaded.restart.extend(restart);
        // Those that need a restart differ until then.
        let Own { api, http, serf_rpc, serf_keys, serf_ignore_unknown, parallel_handlers, token, rpc_auth, .. } =
            settings.own;
        let own =
            Own { api, http, serf_rpc, serf_keys, serf_ignore_unknown, parallel_handlers, token, rpc_auth, ..new.own };
        self.settings.send_replace(Settings { own, ..new });
        info!(changed = reloaded.changed.join(","), restart = reloaded.restart.join(","), "reloaded");
        Ok(reloaded)
    }

    /// Drops tag changes that were made at run time, as Serf does on reload. Returns whether there were any.
    async fn restore_tags(&self, tags: &Tags) -> Result<bool, gossip_node::Error> {
        let members = self.agent.members().await?;
        let differ = members.iter().any(|member| member.address == self.agent.address() && member.tags != *tags);
        if differ {
            self.agent.set_tags(tags.clone()).await?;
        }
        Ok(differ)
    }

    async fn reload_and_log(self) {
        if let Err(reason) = self.reload().await {
            error!("nothing was reloaded: {reason}");
        }
    }

    async fn log_counters(&self) {
        if let Ok(counters) = self.agent.counters().await {
            let counters = counters.into_iter().filter(|&(_, count)| count > 0);
            let counters: Vec<_> = counters.map(|(name, count)| format!("{name}={count}")).collect();
            info!("counters: {}", counters.join(" "));
        }
    }
}

/// Returns the times at which systemd wants to hear from this process, if it does.
fn watchdog() -> Option<Interval> {
    let limit = sd_notify::watchdog_enabled()?;
    Some(interval((limit / 2).max(Duration::from_millis(1))))
}

async fn tick(watchdog: &mut Option<Interval>) {
    match watchdog {
        Some(watchdog) => drop(watchdog.tick().await),
        None => std::future::pending().await,
    }
}
