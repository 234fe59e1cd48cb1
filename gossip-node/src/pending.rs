//! A helper for implementing `Stream` on top of a future: it keeps the future alive between calls of `poll_next`.

use std::fmt;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The future that a stream is waiting for, if any. The mutex is never locked; it only keeps the owning type `Sync` and
/// unwind-safe.
pub(crate) struct Pending<T>(Mutex<Option<BoxedFuture<T>>>);

impl<T> Pending<T> {
    /// Polls the running future, after creating one with `start` if there is none. A completed future is dropped.
    pub(crate) fn poll<F>(&mut self, context: &mut Context<'_>, start: impl FnOnce() -> F) -> Poll<T>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let running = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        let output = ready!(running.get_or_insert_with(|| Box::pin(start())).as_mut().poll(context));
        *running = None;
        Poll::Ready(output)
    }
}

impl<T> Default for Pending<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}
