//! Starts an agent: checks its configuration, opens its socket, and spawns its tasks. `birth` restores its snapshot.

mod birth;

use std::path::PathBuf;
use std::time::Duration;

use gossip_core::Keyring;
use gossip_core::raw::{Request, Setup};
use rand::rngs::SysRng;
use rand::{Rng as _, TryRng as _};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tracing::info;

use crate::address::{self, LocalAddresses};
use crate::data_folder::DataFolderLock;
use crate::driver::{Driver, DriverParts};
use crate::exposure::{self, CONFINED_BIND, Exposure};
use crate::frame::Metadata;
use crate::handle::{DriverCall, Handle};
use crate::history::Events;
use crate::hook::Hook;
use crate::keys::initial_keyring;
use crate::network::Network;
use crate::paths::Paths;
use crate::queries::INCOMING_QUERIES_MAX;
use crate::seeds::{FoundSeeds, SeedSource, SourceAnswer};
use crate::shards::ShardSets;
use crate::snapshot_file::SnapshotFile;
use crate::socket::{OpenedSocket, Socket};
use crate::state::{Replication, StateUpdates};
use crate::timer::Timer;
use crate::wall::WallClock;
use crate::warnings::{Diagnosis, Warnings, watch_losses};
use crate::watch::{PortClosed, Watch};
use crate::{Agent, Config, Error, MemoryNetwork, Transport, seeds};
use birth::NodeBirth;

/// The time that a stopping agent waits for its last snapshot to be saved, in case the disk is slow.
const FINAL_SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The inputs that a program gives to an agent beside its configuration.
pub(crate) struct StartInputs {
    pub(crate) hook: Box<dyn Hook>,
    pub(crate) transport: Option<Box<dyn Transport>>,
    pub(crate) keys: Option<Keyring>,
    pub(crate) seed_source: Option<SeedSource>,
    /// The keys and values with which the agent's own state begins, in addition to the configured ones.
    pub(crate) state: StateUpdates,
}

impl Default for StartInputs {
    fn default() -> Self {
        Self {
            hook: Box::new(()),
            transport: None,
            keys: None,
            seed_source: None,
            state: StateUpdates::new(),
        }
    }
}

/// What an agent must have given up before it has ended, so that the next one can start in its place.
struct Held {
    folder_lock: Option<DataFolderLock>,
    tcp_closed: Option<PortClosed>,
}

/// Starts an agent on a new thread with a runtime of its own. The thread ends with the agent.
pub(crate) async fn start_on_thread(config: Config, inputs: StartInputs) -> Result<(Agent, Events), Error> {
    let thread_error = |error: std::io::Error| Error::config("own_thread", format!("cannot start a thread: {error}"));
    let (result_sender, started) = oneshot::channel();

    let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Err(error) => drop(result_sender.send(Err(thread_error(error)))),
        Ok(runtime) => runtime.block_on(async {
            let started = start(config, inputs).await;
            let ended = started.as_ref().ok().map(|(agent, _)| agent.ended.clone());
            drop(result_sender.send(started));
            // The runtime must keep running until the agent has stopped.
            if let Some(mut ended) = ended {
                let _ = ended.changed().await;
            }
        }),
    };

    std::thread::Builder::new()
        .name("gossip".to_owned())
        .spawn(run)
        .map_err(thread_error)?;
    started.await.map_err(|_| Error::Ended)?
}

