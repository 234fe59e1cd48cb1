//! Python's operators.

use minijinja::machinery::ast::{BinOpKind, CompareOpKind};

use super::fault::{Fault, FaultKind, Result, fail};
use super::hosts::missing_variable;
use super::value::{Map, MapKind, Value, check_size};
use super::{formats, python};

/// Applies an operator that needs both operands, which is any but `and` and `or`.
pub(super) fn binary(operator: BinOpKind, left: &Value, right: &Value) -> Result<Value> {
    let comparison = match operator {
        BinOpKind::Eq => CompareOpKind::Eq,
        BinOpKind::Ne => CompareOpKind::Ne,
        BinOpKind::Lt => CompareOpKind::Lt,
        BinOpKind::Lte => CompareOpKind::Lte,
        BinOpKind::Gt => CompareOpKind::Gt,
        BinOpKind::Gte => CompareOpKind::Gte,
        BinOpKind::In => CompareOpKind::In,
        BinOpKind::Concat => return Ok([python::str(left)?, python::str(right)?].concat().into()),
        _ => return arithmetic(operator, left, right),
    };
    compare(comparison, left, right).map(Value::Bool)
}

pub(super) fn compare(operator: CompareOpKind, left: &Value, right: &Value) -> Result<bool> {
    Ok(match operator {
        CompareOpKind::Eq => left.equals(right)?,
        CompareOpKind::Ne => !left.equals(right)?,
        CompareOpKind::Lt => left.compare(right)?.is_lt(),
        CompareOpKind::Lte => left.compare(right)?.is_le(),
        CompareOpKind::Gt => left.compare(right)?.is_gt(),
        CompareOpKind::Gte => left.compare(right)?.is_ge(),
        CompareOpKind::In => contains(right, left)?,
        CompareOpKind::NotIn => !contains(right, left)?,
    })
}

pub(super) fn contains(container: &Value, item: &Value) -> Result<bool> {
    item.check_defined()?;
    match container {
        Value::Text(text) => Ok(text.contains(item.as_text()?)),
        Value::List(list) if list.items.contains(item) => Ok(true),
        Value::List(_) => container.check_defined().map(|_| false),
        Value::Map(map) if map.entries.contains_key(item) => Ok(true),
        Value::Map(map) => match missing_key(map, item) {
            fault if fault.is_undefined() => Ok(false),
            fault => Err(fault),
        },
        _ => Err(container.mismatch("a list, a mapping or a text")),
    }
}

fn arithmetic(operator: BinOpKind, left: &Value, right: &Value) -> Result<Value> {
    match (operator, left, right) {
        (_, Value::Fault(fault), _) | (_, _, Value::Fault(fault)) => Err(fault.clone()),
        (BinOpKind::Add, Value::Text(left), Value::Text(right)) => Ok([&**left, &**right].concat().into()),
        (BinOpKind::Add, Value::List(first), Value::List(second)) => {
            Ok(list_like(left, [&first.items[..], &second.items[..]].concat()))
        }
        (BinOpKind::Mul, Value::Text(text), count) | (BinOpKind::Mul, count, Value::Text(text)) => {
            python::repeat(text, count.as_integer()?).map(Value::from)
        }
        (BinOpKind::Mul, whole @ Value::List(list), count) | (BinOpKind::Mul, count, whole @ Value::List(list)) => {
            let length = list
                .items
                .len()
                .saturating_mul(usize::try_from(count.as_integer()?).unwrap_or(0));
            check_size(length.saturating_mul(size_of::<Value>()))?;
            Ok(list_like(
                whole,
                list.items.iter().cycle().take(length).cloned().collect(),
            ))
        }
        (BinOpKind::Rem, Value::Text(pattern), values) => formats::percent(pattern, values),
        (BinOpKind::Div | BinOpKind::FloorDiv | BinOpKind::Rem, ..) if right.number() == Some(0.0) => {
            fail!("division by zero")
        }
        _ => match (left.integer(), right.integer(), left.number().zip(right.number())) {
            (Some(left), Some(right), _) => integer_arithmetic(operator, left, right),
            (_, _, Some((left, right))) => float_arithmetic(operator, left, right),
            _ => fail!(
                "this operator does not take the types {} and {}: convert one with `| int` or `| string`",
                left.type_name(),
                right.type_name()
            ),
        },
    }
}

fn integer_arithmetic(operator: BinOpKind, left: i64, right: i64) -> Result<Value> {
    // Python rounds a quotient down, and Rust towards zero.
    let is_rounded_up = || {
        left.checked_rem(right)
            .is_some_and(|rest| rest != 0 && (rest < 0) != (right < 0))
    };
    let result = match operator {
        BinOpKind::Add => left.checked_add(right),
        BinOpKind::Sub => left.checked_sub(right),
        BinOpKind::Mul => left.checked_mul(right),
        BinOpKind::FloorDiv => left
            .checked_div(right)
            .map(|quotient| quotient - i64::from(is_rounded_up())),
        BinOpKind::Rem => left
            .checked_rem(right)
            .map(|rest| if is_rounded_up() { rest + right } else { rest }),
        BinOpKind::Pow if right >= 0 => u32::try_from(right)
            .ok()
            .and_then(|exponent| left.checked_pow(exponent)),
        _ => return float_arithmetic(operator, left as f64, right as f64),
    };
    result.map(Value::Integer).ok_or_else(too_large)
}

