//! Hands datagrams from the agent, which never waits, to the task that has the connection to one peer.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::time::Instant;

use super::endpoint::TlsEndpoint;
use super::queue::DatagramQueue;
use super::wire::Frame;

/// The datagrams for one peer. It counts all that it drops.
pub(super) struct Outbox {
    state: Mutex<OutboxState>,
    /// Wakes the connection's task after a datagram was added or the phase has changed.
    changed: Notify,
    endpoint: Arc<TlsEndpoint>,
}

#[derive(Default)]
struct OutboxState {
    queue: DatagramQueue,
    phase: OutboxPhase,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum OutboxPhase {
    #[default]
    Open,
    /// The task should end when it has sent the queue. Another datagram opens the outbox again.
    Draining,
    /// The task takes no more datagrams.
    Closed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PushError {
    /// The datagram was dropped.
    Full,
    /// The datagram needs a new outbox.
    Closed,
}

impl Outbox {
    pub(super) fn new(endpoint: Arc<TlsEndpoint>) -> Self {
        Self {
            state: Mutex::default(),
            changed: Notify::new(),
            endpoint,
        }
    }

    /// Adds a datagram, and cancels a request to drain.
    pub(super) fn push(&self, datagram: &[u8]) -> Result<(), PushError> {
        let mut state = self.lock();
        if state.phase == OutboxPhase::Closed {
            return Err(PushError::Closed);
        }

        state.phase = OutboxPhase::Open;
        if !state.queue.push(Instant::now(), datagram) {
            self.endpoint.counters.datagrams_dropped.add(1);
            return Err(PushError::Full);
        }

        self.changed.notify_one();
        Ok(())
    }

    /// Waits for datagrams, and returns those for one write. Returns `None` and closes the outbox once it has
    /// drained. Nothing is lost if the wait is cancelled.
    pub(super) async fn next_batch(&self) -> Option<Vec<Frame>> {
        loop {
            {
                let mut state = self.lock();
                if !state.queue.is_empty() {
                    return Some(state.queue.take_batch());
                }
                if state.phase != OutboxPhase::Open {
                    state.phase = OutboxPhase::Closed;
                    return None;
                }
            }
            self.changed.notified().await;
        }
    }

    /// Asks the task to send what is queued, and to end then.
    pub(super) fn drain(&self) {
        let mut state = self.lock();
        if state.phase == OutboxPhase::Open {
            state.phase = OutboxPhase::Draining;
            self.changed.notify_one();
        }
    }

    /// Closes the outbox and returns true if no datagram waits.
    pub(super) fn close_if_empty(&self) -> bool {
        let mut state = self.lock();
        let is_empty = state.queue.is_empty();
        if is_empty {
            state.phase = OutboxPhase::Closed;
        }
        is_empty
    }

    pub(super) fn is_closed(&self) -> bool {
        self.lock().phase == OutboxPhase::Closed
    }

    /// Waits until the task is asked to end.
    pub(super) async fn draining(&self) {
        while self.lock().phase == OutboxPhase::Open {
            self.changed.notified().await;
        }
    }

    /// Drops the datagrams that wait.
    pub(super) fn discard(&self) {
        let count = self.lock().queue.clear();
        self.endpoint.counters.datagrams_dropped.add(count);
    }

    /// Locks the state, after dropping the datagrams that have waited too long.
    fn lock(&self) -> MutexGuard<'_, OutboxState> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let expired = state.queue.expire(Instant::now());
        self.endpoint.counters.datagrams_dropped.add(expired);
        state
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.discard();
    }
}
