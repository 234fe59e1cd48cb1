//! The backend that runs each node of an experiment in a network namespace of its own, without a container engine.
//!
//! ```text
//! namespace hearsay-n001        namespace hearsay-n002            host
//!  eth0 10.77.0.1/16             eth0 10.77.0.2/16            hsv1 10.77.255.253/16  (the master listens here)
//!     └───────── macvlan ───────────────┴──────── hsv0 ═══ veth ═══┘
//! ```
//!
//! In bridge mode the macvlan interfaces reach each other directly, and they reach the master through the veth pair. In
//! VEPA mode they reach each other through the reflector at `hsv1`. The backend needs root and the program `ip`.
//!
//! The names of namespaces and interfaces depend on the instance.

use std::net::SocketAddr;
use std::path::PathBuf;

use tokio::process::Command;

use super::ip::{ip, is_installed, make_pair, remove_link};
use super::process::{Processes, StateFolder, kill_all};
use super::{Backend, BackendError, CONTROL_PORT, Instance, NodeSpec, Subnet};
use crate::clean::Leftovers;
use crate::reflector::Reflector;

/// The name of the veth pair's end that is the parent of the macvlan interfaces.
const PARENT: &str = "hsv0";
/// The name of the veth pair's other end, at which the master and the reflector listen.
const PARENT_PEER: &str = "hsv1";

/// The backend whose nodes run in network namespaces of this machine.
#[derive(Debug)]
pub struct Netns {
    instance: Instance,
    program: PathBuf,
    subnet: Subnet,
    processes: Processes,
    /// The names of the namespaces that were created so far.
    namespaces: Vec<String>,
    /// The mode of the macvlan interfaces: `bridge`, or `vepa` if there is a reflector.
    macvlan_mode: &'static str,
}

impl Netns {
    /// Creates the backend and its veth pair. The nodes run the executable `program`, and write their output to files
    /// in the folder `logs`. The tokens that identify their processes are recorded in the folder `state`.
    ///
    /// # Errors
    /// [`BackendError`] without root or `ip`, or if the machine already has a route into `subnet`.
    pub(crate) async fn set_up(
        instance: &Instance,
        state: StateFolder,
        subnet: Subnet,
        program: PathBuf,
        logs: PathBuf,
    ) -> Result<Self, BackendError> {
        check_subnet_unused(subnet).await?;

        let mut netns = Self {
            instance: instance.clone(),
            program,
            subnet,
            processes: Processes::new(state, logs),
            namespaces: Vec::new(),
            macvlan_mode: "bridge",
        };

        match netns.create_veth_pair().await {
            Ok(()) => Ok(netns),
            Err(error) => {
                let _ = netns.stop_all().await;
                Err(error)
            }
        }
    }

    /// Starts a reflector, through which all frames between the nodes will go. Call this before any node starts,
    /// because it changes the mode only of the interfaces that are created later.
    pub(crate) async fn start_reflector(&mut self, seed: u64) -> Result<Reflector, BackendError> {
        self.macvlan_mode = "vepa";
        Reflector::start_behind(
            &self.instance.interface(PARENT),
            &self.instance.interface(PARENT_PEER),
            seed,
        )
        .await
    }

    /// Creates the veth pair, and gives the master's end its address.
    async fn create_veth_pair(&self) -> Result<(), BackendError> {
        let peer = self.instance.interface(PARENT_PEER);
        make_pair(&self.instance.interface(PARENT), &peer).await?;
        let address = format!("{}/{}", self.subnet.master(), self.subnet.prefix());
        ip(&["addr", "add", &address, "dev", &peer]).await?;
        Ok(())
    }

    /// Returns the name of the namespace for the node called `name`.
    fn namespace_name(&self, name: &str) -> String {
        format!("{}-{name}", self.instance.as_str())
    }

    /// Creates a node's namespace with its macvlan interface, unless an earlier start of the node has created it.
    async fn create_namespace(&mut self, node: &NodeSpec) -> Result<(), BackendError> {
        let namespace = self.namespace_name(&node.name);
        if self.namespaces.contains(&namespace) {
            return Ok(());
        }

        ip(&["netns", "add", &namespace]).await?;
        self.namespaces.push(namespace.clone());

        let parent = self.instance.interface(PARENT);
        let link = ["link", "add", "link", &parent, "name", "eth0", "netns", &namespace];
        ip(&[link.as_slice(), &["type", "macvlan", "mode", self.macvlan_mode]].concat()).await?;

        let address = format!("{}/{}", node.addr.ip(), self.subnet.prefix());
        ip(&["-n", &namespace, "addr", "add", &address, "dev", "eth0"]).await?;
        ip(&["-n", &namespace, "link", "set", "eth0", "up"]).await?;
        ip(&["-n", &namespace, "link", "set", "lo", "up"]).await?;
        Ok(())
    }
}

