//! The tests that follow `is` in a template.

use minijinja::machinery::ast::{BinOpKind, CompareOpKind};

use super::arguments::Arguments;
use super::fault::{Fault, Result, fail};
use super::filters::{self, numbers, patterns};
use super::run::Run;
use super::value::Value;
use super::{methods, operators, python};

pub(super) fn apply(run: &mut Run<'_>, name: &str, input: &Value, arguments: Arguments) -> Result<bool> {
    let name = filters::short_name(name);
    match (name, arguments.first_fault(input)) {
        ("defined" | "undefined", _) if input.is_undefined() => return Ok(name == "undefined"),
        (_, Some(Value::Fault(fault))) => return Err(fault.clone()),
        _ => {}
    }

    let result = match (name, arguments.positional.as_slice()) {
        ("match" | "search" | "regex", _) => return patterns::test(run, name, input, arguments),
        ("version" | "version_compare", _) => return compare_versions(input, arguments),
        ("truthy" | "falsy", _) => {
            let converts = arguments.bind(["convert_bool"])?[0].flag_or(false)?;
            let word = converts.then(|| numbers::truth_of_word(input)).flatten();
            return Ok(word.map_or_else(|| input.is_true(), Ok)? == (name == "truthy"));
        }
        (_, []) if arguments.named.is_empty() => without_argument(name, input)?,
        (_, [other]) if arguments.named.is_empty() => with_argument(name, input, other)?,
        _ => None,
    };
    result.ok_or_else(|| {
        Fault::invalid(format!(
            "there is no test `{}` with these arguments",
            run.quotable(name)
        ))
    })
}

fn without_argument(name: &str, input: &Value) -> Result<Option<bool>> {
    let truths = || input.items()?.iter().map(Value::is_true).collect::<Result<Vec<_>>>();
    let parity = || operators::binary(BinOpKind::Rem, input, &Value::Integer(2))?.as_float();
    let call = |method| methods::of_text(&python::str(input)?, method, Arguments::default())?.is_true();
    Ok(Some(match name {
        "defined" => true,
        "undefined" => false,
        "none" => matches!(input, Value::None),
        "boolean" => matches!(input, Value::Bool(_)),
        "true" => matches!(input, Value::Bool(true)),
        "false" => matches!(input, Value::Bool(false)),
        "integer" => matches!(input, Value::Integer(_)),
        "float" => matches!(input, Value::Float(_)),
        "number" => input.number().is_some(),
        "string" => matches!(input, Value::Text(_)),
        "mapping" => matches!(input, Value::Map(_)),
        "sequence" | "iterable" => matches!(input, Value::Text(_) | Value::List(_) | Value::Map(_)),
        "odd" => parity()? == 1.0,
        "even" => parity()? == 0.0,
        "lower" => call("islower")?,
        "upper" => call("isupper")?,
        "any" => truths()?.contains(&true),
        "all" => !truths()?.contains(&false),
        "abs" | "is_abs" => input.as_text()?.starts_with('/'),
        _ => return Ok(None),
    }))
}

fn with_argument(name: &str, input: &Value, other: &Value) -> Result<Option<bool>> {
    let includes = |whole: &Value, part: &Value| {
        let whole: indexmap::IndexSet<Value> = whole.check_defined()?.items()?.iter().cloned().collect();
        Ok::<_, Fault>(part.check_defined()?.items()?.iter().all(|item| whole.contains(item)))
    };
    Ok(Some(match name {
        "in" => operators::contains(other, input)?,
        "contains" => operators::contains(input, other)?,
        "subset" | "issubset" => includes(other, input)?,
        "superset" | "issuperset" => includes(input, other)?,
        "divisibleby" => operators::binary(BinOpKind::Rem, input, other)?.as_float()? == 0.0,
        // Only these values have one identity in Python.
        "sameas" if matches!(other, Value::None | Value::Bool(_)) => {
            input.type_name() == other.type_name() && input == other
        }
        _ => {
            return comparison(name)
                .map(|operator| operators::compare(operator, input, other))
                .transpose();
        }
    }))
}

fn comparison(name: &str) -> Option<CompareOpKind> {
    Some(match name {
        "==" | "=" | "eq" | "equalto" => CompareOpKind::Eq,
        "!=" | "<>" | "ne" => CompareOpKind::Ne,
        "<" | "lt" | "lessthan" => CompareOpKind::Lt,
        "<=" | "le" => CompareOpKind::Lte,
        ">" | "gt" | "greaterthan" => CompareOpKind::Gt,
        ">=" | "ge" => CompareOpKind::Gte,
        _ => return None,
    })
}

fn compare_versions(input: &Value, arguments: Arguments) -> Result<bool> {
    let [other, operator, strict, kind] = arguments.bind(["version", "operator", "strict", "version_type"])?;
    let operator = comparison(operator.text_or("eq")?);
    let operator = operator.ok_or_else(|| Fault::invalid("the operator must be one of <, <=, >, >=, == and !="))?;
    let is_loose = !strict.flag_or(false)? && kind.text_or("loose")? == "loose";

    let parts = |version: &Value| {
        if !version.is_true()? {
            fail!("a version must not be empty");
        }
        let mut parts = version_parts(&python::str(version)?)?;
        if !is_loose {
            // The other schemes agree on versions of only numbers, in which final zeros do not count.
            if parts.iter().any(|part| part.integer().is_none()) {
                return Err(Fault::unsupported("a version with more than numbers in this scheme"));
            }
            while parts.pop_if(|last| last.integer() == Some(0)).is_some() {}
        }
        Ok(Value::list(parts))
    };
    operators::compare(operator, &parts(input)?, &parts(other.required()?)?)
}

/// Splits a version into numbers, words in lower case, and what is between them, without the dots.
fn version_parts(version: &str) -> Result<Vec<Value>> {
    let class = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_lowercase());
    let runs = version
        .split('.')
        .flat_map(|piece| piece.as_bytes().chunk_by(|a, b| class(a) == class(b)));
    let part = |run: &[u8]| match String::from_utf8_lossy(run) {
        digits if run[0].is_ascii_digit() => digits.parse().map(Value::Integer).map_err(|_| operators::too_large()),
        text => Ok(Value::from(&*text)),
    };
    runs.map(part).collect()
}
