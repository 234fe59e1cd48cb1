//! The backends on which the master of an experiment runs its nodes: local processes, network namespaces and
//! containers.
//!
//! Each backend implements the trait `Backend` in a module of its own. A further one, for nodes on other machines, is
//! in `standby`. This file also has the addresses and names that the backends share.

pub mod arp;
pub mod docker;
pub mod ip;
pub mod local;
pub mod netns;
pub mod process;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::anyhow;
use gossip_records::token::Token;
use thiserror::Error;

/// The UDP port for gossip, which is the same at every node.
pub(crate) const GOSSIP_PORT: u16 = 7400;

/// The TCP port of the master, on backends where it has an IP address of its own.
pub(crate) const CONTROL_PORT: u16 = 7401;

/// A node to be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSpec {
    /// The node's name.
    pub name: String,
    /// The node's gossip address.
    pub addr: SocketAddr,
    /// The command line arguments of the node's agent.
    pub arguments: Vec<String>,
    /// The folder in which the agent runs, unless it has a file system of its own.
    pub folder: PathBuf,
    /// The secret token of the run, which the agent gets in its environment.
    pub token: Token,
}

/// An error of a backend: the failed action, the cause, and advice.
#[derive(Debug, Error)]
#[error("{what}: {why}")]
pub struct BackendError {
    /// The failed action.
    pub what: String,
    /// The cause, and advice.
    pub why: String,
}

impl BackendError {
    /// Creates an error which says that the action `what` failed because of `why`.
    pub fn new(what: impl Into<String>, why: impl std::fmt::Display) -> Self {
        Self { what: what.into(), why: format!("{why:#}") }
    }
}

/// An environment in which the master can start and stop nodes.
pub trait Backend {
    /// Returns the gossip address of the node with this index (from 0).
    ///
    /// # Errors
    /// Fails if no address is left.
    fn gossip_addr(&self, index: u32) -> Result<SocketAddr, BackendError>;

    /// Returns the address at which the master listens for its nodes. Port 0 means any free port.
    fn control_addr(&self) -> SocketAddr;

    /// Returns the number of nodes to start at a time. Starting more at once would not be quicker.
    fn batch(&self) -> usize;

    /// Starts these nodes. They may include nodes that ran before, and have left or were killed.
    ///
    /// # Errors
    /// Returns a [`BackendError`] if a node cannot be started. Some of the nodes may be running then.
    fn start(&mut self, nodes: &[NodeSpec]) -> impl Future<Output = Result<(), BackendError>>;

    /// Kills a node with SIGKILL, so that it cannot announce its departure. The node is dead when this returns.
    ///
    /// # Errors
    /// [`BackendError`].
    fn kill(&mut self, name: &str) -> impl Future<Output = Result<(), BackendError>>;

    /// Returns the nodes whose process has exited for any reason, each as its name and the cause as far as it is known.
    fn ended(&mut self) -> impl Future<Output = Vec<(String, String)>>;

    /// Stops and discards these nodes, so that the next [`start`](Self::start) creates new ones, with new arguments.
    ///
    /// # Errors
    /// [`BackendError`].
    fn discard(&mut self, names: &[String]) -> impl Future<Output = Result<(), BackendError>> {
        async move {
            for name in names {
                // The error is ignored, because the node may have exited or been killed already.
                let _ = self.kill(name).await;
            }
            Ok(())
        }
    }

    /// Stops all nodes, saves their output, and removes everything that was created for them.
    ///
    /// # Errors
    /// Returns a [`BackendError`] if a step fails. The next start removes whatever is left behind then.
    fn stop_all(&mut self) -> impl Future<Output = Result<(), BackendError>>;
}

/// An IPv4 network in which the nodes get addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    base: u32,
    prefix: u8,
}

/// The error for a text that is not a usable subnet.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not a private IPv4 network of 8 to 28 bits such as 10.77.0.0/16")]
pub struct SubnetError(String);

impl Subnet {
    /// Parses a private network (RFC 1918) with room for nodes.
    ///
    /// # Errors
    /// [`SubnetError`].
    pub fn parse(text: &str) -> Result<Self, SubnetError> {
        let invalid = || SubnetError(text.to_owned());
        let (address, prefix) = text.split_once('/').ok_or_else(invalid)?;
        let address: Ipv4Addr = address.parse().map_err(|_| invalid())?;
        let prefix: u8 = prefix.parse().map_err(|_| invalid())?;

        if !(8..=28).contains(&prefix) || !address.is_private() {
            return Err(invalid());
        }

        let subnet = Self { base: address.to_bits(), prefix };
        let host_bits = subnet.size() - 1;
        let last_address = Ipv4Addr::from_bits(subnet.base | host_bits);

        // A short prefix can reach from a private address into public ones, as 192.168.0.0/13 does.
        if subnet.base & host_bits == 0 && last_address.is_private() {
            Ok(subnet)
        } else {
            Err(invalid())
        }
    }

    /// Returns the network of an instance. The default instance has 10.77.0.0/16, and the others have a second octet
    /// that depends on their name, so that several can run at the same time.
    #[must_use]
    pub(crate) fn of_instance(instance: &Instance) -> Self {
        Self {
            base: u32::from_be_bytes([10, instance.octet(), 0, 0]),
            prefix: 16,
        }
    }

