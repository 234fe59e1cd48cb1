//! Checks the property `options` of the control plane's simulation. An order must carry the options that its stage was
//! submitted with, even after a restart of the server and in a retry.

use hearsay_control::model::action::Action;
use hearsay_control::model::options::{HostOptions, Work};
use hearsay_control::model::step::Step;
use hearsay_control::session::Order;

use super::Verdict;

/// Returns the options that belong to an action. They are derived from the command's first argument, so that the
/// checker need not trust the options that the server has stored.
pub(in super::super) fn host_options(action: &Action) -> HostOptions {
    let mut options = HostOptions::default();
    if let Action::Exec(exec) = action
        && let Some(mark) = exec.command.get(1).filter(|_| exec.command[0] == "true")
    {
        options.user = Some(format!("user{mark}"));
        options.env.insert("MARK".to_owned(), mark.clone());
        options.stdin = Some([b"\xff", mark.as_bytes()].concat());
    }
    options
}

/// Checks that an order that the server sends has the options that belong to its action.
pub(in super::super) fn check_order_options(host: &str, order: &Order) -> Verdict {
    match Work::from_json(&order.action) {
        // The step itself reads its delivery, and fails without one.
        Ok(work) if work.action.step().is_some_and(Step::takes_delivery) => Ok(()),
        Ok(work) if work.options == host_options(&work.action) => Ok(()),
        _ => Err(format!(
            "order {} of {host} has other options than its stage: {}",
            order.number, order.action
        )),
    }
}
