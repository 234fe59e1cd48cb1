//! Adapts a `Transport` that the application has supplied, so that the agent can read it like a UDP socket: it first
//! waits until the transport is readable, and then takes the datagram.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until};

use super::DATAGRAM_MAX;
use crate::Transport;

/// The time for which a transport is not read after an error.
const ERROR_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct CustomSocket {
    pub(super) transport: Box<dyn Transport>,
    buffer: Vec<u8>,
    /// The length and the sender of the datagram in `buffer`, if there is one.
    received: Option<(usize, SocketAddr)>,
    /// The time at which reading resumes after an error.
    resume_at: Option<Instant>,
}

impl CustomSocket {
    pub(super) fn new(transport: Box<dyn Transport>) -> Self {
        Self {
            transport,
            buffer: vec![0; DATAGRAM_MAX],
            received: None,
            resume_at: None,
        }
    }

    /// Waits for a datagram, and keeps it in the buffer until `receive` takes it.
    pub(super) async fn readable(&mut self) -> io::Result<()> {
        if let Some(resumes) = self.resume_at {
            sleep_until(resumes).await;
            self.resume_at = None;
        }

        // A transport that is always ready must not starve other tasks.
        consume_budget().await;

        let result = poll_fn(|context| self.transport.poll_receive(context, &mut self.buffer)).await;
        if result.is_err() {
            self.resume_at = Some(Instant::now() + ERROR_RETRY_DELAY);
        }
        self.received = Some(result?);
        Ok(())
    }

    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (len, from) = self.received.take()?;
        buffer.get_mut(..len)?.copy_from_slice(self.buffer.get(..len)?);
        Some((len, from))
    }
}