    fn size(self) -> u32 {
        1 << (32 - self.prefix)
    }

    /// Returns the address of the node with this index, or `None` if the network is full. The last four addresses of
    /// the network are not for nodes.
    #[must_use]
    pub fn node(self, index: u32) -> Option<IpAddr> {
        // The fifth excluded address is the first of the network, which names the network itself.
        (index < self.size() - 5).then(|| IpAddr::V4(Ipv4Addr::from_bits(self.base + 1 + index)))
    }

    /// Returns the address of the master, the third last of the network.
    #[must_use]
    pub fn master(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::from_bits(self.base + self.size() - 3))
    }

    /// Returns the gateway's address, the second last of the network. No machine has it.
    #[must_use]
    pub(crate) fn gateway(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::from_bits(self.base + self.size() - 2))
    }

    /// Returns the length of the prefix.
    #[must_use]
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Returns the gossip address of the node with this index.
    ///
    /// # Errors
    /// Fails if the network is full.
    pub fn gossip_addr(self, index: u32) -> Result<SocketAddr, BackendError> {
        let ip = self.node(index).ok_or_else(|| {
            BackendError::new(
                format!("an address for node {} in {self}", index + 1),
                "the network is full: give a larger one with --subnet",
            )
        })?;
        Ok(SocketAddr::new(ip, GOSSIP_PORT))
    }
}

impl std::fmt::Display for Subnet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from_bits(self.base), self.prefix)
    }
}

/// The name under which one master creates everything: containers, namespaces, networks, and the folder of notes from
/// which a later master finds leftover processes. Masters of different instances can run at the same time, but two
/// masters of the same instance cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance(String);

impl Instance {
    /// The default instance.
    pub const DEFAULT: &'static str = "hearsay";

    /// Parses an instance name: 1 to 20 lower-case letters, digits and `-`, starting with a letter.
    ///
    /// # Errors
    /// Returns a message that describes the valid names, if `text` is not one.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let valid = (1..=20).contains(&text.len())
            && text.starts_with(|c: char| c.is_ascii_lowercase())
            && text
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        if valid {
            Ok(Self(text.to_owned()))
        } else {
            Err(anyhow!(
                "{text:?} is not an instance name: 1 to 20 of a-z, 0-9 and '-', a letter first"
            ))
        }
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the second octet of the instance's addresses: 77 for the default instance, and otherwise a number from
    /// 80 to 249 that is derived from the name.
    #[must_use]
    pub fn octet(&self) -> u8 {
        if self.0 == Self::DEFAULT {
            return 77;
        }

        // `seed::child` serves as a hash of the name here and in `name_hash`. Its first argument is the salt.
        let offset = netem::seed::child(0, &self.0) % 170;
        80 + u8::try_from(offset).expect("a number below 170 fits into a byte")
    }

    /// Returns the name of a network interface: `stem`, followed by a tag unless this is the default instance. The tag
    /// is a short hash of the instance's name, because the kernel allows at most 15 bytes.
    #[must_use]
    pub fn interface(&self, stem: &str) -> String {
        if self.0 == Self::DEFAULT {
            stem.to_owned()
        } else {
            format!("{stem}-{:06x}", self.name_hash())
        }
    }

    fn name_hash(&self) -> u64 {
        netem::seed::child(1, &self.0) & 0xff_ffff
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Subnet {
        Subnet::parse(text).expect("the subnet is valid")
    }

    #[test]
    fn addresses_are_handed_out_from_the_front_and_the_last_ones_are_not_for_nodes() {
        let net = subnet("10.77.0.0/16");
        assert_eq!(net.node(0), Some("10.77.0.1".parse().expect("an address")));
        assert_eq!(net.node(255), Some("10.77.1.0".parse().expect("an address")));
        assert_eq!(net.master().to_string(), "10.77.255.253");
        assert_eq!(net.gateway().to_string(), "10.77.255.254");

        let small = subnet("192.168.3.16/28");
        assert_eq!(small.node(10).map(|ip| ip.to_string()), Some("192.168.3.27".to_owned()));
        assert_eq!(small.node(11), None);
        assert_eq!(small.master().to_string(), "192.168.3.29");
        assert!(
            small
                .gossip_addr(11)
                .is_err_and(|error| error.to_string().contains("--subnet"))
        );
    }

    #[test]
    fn public_misaligned_and_tiny_networks_are_refused() {
        for text in [
            "8.8.0.0/16",
            "10.77.0.1/16",
            "10.77.0.0/30",
            "10.0.0.0/7",
            "192.168.0.0/13",
            "10.77.0.0",
            "fe80::/64",
            "x/16",
        ] {
            assert!(Subnet::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn instances_have_names_of_their_own() {
        let usual = Instance::parse("hearsay").expect("valid");
        let other = Instance::parse("test-17").expect("valid");

        assert_eq!(Subnet::of_instance(&usual).to_string(), "10.77.0.0/16");
        assert_ne!(other.octet(), 77);
        assert_eq!(usual.interface("hsv0"), "hsv0");
        assert!(other.interface("hsv0").len() <= 15 && other.interface("hsv0") != "hsv0");

        for text in ["", "Hearsay", "1a", "a/b", "a-name-that-is-too-long"] {
            assert!(Instance::parse(text).is_err(), "{text}");
        }
    }
}
