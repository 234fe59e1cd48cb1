//! Checks the property `saved` of the control plane's simulation: the server sends and answers nothing before the
//! database has it.

use hearsay_control::engine::Answer;
use hearsay_control::session::ToHost;

use super::Verdict;
use crate::store::Store;

/// Checks a message to a host. An order (the instruction to run a task) requires that the task is saved, and the
/// permission to forget an order requires that the task's result is saved.
pub(in super::super) fn check_message_saved(store: &Store, host: &str, message: &ToHost) -> Verdict {
    let task = |order| store.task_of_order(host, order).map(|former| former.task);
    match message {
        ToHost::Order(order) if task(order.number).is_none() => {
            Err(format!("order {} of {host} was sent and not saved", order.number))
        }
        // `reported_at` is set once the host has reported the task's end.
        ToHost::Forget(order) if task(*order).is_some_and(|task| task.reported_at.is_none()) => {
            Err(format!("{host} may forget order {order}, and its end was not saved"))
        }
        _ => Ok(()),
    }
}

/// Checks that a job whose ID is returned to a user has been saved.
pub(in super::super) fn check_answer_saved(store: &Store, answer: &Answer) -> Verdict {
    match answer {
        Answer::Job(job) if !store.jobs.contains_key(job) => Err(format!("job {job} was answered and not saved")),
        _ => Ok(()),
    }
}
