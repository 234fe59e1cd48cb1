//! The builder with which a program configures and starts an agent.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use gossip_core::Keyring;

use crate::seeds::SeedSource;
use crate::start::StartInputs;
use crate::{Agent, Bytes, Config, Error, Events, Hook, Protocol, Transport, start};

/// Configures and starts an agent. Most methods set a field of a [`Config`], which documents the settings in detail.
/// `Builder::from(config)` starts from an existing configuration, such as one that was read from a file.
///
/// ```no_run
/// # async fn example() -> Result<(), gossip_node::Error> {
/// let address = std::net::SocketAddr::from(([10, 0, 0, 1], 7400));
/// let builder = gossip_node::Agent::builder().name("web-1").bind(address).tag("role", "web");
/// let (agent, events) = builder.keyring("/etc/web/keys").join("seed.example").start().await?;
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct Builder {
    config: Config,
    /// Inputs that a `Config` cannot hold, such as the hook, the transport and keys that the program supplies.
    inputs: StartInputs,
    own_thread: bool,
}

impl Agent {
    /// Returns a builder with the default configuration.
    pub fn builder() -> Builder {
        Config::default().into()
    }
}

impl From<Config> for Builder {
    fn from(config: Config) -> Self {
        Self {
            config,
            inputs: StartInputs::default(),
            own_thread: false,
        }
    }
}

