//! The state that all tasks of an agent's TLS transport share, and the lifetime of those tasks.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::credentials::Credentials;
use super::trouble::{ConnectionFailure, TlsTrouble};
use crate::Driver;
use crate::address::LocalAddresses;
use crate::handle::WeakHandle;
use crate::warnings::{Diagnosis, Warnings};

/// This agent's end of all its TLS connections.
#[derive(Debug)]
pub(crate) struct TlsEndpoint {
    /// The advertised address, which this agent states in each connection.
    pub(super) address: SocketAddr,
    /// The address from which connections are opened, or `None` if the kernel chooses it.
    pub(super) source: Option<IpAddr>,
    pub(super) credentials: watch::Sender<Arc<Credentials>>,
    pub(super) counters: TlsCounters,
    warnings: Warnings,
    pub(super) agent: WeakHandle,
    /// The agent's runtime. A dropped agent sends its last datagrams from wherever it is dropped.
    runtime: runtime::Handle,
    /// Becomes true when the agent has ended. Each task holds a receiver, so the channel closes with the last task.
    is_stopping: watch::Sender<bool>,
}

/// The counts since the agent's start. `docs/dev/agent.md` describes them.
#[derive(Debug, Default)]
pub(super) struct TlsCounters {
    pub(super) connections_opened: SharedCounter,
    pub(super) connections_accepted: SharedCounter,
    pub(super) connections_failed: SharedCounter,
    pub(super) connections_refused: SharedCounter,
    pub(super) connections_broken: SharedCounter,
    pub(super) connections_evicted: SharedCounter,
    pub(super) datagrams_dropped: SharedCounter,
    pub(super) renewals: SharedCounter,
    pub(super) renewals_refused: SharedCounter,
}

#[derive(Debug, Default)]
pub(super) struct SharedCounter(AtomicU64);

impl SharedCounter {
    pub(super) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }
}

impl TlsEndpoint {
    pub(super) fn new(own: LocalAddresses, credentials: Credentials, warnings: Warnings, agent: WeakHandle) -> Self {
        Self {
            address: own.advertised,
            source: Some(own.bound.ip()).filter(|ip| !ip.is_unspecified()),
            credentials: watch::Sender::new(Arc::new(credentials)),
            counters: TlsCounters::default(),
            warnings,
            agent,
            runtime: runtime::Handle::current(),
            is_stopping: watch::Sender::new(false),
        }
    }

    /// Spawns a task that may run for the time `grace` after the agent has ended.
    pub(super) fn spawn(&self, grace: Duration, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut is_stopping = self.is_stopping.subscribe();
        let run = async move {
            let overdue = async {
                let _ = is_stopping.wait_for(|&is_stopping| is_stopping).await;
                sleep(grace).await;
            };
            tokio::select! {
                () = task => {}
                () = overdue => {}
            }
        };
        self.runtime.spawn(run).abort_handle()
    }

    pub(super) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Waits until all tasks have ended. The last datagrams have then been sent or given up, and the port is free.
    pub(crate) async fn stopped(&self) {
        self.is_stopping.closed().await;
    }

    pub(super) fn warn(&self, trouble: TlsTrouble) {
        self.warnings.report(Diagnosis::Tls(trouble));
    }

    /// Logs the failure of an accepted connection, unless a crash of the caller or a probe of the port explains it.
    pub(super) fn report_incoming(&self, from: IpAddr, failure: ConnectionFailure) {
        let trouble = TlsTrouble::Incoming { from, failure };
        if trouble.is_certain() {
            self.warn(trouble);
        }
    }

    /// Tells the agent how an attempt to connect has ended, so that it can explain why a seed does not let it join.
    pub(super) async fn report_outgoing(&self, to: SocketAddr, failure: Option<ConnectionFailure>) {
        let trouble = failure.map(|failure| Diagnosis::Tls(TlsTrouble::Outgoing { to, failure }));
        let report = move |driver: &mut Driver| driver.on_connection_attempt(to, trouble);
        // This fails only if the agent has ended.
        let _ = self.agent.with(report).await;
    }

    pub(crate) fn counters(&self) -> [(&'static str, u64); 9] {
        let counters = &self.counters;
        [
            ("tls_connections_opened", &counters.connections_opened),
            ("tls_connections_accepted", &counters.connections_accepted),
            ("tls_connections_failed", &counters.connections_failed),
            ("tls_connections_refused", &counters.connections_refused),
            ("tls_connections_broken", &counters.connections_broken),
            ("tls_connections_evicted", &counters.connections_evicted),
            ("tls_datagrams_dropped", &counters.datagrams_dropped),
            ("tls_renewals", &counters.renewals),
            ("tls_renewals_refused", &counters.renewals_refused),
        ]
        .map(|(name, counter)| (name, counter.0.load(Ordering::Relaxed)))
    }
}
