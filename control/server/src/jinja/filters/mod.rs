//! The filters of Jinja and Ansible that templates can use.

mod encodings;
mod json;
mod lists;
mod mappings;
pub(super) mod numbers;
pub(super) mod patterns;
mod texts;
mod yaml;

use super::arguments::Arguments;
use super::fault::{Fault, FaultKind, Result, fail};
use super::run::Run;
use super::value::Value;

/// A filter that needs only its input and its arguments.
type PureFilter = fn(&Value, Arguments) -> Result<Value>;
/// A filter that looks up items, or applies other filters, tests or patterns.
type RunningFilter = fn(&mut Run<'_>, &Value, Arguments) -> Result<Value>;

pub(super) fn apply(run: &mut Run<'_>, name: &str, input: Value, arguments: Arguments) -> Result<Value> {
    let name = short_name(name);
    match name {
        "default" | "d" => return default(input, arguments),
        "mandatory" => return mandatory(run, input, arguments),
        "ternary" => return keep_undefined(ternary(&input, arguments)),
        _ => {}
    }

    let pure = [encodings::find, mappings::find, numbers::find, texts::find]
        .iter()
        .find_map(|find| find(name));
    let running = lists::find(name).or_else(|| patterns::find(name));
    keep_undefined(match (pure, running, arguments.first_fault(&input)) {
        (None, None, _) => fail!("the filter `{}` is unknown or not supported", run.quotable(name)),
        (_, _, Some(fault)) => Ok(fault.clone()),
        (Some(filter), ..) => filter(&input, arguments),
        (_, Some(filter), _) => filter(run, &input, arguments),
    })
}

/// Returns the name of a filter or test without that of Ansible's own collection.
pub(super) fn short_name(name: &str) -> &str {
    name.strip_prefix("ansible.builtin.").unwrap_or(name)
}

/// Makes a value of the error that something is undefined, so that a later `default` can replace it.
pub(super) fn keep_undefined(result: Result<Value>) -> Result<Value> {
    match result {
        Err(fault) if fault.is_undefined() => Ok(Value::Fault(fault)),
        other => other,
    }
}

fn default(input: Value, arguments: Arguments) -> Result<Value> {
    let [default, replaces_false] = arguments.bind(["default_value", "boolean"])?;
    let is_missing = matches!(&input, Value::Fault(fault) if fault.kind() == FaultKind::Undefined);
    let is_replaced = is_missing || (replaces_false.flag_or(false)? && !input.is_true()?);
    Ok(if is_replaced {
        default.value.unwrap_or_else(|| "".into())
    } else {
        input
    })
}

fn mandatory(run: &Run<'_>, input: Value, arguments: Arguments) -> Result<Value> {
    let [message] = arguments.bind(["msg"])?;
    match message.given() {
        _ if !input.is_undefined() => Ok(input),
        Some(message) => Err(Fault::invalid(run.quotable(message.as_text()?))),
        None => fail!("a mandatory variable is undefined"),
    }
}

fn ternary(input: &Value, arguments: Arguments) -> Result<Value> {
    let [if_true, if_false, if_none] = arguments.bind(["true_val", "false_val", "none_val"])?;
    let (if_true, if_false) = (if_true.required()?, if_false.required()?);
    Ok(match (input, if_none.given()) {
        (Value::None, Some(value)) => value,
        _ if input.is_true()? => if_true,
        _ => if_false,
    }
    .clone())
}
