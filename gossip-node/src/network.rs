//! Moves datagrams between the socket and the core.
//!
//! On the way they pass through `Paths`, which hides address translation from the core. This file also carries out the
//! work that `Paths` asks for, and links it to the book of seeds.

use std::io;
use std::net::SocketAddr;

use gossip_core::wire::DecodeError;
use gossip_core::{Event, Instant, Node};
use tokio::task::JoinSet;

use crate::Driver;
use crate::handle::WeakHandle;
use crate::hook::DatagramDirection;
use crate::paths::{AgentView, InboundDatagram, PathOutput, Paths};
use crate::seeds::SeedBook;
use crate::socket::Socket;
use crate::warnings::{Diagnosis, Warnings};

/// The socket, and what the agent knows about how to reach other agents.
pub(crate) struct Network {
    pub(crate) socket: Socket,
    pub(crate) paths: Paths,
    /// The seeds, and the addresses to which they resolve.
    pub(crate) seed_book: SeedBook,
    pub(crate) warnings: Warnings,
    /// The running lookups of the seeds' host names.
    pub(crate) lookups: JoinSet<()>,
    /// The handle through which lookups return their results to the driver.
    pub(crate) agent: WeakHandle,
}

impl Network {
    pub(crate) fn new(
        socket: Socket,
        paths: Paths,
        seed_book: SeedBook,
        warnings: Warnings,
        agent: WeakHandle,
    ) -> Self {
        Self {
            socket,
            paths,
            seed_book,
            warnings,
            lookups: JoinSet::new(),
            agent,
        }
    }

    /// Sends a datagram of the core. A failure to send to a live member or a seed causes a warning.
    pub(crate) fn send(&mut self, now: Instant, node: &Node<SocketAddr>, to: SocketAddr, datagram: &[u8]) {
        // The route is the source address to send from. The datagram gets an envelope if this agent holds a ticket from
        // the receiver.
        let (route, bytes) = self.paths.wrap(node.local(), to, datagram);
        // Other failures are ignored: a full send buffer is ordinary loss, and a non-member's address may be spoofed.
        if let Err(error) = self.socket.send(route, to, bytes)
            && error.kind() != io::ErrorKind::WouldBlock
            && (node.member(&to).is_some_and(|member| member.state.is_live()) || node.seeds().contains(&to))
        {
            let trouble = Diagnosis::SendFailed { from: node.local(), to, reason: error.to_string() };
            self.warnings.report(trouble.clone());
            self.paths.record_failure(now, to, trouble);
        }
    }

    pub(crate) fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let counters = self.paths.counters().into_iter();
        #[cfg(feature = "tls")]
        let counters = counters.chain(self.socket.tls.as_ref().map(|tls| tls.counters()).into_iter().flatten());
        counters.chain([("seeds_dropped", self.seed_book.dropped)])
    }

    /// Adapts the reason why a seed does not let the agent join to the kind of socket.
    #[cfg_attr(not(feature = "tls"), allow(clippy::unused_self))]
    pub(crate) fn explain(&self, cause: Diagnosis) -> Diagnosis {
        #[cfg(feature = "tls")]
        if let (Diagnosis::NoAnswer(seed), Some(_)) = (&cause, &self.socket.tls) {
            return Diagnosis::Tls(crate::tls::TlsTrouble::NoAnswer(*seed));
        }
        cause
    }
}

impl Driver {
    /// Borrows the network mutably, together with the read-only view of the agent that `Paths` needs.
    pub(crate) fn network_and_view(&mut self, now: Instant) -> (&mut Network, AgentView<'_>) {
        let view = AgentView {
            now,
            node: &self.node,
            keyring: self.keyring.as_ref(),
        };
        (&mut self.network, view)
    }

    /// Processes a packet from the socket.
    pub(crate) fn on_received(&mut self, at: Instant, source: SocketAddr, bytes: &[u8]) {
        let (network, view) = self.network_and_view(at);
        if let Some(InboundDatagram { from, bytes, is_stale }) = network.paths.receive(view, source, bytes) {
            // If the core accepts the datagram, it is authentic. Only then are out-of-date tickets for the path
            // renewed.
            let accepted_before = is_stale.then(|| self.node.counters().datagrams_accepted);
            self.deliver(at, from, bytes);
            if accepted_before.is_some_and(|accepted_before| self.node.counters().datagrams_accepted > accepted_before)
            {
                let (network, view) = self.network_and_view(at);
                network.paths.renew_tickets(view, from);
            }
        }

        self.drain_path_outputs();
    }

    /// Gives the core a datagram, unless it is intercepted by the hook, which a program can install to observe the
    /// agent's inputs and outputs.
    fn deliver(&mut self, at: Instant, from: SocketAddr, bytes: &[u8]) {
        if !self.hook.intercept(at, DatagramDirection::In, from, bytes) {
            self.on_datagram(at, from, bytes);
        }
    }

    /// Passes a datagram that the core refused to `Paths`, which diagnoses the cause.
    pub(crate) fn on_refused(&mut self, at: Instant, from: SocketAddr, bytes: &[u8], error: DecodeError) {
        let (network, view) = self.network_and_view(at);
        network.paths.on_refused(view, from, bytes, error);
    }

    /// Takes the outcome of a TLS connection to `to`, which is `None` if it has been established.
    #[cfg(feature = "tls")]
    pub(crate) fn on_connection_attempt(&mut self, to: SocketAddr, trouble: Option<Diagnosis>) {
        let Some(trouble) = trouble else {
            return self.network.paths.forget_connection_failure(to);
        };

        // Other troubles are logged only if they keep the agent from joining. The protocol reports crashed members.
        if trouble.is_certain() {
            self.network.warnings.report(trouble.clone());
        }
        if self.node.seeds().contains(&to) {
            let now = self.now();
            self.network.paths.record_failure(now, to, trouble);
        }
    }

    pub(crate) fn update_paths(&mut self, at: Instant, event: &Event<SocketAddr>) {
        let (network, view) = self.network_and_view(at);
        network.paths.on_event(view, event);
    }

    /// Carries out all work that `Paths` has queued.
    pub(crate) fn drain_path_outputs(&mut self) {
        while let Some(output) = self.network.paths.poll_output() {
            match output {
                // A failure is ignored here. The socket counts it, and sending the core's datagrams to that address
                // reports it.
                PathOutput::Send(route, to, bytes) => drop(self.network.socket.send(route, to, &bytes)),
                PathOutput::Deliver(from, bytes) => {
                    let now = self.now();
                    self.deliver(now, from, &bytes);
                }
                // This non-member has become reachable, so a `Join` that failed before may now succeed.
                PathOutput::Opened(peer) => {
                    self.network.seed_book.call_again(peer);
                    self.call_seeds();
                }
                PathOutput::Warn(trouble) => self.warnings.report(trouble),
            }
        }
    }
}
