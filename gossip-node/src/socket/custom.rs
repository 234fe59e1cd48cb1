//! An application's transport, read like a socket.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until};

use super::DATAGRAM_MAX;
use crate::Transport;

/// Time for which a transport is not read after an error.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Custom {
    pub(super) transport: Box<dyn Transport>,
    buffer: Vec<u8>,
    /// Length and sender of the datagram in the buffer.
    received: Option<(usize, SocketAddr)>,
    resumes: Option<Instant>,
}

impl Custom {
    pub(super) fn new(transport: Box<dyn Transport>) -> Self {
        Self { transport, buffer: vec![0; DATAGRAM_MAX], received: None, resumes: None }
    }

    pub(super) async fn readable(&mut self) -> io::Result<()> {
        if let Some(resumes) = self.resumes {
            sleep_until(resumes).await;
            self.resumes = None;
        }
        // A transport that is always ready must not starve other tasks.
        consume_budget().await;
        let result = poll_fn(|context| self.transport.poll_receive(context, &mut self.buffer)).await;
        self.received = Some(result.inspect_err(|_| self.resumes = Some(Instant::now() + ERROR_PAUSE))?);
        Ok(())
    }

    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (len, from) = self.received.take()?;
        buffer.get_mut(..len)?.copy_from_slice(self.buffer.get(..len)?);
        Some((len, from))
    }
}