impl Backend for Netns {
    fn gossip_addr(&self, index: u32) -> Result<SocketAddr, BackendError> {
        self.subnet.gossip_addr(index)
    }

    fn control_addr(&self) -> SocketAddr {
        SocketAddr::new(self.subnet.master(), CONTROL_PORT)
    }

    /// Returns the number of nodes to start at a time.
    fn batch(&self) -> usize {
        4
    }

    async fn start(&mut self, nodes: &[NodeSpec]) -> Result<(), BackendError> {
        for node in nodes {
            self.create_namespace(node).await?;

            let mut command = Command::new("ip");
            // `ip netns exec` replaces itself with the node's program, so killing this process kills the node.
            command
                .args(["netns", "exec", &self.namespace_name(&node.name)])
                .arg(&self.program)
                .args(&node.arguments);
            command.current_dir(&node.folder);
            self.processes.start(&node.name, &node.token, command).await?;
        }
        Ok(())
    }

    async fn kill(&mut self, name: &str) -> Result<(), BackendError> {
        self.processes.kill(name).await
    }

    /// Returns the name of each node whose process has exited, with the cause as far as it is known.
    async fn ended(&mut self) -> Vec<(String, String)> {
        self.processes.ended()
    }

    async fn stop_all(&mut self) -> Result<(), BackendError> {
        self.processes.stop_all().await;

        // A failure does not stop the cleanup, so that as little as possible is left behind.
        let mut first_error = None;
        for namespace in std::mem::take(&mut self.namespaces) {
            if let Err(error) = ip(&["netns", "del", &namespace]).await {
                first_error.get_or_insert(error);
            }
        }
        if let Err(error) = remove_link(&self.instance.interface(PARENT)).await {
            first_error.get_or_insert(error);
        }

        first_error.map_or(Ok(()), Err)
    }
}

/// Refuses a subnet into which this machine already has a route, because that route and the nodes' route would hide
/// each other.
async fn check_subnet_unused(subnet: Subnet) -> Result<(), BackendError> {
    let routes = ip(&["-4", "route", "show", "root", &subnet.to_string()]).await?;
    match routes.lines().next() {
        None => Ok(()),
        Some(route) => Err(BackendError::new(
            format!("use the network {subnet}"),
            format!(
                "this machine has a route into it already ({}): give another with --subnet",
                route.trim()
            ),
        )),
    }
}

/// Removes the namespaces and the veth pair that a killed master left behind, and counts them in `found`.
///
/// # Errors
/// [`BackendError`] if they cannot be removed, for example because this user lacks the permission.
pub async fn sweep(instance: &Instance, found: &mut Leftovers) -> Result<(), BackendError> {
    if !is_installed().await {
        return Ok(());
    }

    let namespaces = instance_namespaces(&ip(&["netns", "list"]).await?, instance);
    for namespace in &namespaces {
        let pids = ip(&["netns", "pids", namespace]).await?;
        kill_all(pids.split_whitespace().filter_map(|pid| pid.parse().ok()))?;
        ip(&["netns", "del", namespace]).await?;
    }

    found.add(namespaces.len(), "network namespace");
    let is_removed = remove_link(&instance.interface(PARENT)).await?;
    found.add(usize::from(is_removed), "pair of network interfaces");
    Ok(())
}

/// Returns the instance's namespaces from the output of `ip netns list`, which has lines like `name (id: 3)`.
fn instance_namespaces(list: &str, instance: &Instance) -> Vec<String> {
    let prefix = format!("{}-n", instance.as_str());
    let is_ours = |name: &&str| {
        let number = name.strip_prefix(&prefix);
        number.is_some_and(|number| number.len() >= 3 && number.bytes().all(|byte| byte.is_ascii_digit()))
    };

    let names = list.lines().filter_map(|line| line.split_whitespace().next());
    names.filter(is_ours).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_namespaces_of_the_instance_are_taken_for_leftovers() {
        let list = "hearsay-n002 (id: 1)\nhearsay-n1001\nhearsay-net\nhearsay-two-n001\nother-n001\nhearsay-n1\n";
        let instance = Instance::parse("hearsay").expect("valid");
        assert_eq!(instance_namespaces(list, &instance), ["hearsay-n002", "hearsay-n1001"]);
        let two = Instance::parse("hearsay-two").expect("valid");
        assert_eq!(instance_namespaces(list, &two), ["hearsay-two-n001"]);
    }
}