/// Starts an agent on the current runtime. Returns its handle and a reader of its events.
pub(crate) async fn start(config: Config, inputs: StartInputs) -> Result<(Agent, Events), Error> {
    let StartInputs { mut hook, transport, keys, seed_source, .. } = inputs;
    let core = config.core_config()?;
    let name = config.name.clone();
    let metadata = Metadata { name, tags: config.tags.clone() }.write(core.metadata_max)?;
    let has_program_keys = keys.is_some();
    let keyring = initial_keyring(&config, keys).await?;

    let memory_network = transport.as_ref().and_then(|transport| transport.memory_network());
    let wall = memory_network.as_ref().map_or(WallClock::System, MemoryNetwork::wall);
    let mut random = random_source(memory_network.as_ref(), config.seed);
    let state = Replication::new(&config, wall.now_ms(), random()?)?;
    let initial_state = state.check_initial(&config, inputs.state)?;

    let (handle, calls) = Handle::new();
    let (warnings, write_warnings) = Warnings::new();
    let mut tasks = JoinSet::new();
    tasks.spawn(write_warnings);

    let (first_answer, mut socket_config) =
        ask_before_binding(seed_source.as_ref(), &config, transport.is_some()).await;
    let is_confined = transport.is_none() && seed_source.is_none() && is_unconfigured(&config, keyring.as_ref()).await;
    if is_confined {
        socket_config.bind = Some(CONFINED_BIND.to_owned());
    }
    #[cfg_attr(not(feature = "long-messages"), allow(unused_mut))]
    let mut opened = OpenedSocket::open(&socket_config, transport, &warnings, handle.downgrade(), &mut tasks).await?;
    // Nothing has been read from the socket yet.
    let exposure = match memory_network {
        _ if is_confined => Exposure::Confined,
        Some(_) => Exposure::Shielded,
        None => Exposure::of(&config, opened.addresses),
    };
    exposure.check(config.open, keyring.as_ref())?;

    #[cfg(feature = "long-messages")]
    let long = crate::long::LongMessages::new(&config, &mut opened, memory_network.clone(), &handle, &mut tasks);
    let watch = Watch::new(opened.tcp_use, &mut random)?;
    let own_addresses = opened.addresses;
    let OpenedSocket { socket, time, tcp_closed, .. } = opened;
    let local = own_addresses.advertised;
    if let Some(network) = &memory_network {
        network.register(local, handle.downgrade());
    }
    let timer = Timer::new(time).map_err(|source| Error::Bind { address: local, source })?;

    let setup = Setup {
        seed: config.seed.map_or_else(&mut random, Ok)?,
        life: random()?,
        metadata: &metadata,
        keyring: keyring.as_ref(),
        ..Setup::zeroed(local)
    };
    let folder_lock = lock_data_folder(config.data.clone()).await?;
    let mut file = config.data.as_deref().map(SnapshotFile::new);
    let birth = NodeBirth {
        config: core,
        setup: &setup,
        receive_buffer: socket.receive_buffer_size(),
        joins_from_snapshot: config.join_from_snapshot,
    };
    let (node, former) = birth.make_node(&mut *hook, time, &mut file).await?;

    let first_link = setup.life;
    let found_seeds = FoundSeeds::new(&former.seeds, seed_source.is_some());
    spawn_tasks(&mut tasks, &handle, &warnings, file.clone());
    if let Some(source) = seed_source {
        tasks.spawn(source.keep_asking(handle.downgrade(), first_answer));
    }

    log_start(&socket_config, own_addresses, exposure, &socket, &warnings);

    // Whether the address is mapped does not matter with TLS, where each connection states the advertised address.
    let is_mapped = own_addresses.is_mapped() && !config.uses_tls();
    let ticket_secret = [random()?, random()?];
    let paths = Paths::new(ticket_secret, is_mapped, node.config().members_max);
    let seed_book = seeds::SeedBook::new(own_addresses, node.seeds(), found_seeds);
    let network = Network::new(socket, paths, seed_book, warnings, handle.downgrade());
    let parts = DriverParts {
        hook,
        time,
        wall,
        config,
        keyring,
        exposure,
        has_former_members: former.has_members,
        first_link,
        state,
        #[cfg(feature = "long-messages")]
        long,
        watch,
        tasks,
    };

    let mut driver = Driver::new(node, network, parts);
    driver.has_program_keys = has_program_keys;
    driver.change_state(initial_state)?;
    let held = Held { folder_lock, tcp_closed };
    launch_driver(driver, timer, (handle, calls), file, held, random()?)
}

/// Returns true if neither the settings nor the snapshot say anything about the agent's network.
async fn is_unconfigured(config: &Config, keyring: Option<&Keyring>) -> bool {
    if exposure::names_network(config, keyring) {
        return false;
    }
    let Some(file) = config.data.as_deref().map(SnapshotFile::new) else {
        return true;
    };

    // An unreadable snapshot is reported later, when the node is restored.
    let saved = spawn_blocking(move || file.read()).await;
    !matches!(saved, Ok(Ok(Some((bytes, _)))) if exposure::had_cluster_beyond_loopback(&bytes))
}

/// Asks the source of seeds now if the agent's address depends on the route to them. Returns its answer, and the
/// configuration from which to choose the address.
async fn ask_before_binding(
    source: Option<&SeedSource>,
    config: &Config,
    has_transport: bool,
) -> (Option<SourceAnswer>, Config) {
    let Some(source) = source.filter(|_| !has_transport && address::depends_on_seeds(config)) else {
        return (None, config.clone());
    };

    let answer = source.ask().await;
    let config = address::with_more_seeds(config, answer.as_deref().unwrap_or_default());
    (Some(answer), config)
}

