//! The part of the docker backend that runs on the host. It prepares everything for the master's container, runs
//! the container, and removes everything afterwards.
//!
//! ```text
//! preflight:  engine answers · room in the neighbour table · parent interface · reflector · network · images
//! run:        container hearsay-master (same program, --inside), attached; signals are passed on
//! afterwards: containers, network and parent interface are removed, whatever happened
//! ```

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::api::{Engine, Output, SOCKET};
use super::engine::{self, Spec};
use super::{PARENT, PARENT_PEER, image};
use crate::backend::{BackendError, Instance, Subnet, arp, ip};
use crate::clean::Leftovers;
use crate::reflector::{Reflector, Server};
use crate::signals::Signals;

/// Path of the reflector's socket in the master's container.
pub(crate) const REFLECTOR_SOCKET: &str = "/reflector.sock";

/// The parts of a plan that [`Launch`] has no field for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Additions {
    /// True if all frames shall pass a reflector.
    pub(crate) reflector: bool,
    /// Image that the nodes' image is based on.
    pub(crate) image: Option<String>,
    /// Files that are read with the plan.
    pub(crate) files: Vec<PathBuf>,
}

/// Parameters of the master's container and its surroundings.
#[derive(Debug, Clone)]
pub struct Launch {
    /// Name of the instance.
    pub instance: Instance,
    /// The nodes' network.
    pub subnet: Subnet,
    /// Network interface that carries the nodes' network. A veth pair is made if there is none.
    pub parent: Option<String>,
    /// The agent's program.
    pub node_program: PathBuf,
    /// The master's program, which is this one.
    pub master_program: PathBuf,
    /// Folder of results, mounted into the master's container under the same path.
    pub out: PathBuf,
    /// The plan's file, mounted under the same path.
    pub plan: PathBuf,
    /// Folder for the build contexts of the images.
    pub scratch: PathBuf,
    /// The largest cluster.
    pub size_max: u32,
    /// Arguments for the master in the container.
    pub arguments: Vec<String>,
    /// Environment of the master in the container.
    pub environment: Vec<String>,
}

/// Checks whether this machine can run the docker backend. Changes nothing.
///
/// # Errors
/// The missing part.
pub async fn feasible(parent: Option<&str>) -> Result<(), BackendError> {
    let engine = engine::connect().await?;
    engine::check_macvlan(&engine).await?;
    let said = image::docker_cli(&engine, &["version", "--format", "{{.Client.Version}}"]).await;
    said.map_err(|why| BackendError::new("run the docker command", why))?;
    if parent.is_none() && !ip::is_installed().await {
        let why = "the command ip is not installed (on Debian: apt-get install iproute2)";
        return Err(BackendError::new("make a parent interface for macvlan", why));
    }
    if parent.is_none() && !rustix::process::geteuid().is_root() {
        return Err(BackendError::new(
            "make a parent interface for macvlan",
            "this needs root; otherwise name a spare network interface with --parent",
        ));
    }
    Ok(())
}

