//! Starts the tasks of gossip over TLS, and presents them to the agent as a `Transport`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::mpsc;

use super::credentials::{CredentialSettings, Credentials};
use super::endpoint::TlsEndpoint;
use super::listen::{self, Destinations};
use super::pool::ConnectionPool;
use super::receive::ReceivedDatagram;
use super::stream::MemberStream;
use super::{DEFAULT_CONNECTIONS, renewal};
use crate::address::{self, LocalAddresses};
use crate::handle::WeakHandle;
use crate::warnings::Warnings;
use crate::{Config, Error, Transport};

/// The maximum number of received datagrams that wait for the agent.
const RECEIVED_DATAGRAMS_MAX: usize = 256;

/// The maximum number of connections for long messages that wait to be served.
const WAITING_LONG_MESSAGES_MAX: usize = 16;

/// Carries an agent's datagrams over TLS. Dropping it closes the listener, and sends the datagrams that still wait.
pub(crate) struct TlsTransport {
    pub(crate) endpoint: Arc<TlsEndpoint>,
    pub(crate) addresses: LocalAddresses,
    /// The accepted connections for long messages, if the agent takes any.
    #[cfg_attr(not(feature = "long-messages"), allow(dead_code))]
    pub(crate) long_messages: Option<mpsc::Receiver<MemberStream>>,
    pool: ConnectionPool,
    received: mpsc::Receiver<ReceivedDatagram>,
}

impl TlsTransport {
    /// Reads the credentials, and listens at the address that the configuration describes.
    pub(crate) async fn start(
        config: &Config,
        settings: CredentialSettings,
        warnings: Warnings,
        agent: WeakHandle,
    ) -> Result<Self, Error> {
        let credentials = Credentials::load(settings).await?;
        let (listener, addresses) = address::bind_tcp(config).await?;
        let endpoint = Arc::new(TlsEndpoint::new(addresses, credentials, warnings, agent));

        let (datagrams, received) = mpsc::channel(RECEIVED_DATAGRAMS_MAX);
        let long_channel = config.long_messages.then(|| mpsc::channel(WAITING_LONG_MESSAGES_MAX));
        let (long_sender, long_messages) = long_channel.unzip();
        let destinations = Destinations { datagrams, long_messages: long_sender };

        let connections_max = config.tls_connections.unwrap_or(DEFAULT_CONNECTIONS);
        let listen = listen::run(listener, Arc::clone(&endpoint), destinations, connections_max);
        let no_grace = Duration::ZERO;
        endpoint.spawn(no_grace, listen);
        endpoint.spawn(no_grace, renewal::watch_files(Arc::clone(&endpoint)));

        Ok(Self {
            pool: ConnectionPool::new(Arc::clone(&endpoint), connections_max),
            endpoint,
            addresses,
            long_messages,
            received,
        })
    }
}

impl Transport for TlsTransport {
    fn address(&self) -> SocketAddr {
        self.endpoint.address
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        if self.pool.send(to, datagram) {
            Ok(())
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        // The channel closes only while the runtime shuts down, which also ends the agent.
        let Some((from, datagram)) = ready!(self.received.poll_recv(context)) else {
            return Poll::Pending;
        };

        let target = buffer.get_mut(..datagram.len()).ok_or(io::ErrorKind::InvalidInput)?;
        target.copy_from_slice(&datagram);
        Poll::Ready(Ok((datagram.len(), from)))
    }
}

impl Drop for TlsTransport {
    fn drop(&mut self) {
        self.endpoint.stop();
    }
}
