//! The driver's handling of requests about batches.

use hearsay_control::engine::{Answer, Problem, Refusal};
use hearsay_control::fleet::Input;
use hearsay_control::fleet::batches::Request;
use hearsay_control::model::batch::BatchId;
use hearsay_control::model::job::JobId;

use super::{Driver, Reply, WaitingCaller};
use crate::clock::wall_time;
use crate::store::batches::ListChunk;
use crate::store::{self, StoreWrite};

pub(crate) enum BatchMessage {
    /// A request for the fleet.
    Request(Request),
    /// Retries a batch on behalf of the named account.
    Retry(String, BatchId),
    /// Saves a part of a list of items.
    SaveItems(Vec<ListChunk>),
}

pub(crate) fn no_batch(id: BatchId) -> Refusal {
    Refusal::new(
        Problem::Missing,
        format!("there is no batch {id}: `hearsay batch ls` lists them"),
    )
}

impl Driver {
    pub(super) fn handle_batch_message(&mut self, message: BatchMessage, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, so that the rows read below are current.
        self.flush();

        let mut request = match message {
            BatchMessage::Request(request) => request,
            BatchMessage::Retry(who, id) => {
                let Some(batch) = self.store.batch(id)? else {
                    let _ = reply.send(Err(no_batch(id)));
                    return Ok(());
                };
                Request::Retry { who, batch: Box::new(batch) }
            }
            BatchMessage::SaveItems(chunks) => {
                self.pending_writes
                    .push((StoreWrite::BatchList(chunks, wall_time()), reply));
                return Ok(());
            }
        };

        match &mut request {
            Request::Start(start) => {
                // Look up whether an earlier request with this idempotency key has started a batch.
                let former = start
                    .key
                    .as_ref()
                    .map(|(key, _)| self.store.batch_by_request_key(&start.author, key));
                start.former = former.transpose()?.flatten();
            }
            // Make the next clean-up due at once.
            Request::Remove { .. } => self.cleaned_at = None,
            _ => {}
        }

        // This `id` numbers the request, so that the fleet's answer finds the waiting caller.
        self.pass_request(WaitingCaller::Reply(reply), |id| Input::Batch(id, request));
        Ok(())
    }

    /// Returns a refusal if the job runs an item of a batch, because the batch would not learn the result of a retry.
    pub(super) fn refuse_item_retry(&self, job: JobId) -> store::Result<Option<Refusal>> {
        let detail = |batch| format!("job {job} is an item of batch {batch}: `hearsay batch retry {batch}` repeats it");
        Ok(self
            .store
            .batch_of_job(job)?
            .map(|batch| Refusal::new(Problem::Conflict, detail(batch))))
    }
}
