//! The queue of received long messages that wait for the application.
//!
//! Each message is either taken or withdrawn after a timeout, never both, so its sender can be told whether it was
//! delivered.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::LongMessage;

/// The queued messages, each with the channel that reports when it is taken.
type MessageQueue = VecDeque<(LongMessage, oneshot::Sender<()>)>;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    queue: Mutex<MessageQueue>,
    arrived: watch::Sender<()>,
}

impl Inbox {
    /// Queues a message, and returns true if the application takes it within `take_timeout`. Otherwise the message is
    /// withdrawn, and the application never sees it.
    pub(super) async fn offer(&self, message: LongMessage, take_timeout: Duration) -> bool {
        let (taken_sender, mut taken) = oneshot::channel();
        self.lock().push_back((message, taken_sender));
        self.arrived.send_replace(());

        if let Ok(result) = timeout(take_timeout, &mut taken).await {
            return result.is_ok();
        }

        // The application may take the message just as the time runs out. Closing the channel before the last check
        // settles that race.
        taken.close();
        self.lock().retain(|(_, taken_sender)| !taken_sender.is_closed());
        taken.try_recv().is_ok()
    }

    /// Waits for the oldest message that has not been withdrawn, and marks it as taken.
    pub(super) async fn take(&self) -> LongMessage {
        let mut arrived = self.arrived.subscribe();
        loop {
            let first = self.lock().pop_front();
            match first {
                Some((message, taken_sender)) => {
                    if taken_sender.send(()).is_ok() {
                        return message;
                    }
                }
                None => arrived.changed().await.expect("the inbox has the sender"),
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, MessageQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
