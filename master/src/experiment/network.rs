//! Injects the faults that a plan places in the network: instructs the reflector, and records what it did.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use gossip_plan::Run;
use gossip_plan::schedule::Strike;
use gossip_records::clock;
use gossip_records::control::Outage;
use gossip_records::control::datagram::DatagramOrder;
use gossip_records::record::{FaultCounts, NETWORK, Record, RecordBody};

use super::conductor::{Conductor, ExperimentError};
use crate::backend::{Backend, BackendError};
use crate::reflector::{Instruction, NetworkFault, ReflectorClient, ReflectorTally};

/// The master's connection to the reflector.
#[derive(Debug)]
pub(crate) struct ReflectorLink {
    client: ReflectorClient,
    /// The source address of the datagrams that order a node to sleep, leave or crash.
    source: IpAddr,
    /// The number of such datagrams so far, which serves as their sequence number.
    orders_sent: u64,
}

impl ReflectorLink {
    pub(crate) fn new(client: ReflectorClient, source: IpAddr) -> Self {
        Self { client, source, orders_sent: 0 }
    }
}

impl<B: Backend> Conductor<B> {
    fn require_reflector(&mut self) -> Result<&mut ReflectorLink, BackendError> {
        self.reflector
            .as_mut()
            .ok_or_else(|| BackendError::new("order a fault in the network", "there is no reflector"))
    }

    /// Resets the reflector's counters and random seed for a run, and records counts of zero for each node. Does
    /// nothing if there is no reflector.
    pub(super) async fn reset_reflector(&mut self, run: &Run) -> Result<(), ExperimentError> {
        let judge = self.plan().judge;
        let nodes = Some(self.reflector_record_names().into_keys().collect());
        let Some(reflector) = &mut self.reflector else {
            return Ok(());
        };

        let seed = gossip_plan::schedule::seed_for(run.seed, &run.key, "reflector");
        reflector
            .client
            .call(&Instruction::Reset { seed, judge, nodes })
            .await?;

        for name in self.reflector_record_names().into_values() {
            self.record_for_reflector(&name, clock::now_ns(), RecordBody::Faults(FaultCounts::default()))?;
        }
        Ok(())
    }

    /// Starts a fault in the reflector for the nodes that `strike` names as its victims.
    pub(super) async fn impair_network(
        &mut self,
        strike: &Strike,
        model: &netem::Fault<SocketAddr>,
    ) -> Result<(), ExperimentError> {
        let hosts = self.hosts_of(&strike.victims);
        let fault = NetworkFault { id: strike.fault, model: model.map(SocketAddr::ip) };
        self.require_reflector()?
            .client
            .call(&Instruction::Impair { hosts, fault })
            .await?;
        Ok(())
    }

    /// Tells the reflector, if there is one, of a fault that the victims carry out themselves. If it is an outage, it
    /// strikes the frames that wait for their links there.
    pub(super) async fn interrupt_network_links(
        &mut self,
        strike: &Strike,
        model: &netem::Fault<SocketAddr>,
    ) -> Result<(), ExperimentError> {
        let hosts = self.hosts_of(&strike.victims);
        if let Some(reflector) = &mut self.reflector {
            let outage = model.map(SocketAddr::ip);
            reflector
                .client
                .call(&Instruction::InterruptLinks { hosts, outage })
                .await?;
        }
        Ok(())
    }

    /// Tells the reflector, if there is one, that a node has crashed, so that its queued frames are lost.
    pub(super) async fn empty_network_links(&mut self, name: &str) -> Result<(), ExperimentError> {
        if let (Some(reflector), Some(node)) = (&mut self.reflector, self.fleet.get(name)) {
            reflector.client.call(&Instruction::EndProcess(node.addr.ip())).await?;
        }
        Ok(())
    }

    fn hosts_of(&self, names: &[String]) -> Vec<IpAddr> {
        let nodes = names.iter().filter_map(|name| self.fleet.get(name));
        nodes.map(|node| node.addr.ip()).collect()
    }

    /// Has the reflector send a node a datagram with the order to sleep, leave or crash.
    pub(super) async fn order_by_datagram(
        &mut self,
        name: &str,
        fault: u32,
        outage: Outage,
    ) -> Result<(), BackendError> {
        let node = self.fleet.get(name).expect("victims are nodes");
        let to = node.addr;
        // `life` is the id of the node's current process, to which the order is addressed.
        let life = node.life.unwrap_or_default();
        let token = self.collector.token().clone();

        let reflector = self.require_reflector()?;
        reflector.orders_sent += 1;
        let payload = DatagramOrder::new(life, reflector.orders_sent, fault, outage).encode(&token);
        reflector
            .client
            .call(&Instruction::Inject { from: reflector.source, to, payload })
            .await
            .map(drop)
    }

    /// Ends all faults in the network, and writes the records of what the reflector did in this run.
    pub(super) async fn collect_reflector_records(&mut self) -> Result<(), ExperimentError> {
        let Some(reflector) = &mut self.reflector else {
            return Ok(());
        };

        reflector.client.call(&Instruction::Heal).await?;
        let tally = reflector.client.call(&Instruction::Collect).await?.unwrap_or_default();
        let ReflectorTally { changes, counts, bandwidth, frames_dropped, .. } = tally;

        let names = self.reflector_record_names();
        let now_ns = clock::now_ns();
        for change in changes {
            let Some(name) = names.get(&change.host) else { continue };
            let applied = RecordBody::FaultApplied { fault: change.fault, active: change.active };
            self.record_for_reflector(name, change.at_ns, applied)?;
        }

        let counts: BTreeMap<IpAddr, FaultCounts> = counts.into_iter().collect();
        for (host, name) in &names {
            let host_counts = counts.get(host).copied().unwrap_or_default();
            self.record_for_reflector(name, now_ns, RecordBody::Faults(host_counts))?;
        }

        // These are the counts of the queues of the hosts whose bandwidth was limited.
        for (host, counts) in bandwidth {
            let Some(name) = names.get(&host) else { continue };
            let counts = counts.named().map(|(name, count)| (name.to_owned(), count)).collect();
            self.record_for_reflector(name, now_ns, RecordBody::Counters { counts })?;
        }

        // The reflector's own counters are stored under the name `NETWORK`. Lateness is the time by which it sent
        // datagrams later than the fault models asked.
        let counters = [
            ("unjudged_packets", tally.unjudged),
            ("frames", tally.frames),
            ("frames_dropped", frames_dropped),
            ("lateness_median_ns", tally.lateness_median_ns),
            ("lateness_p99_ns", tally.lateness_p99_ns),
        ];
        let counts = counters
            .into_iter()
            .map(|(name, count)| (name.to_owned(), count))
            .collect();
        self.record_for_reflector(NETWORK, now_ns, RecordBody::Counters { counts })?;

        if frames_dropped > 0 {
            return Err(ExperimentError::Deviated(format!(
                "the reflector lost {frames_dropped} frames beside the faults: use fewer nodes, or a quieter machine"
            )));
        }
        Ok(())
    }

    /// Returns, by node address, the name under which the reflector's records about that node are stored.
    fn reflector_record_names(&self) -> BTreeMap<IpAddr, String> {
        self.fleet
            .iter()
            .map(|node| (node.addr.ip(), format!("{NETWORK}/{}", node.name)))
            .collect()
    }

    /// Writes a record on behalf of the reflector, under `name` and with the next free record number.
    fn record_for_reflector(&mut self, name: &str, at_ns: u64, what: RecordBody) -> Result<(), ExperimentError> {
        self.store
            .node_record(name, Record { number: self.store.next(name), at_ns, what })?;
        Ok(())
    }
}
