//! The one way to the driver: functions that it runs between two inputs.

use tokio::sync::{mpsc, oneshot};

use crate::{Driver, Error};

/// Most functions that wait for the driver. The next caller waits for room.
const WAITING_MAX: usize = 64;

/// A function for the driver.
pub(crate) type Call = Box<dyn FnOnce(&mut Driver) + Send>;

/// Sends functions to the driver, and keeps the agent running.
#[derive(Debug, Clone)]
pub(crate) struct Handle(mpsc::Sender<Call>);

/// The same for a task of the agent itself, which does not keep it running.
#[derive(Debug, Clone)]
pub(crate) struct WeakHandle(mpsc::WeakSender<Call>);

impl Handle {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Call>) {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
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

    /// Runs `function` at the driver and returns its result.
    pub(crate) async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let (result, receiver) = oneshot::channel();
        let call: Call = Box::new(move |driver| drop(result.send(function(driver))));
        self.0.send(call).await.map_err(|_| Error::Ended)?;
        receiver.await.map_err(|_| Error::Ended)
    }
}

impl WeakHandle {
    /// Runs `function` at the driver and returns its result.
    pub(crate) async fn with<R: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Driver) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let handle = Handle(self.0.upgrade().ok_or(Error::Ended)?);
        handle.with(function).await
    }
}
