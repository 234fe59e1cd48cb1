//! Typed settings for the start of an agent.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use gossip_core::Keyring;

use crate::compat::Overrides;
use crate::start::Extras;
use crate::{Agent, Bytes, Config, Error, Events, Hook, Protocol, Transport, start};

/// Starts an agent. The methods set the keys of a [`Config`], which explains them. `Builder::from(config)` begins with
/// one that was read from a file.
///
/// ```no_run
/// # async fn example() -> Result<(), gossip_node::Error> {
/// let address = std::net::SocketAddr::from(([10, 0, 0, 1], 7400));
/// let builder = gossip_node::Agent::builder().name("web-1").bind(address).tag("role", "web");
/// let (agent, events) = builder.join("seed.example").start().await?;
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct Builder {
    config: Config,
    extras: Extras,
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
        Self { config, extras: Extras::new(Box::new(()), Overrides::default()), own_thread: false }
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

    /// Adds a member to join through: a [`SocketAddr`], or a text such as `HOST` or `HOST:PORT`.
    pub fn join(mut self, seed: impl fmt::Display) -> Self {
        self.config.join.push(seed.to_string());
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

    /// Encrypts all traffic with keys that the program has, in place of a file. [`Agent::set_keys`] rotates them.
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
        self.extras.keys = Some(keys);
        self
    }

    /// Sets the folder with which a restarted agent finds the others without seeds.
    pub fn data(mut self, folder: impl Into<PathBuf>) -> Self {
        self.config.data = Some(folder.into());
        self
    }

    /// Sets the timing and the bounds of the protocol.
    pub fn protocol(mut self, protocol: Protocol) -> Self {
        self.config.protocol = protocol;
        self
    }

    /// Adds a key of the state that the agent has before it meets any member.
    pub fn state(mut self, key: impl Into<String>, value: impl AsRef<[u8]>) -> Self {
        self.extras.state.insert(key.into(), Some(Bytes::copy_from_slice(value.as_ref())));
        self
    }

    /// Names the member that may begin the cluster although no seed responds. See [`Config::first_member`].
    pub fn first_member(mut self, name: impl Into<String>) -> Self {
        self.config.first_member = Some(name.into());
        self
    }

    /// Keeps the state of members that are dead or have left readable, until they are forgotten.
    pub const fn keep_departed_state(mut self, keeps: bool) -> Self {
        self.config.keep_departed_state = keeps;
        self
    }

    /// Runs the agent on a thread of its own, so that a blocked runtime does not get it declared dead. A
    /// [`transport`](Self::transport) must then not depend on that runtime, as a socket that was made in it does. The
    /// thread has the real clock, also in a test that pauses tokio's.
    pub const fn own_thread(mut self, has_own: bool) -> Self {
        self.own_thread = has_own;
        self
    }

    /// Sets the most bytes of this agent's own keys and values.
    pub const fn state_max(mut self, bytes: usize) -> Self {
        self.config.state_max = Some(bytes);
        self
    }

    /// Sets the most memory for the state of all other members.
    pub const fn state_memory(mut self, bytes: usize) -> Self {
        self.config.state_memory = Some(bytes);
        self
    }

    /// Accepts long messages, at the TCP port with the number of the UDP port.
    #[cfg(feature = "long-messages")]
    pub const fn long_messages(mut self, accepts: bool) -> Self {
        self.config.long_messages = accepts;
        self
    }

    /// Replaces the UDP socket. The agent has the transport's address, so `bind` and `advertise` must not be set.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.extras.transport = Some(Box::new(transport));
        self
    }

    /// Passes the agent's inputs and outputs through a hook.
    pub fn hook(mut self, hook: impl Hook + 'static) -> Self {
        self.extras.hook = Box::new(hook);
        self
    }

    /// Starts the agent. Returns at once, whether or not a seed responds: the log says if none does, and
    /// [`Agent::wait_until_synced`] waits for the cluster.
    ///
    /// # Errors
    /// If the configuration or the address cannot be used.
    pub async fn start(self) -> Result<(Agent, Events), Error> {
        if self.own_thread {
            start::start_on_thread(self.config, self.extras).await
        } else {
            start::start(self.config, self.extras).await
        }
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("config", &self.config).finish_non_exhaustive()
    }
}
