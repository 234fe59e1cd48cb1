//! The driver's handling of requests to add a stack or to begin an operation on a service.

use control::engine::Answer;
use control::fleet::{Begin, Input};
use control::services::stack::Stack;

use super::{Driver, Reply, Waiting};
use crate::store::services::Change;
use crate::store::{self, Write};

pub(crate) enum Request {
    /// Begins an operation on a service.
    Begin(Box<Begin>),
    /// Adds a stack, unless a stack with its name and version already exists.
    AddStack(Box<Stack>),
}

impl Driver {
    pub(super) fn request_service(&mut self, request: Request, reply: Reply<Answer>) -> store::Result<()> {
        match request {
            Request::AddStack(stack) => self.writes.push((Write::Service(Change::Stack(stack)), reply)),
            Request::Begin(mut begin) => {
                // Look up whether an earlier request with this idempotency key has started a job.
                if let Some((key, _)) = &begin.key {
                    begin.former = self.store.request(&begin.draft.author, key)?;
                }
                self.pass_request(Waiting::Reply(reply), |id| Input::Service(id, begin));
            }
        }
        Ok(())
    }
}
