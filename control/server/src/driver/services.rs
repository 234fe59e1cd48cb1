//! The driver's handling of requests to add a stack or to begin an operation on a service.

use hearsay_control::engine::Answer;
use hearsay_control::fleet::{Begin, Input};
use hearsay_control::services::stack::Stack;

use super::{Driver, Reply, WaitingCaller};
use crate::store::services::ServiceTableChange;
use crate::store::{self, StoreWrite};

pub(crate) enum ServiceCommand {
    /// Begins an operation on a service.
    Begin(Box<Begin>),
    /// Adds a stack, unless a stack with its name and version already exists.
    AddStack(Box<Stack>),
}

impl Driver {
    pub(super) fn request_service(&mut self, request: ServiceCommand, reply: Reply<Answer>) -> store::Result<()> {
        match request {
            ServiceCommand::AddStack(stack) => self
                .pending_writes
                .push((StoreWrite::Service(ServiceTableChange::Stack(stack)), reply)),
            ServiceCommand::Begin(mut begin) => {
                // `former` is the job that an earlier request with this idempotency key has started, if any.
                if let Some((key, _body_hash)) = &begin.key {
                    begin.former = self.store.job_by_request_key(&begin.draft.author, key)?;
                }
                // The fleet gets the request under a new number `id`.
                self.pass_request(WaitingCaller::Reply(reply), |id| Input::Service(id, begin));
            }
        }
        Ok(())
    }
}