impl Builder {
    /// Sets the name by which others find the agent.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.config.name = Some(name.into());
        self
    }

    /// Sets the address to listen at. With port 0 the system chooses one, and [`Agent::address`] returns it.
    pub fn bind(mut self, address: SocketAddr) -> Self {
        self.config.bind = Some(address.to_string());
        self
    }

    /// Sets the address at which others reach the agent, as behind a port mapping.
    pub fn advertise(mut self, address: SocketAddr) -> Self {
        self.config.advertise = Some(address.to_string());
        self
    }

    /// Adds a seed, which is a member to join through. It is a [`SocketAddr`], or a string such as `HOST` or
    /// `HOST:PORT`.
    pub fn join(mut self, seed: impl fmt::Display) -> Self {
        self.config.join.push(seed.to_string());
        self
    }

    /// Takes seeds from a function, such as one that asks a cloud's API. They count in addition to those of
    /// [`join`](Self::join), and have the same forms. The first 64 are used.
    ///
    /// The agent calls the function at its start, and again after pauses that double from 1 s: up to 30 s while it is
    /// alone or the function fails, and up to 5 min otherwise. Each result replaces the one before. Calls never
    /// overlap, and one that takes more than 20 s is cancelled.
    ///
    /// After an error or an empty list, the earlier seeds stay, and an agent that is alone does not count as joined.
    /// The error's text appears in the log and in [`Agent::check_joined`], so it must contain no secret.
    ///
    /// The agent's own address may depend on the route to the seeds. So [`start`](Self::start) waits for the first
    /// result, unless the agent has a transport or [binds](Self::bind) a specific IP address.
    ///
    /// ```no_run
    /// # async fn hosts_with_tag(tag: &str) -> std::io::Result<Vec<String>> { Ok(Vec::new()) }
    /// # async fn example() -> Result<(), gossip_node::Error> {
    /// let builder = gossip_node::Agent::builder().seeds_from(async || hosts_with_tag("cache").await);
    /// let (agent, events) = builder.keyring("/etc/cache/keys").start().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The future must own what it uses. To share a client, write `move || list_hosts(client.clone())`.
    pub fn seeds_from<Found, Seeds, Failure>(mut self, find: impl Fn() -> Found + Send + Sync + 'static) -> Self
    where
        Found: Future<Output = Result<Seeds, Failure>> + Send + 'static,
        Seeds: IntoIterator<Item: fmt::Display>,
        Failure: fmt::Display,
    {
        self.inputs.seed_source = Some(SeedSource::new(find));
        self
    }

    /// Adds a tag that all members see.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.config.tags.insert(key.into(), value.into());
        self
    }

    /// Sets the name of the network. Agents of different networks ignore each other.
    pub fn network(mut self, name: impl Into<String>) -> Self {
        self.config.network = Some(name.into());
        self
    }

    /// Encrypts all traffic with the keys in a [file](crate::keyring_file).
    pub fn keyring(mut self, file: impl Into<PathBuf>) -> Self {
        self.config.keyring = Some(file.into());
        self
    }

    /// Encrypts all traffic with keys that the program supplies, instead of a key file. [`Agent::set_keys`] rotates
    /// them.
    ///
    /// ```
    /// use gossip_node::gossip_core::{Key, Keyring};
    ///
    /// # fn example(secret: [u8; 32]) -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = gossip_node::Agent::builder().keys(Keyring::new(&[Key::new(1, secret)])?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn keys(mut self, keys: Keyring) -> Self {
        self.inputs.keys = Some(keys);
        self
    }

    /// Sets whether the agent may run beyond loopback without keys or TLS. Anybody who reaches it can then join.
    pub const fn open(mut self, is_open: bool) -> Self {
        self.config.open = is_open;
        self
    }

    /// Sets the folder in which the agent saves what it needs to find the other members after a restart, without seeds.
    pub fn data(mut self, folder: impl Into<PathBuf>) -> Self {
        self.config.data = Some(folder.into());
        self
    }

    /// Sets whether the members in the snapshot count as seeds, even if the agent now has another address. See
    /// [`Config::join_from_snapshot`].
    pub const fn join_from_snapshot(mut self, joins: bool) -> Self {
        self.config.join_from_snapshot = joins;
        self
    }

    /// Sets whether [`Agent::address_outdated`] also reports that the seeds have become reachable from another address.
    pub const fn follow_seed_route(mut self, follows: bool) -> Self {
        self.config.follow_seed_route = follows;
        self
    }

    /// Sets the timing and the bounds of the protocol.
    pub fn protocol(mut self, protocol: Protocol) -> Self {
        self.config.protocol = protocol;
        self
    }

    /// Adds a key and its value to the agent's initial state, which is in place before the agent meets any member.
    pub fn state(mut self, key: impl Into<String>, value: impl AsRef<[u8]>) -> Self {
        self.inputs
            .state
            .insert(key.into(), Some(Bytes::copy_from_slice(value.as_ref())));
        self
    }

    /// Names the member that may found the cluster even if no seed responds. See [`Config::first_member`].
    pub fn first_member(mut self, name: impl Into<String>) -> Self {
        self.config.first_member = Some(name.into());
        self
    }

    /// Keeps the state of members that are dead or have left readable, until they are forgotten.
    pub const fn keep_departed_state(mut self, keeps: bool) -> Self {
        self.config.keep_departed_state = keeps;
        self
    }

    /// Runs the agent on a thread of its own, so that a blocked runtime does not get the agent declared dead.
    ///
    /// A [`transport`](Self::transport) must then not depend on the caller's runtime, as a socket created in that
    /// runtime would. The thread uses the real clock, even in a test that pauses tokio's clock.
    pub const fn own_thread(mut self, has_own: bool) -> Self {
        self.own_thread = has_own;
        self
    }

    /// Limits the total size of the keys and values in this agent's own state, in bytes.
    pub const fn state_max(mut self, bytes: usize) -> Self {
        self.config.state_max = Some(bytes);
        self
    }

    /// Limits the memory that holds the state of all other members, in bytes.
    pub const fn state_memory(mut self, bytes: usize) -> Self {
        self.config.state_memory = Some(bytes);
        self
    }

    /// Sets whether the agent accepts long messages. They arrive over TCP, at the port number at which it gossips.
    #[cfg(feature = "long-messages")]
    pub const fn long_messages(mut self, accepts: bool) -> Self {
        self.config.long_messages = accepts;
        self
    }

    /// Gossips over TCP with mutual TLS in place of UDP: see [`tls`](crate::tls). The three PEM files have this agent's
    /// certificate, its private key, and the authorities that issue the members' certificates.
    #[cfg(feature = "tls")]
    pub fn tls(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authorities: impl Into<PathBuf>,
    ) -> Self {
        self.config.tls_certificate = Some(certificate.into());
        self.config.tls_key = Some(key.into());
        self.config.tls_authorities = Some(authorities.into());
        self
    }

    /// Sets the DNS name that the certificate of every member must have. It tells members from other holders of the
    /// authorities' certificates, and is never looked up.
    #[cfg(feature = "tls")]
    pub fn tls_name(mut self, name: impl Into<String>) -> Self {
        self.config.tls_name = Some(name.into());
        self
    }

    /// Limits the TLS connections that are kept open in each direction. With more members than that, the agent closes
    /// the connection that it has used least recently, and spends more time on handshakes.
    #[cfg(feature = "tls")]
    pub const fn tls_connections(mut self, max: usize) -> Self {
        self.config.tls_connections = Some(max);
        self
    }

    /// Replaces the UDP socket. The agent has the transport's address, so `bind` and `advertise` must not be set.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.inputs.transport = Some(Box::new(transport));
        self
    }

    /// Installs a hook, which observes the agent's inputs and outputs and can intercept its datagrams.
    pub fn hook(mut self, hook: impl Hook + 'static) -> Self {
        self.inputs.hook = Box::new(hook);
        self
    }

    /// Starts the agent, and returns without waiting for a seed to respond. The agent logs it if no seed does. Use
    /// [`Agent::wait_until_synced`] to wait for the cluster.
    ///
    /// # Errors
    /// If the configuration or the address cannot be used, or if another agent uses the data folder. An address beyond
    /// loopback needs keys, TLS or [`open`](Self::open).
    pub async fn start(self) -> Result<(Agent, Events), Error> {
        if self.own_thread {
            start::start_on_thread(self.config, self.inputs).await
        } else {
            start::start(self.config, self.inputs).await
        }
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
