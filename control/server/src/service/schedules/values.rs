//! Checks the values that somebody gives to the parameters of a run, as far as that depends on the caller and on the
//! hosts. `hearsay_control::template` has the rules that keep a value from being more than text.

use std::collections::BTreeSet;

use hearsay_control::model::text;
use hearsay_control::template::{JobTemplate, Parameter, Values};
use hearsay_web::Problem;

use super::targets::Inventory;
use crate::schedules::SavedWork;
use crate::service::access::Account;

/// The maximum length of a value in the history, in bytes.
const RECORDED_VALUE_BYTES_MAX: usize = 100;

/// Returns whether a parameter has a saved value that only operators may replace in a run. Unless its declaration says
/// something about other values, a saved value is a part of the work, such as a password.
pub(super) fn is_fixed_for_grantees(template: &JobTemplate, saved: &Values, name: &str) -> bool {
    let is_open = |parameter: &Parameter| !parameter.choices.is_empty() || parameter.pattern.is_some();
    saved.contains_key(name) && !template.parameters().get(name).is_some_and(is_open)
}

/// Fails if a grantee gives a value to a parameter that is fixed for grantees.
pub(super) fn refuse_fixed(work: &SavedWork, requested: &Values) -> Result<(), Problem> {
    let Some((template, saved)) = work.template() else {
        return Ok(());
    };
    let Some(name) = requested
        .keys()
        .find(|name| is_fixed_for_grantees(template, saved, name))
    else {
        return Ok(());
    };

    let detail = format!("`{name}` has a saved value, which only an operator can replace: leave it out");
    Err(Problem::new(403, "not allowed", detail).at(format!("values.{name}")))
}

/// Fails if a value selects a host that its stage would not have without that value. A declared choice may select any
/// hosts. `selected` has the hosts of each stage with all values.
pub(super) fn refuse_wider_hosts(
    inventory: &Inventory,
    owner: &Account,
    work: &SavedWork,
    requested: &Values,
    selected: &[BTreeSet<String>],
) -> Result<(), Problem> {
    let Some((template, _)) = work.template() else {
        return Ok(());
    };
    let is_free = |name: &str| template.chooses_hosts(name) && template.parameters()[name].choices.is_empty();
    let Some(name) = requested.keys().find(|name| is_free(name)) else {
        return Ok(());
    };

    let mut other_values = requested.clone();
    other_values.retain(|name, _| !is_free(name));
    let allowed = inventory.select(owner, &work.render(&other_values)?)?;

    if selected
        .iter()
        .zip(&allowed)
        .all(|(selected, allowed)| selected.is_subset(allowed))
    {
        Ok(())
    } else {
        let detail = format!("`{name}` can only narrow the hosts of the saved job, but its value selects others");
        Err(Problem::new(400, "not valid", detail).at(format!("values.{name}")))
    }
}

/// Describes the requested values for the history, such as `service=nginx, pin=***`.
pub(super) fn describe(work: &SavedWork, requested: &Values) -> String {
    let pair = |(name, value): (&String, &String)| match work.template() {
        Some((template, _)) if !template.is_hidden(name) => {
            format!("{name}={}", text::clean(value, RECORDED_VALUE_BYTES_MAX))
        }
        _ => format!("{name}=***"),
    };
    Vec::from_iter(requested.iter().map(pair)).join(", ")
}
