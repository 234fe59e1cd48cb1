//! Helpers for benchmarks of the simulator: a clock for processor time, and a cluster whose applications send messages.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Config;
use gossip_sim::{Cluster, Latency, Network, Traffic};

/// Returns the processor time that this process has used.
#[must_use]
pub fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Starts the workload on which the simulator is measured: `size` nodes that know each other, each of which sends a
/// message of 64 bytes to a random member every 100 ms. The returned cluster has already run for one second.
#[must_use]
pub fn loaded(size: u32) -> Cluster<SocketAddr> {
    let config = Config { members_max: size as usize, ..Config::lan() };
    // The random seed is 1, and `()` is an observer that does nothing.
    let mut cluster = Cluster::with_members(1, &config, size, ());
    let min = Duration::from_micros(500);
    let max = Duration::from_micros(1_500);
    cluster.set_network(Network::with_latency(Latency::Uniform { min, max }));
    cluster.set_traffic(Some(Traffic { every: Duration::from_millis(100), len: 64 }));

    cluster.run_for(Duration::from_secs(1));
    cluster
}