/// End of the host's part.
#[derive(Debug)]
pub enum Ending {
    /// The master's container ended with this exit code.
    Exit(i64),
    /// This signal came before the master's container started.
    Interrupted(&'static str),
    /// The engine answers, but cannot do what is needed. Nothing was started.
    Unprepared(BackendError),
}

/// Runs the experiment in the master's container. Everything is removed before it returns, also after an error.
///
/// # Errors
/// [`BackendError`].
pub async fn run(launch: &Launch, signals: &mut Signals, say: &dyn Fn(&str)) -> Result<Ending, BackendError> {
    run_with(launch, &Additions::default(), signals, say).await
}

pub(crate) async fn run_with(
    launch: &Launch,
    additions: &Additions,
    signals: &mut Signals,
    say: &dyn Fn(&str),
) -> Result<Ending, BackendError> {
    let prepared = tokio::select! {
        prepared = prepare(launch, additions, say) => prepared.map_err(Ending::Unprepared),
        name = signals.next() => Err(Ending::Interrupted(name)),
    };
    let result = match prepared {
        Ok((engine, _reflector)) => attached(&engine, launch, signals).await.map(Ending::Exit),
        Err(ending) => Ok(ending),
    };
    let swept = tear_down(&launch.instance).await;
    let ending = result?;
    swept?;
    Ok(ending)
}

async fn prepare(
    launch: &Launch,
    additions: &Additions,
    say: &dyn Fn(&str),
) -> Result<(Engine, Option<Server>), BackendError> {
    feasible(launch.parent.as_deref()).await?;
    let engine = engine::connect().await?;
    if let Some(note) = arp::make_room(launch.size_max).note() {
        say(&note);
    }
    let parent = match &launch.parent {
        Some(parent) if ip::link_exists(parent) => parent.clone(),
        Some(parent) => {
            return Err(BackendError::new(format!("use {parent} as parent"), "there is no such network interface"));
        }
        None => {
            let parent = launch.instance.interface(PARENT);
            ip::make_pair(&parent, &launch.instance.interface(PARENT_PEER)).await?;
            parent
        }
    };
    let socket = launch.scratch.join("reflector.sock");
    let mut reflector = None;
    if additions.reflector {
        let started = Reflector::start_behind(&parent, &launch.instance.interface(PARENT_PEER), 0).await?;
        started.warning.iter().for_each(|warning| say(&format!("warning: {warning}")));
        reflector = Some(Server::listen(started, &socket)?);
    }
    let mode = if additions.reflector { "vepa" } else { "bridge" };
    engine::create_network_in_mode(&engine, &launch.instance, launch.subnet, &parent, mode).await?;
    image::build_node(&engine, launch, additions.image.as_deref()).await?;
    image::build_master(&engine, launch).await?;
    engine::prune_images(&engine, &launch.instance).await;
    let IpAddr::V4(address) = launch.subnet.master() else { unreachable!("a subnet is IPv4") };
    let same_place = |path: &Path, mode: &str| format!("{0}:{0}{mode}", path.display());
    let mut spec = Spec {
        name: &engine::master_name(&launch.instance),
        image: &engine::image(&launch.instance, "master"),
        arguments: launch.arguments.clone(),
        ip: address,
        binds: vec![format!("{}:{SOCKET}", engine.socket()), same_place(&launch.out, "")],
        environment: launch.environment.clone(),
        tty: std::io::stderr().is_terminal(),
        user: 0,
        // The results belong to the user who asked for them, so the master writes into foreign folders.
        capabilities: &["CHOWN", "DAC_OVERRIDE"],
    };
    // The plan may be the copy in a result that is resumed, which must stay writable.
    let files: BTreeSet<&PathBuf> = additions.files.iter().chain([&launch.plan]).collect();
    spec.binds.extend(files.iter().filter(|file| !file.starts_with(&launch.out)).map(|file| same_place(file, ":ro")));
    spec.binds.extend(additions.reflector.then(|| format!("{}:{REFLECTOR_SOCKET}", socket.display())));
    engine::create(&engine, &launch.instance, spec).await?;
    Ok((engine, reflector))
}

/// Starts the master's container, shows its output, passes signals on and waits for its end.
async fn attached(engine: &Engine, launch: &Launch, signals: &mut Signals) -> Result<i64, BackendError> {
    let name = engine::master_name(&launch.instance);
    let output = engine::attach(engine, &name, std::io::stderr().is_terminal()).await?;
    engine::start(engine, &name).await?;
    resize(engine, &name).await;
    let mut window =
        signal(SignalKind::window_change()).map_err(|why| BackendError::new("watch the size of the terminal", why))?;
    let shown = show(output);
    tokio::pin!(shown);
    loop {
        tokio::select! {
            () = &mut shown => break,
            signal = signals.next() => {
                tracing::info!(signal, "passed on to the master's container");
                engine::kill(engine, &name, "SIGTERM").await?;
            }
            _ = window.recv() => resize(engine, &name).await,
        }
    }
    // The stream also ends if the engine loses it, so only the end of the container counts.
    loop {
        if let Some(code) = engine::exit_code(engine, &name).await? {
            return Ok(code);
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(300)) => {}
            _ = signals.next() => engine::kill(engine, &name, "SIGTERM").await?,
        }
    }
}

/// Gives the container's terminal the size of this one.
async fn resize(engine: &Engine, container: &str) {
    if let Ok(size) = rustix::termios::tcgetwinsize(std::io::stderr()) {
        engine::resize(engine, container, size.ws_row, size.ws_col).await;
    }
}

/// Shows the output of a container until its end. Errors are ignored, so that a closed terminal does not end the
/// experiment.
async fn show(mut output: Output) {
    while let Ok((standard, piece)) = output.next().await {
        if piece.is_empty() {
            break;
        }
        let _ = if standard { std::io::stdout().write_all(&piece) } else { std::io::stderr().write_all(&piece) };
    }
}

async fn tear_down(instance: &Instance) -> Result<(), BackendError> {
    engine::sweep(instance, &mut Leftovers::default()).await?;
    ip::remove_link(&instance.interface(PARENT)).await?;
    Ok(())
}
