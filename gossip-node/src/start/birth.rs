//! Creates the node of a starting agent, from the snapshot if there is a usable one.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Instant, Node, RestoreError, Setup, Snapshot, SnapshotError};
use tokio::task::spawn_blocking;
use tracing::info;

use crate::Error;
use crate::hook::{Hook, Step};
use crate::seeds::seeds_in_snapshot;
use crate::snapshot_file::SnapshotFile;
use crate::timer::Time;

/// The things from which a node is created.
pub(super) struct NodeBirth<'a> {
    pub(super) config: gossip_core::Config,
    pub(super) setup: &'a Setup<'a, SocketAddr>,
    /// The size of the socket's receive buffer, which the hook is told.
    pub(super) receive_buffer: u64,
    /// The setting `join_from_snapshot`.
    pub(super) joins_from_snapshot: bool,
}

/// The things that an agent takes from its snapshot.
#[derive(Default)]
struct Inheritance {
    /// The restored node, unless the agent has to begin as a new member.
    node: Option<Node<SocketAddr>>,
    former: FormerCluster,
}

/// The cluster that a snapshot tells of.
#[derive(Default)]
pub(super) struct FormerCluster {
    /// The addresses that count as seeds.
    pub(super) seeds: Vec<SocketAddr>,
    /// True if the restored node calls other members.
    pub(super) has_members: bool,
}

impl NodeBirth<'_> {
    /// Returns the node, and what its snapshot says about its cluster.
    ///
    /// An unusable snapshot is set aside under another name. If that fails, `file` becomes `None`, so that the snapshot
    /// is not overwritten.
    pub(super) async fn make_node(
        self,
        hook: &mut dyn Hook,
        time: Time,
        file: &mut Option<SnapshotFile>,
    ) -> Result<(Node<SocketAddr>, FormerCluster), Error> {
        let saved = match file.clone() {
            Some(file) => spawn_blocking(move || file.read()).await.map_err(|_| Error::Ended)?,
            None => Ok(None),
        };
        let snapshot = saved.as_ref().ok().and_then(Option::as_ref);
        let snapshot = snapshot.map(|(bytes, age)| (&bytes[..], *age));

        let now = hook.clock(time.now());
        let inherited = match snapshot.map(|(bytes, age)| self.inherit(now, bytes, age)) {
            Some(Ok(inheritance)) => Ok(inheritance),
            Some(Err(RestoreError::Config(error))) => return Err(Error::config("protocol", error.to_string())),
            Some(Err(RestoreError::Snapshot(error @ SnapshotError::Address))) => Err(format!(
                "{error} (with --join-from-snapshot, its members would be seeds)"
            )),
            Some(Err(RestoreError::Snapshot(error))) => Err(error.to_string()),
            None => saved
                .as_ref()
                .map(|_| Inheritance::default())
                .map_err(ToString::to_string),
        };

        if let Err(problem) = &inherited
            && let Some(unusable) = file.take()
        {
            *file = unusable.set_aside(problem).await;
        }
        let Inheritance { node, former } = inherited.unwrap_or_default();

        let start = Step::Start {
            config: &self.config,
            setup: self.setup,
            snapshot: snapshot.filter(|_| node.is_some()),
            receive_buffer: self.receive_buffer,
        };
        hook.observe(now, start);

        let node = match node {
            Some(restored) => restored,
            None => {
                Node::new(now, self.config, self.setup).map_err(|error| Error::config("protocol", error.to_string()))?
            }
        };
        Ok((node, former))
    }

    /// Takes what it can from the bytes of a snapshot, whose age is `ago`.
    fn inherit(&self, now: Instant, bytes: &[u8], ago: Duration) -> Result<Inheritance, RestoreError> {
        let snapshot = Snapshot::parse(bytes)?;
        let members = snapshot.members().count();

        let node = match Node::restore(now, self.config.clone(), self.setup, &snapshot, ago) {
            Ok(node) => {
                info!(members, ?ago, "restored from a snapshot");
                Some(node)
            }
            // The address is a member's identity, so the agent begins as a new member. `restore` reports this error
            // only for a snapshot of the same network.
            Err(RestoreError::Snapshot(SnapshotError::Address)) if self.joins_from_snapshot => {
                info!(members, ?ago, from = %snapshot.local, "moved: joining through the members of the snapshot");
                None
            }
            // An agent that has never known another one loses nothing, as when it moves on from loopback.
            Err(RestoreError::Snapshot(SnapshotError::Address)) if members + snapshot.seeds().count() == 0 => None,
            Err(error) => return Err(error),
        };

        let seeds = self
            .joins_from_snapshot
            .then(|| seeds_in_snapshot(&snapshot, self.setup.local));
        let former = FormerCluster {
            seeds: seeds.unwrap_or_default(),
            has_members: node.is_some() && members > 0,
        };
        Ok(Inheritance { node, former })
    }
}
