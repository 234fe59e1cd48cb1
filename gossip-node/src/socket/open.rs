//! Chooses what carries an agent's datagrams: UDP, TLS, or a transport of the application.

#[cfg(feature = "tls")]
use std::sync::Arc;

use super::Socket;
use crate::address::{self, LocalAddresses};
use crate::handle::WeakHandle;
use crate::timer::Time;
#[cfg(feature = "tls")]
use crate::tls::{CredentialSettings, MemberStream, TlsTransport};
use crate::warnings::Warnings;
use crate::{Config, Error, Transport};

/// A socket that has just been opened, with the things that depend on its kind.
pub(crate) struct OpenedSocket {
    pub(crate) socket: Socket,
    pub(crate) addresses: LocalAddresses,
    pub(crate) time: Time,
    /// The connections for long messages that the TLS listener accepts.
    #[cfg(feature = "tls")]
    #[cfg_attr(not(feature = "long-messages"), allow(dead_code))]
    pub(crate) tls_long_messages: Option<tokio::sync::mpsc::Receiver<MemberStream>>,
}

impl OpenedSocket {
    #[cfg_attr(not(feature = "tls"), allow(unused_variables))]
    pub(crate) async fn open(
        config: &Config,
        transport: Option<Box<dyn Transport>>,
        warnings: &Warnings,
        agent: WeakHandle,
    ) -> Result<Self, Error> {
        if let Some(transport) = transport {
            return Ok(Self::new(address::adopt_transport(config, transport)?, Time::runtime()));
        }

        #[cfg(feature = "tls")]
        if let Some(settings) = CredentialSettings::from_config(config) {
            let mut transport = TlsTransport::start(config, settings, warnings.clone(), agent).await?;
            return Ok(Self {
                addresses: transport.addresses,
                time: Time::system(),
                tls_long_messages: transport.long_messages.take(),
                socket: Socket {
                    tls: Some(Arc::clone(&transport.endpoint)),
                    ..Socket::from_transport(Box::new(transport))
                },
            });
        }

        Ok(Self::new(address::bind(config).await?, Time::system()))
    }

    fn new((socket, addresses): (Socket, LocalAddresses), time: Time) -> Self {
        Self {
            socket,
            addresses,
            time,
            #[cfg(feature = "tls")]
            tls_long_messages: None,
        }
    }
}
