//! Chooses what carries an agent's datagrams: UDP, TLS, or a transport of the application.

#[cfg(feature = "tls")]
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::info;

use super::Socket;
use crate::address::{self, LocalAddresses};
use crate::handle::WeakHandle;
use crate::timer::Time;
#[cfg(feature = "tls")]
use crate::tls::{CredentialSettings, MemberStream, TlsTransport};
use crate::warnings::Warnings;
use crate::watch::{PortClosed, TcpPort, TcpUse};
use crate::{Config, Error, Transport};

/// The maximum number of accepted connections for long messages that wait to be served.
const WAITING_LONG_MESSAGES_MAX: usize = 256;

/// A socket that has just been opened, with the things that depend on its kind.
pub(crate) struct OpenedSocket {
    pub(crate) socket: Socket,
    pub(crate) addresses: LocalAddresses,
    pub(crate) time: Time,
    pub(crate) tcp_use: TcpUse,
    /// Set if the agent listens at TCP without TLS.
    pub(crate) tcp_closed: Option<PortClosed>,
    /// The connections for long messages that this listener accepts.
    #[cfg_attr(not(feature = "long-messages"), allow(dead_code))]
    pub(crate) tcp_long_messages: Option<mpsc::Receiver<TcpStream>>,
    /// The connections for long messages that the TLS listener accepts.
    #[cfg(feature = "tls")]
    #[cfg_attr(not(feature = "long-messages"), allow(dead_code))]
    pub(crate) tls_long_messages: Option<mpsc::Receiver<MemberStream>>,
}

impl OpenedSocket {
    #[cfg_attr(not(feature = "tls"), allow(unused_variables))]
    pub(crate) async fn open(
        config: &Config,
        transport: Option<Box<dyn Transport>>,
        warnings: &Warnings,
        agent: WeakHandle,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, Error> {
        if let Some(transport) = transport {
            let needs_tcp = config.long_messages && transport.memory_network().is_none();
            let mut opened = Self::new(address::adopt_transport(config, transport)?, Time::runtime());
            if needs_tcp {
                opened.listen_at_tcp(config, agent, tasks)?;
            }
            return Ok(opened);
        }

        #[cfg(feature = "tls")]
        if let Some(settings) = CredentialSettings::from_config(config) {
            let mut transport = TlsTransport::start(config, settings, warnings.clone(), agent).await?;
            return Ok(Self {
                addresses: transport.addresses,
                time: Time::system(),
                tcp_use: TcpUse::DialsAndListens,
                tcp_closed: None,
                tcp_long_messages: None,
                tls_long_messages: transport.long_messages.take(),
                socket: Socket {
                    tls: Some(Arc::clone(&transport.endpoint)),
                    ..Socket::from_transport(Box::new(transport))
                },
            });
        }

        let mut opened = Self::new(address::bind(config).await?, Time::system());
        opened.listen_at_tcp(config, agent, tasks)?;
        opened.tcp_use = if opened.tcp_closed.is_some() {
            TcpUse::DialsAndListens
        } else {
            TcpUse::Dials
        };
        Ok(opened)
    }

    /// Listens at the TCP side of the agent's port. Only long messages cannot do without it.
    fn listen_at_tcp(&mut self, config: &Config, agent: WeakHandle, tasks: &mut JoinSet<()>) -> Result<(), Error> {
        let address = self.addresses.bound;
        match TcpPort::bind(address) {
            Ok((port, closed)) => {
                let long_channel = config.long_messages.then(|| mpsc::channel(WAITING_LONG_MESSAGES_MAX));
                let (long_sender, long_messages) = long_channel.unzip();
                tasks.spawn(port.serve(agent, long_sender));
                self.tcp_closed = Some(closed);
                self.tcp_long_messages = long_messages;
            }
            Err(error) if config.long_messages => {
                let reason = format!("cannot listen at TCP {address}: {error}. Free that port, or bind to another");
                return Err(Error::config("long_messages", reason));
            }
            Err(error) => info!("if this agent is killed, others need seconds to notice: TCP {address}: {error}"),
        }
        Ok(())
    }

    fn new((socket, addresses): (Socket, LocalAddresses), time: Time) -> Self {
        Self {
            socket,
            addresses,
            time,
            tcp_use: TcpUse::None,
            tcp_closed: None,
            tcp_long_messages: None,
            #[cfg(feature = "tls")]
            tls_long_messages: None,
        }
    }
}
