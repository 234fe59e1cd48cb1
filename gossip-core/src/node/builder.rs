//! The builder with which a program creates a node.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Node, Setup};
use crate::base::time::Instant;
use crate::config::{Config, ConfigError};
use crate::frame;
use crate::model::address::Address;
#[cfg(feature = "keyring")]
use crate::model::keyring::Keyring;
use crate::snapshot::{RestoreError, Snapshot};

/// Configures and starts a [`Node`]. [`Node::builder`] returns one.
#[derive(Debug, Clone)]
#[must_use]
pub struct NodeBuilder<A> {
    local: A,
    config: Config,
    name: String,
    tags: Vec<(String, String)>,
    /// Metadata of the program's own layout, in place of the name and the tags.
    raw_metadata: Option<Vec<u8>>,
    #[cfg(feature = "keyring")]
    keyring: Option<Keyring>,
}

/// # Creating a node
impl<A: Address> Node<A> {
    /// Returns a builder for the node at `local`. That is the address from which it sends, and at which the other
    /// members reach it.
    pub fn builder(local: A) -> NodeBuilder<A> {
        NodeBuilder {
            local,
            config: Config::lan(),
            name: String::new(),
            tags: Vec::new(),
            raw_metadata: None,
            #[cfg(feature = "keyring")]
            keyring: None,
        }
    }
}

impl<A: Address> NodeBuilder<A> {
    /// Sets the timing and the limits. The default is [`Config::lan`], which agents have too.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Sets the name under which other members list the node. It has at most 63 bytes.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Adds a tag that all members see.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.push((key.into(), value.into()));
        self
    }

    /// Sets metadata of the program's own layout, in place of a name and tags.
    pub fn metadata(mut self, metadata: impl Into<Vec<u8>>) -> Self {
        self.raw_metadata = Some(metadata.into());
        self
    }

    /// Encrypts all datagrams with these keys.
    #[cfg(feature = "keyring")]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// Creates the node, which knows no other member yet.
    ///
    /// `fill_random` fills a buffer with random bytes from the operating system or the hardware, as `getrandom::fill`
    /// does. The bytes must differ at each start. They tell this run's events from those of earlier runs, and keep
    /// encryption from using a nonce twice.
    ///
    /// # Errors
    /// The error names the first invalid setting. It names `random` if `fill_random` fails or writes nothing random.
    pub fn start<E>(
        self,
        now: Instant,
        fill_random: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Node<A>, ConfigError> {
        let metadata = self.encoded_metadata()?;
        let setup = self.setup(&metadata, fill_random)?;
        Node::new(now, self.config.clone(), &setup)
    }

    /// Like [`start`](Self::start), but continues from what [`Node::snapshot`] wrote `age` ago. The node then finds its
    /// cluster without seeds, and does not deliver the snapshot's events again. If the age is unknown, pass zero.
    ///
    /// # Errors
    /// The same as for `start`, and also if the snapshot is damaged, or from another address or cluster.
    pub fn restore<E>(
        self,
        now: Instant,
        fill_random: impl FnOnce(&mut [u8]) -> Result<(), E>,
        snapshot: &[u8],
        age: Duration,
    ) -> Result<Node<A>, RestoreError> {
        let snapshot = Snapshot::parse(snapshot)?;
        let metadata = self.encoded_metadata()?;
        let setup = self.setup(&metadata, fill_random)?;
        Node::restore(now, self.config.clone(), &setup, &snapshot, age)
    }

    fn encoded_metadata(&self) -> Result<Vec<u8>, ConfigError> {
        let has_name_or_tags = !self.name.is_empty() || !self.tags.is_empty();
        match (&self.raw_metadata, has_name_or_tags) {
            (Some(_), true) => Err(ConfigError {
                name: "metadata",
                rule: "must not be given together with a name or tags",
            }),
            (raw, false) => Ok(raw.clone().unwrap_or_default()),
            (None, true) => {
                let tags: Vec<(&str, &str)> = self.tags.iter().map(|(key, value)| (&**key, &**value)).collect();
                frame::encode_metadata(&self.name, &tags).map_err(|_| ConfigError {
                    name: "name",
                    rule: "must have at most 63 bytes, and each key and value of a tag at most 255",
                })
            }
        }
    }

    fn setup<'a, E>(
        &'a self,
        metadata: &'a [u8],
        fill_random: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Setup<'a, A>, ConfigError> {
        let mut words = [[0; 8]; 2];
        fill_random(words.as_flattened_mut()).map_err(|_| ConfigError {
            name: "random",
            rule: "must be available: the source of random bytes has failed",
        })?;

        // A real source all but never gives such numbers. A function that writes nothing, or one constant, does.
        let [seed, life] = words.map(u64::from_le_bytes);
        if seed == life || seed == 0 || life == 0 {
            return Err(ConfigError {
                name: "random",
                rule: "must fill the whole buffer with random bytes, as getrandom::fill does",
            });
        }

        Ok(Setup {
            local: self.local,
            seed,
            incarnation: 0,
            life,
            metadata,
            #[cfg(feature = "keyring")]
            keyring: self.keyring.as_ref(),
        })
    }
}
