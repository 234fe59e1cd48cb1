//! The channel to the driver.
//!
//! Other tasks can reach the protocol's state only by sending a closure, which the driver runs between two inputs.

use tokio::sync::{mpsc, oneshot};

use crate::reply::wait_for_reply;
use crate::{Driver, Error};

/// The maximum number of closures that wait for the driver. Further callers wait for room in the queue.
const QUEUED_CALLS_MAX: usize = 64;

/// A closure that the driver runs.
pub(crate) type DriverCall = Box<dyn FnOnce(&mut Driver) + Send>;

/// A handle that sends closures to the driver, and keeps the agent running.
#[derive(Debug, Clone)]
pub(crate) struct Handle(mpsc::Sender<DriverCall>);

/// A handle that does not keep the agent running. The agent's own background tasks use it.
#[derive(Debug, Clone)]
pub(crate) struct WeakHandle(mpsc::WeakSender<DriverCall>);

impl Handle {
    pub(crate) fn new() -> (Self, mpsc::Receiver<DriverCall>) {
        let (sender, receiver) = mpsc::channel(QUEUED_CALLS_MAX);
        (Self(sender), receiver)
    }

    pub(crate) fn downgrade(&self) -> WeakHandle {
        WeakHandle(self.0.downgrade())
    }

    /// Waits until the driver has ended.
    #[cfg(feature = "long-messages")]
    pub(crate) async fn closed(&self) {
        self.0.closed().await;
    }

    /// Waits for a reply from the driver. Returns `None` if the agent has ended without one.
    pub(crate) async fn wait_for_reply<R>(&self, reply: oneshot::Receiver<R>) -> Option<R> {
        wait_for_reply(&self.0, reply).await
    }

    /// Runs `function` in the driver's task and returns its result, or `Error::Ended` if the agent has ended.
    pub(crate) async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let (sender, receiver) = oneshot::channel();
        let call: DriverCall = Box::new(move |driver| drop(sender.send(function(driver))));
        self.0.send(call).await.map_err(|_| Error::Ended)?;
        self.wait_for_reply(receiver).await.ok_or(Error::Ended)
    }
}

impl WeakHandle {
    /// Runs `function` in the driver's task and returns its result, or `Error::Ended` if the agent has ended or no
    /// `Handle` is left.
    pub(crate) async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let handle = Handle(self.0.upgrade().ok_or(Error::Ended)?);
        handle.with(function).await
    }
}