fn float_arithmetic(operator: BinOpKind, left: f64, right: f64) -> Result<Value> {
    let rest = || match left % right {
        0.0 => 0.0_f64.copysign(right),
        rest if (rest < 0.0) != (right < 0.0) => rest + right,
        rest => rest,
    };
    finite(match operator {
        BinOpKind::Add => left + right,
        BinOpKind::Sub => left - right,
        BinOpKind::Mul => left * right,
        BinOpKind::FloorDiv => ((left - rest()) / right).round(),
        BinOpKind::Rem => rest(),
        BinOpKind::Pow => left.powf(right),
        _ => left / right,
    })
}

pub(super) fn finite(number: f64) -> Result<Value> {
    let value = number.is_finite().then_some(Value::Float(number));
    value.ok_or_else(|| Fault::invalid("the result is not a finite number"))
}

pub(super) fn too_large() -> Fault {
    Fault::unsupported("a whole number of more than 64 bits")
}

pub(super) fn negate(value: &Value) -> Result<Value> {
    match value {
        Value::Float(number) => Ok(Value::Float(-number)),
        _ => value
            .as_integer()?
            .checked_neg()
            .map(Value::Integer)
            .ok_or_else(too_large),
    }
}

/// Returns `container[key]`, which is undefined if there is no such item.
pub(super) fn item(container: &Value, key: &Value) -> Value {
    let position = |length: usize| {
        let index = key.integer()?;
        usize::try_from(if index < 0 { index + length as i64 } else { index }).ok()
    };
    let found = match (container, key) {
        (Value::Fault(_), _) => Some(container.clone()),
        (_, Value::Fault(_)) => Some(key.clone()),
        (Value::Map(map), _) => Some(
            map.entries
                .get(key)
                .cloned()
                .unwrap_or_else(|| Value::Fault(missing_key(map, key))),
        ),
        // The filter `groupby` gives pairs whose items also have names.
        (Value::List(pair), Value::Text(name)) if pair.is_tuple => ["grouper", "list"]
            .iter()
            .position(|own| *own == &**name)
            .and_then(|index| pair.items.get(index).cloned()),
        (Value::List(list), _) => position(list.items.len()).and_then(|index| list.items.get(index).cloned()),
        (Value::Text(text), _) => {
            let character = position(text.chars().count()).and_then(|index| text.chars().nth(index));
            character.map(|character| character.to_string().into())
        }
        _ => None,
    };
    found.unwrap_or_else(Value::undefined)
}

fn missing_key(map: &Map, key: &Value) -> Fault {
    match (map.kind, key) {
        (MapKind::Host, Value::Text(name)) => missing_variable(name),
        (MapKind::Secrets, _) => Fault::invalid("the file does not declare this secret: add it to `secrets`"),
        (MapKind::Facts, _) => Fault::invalid(super::facts::MISSING),
        _ => Fault::new(FaultKind::Undefined, "undefined value"),
    }
}

/// Returns `value[start:stop:step]`.
pub(super) fn slice(value: &Value, [start, stop, step]: [Option<i64>; 3]) -> Result<Value> {
    match value {
        Value::Text(text) => {
            let characters: Vec<char> = text.chars().collect();
            Ok(String::from_iter(pick(&characters, start, stop, step)?).into())
        }
        Value::List(list) => Ok(list_like(value, pick(&list.items, start, stop, step)?)),
        _ => Err(value.mismatch("a list or a text")),
    }
}

fn pick<T: Clone>(items: &[T], start: Option<i64>, stop: Option<i64>, step: Option<i64>) -> Result<Vec<T>> {
    let length = items.len() as i64;
    let step = step.unwrap_or(1);
    let stride = usize::try_from(step.unsigned_abs()).unwrap_or(usize::MAX);
    // A backward slice includes its start and not its stop, so both move up by one to give the same kind of range.
    let bound = |index: Option<i64>, default: i64| {
        let from_start = index.map(|index| if index < 0 { index + length } else { index });
        from_start.map_or(default, |index| {
            index.saturating_add(i64::from(step < 0)).clamp(0, length)
        }) as usize
    };
    let between = |from, to| items.get(from..to).unwrap_or_default().iter().cloned();

    match step {
        0 => fail!("the step of a slice must not be 0"),
        1.. => Ok(between(bound(start, 0), bound(stop, length)).step_by(stride).collect()),
        _ => Ok(between(bound(stop, 0), bound(start, length))
            .rev()
            .step_by(stride)
            .collect()),
    }
}

/// Returns a tuple if `model` is one, and otherwise a list.
fn list_like(model: &Value, items: Vec<Value>) -> Value {
    match model {
        Value::List(list) if list.is_tuple => Value::tuple(items),
        _ => Value::list(items),
    }
}
