//! Messages that wait for the application. Each is either taken or withdrawn, so its sender can be told which.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::LongMessage;

type Waiting = VecDeque<(LongMessage, oneshot::Sender<()>)>;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    waiting: Mutex<Waiting>,
    arrived: watch::Sender<()>,
}

impl Inbox {
    /// Returns true if the application takes the message within `limit`. Otherwise it never will.
    pub(super) async fn offer(&self, message: LongMessage, limit: Duration) -> bool {
        let (taker, mut taken) = oneshot::channel();
        self.lock().push_back((message, taker));
        self.arrived.send_replace(());
        if let Ok(result) = timeout(limit, &mut taken).await {
            return result.is_ok();
        }
        taken.close();
        self.lock().retain(|(_, taker)| !taker.is_closed());
        taken.try_recv().is_ok()
    }

    pub(super) async fn take(&self) -> LongMessage {
        let mut arrived = self.arrived.subscribe();
        loop {
            let first = self.lock().pop_front();
            match first {
                Some((message, taker)) => {
                    if taker.send(()).is_ok() {
                        return message;
                    }
                }
                None => arrived.changed().await.expect("the inbox has the sender"),
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
