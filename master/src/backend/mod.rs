//! Places where nodes run. All implement one small trait, each in a file of its own.

pub mod arp;
pub mod docker;
pub mod ip;
pub mod local;
pub mod netns;
pub mod process;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use event_log::token::Token;
use thiserror::Error;

/// UDP port of gossip, the same at every node.
pub const GOSSIP_PORT: u16 = 7400;

/// TCP port of the master, if it has an address of its own.
pub const CONTROL_PORT: u16 = 7401;

/// A node to be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSpec {
    /// Its name.
    pub name: String,
    /// Its gossip address.
    pub addr: SocketAddr,
    /// Command line arguments of the agent.
    pub arguments: Vec<String>,
    /// Folder in which the agent runs, unless it has a file system of its own.
    pub folder: PathBuf,
    /// Token of the run, for the agent's environment.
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
    /// Makes an error: `what` failed because of `why`.
    #[expect(clippy::needless_pass_by_value, reason = "callers hand over the error that they got")]
    pub fn new(what: impl Into<String>, why: impl ToString) -> Self {
        Self { what: what.into(), why: why.to_string() }
    }
}

/// A place where nodes run.
pub trait Backend {
    /// Returns the gossip address of the node with this index (from 0).
    ///
    /// # Errors
    /// If no address is left.
    fn gossip_addr(&self, index: u32) -> Result<SocketAddr, BackendError>;

    /// Returns the address at which the master listens for its nodes. Port 0 means any.
    fn control_addr(&self) -> SocketAddr;

    /// Returns the number of nodes that are started at a time. More would not be quicker.
    fn batch(&self) -> usize;

    /// Starts these nodes, including those that ran before and left or were killed.
    ///
    /// # Errors
    /// [`BackendError`]. Some of the nodes may run then.
    fn start(&mut self, nodes: &[NodeSpec]) -> impl Future<Output = Result<(), BackendError>>;

    /// Kills a node (SIGKILL), so that it says no goodbye. The node is dead when this returns.
    ///
    /// # Errors
    /// [`BackendError`].
    fn kill(&mut self, name: &str) -> impl Future<Output = Result<(), BackendError>>;

    /// Returns the names of the nodes whose process has ended for any reason, with the known cause.
    fn ended(&mut self) -> impl Future<Output = Vec<(String, String)>>;

    /// Ends these nodes, so that the next [`start`](Self::start) makes new ones, with new arguments.
    ///
    /// # Errors
    /// [`BackendError`].
    fn discard(&mut self, names: &[String]) -> impl Future<Output = Result<(), BackendError>> {
        async move {
            for name in names {
                // It may have ended or been killed before.
                let _ = self.kill(name).await;
            }
            Ok(())
        }
    }

    /// Stops all nodes, saves their output, and removes everything that was made for them.
    ///
    /// # Errors
    /// [`BackendError`]. Something may be left then, which the next start removes.
    fn stop_all(&mut self) -> impl Future<Output = Result<(), BackendError>>;
}

/// An IPv4 network in which the nodes get addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    base: u32,
    prefix: u8,
}

/// Reason why a subnet cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not a private IPv4 network of 8 to 28 bits such as 10.77.0.0/16")]
pub struct SubnetError(String);

impl Subnet {
    /// Parses a private network (RFC 1918) with room for nodes.
    ///
    /// # Errors
    /// [`SubnetError`].
    pub fn parse(text: &str) -> Result<Self, SubnetError> {
        let wrong = || SubnetError(text.to_owned());
        let (address, prefix) = text.split_once('/').ok_or_else(wrong)?;
        let address: Ipv4Addr = address.parse().map_err(|_| wrong())?;
        let prefix: u8 = prefix.parse().map_err(|_| wrong())?;
        if !(8..=28).contains(&prefix) || !address.is_private() {
            return Err(wrong());
        }
        let subnet = Self { base: address.to_bits(), prefix };
        if subnet.base & (subnet.size() - 1) == 0 { Ok(subnet) } else { Err(wrong()) }
    }

    /// Returns the network of an instance: 10.77.0.0/16 for the default one and another one for each other, so that
    /// several can run at the same time.
    #[must_use]
    pub fn of_instance(instance: &Instance) -> Self {
        Self { base: u32::from_be_bytes([10, instance.octet(), 0, 0]), prefix: 16 }
    }

    fn size(self) -> u32 {
        1 << (32 - self.prefix)
    }

    /// Returns the address of the node with this index. `None` if the network is full; its last four addresses are
    /// not for nodes.
    #[must_use]
    pub fn node(self, index: u32) -> Option<IpAddr> {
        (index < self.size() - 5).then(|| IpAddr::V4(Ipv4Addr::from_bits(self.base + 1 + index)))
    }

    /// Returns the address of the master, the third last of the network.
    #[must_use]
    pub fn master(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::from_bits(self.base + self.size() - 3))
    }

    /// Returns the gateway's address, the second last of the network. No machine has it.
    #[must_use]
    pub fn gateway(self) -> IpAddr {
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
    /// If the network is full.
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

/// Name of everything that one master makes: containers, namespaces, networks, and the folder of notes.
/// Masters of different instances can run at the same time, two of the same instance cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance(String);

impl Instance {
    /// The default instance.
    pub const DEFAULT: &'static str = "hearsay";

    /// Checks the name: 1 to 20 lower-case letters, digits and `-`, starting with a letter.
    ///
    /// # Errors
    /// A description of valid names.
    pub fn parse(text: &str) -> Result<Self, String> {
        let valid = (1..=20).contains(&text.len())
            && text.starts_with(|c: char| c.is_ascii_lowercase())
            && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        if valid {
            Ok(Self(text.to_owned()))
        } else {
            Err(format!("{text:?} is not an instance name: 1 to 20 of a-z, 0-9 and '-', a letter first"))
        }
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the second octet of the instance's addresses.
    #[must_use]
    pub fn octet(&self) -> u8 {
        if self.0 == Self::DEFAULT {
            return 77;
        }
        let below = netem::seed::child(0, &self.0) % 170;
        80 + u8::try_from(below).expect("a number below 170 fits into a byte")
    }

    /// Returns the name of a network interface: `stem` and a tag of the instance. The kernel allows at most 15
    /// bytes.
    #[must_use]
    pub fn interface(&self, stem: &str) -> String {
        if self.0 == Self::DEFAULT { stem.to_owned() } else { format!("{stem}-{:06x}", self.tag()) }
    }

    fn tag(&self) -> u64 {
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
        assert!(small.gossip_addr(11).is_err_and(|error| error.to_string().contains("--subnet")));
    }

    #[test]
    fn public_misaligned_and_tiny_networks_are_refused() {
        for text in ["8.8.0.0/16", "10.77.0.1/16", "10.77.0.0/30", "10.0.0.0/7", "10.77.0.0", "fe80::/64", "x/16"] {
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
