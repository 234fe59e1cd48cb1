//! The part of the Docker backend that runs on the host. The host cannot reach containers on a macvlan network, so the
//! laboratory's master runs in a container too. This module prepares everything for that container, runs it, and
//! removes everything afterwards.
//!
//! If the plan has faults in the network, this module also starts the reflector.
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

use super::api::{ContainerOutput, DEFAULT_SOCKET, Engine};
use super::engine::{self, Spec};
use super::{PARENT, PARENT_PEER, image};
use crate::backend::{BackendError, Instance, Subnet, arp, ip};
use crate::clean::Leftovers;
use crate::reflector::{Reflector, ReflectorServer};
use crate::signals::Signals;

/// Path of the reflector's socket in the master's container.
pub(crate) const REFLECTOR_SOCKET: &str = "/reflector.sock";

/// The parameters for the master's container, its network and the images.
#[derive(Debug, Clone)]
pub struct Launch {
    /// The name that keeps this master's containers, network and images apart from those of other masters.
    pub instance: Instance,
    /// The nodes' network.
    pub subnet: Subnet,
    /// The network interface that carries the nodes' network. If it is `None`, a veth pair is created.
    pub parent: Option<String>,
    /// The executable that the nodes run.
    pub node_program: PathBuf,
    /// The master's executable, which is the one that is running.
    pub master_program: PathBuf,
    /// The folder for results. It is mounted into the master's container under the same path.
    pub out: PathBuf,
    /// The plan's file. It is mounted into the master's container under the same path.
    pub plan: PathBuf,
    /// The folder for the build contexts of the images, and for the reflector's socket.
    pub scratch: PathBuf,
    /// The number of nodes in the plan's largest cluster.
    pub size_max: u32,
    /// True if all frames between the nodes must pass through a reflector.
    pub uses_reflector: bool,
    /// The image that the nodes' image is based on, if the plan names one.
    pub image: Option<String>,
    /// The files that are read when the plan is loaded. They are mounted into the master's container.
    pub files: Vec<PathBuf>,
    /// Arguments for the master in the container.
    pub arguments: Vec<String>,
    /// Environment of the master in the container.
    pub environment: Vec<String>,
}

