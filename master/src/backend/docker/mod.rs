//! Runs the nodes of an experiment as Docker containers on a macvlan network.
//!
//! The host cannot reach macvlan containers through their parent interface. The master therefore runs in a container on
//! the same network, which [`host`] starts. From there, `Containers` starts the nodes through the API of the container
//! engine. Their names begin with the name of the instance.

mod api;
mod endpoint;
pub mod engine;
pub mod host;
mod image;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use gossip_records::token;
use tokio::time::Instant;

use self::api::Engine;
use self::engine::Spec;
pub use self::engine::sweep;
use super::{Backend, BackendError, CONTROL_PORT, Instance, NodeSpec, Subnet};

/// The name of one end of the veth pair that is created if no parent interface is given.
pub(crate) const PARENT: &str = "hsp0";
/// The name of the other end of that veth pair.
pub(crate) const PARENT_PEER: &str = "hsp1";

/// The number of containers that are started or removed at a time. Two are quicker than one; more do not help.
const PARALLEL_CONTAINERS: usize = 2;

/// The minimum time between two requests to the engine for the containers that have exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The time that a node's container has to exit by itself before a restart. After that it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(8);

/// The id of the user that the nodes run as. That user owns nothing on the host.
const NOBODY_UID: u32 = 65_534;

/// The path at which the plan's folder is mounted, in the containers of nodes that run an application.
const PLAN_FOLDER: &str = "/plan";

/// The nodes' containers, managed from the master's container.
#[derive(Debug)]
pub(crate) struct Containers {
    engine: Engine,
    instance: Instance,
    subnet: Subnet,
    logs: PathBuf,
    /// A folder of the host that every node has under the same path.
    shared_folder: Option<PathBuf>,
    /// The id of the user that the nodes run as, if they run an application.
    application_user: Option<u32>,
    /// The names of the nodes for which a container may exist.
    created: BTreeSet<String>,
    /// The time of the last request for the containers that have exited.
    last_exit_poll: Option<Instant>,
}

impl Containers {
    /// Connects to the engine. The nodes' output is saved in `logs` when they are removed.
    ///
    /// # Errors
    /// Fails if no engine answers.
    pub(crate) async fn connect(instance: &Instance, subnet: Subnet, logs: PathBuf) -> Result<Self, BackendError> {
        Ok(Self {
            engine: engine::connect().await?,
            instance: instance.clone(),
            subnet,
            logs,
            shared_folder: None,
            application_user: None,
            created: BTreeSet::new(),
            last_exit_poll: None,
        })
    }

    /// Runs the nodes as this user and in the plan's folder, so that their application can read that folder as it can
    /// on other backends. `None` means that the nodes have no application.
    pub(crate) fn with_application(self, user: Option<u32>) -> Self {
        Self { application_user: user, ..self }
    }

    /// Mounts this folder of the host in every node, writable and under the same path. Its files outlive the node, and
    /// do not travel over the network.
    ///
    /// # Errors
    /// Fails if the nodes' user cannot be made the owner of the folder.
    pub(crate) fn with_folder(mut self, folder: Option<PathBuf>) -> Result<Self, BackendError> {
        if let Some(folder) = &folder {
            let user = self.application_user.unwrap_or(NOBODY_UID);
            std::os::unix::fs::chown(folder, Some(user), Some(user))
                .map_err(|why| BackendError::new(format!("give {} to the nodes", folder.display()), why))?;
        }

        self.shared_folder = folder;
        Ok(self)
    }

    /// Returns the name of the container for the node `name`.
    fn container_name(&self, name: &str) -> String {
        format!("{}-{name}", self.instance.as_str())
    }

