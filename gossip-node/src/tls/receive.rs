//! Reads the datagrams of one accepted connection, and passes them to the agent.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::CLOSE_TIMEOUT;
use super::endpoint::TlsEndpoint;
use super::liveness::{IDLE_TIMEOUT, STALL_TIMEOUT};
use super::stream::FramedStream;
use super::trouble::ConnectionFailure;
use super::wire::Frame;

/// The time without a frame after which a connection is closed. A sender that still exists has closed it before.
const ABANDONED_TIMEOUT: Duration = IDLE_TIMEOUT.saturating_add(Duration::from_secs(30));

/// The address of a sender, and its datagram.
pub(super) type ReceivedDatagram = (SocketAddr, Vec<u8>);

/// A connection on which a member sends datagrams to this agent.
pub(super) struct IncomingConnection {
    pub(super) stream: FramedStream,
    /// The address from which the connection came. It appears only in warnings.
    pub(super) source: IpAddr,
    /// The advertised address that the member has stated. It counts as the sender of all datagrams.
    pub(super) from: SocketAddr,
}

/// The means by which the listener picks a connection to evict, and closes it.
pub(super) struct ConnectionControl {
    used_at: watch::Sender<Instant>,
    should_close: Notify,
}

impl ConnectionControl {
    pub(super) fn new() -> Self {
        Self {
            used_at: watch::Sender::new(Instant::now()),
            should_close: Notify::new(),
        }
    }

    pub(super) fn used_at(&self) -> Instant {
        *self.used_at.borrow()
    }

    pub(super) fn close(&self) {
        self.should_close.notify_one();
    }
}

impl IncomingConnection {
    /// Serves the connection until it has ended.
    pub(super) async fn run(
        mut self,
        endpoint: Arc<TlsEndpoint>,
        control: Arc<ConnectionControl>,
        datagrams: mpsc::Sender<ReceivedDatagram>,
    ) {
        let result = match self.receive(&control, &datagrams).await {
            Ok(()) => timeout(CLOSE_TIMEOUT, self.close(&datagrams)).await.unwrap_or(Ok(())),
            broken => broken,
        };

        if let Err(failure) = result {
            endpoint.counters.connections_broken.add(1);
            endpoint.report_incoming(self.source, failure);
        }
    }

    /// Passes datagrams on until either end wants to close the connection.
    async fn receive(
        &mut self,
        control: &ConnectionControl,
        datagrams: &mpsc::Sender<ReceivedDatagram>,
    ) -> Result<(), ConnectionFailure> {
        let mut credentials = self.stream.credentials.clone();
        loop {
            let frame = tokio::select! {
                biased;
                () = control.should_close.notified() => return Ok(()),
                // The sender's next connection sees the new certificate, and is judged by the new authorities.
                _ = credentials.changed() => return Ok(()),
                frame = self.stream.read() => frame?,
                () = sleep(ABANDONED_TIMEOUT) => return Ok(()),
            };
            control.used_at.send_replace(Instant::now());

            match frame {
                // If the agent is busy, the connections wait in turn, and TCP slows their senders down.
                Some(Frame::Datagram(bytes)) => drop(datagrams.send((self.from, bytes)).await),
                Some(Frame::Check) => timeout(STALL_TIMEOUT, self.stream.write(&[Frame::Confirm])).await??,
                Some(_) => return Err(ConnectionFailure::OtherProtocol),
                None => return Ok(()),
            }
        }
    }

    /// Tells the sender that the connection ends, and passes on the datagrams that it has sent before it noticed.
    async fn close(&mut self, datagrams: &mpsc::Sender<ReceivedDatagram>) -> Result<(), ConnectionFailure> {
        // If the sender has gone already, this fails, but its last datagrams can still be read.
        let _ = self.stream.finish_writing().await;

        while let Some(frame) = self.stream.read().await? {
            if let Frame::Datagram(bytes) = frame {
                // This fails only if the agent has ended.
                let _ = datagrams.send((self.from, bytes)).await;
            }
        }
        Ok(())
    }
}
