//! The driver's handling of requests about software updates.

use hearsay_control::engine::{Answer, Problem, Refusal};
use hearsay_control::fleet::{Input, Request};
use hearsay_control::model::job::JobId;

use super::{Driver, Reply, WaitingCaller};
use crate::store;

pub(crate) fn no_such_update(id: JobId) -> Refusal {
    Refusal::new(
        Problem::Missing,
        format!("there is no update {id}: `hearsay update ls` lists them"),
    )
}

impl Driver {
    pub(super) fn request_update(&mut self, mut request: Request, reply: Reply<Answer>) -> store::Result<()> {
        // Look up whether an earlier request with this idempotency key has started a job. The key is paired with the
        // hash of the request's body.
        if let Request::Start(start) = &mut request
            && let Some((key, _)) = &start.key
        {
            start.former = self.store.job_by_request_key(&start.author, key)?;
        }

        self.pass_request(WaitingCaller::Reply(reply), |request_number| {
            Input::Update(request_number, request)
        });
        Ok(())
    }

    pub(super) fn request_rollback(
        &mut self,
        who: String,
        id: JobId,
        ignore_services: bool,
        reply: Reply<Answer>,
    ) -> store::Result<()> {
        // Save pending changes first, so that the rows read below are current.
        self.flush();
        let Some(mut update) = self.store.update(id)? else {
            let _ = reply.send(Err(no_such_update(id)));
            return Ok(());
        };

        // Each request for a rollback decides this anew, whatever the update itself has done.
        update.update.ignore_services = ignore_services;

        // These are the later patches (upgrades of installed packages), and the later updates of the same component,
        // that share a host with this one.
        let later = self.store.later_updates(&update.update)?;
        self.request_update(Request::RollBack { who, update: Box::new(update), later }, reply)
    }
}
