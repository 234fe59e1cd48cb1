//! Creates a node from a configuration and a `Setup`.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use super::timers::{Timer, Timers};
use super::{AntiEntropy, FormerMembers, GossipRound, Node, NodePhase, Outbox, Proofs};
#[cfg(feature = "keyring")]
use crate::api::CommandError;
use crate::base::backlog::Backlog;
use crate::base::backoff::Backoff;
use crate::base::rng::Rng;
use crate::base::time::Instant;
use crate::config::{Config, ConfigError};
use crate::coordinates::Coordinates;
use crate::counters::Counters;
use crate::delivery::QUERY_BIT;
use crate::delivery::ledger::Ledgers;
use crate::delivery::log::EventLog;
use crate::delivery::polls::DeliveryPolls;
use crate::detection::FailureDetector;
use crate::members::{MemberTable, Members};
use crate::model::address::Address;
#[cfg(feature = "keyring")]
use crate::model::keyring::Keyring;
use crate::model::member::INCARNATION_MAX;
use crate::queries::Queries;
use crate::rumors::Rumors;
use crate::wire::{Header, VERSION};

/// Everything that distinguishes a new node from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup<'a, A> {
    /// The address at which the other members know this node, and from which its datagrams are sent.
    pub local: A,
    /// The seed of the node's random numbers. Each node of a cluster needs a different seed.
    pub seed: u64,
    /// The node's first incarnation. 0 is fine, because a restarted node learns from the others that it must raise its
    /// incarnation.
    pub incarnation: u32,
    /// The number of this life (one run of the node): 64 random bits from the operating system, which are new with each
    /// start and never stored. Event numbers begin with it, so that other members do not mistake new events for old
    /// ones.
    ///
    /// With 0, a node accepts no keyring. Two lives with the same number would encrypt different datagrams with the
    /// same nonce, which reveals their contents and allows forgeries.
    pub life: u64,
    /// Bytes that all members can read.
    pub metadata: &'a [u8],
    /// The keys that encrypt and decrypt datagrams. [`Command::SetKeyring`](crate::Command::SetKeyring) replaces them.
    #[cfg(feature = "keyring")]
    pub keyring: Option<&'a Keyring>,
}

impl<A> Setup<'_, A> {
    /// Returns the setup of a node at `local` with seed, incarnation and life 0 and without metadata. A simulator
    /// sets its own seed and life in it. Other programs use [`Node::builder`].
    pub const fn zeroed(local: A) -> Self {
        Self {
            local,
            seed: 0,
            incarnation: 0,
            life: 0,
            metadata: &[],
            #[cfg(feature = "keyring")]
            keyring: None,
        }
    }

    fn check(&self, config: &Config) -> Result<(), ConfigError> {
        if self.incarnation > INCARNATION_MAX {
            return Err(ConfigError { name: "incarnation", rule: "must be at most 2^30" });
        }
        if self.metadata.len() > config.metadata_max {
            return Err(ConfigError {
                name: "metadata_max",
                rule: "must not be less than the node's own metadata",
            });
        }
        Ok(())
    }
}

impl<A: Address> Node<A> {
    /// Creates a node that knows no other member yet. Nodes of one process can share a configuration: give each node a
    /// clone of the same `Arc`.
    ///
    /// # Errors
    /// The error names the first invalid value of the configuration. It names `metadata_max` if the metadata are too
    /// long, `incarnation` if the incarnation is above 2^30, and `life` if there is a keyring but `life` is 0.
    pub fn new(now: Instant, config: impl Into<Arc<Config>>, setup: &Setup<'_, A>) -> Result<Self, ConfigError> {
        Self::start(now, config.into(), setup, None)
    }

    /// Creates a node that already knows the members in `table`, and is one of them. It has nothing to gossip and need
    /// not join. Its own metadata and incarnation come from `setup`, whatever the table says.
    ///
    /// This is for simulations and tests of large clusters. Their nodes share the table's memory until they learn
    /// something that differs from it.
    ///
    /// # Errors
    /// Fails like [`new`](Self::new). The error names `members_max` if the table is too large.
    pub fn with_members(
        now: Instant,
        config: impl Into<Arc<Config>>,
        setup: &Setup<'_, A>,
        table: &MemberTable<A>,
    ) -> Result<Self, ConfigError> {
        let mut node = Self::start(now, config.into(), setup, Some(table))?;
        if node.members.len() > node.config.members_max {
            return Err(ConfigError {
                name: "members_max",
                rule: "must not be less than the members of the table",
            });
        }

        if node.members.peer_count() > 0 {
            node.phase = NodePhase::Member;
            node.awaits_first_contact = false;
        }
        Ok(node)
    }

