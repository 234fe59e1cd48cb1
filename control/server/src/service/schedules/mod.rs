//! The operations on schedules, and the scheduler that starts their runs.

pub(crate) mod check;
pub(crate) mod edit;
mod owners;
mod retry;
pub(crate) mod rights;
pub(crate) mod runs;
pub(crate) mod targets;
mod values;
pub(crate) mod view;
mod work;

use std::sync::Arc;

use hearsay_web::Problem;

use super::{App, internal_error};

impl App {
    /// Runs `change` while holding the scheduler's lock, and then wakes the scheduler. It runs as a task of its own,
    /// which continues if the client disconnects, so that the lock is never released during a write.
    pub(crate) async fn change_schedules<T: Send + 'static>(
        self: Arc<Self>,
        change: impl Future<Output = Result<T, Problem>> + Send + 'static,
    ) -> Result<T, Problem> {
        let locked = async move {
            let _guard = self.scheduler.lock.lock().await;
            let result = change.await;
            self.scheduler.changed.notify_one();
            result
        };
        tokio::spawn(locked).await.map_err(internal_error)?
    }
}
