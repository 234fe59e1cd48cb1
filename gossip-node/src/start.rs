//! Start of an agent: from a configuration to a running driver.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use gossip_core::{Instant, Node, Request, RestoreError, Setup, Snapshot};
use rand::TryRng as _;
use rand::rngs::SysRng;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tracing::info;

use crate::compat::Overrides;
use crate::driver::Driver;
use crate::frame::Metadata;
use crate::handle::{Call, Handle};
use crate::history::Events;
use crate::hook::{Hook, Step};
use crate::keys::read_keyring;
use crate::network::Network;
use crate::paths::Paths;
use crate::queries::ASKED_MAX;
use crate::snapshot_file::SnapshotFile;
use crate::timer::{Timer, clock};
use crate::warnings::{Trouble, Warnings, watch_losses};
use crate::{Agent, Config, Error, address, seeds};

/// Longest time to wait for a slow disk at the end.
const SAVE_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn start(
    config: Config,
    mut hook: Box<dyn Hook>,
    overrides: Overrides,
) -> Result<(Agent, Events), Error> {
    let core = config.core()?;
    let metadata = Metadata { name: config.name.clone(), tags: config.tags.clone() }.write(core.metadata_max)?;
    let keyring = read_keyring(&config).await?;
    let (socket, own) = address::bind(&config).await?;
    let local = own.advertised;
    let timer = Timer::new().map_err(|source| Error::Bind { address: local, source })?;

    let random = || SysRng.try_next_u64().map_err(|error| Error::config("seed", error.to_string()));
    let setup = Setup {
        seed: config.seed.map_or_else(random, Ok)?,
        life: random()?,
        metadata: overrides.metadata.as_ref().unwrap_or(&metadata),
        keyring: keyring.as_ref(),
        ..Setup::new(local)
    };
    let mut file = match (overrides.snapshot, &config.data) {
        (Some((path, interval)), _) => Some(SnapshotFile::at(path, interval)),
        (None, Some(folder)) => Some(snapshot_in(folder).await?),
        (None, None) => None,
    };
    let node = make_node(&mut *hook, core, &setup, &mut file, socket.receive_buffer()).await?;

    let (handle, calls) = Handle::new();
    let (warnings, write_warnings) = Warnings::new();
    if keyring.is_none() {
        warnings.on_unprotected(local);
    }
    if own.is_guess && config.advertise.is_none() && !config.join.is_empty() {
        warnings.note(Trouble::GuessedAddress(local));
    }
    let mut tasks = JoinSet::new();
    tasks.spawn(write_warnings);
    tasks.spawn(crate::calls::run(handle.downgrade()));
    tasks.spawn(seeds::keep_joining(handle.downgrade()));
    tasks.spawn(watch_losses(handle.downgrade(), warnings.clone()));
    tasks.spawn(crate::publish::watch_contact(handle.downgrade()));
    if let Some(file) = &file {
        tasks.spawn(file.clone().keep_saving(handle.downgrade()));
    }
    info!(name = config.name, address = %local, receive_buffer = socket.receive_buffer(), "started");
    let network = Network {
        socket,
        paths: Paths::new([random()?, random()?], own.is_mapped(), node.config().members_max),
        book: seeds::Book::new(own, node.seeds()),
        warnings: warnings.clone(),
        lookups: JoinSet::new(),
        agent: handle.downgrade(),
    };
    let mut driver = Driver::new(node, network, hook, config, keyring, warnings, tasks);
    driver.request(Request::KeepQueries { max: ASKED_MAX })?;
    driver.serve_seeds();
    let reader = driver.history.reader();
    let events = Events::new(reader.clone(), None, handle.clone());
    Ok((Agent::new(handle, reader, local, run(driver, timer, calls, file)), events))
}

/// Runs the driver as a task, and saves its last snapshot. The channel closes when that is done.
fn run(driver: Driver, timer: Timer, calls: mpsc::Receiver<Call>, file: Option<SnapshotFile>) -> watch::Receiver<()> {
    let (running, ended) = watch::channel(());
    tokio::spawn(async move {
        let snapshot = driver.run(timer, calls).await;
        if let Some(file) = file {
            let _ = timeout(SAVE_MAX, file.save(snapshot)).await;
        }
        drop(running);
    });
    ended
}

/// Makes the node, from a snapshot if there is a good one. An unusable one is set aside; if that fails, `file` becomes
/// `None`, so that it is not overwritten.
async fn make_node(
    hook: &mut dyn Hook,
    config: gossip_core::Config,
    setup: &Setup<'_, SocketAddr>,
    file: &mut Option<SnapshotFile>,
    receive_buffer: u64,
) -> Result<Node<SocketAddr>, Error> {
    let saved = match file.clone() {
        Some(file) => spawn_blocking(move || file.read()).await.map_err(|_| Error::Ended)?,
        None => Ok(None),
    };
    let now = hook.clock(clock());
    let problem = match &saved {
        Ok(None) => None,
        Ok(Some((bytes, ago))) => match restore(now, &config, setup, bytes, *ago) {
            Ok(node) => {
                let snapshot = Some((&bytes[..], *ago));
                hook.observe(now, Step::Start { config: &config, setup, snapshot, receive_buffer });
                return Ok(node);
            }
            Err(RestoreError::Config(error)) => return Err(Error::config("protocol", error.to_string())),
            Err(RestoreError::Snapshot(error)) => Some(error.to_string()),
        },
        Err(error) => Some(error.to_string()),
    };
    if let Some(problem) = problem
        && let Some(unusable) = file.take()
    {
        *file = unusable.set_aside(&problem).await;
    }
    hook.observe(now, Step::Start { config: &config, setup, snapshot: None, receive_buffer });
    Node::new(now, config, setup).map_err(|error| Error::config("protocol", error.to_string()))
}

/// Makes the agent's folder, and returns the handle for the snapshot in it.
async fn snapshot_in(folder: &Path) -> Result<SnapshotFile, Error> {
    let place = folder.to_owned();
    let created = spawn_blocking(move || std::fs::create_dir_all(&place)).await.map_err(|_| Error::Ended)?;
    created.map_err(|error| Error::config("data", format!("{}: {error}", folder.display())))?;
    Ok(SnapshotFile::new(folder))
}

/// Makes the node from a snapshot.
fn restore(
    now: Instant,
    config: &gossip_core::Config,
    setup: &Setup<'_, SocketAddr>,
    bytes: &[u8],
    ago: Duration,
) -> Result<Node<SocketAddr>, RestoreError> {
    let snapshot = Snapshot::parse(bytes)?;
    let node = Node::restore(now, config.clone(), setup, &snapshot, ago)?;
    info!(members = snapshot.members().count(), ?ago, "restored from a snapshot");
    Ok(node)
}