    /// Starts a node's container. If the node has run before, it waits for the existing container to exit and reuses
    /// it.
    async fn start_node(&self, node: &NodeSpec) -> Result<(), BackendError> {
        let container = self.container_name(&node.name);
        if self.created.contains(&node.name) {
            engine::await_end(&self.engine, &container, EXIT_TIMEOUT).await?;
        } else {
            let IpAddr::V4(ip) = node.addr.ip() else {
                return Err(BackendError::new(
                    format!("create {container}"),
                    "its address is not IPv4",
                ));
            };

            let shared_bind = self
                .shared_folder
                .as_ref()
                .map(|folder| format!("{0}:{0}", folder.display()));
            let plan_bind = self
                .application_user
                .map(|_| format!("{}:{PLAN_FOLDER}:ro", node.folder.display()));
            let spec = Spec {
                name: &container,
                image: &engine::image(&self.instance, "node"),
                arguments: node.arguments.clone(),
                ip,
                binds: shared_bind.into_iter().chain(plan_bind).collect(),
                environment: vec![format!("{}={}", token::VARIABLE, node.token.secret())],
                tty: false,
                user: self.application_user.unwrap_or(NOBODY_UID),
                capabilities: &[],
                workdir: self.application_user.map(|_| PLAN_FOLDER),
            };
            engine::create(&self.engine, &self.instance, spec).await?;
        }

        engine::start(&self.engine, &container).await
    }
}

impl Backend for Containers {
    fn gossip_addr(&self, index: u32) -> Result<SocketAddr, BackendError> {
        self.subnet.gossip_addr(index)
    }

    fn control_addr(&self) -> SocketAddr {
        SocketAddr::new(self.subnet.master(), CONTROL_PORT)
    }

    /// Returns the number of nodes to start at a time.
    fn batch(&self) -> usize {
        PARALLEL_CONTAINERS
    }

    async fn start(&mut self, nodes: &[NodeSpec]) -> Result<(), BackendError> {
        for pair in nodes.chunks(PARALLEL_CONTAINERS) {
            let started = run_two_at_once(pair, async |node| self.start_node(node).await).await;
            // A container that failed to start may exist all the same.
            self.created.extend(pair.iter().map(|node| node.name.clone()));
            started?;
        }
        Ok(())
    }

    async fn kill(&mut self, name: &str) -> Result<(), BackendError> {
        engine::kill(&self.engine, &self.container_name(name), "SIGKILL").await
    }

    async fn ended(&mut self) -> Vec<(String, String)> {
        if self
            .last_exit_poll
            .is_some_and(|asked| asked.elapsed() < EXIT_POLL_INTERVAL)
        {
            return Vec::new();
        }
        self.last_exit_poll = Some(Instant::now());

        let prefix = self.container_name("");
        // If the engine does not answer now, the next real request reports the error.
        let ended = engine::ended(&self.engine, &self.instance).await.unwrap_or_default();

        ended
            .into_iter()
            .filter_map(|(container, status)| {
                let name = container.strip_prefix(&prefix)?.to_owned();
                Some((name, format!("its container ended: {status}")))
            })
            .collect()
    }

    async fn stop_all(&mut self) -> Result<(), BackendError> {
        self.discard(&Vec::from_iter(self.created.clone())).await
    }

    async fn discard(&mut self, names: &[String]) -> Result<(), BackendError> {
        let created: Vec<String> = names.iter().filter_map(|name| self.created.take(name)).collect();

        let save_and_remove = async |name: &String| {
            let container = self.container_name(name);
            let log = self.logs.join(format!("{name}.log"));
            if let Err(error) = engine::save_log(&self.engine, &container, &log).await {
                tracing::warn!(%error, "a node's log is lost");
            }
            engine::remove(&self.engine, &container).await
        };

        run_two_at_once(&created, save_and_remove).await
    }
}

/// Runs `act` on all items, two at a time, because the engine is no faster with more. It goes on after an error, and
/// returns the first error at the end.
async fn run_two_at_once<T>(
    items: &[T],
    act: impl AsyncFn(&T) -> Result<(), BackendError>,
) -> Result<(), BackendError> {
    let mut result = Ok(());
    for pair in items.chunks(PARALLEL_CONTAINERS) {
        let second = async {
            match pair.get(1) {
                Some(item) => act(item).await,
                None => Ok(()),
            }
        };
        let (first, second) = tokio::join!(act(&pair[0]), second);
        result = result.and(first).and(second);
    }
    result
}
