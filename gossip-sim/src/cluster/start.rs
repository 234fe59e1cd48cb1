//! Starts, restarts and crashes the nodes of a simulated cluster, and gives them commands. A host outlives its
//! processes: each start begins a new life of its node. A *twin* is a second host at the address of another one.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::raw::{Command, Input, InputError, MemberTable, Setup};
use gossip_core::{CommandError, Config, Node, RestoreError, Snapshot};

use super::Cluster;
use crate::addresses::{Addresses, HOSTS_MAX, NodeId};
use crate::host::{Clock, HostFaults, HostState, ProcessParameters, Restart, StartOptions};
use crate::observe::{Handled, Lifecycle, Observer};

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Creates a cluster of the nodes 0..`size`, which join through node 0, and runs it until every node knows every
    /// node.
    ///
    /// # Panics
    /// If the configuration is invalid, or the cluster did not converge within five minutes.
    #[must_use]
    pub fn converged(seed: u64, config: &Config, size: u32, observer: O) -> Self {
        let mut cluster = Self::new(seed, observer);
        cluster.start_and_join(config, 0..size);
        let took = cluster.run_until(Duration::from_secs(300), Self::is_complete);
        assert!(took.is_some(), "{size} nodes did not converge: {:?}", cluster.sizes());
        cluster
    }

    /// Creates a cluster of the nodes 0..`size`, which know each other from the start.
    ///
    /// # Panics
    /// If the configuration is invalid.
    #[must_use]
    pub fn with_members(seed: u64, config: &Config, size: u32, observer: O) -> Self {
        let mut cluster = Self::new(seed, observer);
        cluster.start_with_members(config, 0..size);
        cluster
    }

    /// Starts nodes on the hosts `ids`. They all join at once through the first of these hosts.
    pub fn start_and_join(&mut self, config: &Config, ids: std::ops::Range<NodeId>) {
        let first_host = ids.start;
        for id in ids {
            self.start_at(id, config, &StartOptions::default());
            self.join(id, &[first_host]);
        }
    }

    /// Starts nodes on the hosts `ids`, which know each other from the start. They share the memory of their initial
    /// member table.
    ///
    /// # Panics
    /// If the configuration is invalid.
    pub fn start_with_members(&mut self, config: &Config, ids: std::ops::Range<NodeId>) {
        // Each member has its address, incarnation 0 and no metadata.
        let members = MemberTable::new(ids.clone().map(|id| (A::of(id), 0, &[][..])));
        let options = StartOptions { members: Some(&members), ..StartOptions::default() };
        for id in ids {
            self.start_at(id, config, &options);
        }
    }

    /// Starts a node on a new host with the next higher id, and returns that id.
    ///
    /// # Panics
    /// As [`start_at`](Self::start_at).
    pub fn start(&mut self, config: &Config, options: &StartOptions<'_, A>) -> NodeId {
        let id = self.hosts.len() as NodeId;
        self.start_at(id, config, options);
        id
    }

    /// Starts a node on a new host. It knows no members, unless the options name some.
    ///
    /// # Panics
    /// If there is such a host already, or the configuration, the options or the snapshot are invalid.
    pub fn start_at(&mut self, id: NodeId, config: &Config, options: &StartOptions<'_, A>) {
        assert!(id < HOSTS_MAX, "host {id}: a cluster has {HOSTS_MAX} hosts at most");
        let index = id as usize;
        if index >= self.hosts.len() {
            self.hosts.resize_with(index + 1, || None);
        }
        assert!(self.hosts[index].is_none(), "host {id} was started before: restart it");

        if let Some(original) = options.twin_of {
            assert!(
                self.host(original).address == original,
                "a twin of a host that has its own address"
            );
            // The original and its twin take turns in receiving the datagrams for their address.
            let is_twins_turn = false;
            self.twins.insert(original, (id, is_twins_turn));
        }

        let parameters = ProcessParameters {
            config: self.shared_config(config),
            metadata: options.metadata.into(),
            keyring: options.keyring.cloned(),
            seed: options.seed,
            lives: 0,
            crashed_at: 0,
            snapshot: None,
        };
        self.hosts[index] = Some(HostState {
            node: None,
            is_up: false,
            has_left: false,
            address: options.twin_of.unwrap_or(id),
            timer_at: u64::MAX,
            timeout_at: u64::MAX,
            last_sent: (u64::MAX, 0),
            silent_in: None,
            clock: Clock::new(self.now, options.drift_ppm),
            faults: None,
            answer: None,
            parameters: Box::new(parameters),
        });

        self.create_node(id, options)
            .unwrap_or_else(|error| panic!("host {id} cannot be started: {error}"));
        self.report_lifecycle(id, Lifecycle::Started);
        self.drain_outputs(id);
    }

    /// Restarts the process of a host with its former configuration, metadata and keyring. The faults of the old
    /// process end, but the host's fault models stay in force, because they belong to the network.
    ///
    /// # Errors
    /// If the snapshot is invalid. The host is then down.
    ///
    /// # Panics
    /// If no node was ever started there.
    pub fn restart(&mut self, id: NodeId, how: &Restart) -> Result<(), RestoreError> {
        self.crash(id);
        let snapshot = self.snapshot_for(id, how);
        let snapshot = snapshot.as_ref().map(|(bytes, taken_ago)| (&**bytes, *taken_ago));
        self.start_next_life(id, &StartOptions { snapshot, ..StartOptions::default() })
    }

    /// Restarts a host with different clocks. Its monotonic clock shows `uptime`, and according to its wall clock the
    /// snapshot was taken `taken_ago`.
    pub(crate) fn restart_with_clocks(
        &mut self,
        id: NodeId,
        how: &Restart,
        uptime: Duration,
        taken_ago: Duration,
    ) -> Result<(), RestoreError> {
        self.crash(id);
        let now = self.now;
        let snapshot = self.snapshot_for(id, how);
        self.host_mut(id).clock.set(now, uptime);
        let snapshot = snapshot.as_ref().map(|(bytes, _)| (&**bytes, taken_ago));
        self.start_next_life(id, &StartOptions { snapshot, ..StartOptions::default() })
    }

    /// Returns the snapshot with which a host restarts and the snapshot's age, or `None` for a fresh start.
    fn snapshot_for(&self, id: NodeId, how: &Restart) -> Option<(Arc<[u8]>, Duration)> {
        let host = self.host(id);
        match (how, &host.parameters.snapshot) {
            (Restart::Fresh, _) => None,
            (Restart::From { bytes, taken_ago }, _) => Some((bytes.clone(), *taken_ago)),
            (Restart::FromSnapshot, Some((bytes, at))) => Some((bytes.clone(), Duration::from_nanos(self.now - at))),
            (Restart::FromSnapshot, None) => {
                // No snapshot was stored, so one is taken of the node as it was at the crash.
                let mut bytes = Vec::new();
                let crashed_at = host.parameters.crashed_at;
                self.node(id).snapshot(host.clock.local_time(crashed_at), &mut bytes);
                Some((bytes.into(), Duration::from_nanos(self.now - crashed_at)))
            }
        }
    }

    /// Restarts the process of a host with another configuration, metadata and keyring. Its address and its clock stay.
    ///
    /// # Errors
    /// As [`restart`](Self::restart).
    ///
    /// # Panics
    /// As [`restart`](Self::restart).
    pub fn restart_with(
        &mut self,
        id: NodeId,
        config: &Config,
        options: &StartOptions<'_, A>,
    ) -> Result<(), RestoreError> {
        self.crash(id);

        let config = self.shared_config(config);
        let parameters = &mut self.host_mut(id).parameters;
        parameters.config = config;
        parameters.metadata = options.metadata.into();
        parameters.keyring = options.keyring.cloned();

        self.start_next_life(id, options)
    }

    /// Sets the metadata with which the next processes of a host start.
    pub(crate) fn set_initial_metadata(&mut self, id: NodeId, metadata: &[u8]) {
        self.host_mut(id).parameters.metadata = metadata.into();
    }

    fn start_next_life(&mut self, id: NodeId, options: &StartOptions<'_, A>) -> Result<(), RestoreError> {
        self.create_node(id, options)?;
        self.report_lifecycle(id, Lifecycle::Restarted);
        self.drain_outputs(id);
        Ok(())
    }

    /// Creates the node for a host's next life. Reads only the options that concern this one life: `snapshot` and
    /// `members`.
    fn create_node(&mut self, id: NodeId, options: &StartOptions<'_, A>) -> Result<(), RestoreError> {
        let virtual_now = self.now;
        let master_seed = self.seed;
        let host = self.host_mut(id);
        let now = host.clock.local_time(virtual_now);
        let parameters = &mut host.parameters;
        parameters.lives += 1;

        let seed = match parameters.seed {
            // The first life has the same seed as a real node with this seed.
            Some(seed) if parameters.lives == 1 => netem::seed::child(seed, "core"),
            Some(seed) => netem::seed::child(seed, &format!("core/{}", parameters.lives)),
            None => netem::seed::child(master_seed, &format!("node/{id}/{}", parameters.lives)),
        };

        let setup = Setup {
            seed,
            life: netem::seed::child(seed, "life"),
            metadata: &parameters.metadata,
            keyring: parameters.keyring.as_ref(),
            ..Setup::zeroed(A::of(host.address))
        };
        let config = parameters.config.clone();
        let node = match (options.snapshot, options.members) {
            (Some((bytes, taken_ago)), _) => Node::restore(now, config, &setup, &Snapshot::parse(bytes)?, taken_ago)?,
            (None, Some(members)) => Node::with_members(now, config, &setup, members)?,
            (None, None) => Node::new(now, config, &setup)?,
        };

        host.node = Some(node);
        host.timer_at = u64::MAX;
        host.timeout_at = u64::MAX;
        host.is_up = true;
        host.has_left = false;
        Ok(())
    }

    /// Returns a shared copy of `config`. Reuses the previous allocation if the configuration is equal.
    fn shared_config(&mut self, config: &Config) -> Arc<Config> {
        match &self.last_config {
            Some(last) if **last == *config => last.clone(),
            _ => self.last_config.insert(Arc::new(config.clone())).clone(),
        }
    }

    /// Tells a node to join through others.
    ///
    /// # Panics
    /// If the node is not up, or if there are more than [`SEEDS_MAX`](gossip_core::SEEDS_MAX) seeds.
    pub fn join(&mut self, id: NodeId, seeds: &[NodeId]) {
        let seeds: Vec<A> = seeds.iter().map(|&seed| A::of(seed)).collect();
        self.report_lifecycle(id, Lifecycle::Joining);
        self.command(id, Command::Join { seeds })
            .expect("a host that is up, and few seeds");
    }

    /// Tells a node to leave. Its host stays up.
    ///
    /// # Panics
    /// If it is not up, or has left already.
    pub fn leave(&mut self, id: NodeId) {
        self.report_lifecycle(id, Lifecycle::Leaving);
        self.command(id, Command::Leave)
            .expect("a host that is up, and a member");
    }

    /// Makes a host fall silent, without a graceful leave. Datagrams that it has not read are lost. Does nothing if the
    /// host is down.
    pub fn crash(&mut self, id: NodeId) {
        if !self.is_up(id) {
            return;
        }

        let now = self.now;
        let host = self.host_mut(id);
        host.is_up = false;
        host.timer_at = u64::MAX;
        host.parameters.crashed_at = now;

        if let Some(faults) = &mut host.faults {
            if let Some(netem) = &mut faults.netem {
                let linger = if host.has_left {
                    netem::LEAVE_LINGER
                } else {
                    Duration::ZERO
                };
                netem.end_process(Duration::from_nanos(now) + linger);
            }

            // The faults of the process end, but the fault models stay, because they belong to the network.
            **faults = HostFaults {
                netem: faults.netem.take(),
                ..HostFaults::default()
            };
        }
        self.free_ended_faults(id);

        self.report_lifecycle(id, Lifecycle::Crashed);
    }

    /// Drops the node of a host that is down, which frees its memory.
    ///
    /// # Panics
    /// If the host is up.
    pub fn remove(&mut self, id: NodeId) {
        assert!(!self.is_up(id), "host {id} is up: crash it first");
        self.host_mut(id).node = None;
    }

    /// Takes a snapshot of a node and stores it for [`Restart::FromSnapshot`].
    pub fn snapshot(&mut self, id: NodeId) -> Arc<[u8]> {
        let mut bytes = Vec::new();
        self.node(id).snapshot(self.clock(id), &mut bytes);
        let bytes: Arc<[u8]> = bytes.into();
        self.host_mut(id).parameters.snapshot = Some((bytes.clone(), self.now));
        bytes
    }

    /// Gives a node a command and carries out the effects.
    ///
    /// # Errors
    /// The node's error, or [`CommandError::Left`] if the host is not up.
    pub fn command(&mut self, id: NodeId, command: Command<A>) -> Handled<A> {
        if !self.is_up(id) {
            return Err(InputError::Command(CommandError::Left));
        }

        if matches!(command, Command::Join { .. }) {
            self.host_mut(id).has_left = false;
        }
        let outcome = self.handle_input(id, Input::Command(command));
        self.drain_outputs(id);
        outcome
    }

    /// Gives a node a request and carries out the effects. Observers do not see it as an input.
    ///
    /// # Errors
    /// As [`command`](Self::command).
    pub fn request(&mut self, id: NodeId, request: gossip_core::raw::Request<A>) -> Result<(), CommandError> {
        if !self.is_up(id) {
            return Err(CommandError::Left);
        }

        let now = self.clock(id);
        let node = self.host_mut(id).node.as_mut().ok_or(CommandError::Left)?;
        let result = node.request(now, request);
        self.drain_outputs(id);
        result
    }

    /// Hands a datagram directly to a node, bypassing the network and the faults of its host.
    pub fn inject(&mut self, to: NodeId, from: A, bytes: &[u8]) -> Handled<A> {
        let handled = self.handle_input(to, Input::Datagram { from, bytes });
        self.drain_outputs(to);
        handled
    }

    /// Advances the clock of a host by `forward`, and sets its drift from now on.
    pub fn set_clock(&mut self, id: NodeId, drift_ppm: i32, forward: Duration) {
        let now = self.now;
        self.host_mut(id).clock.adjust(now, drift_ppm, forward);
        if self.is_up(id) {
            self.schedule_timer(id);
        }
    }
}
