//! Runs one call of the application's service, and responds to it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::service::{AnyService, Outcome};
use super::store::Job;
use super::wire::Message;
use crate::Request;
use crate::requests::Verdict;

/// The time for which a call may run even if its caller has given up.
const RUN_TIME_MIN: Duration = Duration::from_secs(10);

pub(super) fn respond(request: Request, message: &Message) {
    // If this fails, either the caller is told, or nobody waits any more.
    let _ = request.reply(Verdict::Response, message.write());
}

pub(super) fn respond_to_call(request: Request, outcome: Outcome) {
    match outcome {
        Outcome::Done(json) => respond(request, &Message::Done(json)),
        Outcome::NotRun(reason) => respond(request, &Message::NotRun(reason)),
        Outcome::Refused(reason) => _ = request.reply(Verdict::Refused, reason.into()),
        Outcome::Unfinished(reason) => _ = request.reply(Verdict::Unfinished, reason.into()),
    }
}

/// Runs a call, and gives its key's state back even if the service panics or hangs.
pub(super) async fn run_job(service: Arc<dyn AnyService>, mut job: Job<Request>) -> (Job<Request>, Outcome) {
    let (now, deadline) = (Instant::now(), job.call.caller.deadline);
    if deadline <= now {
        return (
            job,
            Outcome::NotRun("the earlier calls of its key took too long".to_owned()),
        );
    }

    let mut future = service.run(&job.call.key, &mut job.value, &job.call.payload);
    let without_panic = std::future::poll_fn(move |context| {
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        polled.unwrap_or_else(|_| Poll::Ready(Outcome::Unfinished("the service has panicked".to_owned())))
    });
    let outcome = timeout_at(deadline.max(now + RUN_TIME_MIN), without_panic).await;
    (
        job,
        outcome.unwrap_or_else(|_| Outcome::Unfinished("the service took too long".to_owned())),
    )
}