/// Logs the start of an agent, and warns if its address is a guess.
fn log_start(config: &Config, own: LocalAddresses, exposure: Exposure, socket: &Socket, warnings: &Warnings) {
    let local = own.advertised;
    if own.is_guess && config.advertise.is_none() && !config.join.is_empty() {
        warnings.report(Diagnosis::GuessedAddress(local));
    }

    if config.uses_tls() {
        info!(name = config.name, address = %local, tls = true, "started");
    } else {
        info!(name = config.name, address = %local, receive_buffer = socket.receive_buffer_size(), "started");
    }
    if exposure == Exposure::Confined {
        info!("only this machine reaches the agent: for a cluster, set keyring and restart it");
    }
}

/// Gives a new driver its first inputs, and spawns its task.
fn launch_driver(
    mut driver: Driver,
    timer: Timer,
    (handle, calls): (Handle, mpsc::Receiver<DriverCall>),
    file: Option<SnapshotFile>,
    held: Held,
    process_id: u64,
) -> Result<(Agent, Events), Error> {
    let local = driver.node.local();
    driver.request(Request::KeepQueries { max: INCOMING_QUERIES_MAX })?;
    // This starts the first lookups of the seeds, and the first calls to them.
    driver.serve_seeds();
    // A watch of the owners can be read before the driver has run.
    let now = driver.now();
    driver.review_sync(now);

    let reader = driver.history.reader();
    let after_event = None;
    let inbox = driver.requests.inbox.clone();
    let events = Events::new(reader.clone(), after_event, inbox.clone(), handle.clone());
    let ended = spawn_driver(driver, timer, calls, file, held);
    let shard_sets = ShardSets::new(process_id);
    Ok((Agent::new(handle, reader, inbox, shard_sets, local, ended), events))
}

/// Returns the agent's source of random numbers. They can be repeatable only on a `MemoryNetwork`: on a real network, a
/// restart with the same `seed` must still be recognisable as a new life of the node.
fn random_source(memory: Option<&MemoryNetwork>, seed: Option<u64>) -> impl FnMut() -> Result<u64, Error> + use<> {
    let mut repeatable = memory.and_then(|network| network.agent_rng(seed));
    move || match &mut repeatable {
        Some(rng) => Ok(rng.next_u64()),
        None => SysRng
            .try_next_u64()
            .map_err(|error| Error::config("seed", error.to_string())),
    }
}

/// Spawns the background tasks that run beside the driver.
fn spawn_tasks(tasks: &mut JoinSet<()>, handle: &Handle, warnings: &Warnings, file: Option<SnapshotFile>) {
    // This task serves incoming calls, and fetches the long tags of other members.
    tasks.spawn(crate::calls::run(handle.downgrade()));
    tasks.spawn(seeds::keep_joining(handle.downgrade()));
    // These two tasks warn of lost datagrams, of members that this agent's events do not reach, and of lagging state.
    tasks.spawn(watch_losses(handle.downgrade(), warnings.clone()));
    tasks.spawn(crate::publish::watch_contact(handle.downgrade()));
    if let Some(file) = file {
        tasks.spawn(file.keep_saving(handle.downgrade()));
    }
}

/// Runs the driver as a task, and saves its last snapshot when it stops. The returned channel closes after that.
fn spawn_driver(
    driver: Driver,
    timer: Timer,
    calls: mpsc::Receiver<DriverCall>,
    file: Option<SnapshotFile>,
    held: Held,
) -> watch::Receiver<()> {
    let (running, ended) = watch::channel(());
    let socket_closed = driver.network.socket.closed();
    tokio::spawn(async move {
        let snapshot = driver.run(timer, calls).await;
        if let Some(file) = file {
            let _ = timeout(FINAL_SAVE_TIMEOUT, file.save(snapshot)).await;
        }
        drop(held.folder_lock);
        if let Some(tcp_closed) = held.tcp_closed {
            let _ = tcp_closed.await;
        }
        socket_closed.await;
        drop(running);
    });
    ended
}

/// Reserves the `data` folder for this agent, if it has one.
async fn lock_data_folder(data: Option<PathBuf>) -> Result<Option<DataFolderLock>, Error> {
    let Some(folder) = data else { return Ok(None) };
    let taken = spawn_blocking(move || DataFolderLock::take(&folder)).await;
    taken.map_err(|_| Error::Ended)?.map(Some)
}