/// Checks whether this machine can run the docker backend. Changes nothing.
///
/// # Errors
/// If a requirement is missing. The error names the requirement.
pub(crate) async fn feasible(parent: Option<&str>) -> Result<(), BackendError> {
    let engine = engine::connect().await?;
    engine::check_macvlan(&engine).await?;

    let version = image::run_docker_cli(&engine, &["version", "--format", "{{.Client.Version}}"]).await;
    version.map_err(|why| BackendError::new("run the docker command", why))?;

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

/// The outcome of the host's part of an experiment.
#[derive(Debug)]
pub enum Ending {
    /// The master's container exited with this code.
    Exit(i64),
    /// The signal with this name arrived before the master's container started.
    Interrupted(&'static str),
    /// The preparation failed, so the master's container was not started.
    Unprepared(BackendError),
}

/// Runs the experiment in the master's container, and passes notes for the user to `notify`. Everything that was
/// created is removed before the function returns, even after an error.
///
/// # Errors
/// [`BackendError`] if a request to the engine fails after the preparation, or if the cleanup fails.
pub async fn run(launch: &Launch, signals: &mut Signals, notify: &dyn Fn(&str)) -> Result<Ending, BackendError> {
    let prepared = tokio::select! {
        prepared = prepare(launch, notify) => prepared.map_err(Ending::Unprepared),
        name = signals.next() => Err(Ending::Interrupted(name)),
    };

    let result = match prepared {
        Ok((engine, _reflector)) => run_attached(&engine, launch, signals).await.map(Ending::Exit),
        Err(ending) => Ok(ending),
    };

    // The cleanup runs in every case, but an error of the experiment takes precedence over an error of the cleanup.
    let cleanup = tear_down(&launch.instance).await;
    let ending = result?;
    cleanup?;
    Ok(ending)
}

/// Creates the network, the images and the master's container, without starting the container. Returns the engine, and
/// the reflector's server if the plan needs one. The reflector runs until that server is dropped.
async fn prepare(launch: &Launch, notify: &dyn Fn(&str)) -> Result<(Engine, Option<ReflectorServer>), BackendError> {
    feasible(launch.parent.as_deref()).await?;
    let engine = engine::connect().await?;

    // This raises the limits of the machine's neighbour (ARP) table, if the largest cluster needs it.
    if let Some(note) = arp::make_room(launch.size_max).note() {
        notify(&note);
    }

    let parent = match &launch.parent {
        Some(parent) if ip::link_exists(parent) => parent.clone(),
        Some(parent) => {
            return Err(BackendError::new(
                format!("use {parent} as parent"),
                "there is no such network interface",
            ));
        }
        None => {
            // `PARENT` and `PARENT_PEER` name the two ends of a new veth pair.
            let parent = launch.instance.interface(PARENT);
            ip::make_pair(&parent, &launch.instance.interface(PARENT_PEER)).await?;
            parent
        }
    };

    let socket = launch.scratch.join("reflector.sock");
    let mut reflector = None;
    if launch.uses_reflector {
        // The seed does not matter here, because the master sends a new one before each run.
        let seed = 0;
        let started = Reflector::start_behind(&parent, &launch.instance.interface(PARENT_PEER), seed).await?;
        if let Some(warning) = &started.warning {
            notify(&format!("warning: {warning}"));
        }
        reflector = Some(ReflectorServer::listen(started, &socket)?);
    }

    // In VEPA mode all frames leave through the parent and reach the reflector. In bridge mode they go directly from
    // node to node.
    let mode = if launch.uses_reflector { "vepa" } else { "bridge" };
    engine::create_network(&engine, &launch.instance, launch.subnet, &parent, mode).await?;

    image::build_node(&engine, launch, launch.image.as_deref()).await?;
    image::build_master(&engine, launch).await?;
    engine::prune_images(&engine, &launch.instance).await;

    let IpAddr::V4(address) = launch.subnet.master() else {
        unreachable!("a subnet is IPv4")
    };
    let bind_same_path = |path: &Path, mode: &str| format!("{0}:{0}{mode}", path.display());
    let mut spec = Spec {
        name: &engine::master_name(&launch.instance),
        image: &engine::image(&launch.instance, "master"),
        arguments: launch.arguments.clone(),
        ip: address,
        binds: vec![
            format!("{}:{DEFAULT_SOCKET}", engine.socket()),
            bind_same_path(&launch.out, ""),
        ],
        environment: launch.environment.clone(),
        tty: std::io::stderr().is_terminal(),
        user: 0,
        // The result folder belongs to the user who started the experiment, so the master must be able to write into
        // another user's folders, and to hand its files over to that user.
        capabilities: &["CHOWN", "DAC_OVERRIDE"],
        workdir: None,
    };

    // Files inside the result folder get no read-only mount: the plan may be the copy in a result that is being
    // resumed, and that result must stay writable.
    let files: BTreeSet<&PathBuf> = launch.files.iter().chain([&launch.plan]).collect();
    for file in files {
        if !file.starts_with(&launch.out) {
            spec.binds.push(bind_same_path(file, ":ro"));
        }
    }
    if launch.uses_reflector {
        spec.binds.push(format!("{}:{REFLECTOR_SOCKET}", socket.display()));
    }

    engine::create(&engine, &launch.instance, spec).await?;
    Ok((engine, reflector))
}

/// Starts the master's container, shows its output and forwards signals to it. Returns its exit code.
async fn run_attached(engine: &Engine, launch: &Launch, signals: &mut Signals) -> Result<i64, BackendError> {
    let name = engine::master_name(&launch.instance);
    let output = engine::attach(engine, &name, std::io::stderr().is_terminal()).await?;
    engine::start(engine, &name).await?;
    sync_terminal_size(engine, &name).await;

    let mut window_changes =
        signal(SignalKind::window_change()).map_err(|why| BackendError::new("watch the size of the terminal", why))?;
    let forwarding = forward_output(output);
    tokio::pin!(forwarding);
    loop {
        tokio::select! {
            () = &mut forwarding => break,
            signal = signals.next() => {
                tracing::info!(signal, "passed on to the master's container");
                engine::kill(engine, &name, "SIGTERM").await?;
            }
            _ = window_changes.recv() => sync_terminal_size(engine, &name).await,
        }
    }

    // The output stream also ends if the engine loses it, so the end of the stream does not prove that the container
    // has exited.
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

/// Sets the container's terminal to the size of this process's terminal.
async fn sync_terminal_size(engine: &Engine, container: &str) {
    if let Ok(size) = rustix::termios::tcgetwinsize(std::io::stderr()) {
        engine::resize_terminal(engine, container, size.ws_row, size.ws_col).await;
    }
}

/// Copies the output of a container to this process's output until the stream ends. Errors are ignored, so that a
/// closed terminal does not abort the experiment.
async fn forward_output(mut output: ContainerOutput) {
    while let Ok((is_stdout, chunk)) = output.next_chunk().await {
        if chunk.is_empty() {
            break;
        }
        let _ = if is_stdout {
            std::io::stdout().write_all(&chunk)
        } else {
            std::io::stderr().write_all(&chunk)
        };
    }
}

/// Removes the instance's containers and network, and the parent interface if the master created it.
async fn tear_down(instance: &Instance) -> Result<(), BackendError> {
    engine::sweep(instance, &mut Leftovers::default()).await?;
    ip::remove_link(&instance.interface(PARENT)).await?;
    Ok(())
}
