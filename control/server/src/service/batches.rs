//! Reads and changes batches.

use std::sync::Arc;

use hearsay_control::engine::Answer;
use hearsay_control::fleet::batches::SavedBatch;
use hearsay_control::model::account::Role;
use hearsay_control::model::batch::BatchId;
use hearsay_web::Problem;

use super::access::Account;
use super::{App, internal_error, refusal_to_problem};
use crate::driver::DriverMessage;
use crate::driver::batches::{self, no_batch};

impl App {
    pub(crate) async fn read_batch(self: &Arc<Self>, id: BatchId) -> Result<SavedBatch, Problem> {
        self.read(move |store| store.batch(id))
            .await?
            .ok_or_else(|| refusal_to_problem(no_batch(id)))
    }

    /// Reads the batch whose number is `text`, and checks that the account has `role` in all its clusters. A batch that
    /// the account may not view counts as missing.
    pub(crate) async fn check_batch(
        self: &Arc<Self>,
        account: &Account,
        text: &str,
        role: Role,
    ) -> Result<SavedBatch, Problem> {
        let not_a_number = |_| Problem::new(404, "not found", format!("`{text}` is not the number of a batch"));
        let saved = self.read_batch(text.parse().map_err(not_a_number)?).await?;

        let require_in_all_clusters = |role| {
            saved
                .batch
                .hosts
                .values()
                .try_for_each(|cluster| account.require_role(role, cluster))
        };
        require_in_all_clusters(Role::Viewer).map_err(|_| refusal_to_problem(no_batch(saved.batch.id)))?;
        require_in_all_clusters(role)?;
        Ok(saved)
    }

    /// Sends a request about a batch to the driver, and returns the batch's number.
    pub(crate) async fn change_batch(&self, message: batches::BatchMessage) -> Result<BatchId, Problem> {
        match self.ask_driver(|reply| DriverMessage::Batch(message, reply)).await? {
            // For a request about a batch, this answer carries the batch's number.
            Answer::Job(id) => Ok(id),
            _ => Err(internal_error("the batch has no number")),
        }
    }
}