    /// Returns the initial encryption state, with the keyring of `setup` if it has one.
    #[cfg(feature = "keyring")]
    fn initial_sealing(local: A, setup: &Setup<'_, A>) -> Result<super::sealing::Sealing<A>, ConfigError> {
        let mut sealing = super::sealing::Sealing::new();
        sealing
            .set_keyring(&local, setup.life, setup.keyring.cloned())
            .map_err(|error| match error {
                CommandError::NoSecrets => ConfigError {
                    name: "keyring",
                    rule: "must have the secrets of its keys",
                },
                _ => ConfigError { name: "life", rule: "must be given with a keyring" },
            })?;
        Ok(sealing)
    }

    /// Validates the settings, builds the node and starts its timers.
    #[cfg_attr(debug_assertions, inline(never))] // Lets tests link to the copy in the module `precompiled`.
    pub(super) fn start(
        now: Instant,
        config: Arc<Config>,
        setup: &Setup<'_, A>,
        table: Option<&MemberTable<A>>,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        setup.check(&config)?;

        let mut rng = Rng::new(setup.seed);
        let hash_seed = rng.next_u64();
        let local = setup.local.canonical();
        let mut members = Members::new(local, setup.incarnation, setup.metadata, hash_seed, table);
        members.changes_mut().set_max(config.changes_max);
        members.set_name_index(config.name_index);

        let mut node = Self {
            phase: NodePhase::Alone,
            awaits_first_contact: true,
            has_answered_stranger: false,
            timers: Timers::default(),
            members,
            detector: FailureDetector::new(now, rng.next_u64() as u32),
            updates: Backlog::default(),
            rumors: Rumors::new(hash_seed),
            driver_serves_calls: false,
            header: Header::new(VERSION, config.cluster),
            log: EventLog::default(),
            polls: DeliveryPolls::default(),
            ledgers: Ledgers::new(now),
            next_stamp: 0,
            next_addressees: None,
            queries: Queries::default(),
            direct_queries: BTreeMap::new(),
            routes: BTreeMap::new(),
            round: GossipRound::new(),
            unconfirmed_forwards: None,
            anti_entropy: AntiEntropy::new(),
            seeds: Vec::new(),
            // This seeds the secret with which senders validate their addresses.
            proofs: Proofs::new(!(setup.seed ^ setup.life)),
            former_members: FormerMembers::new(),
            coordinates: (config.coordinates_max > 0).then(|| Coordinates::new(config.coordinates_max)),
            metadata_backoff: Backoff::default(),
            return_backoff: Backoff::default(),
            // The upper half of a sequence number identifies this life, and its top bit is set only for queries.
            next_event_sequence: (setup.life & 0x7fff_ffff) << 32,
            next_query_sequence: QUERY_BIT | setup.life << 32,
            #[cfg(feature = "keyring")]
            life: setup.life,
            #[cfg(feature = "keyring")]
            sealing: Self::initial_sealing(local, setup)?,
            outbox: Outbox::new(),
            sends_short_datagrams: false,
            events: VecDeque::new(),
            counters: Counters::default(),
            drawn_slots: Vec::new(),
            config,
            rng,
        };

        node.start_timers(now);
        Ok(node)
    }

    /// Starts the periodic timers at random phases, so that the nodes of a cluster do not act together.
    pub(super) fn start_timers(&mut self, now: Instant) {
        for (timer, interval) in [
            (Timer::Gossip, self.config.gossip_interval),
            (Timer::Probe, self.config.probe_interval),
        ] {
            // The phase is a random number of steps, each 1/65,536 of the interval.
            let step_nanos = interval.as_nanos() as u64 >> 16;
            let phase = u64::from(self.rng.below(1 << 16)) * step_nanos;
            self.timers.set(timer, now + Duration::from_nanos(phase));
        }

        // With `synchronous_rounds`, the first round moves to a multiple of the gossip interval instead.
        self.align_gossip_timer(now);
    }
}
