//! Provides device templates with the filters, functions and tests that Home Assistant adds to Jinja or changes.

use minijinja::value::{Rest, Serde, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, Value};

use crate::devices::reading;

/// The filters that a template may use.
#[rustfmt::skip]
pub(super) const FILTERS: &[&str] = &[
    "abs", "add", "bitwise_and", "bitwise_or", "bitwise_xor", "bool", "capitalize", "count", "d", "default", "first",
    "float", "format", "from_json", "iif", "int", "is_defined", "is_number", "items", "join", "last", "length", "list",
    "log", "lower", "map", "max", "min", "multiply", "regex_findall", "regex_findall_index", "regex_match",
    "regex_replace", "regex_search", "reject", "rejectattr", "replace", "reverse", "round", "safe", "select",
    "selectattr", "sort", "split", "sqrt", "string", "sum", "title", "to_json", "tojson", "trim", "truncate", "unique",
    "upper",
];

/// The functions that a template may call.
pub(super) const FUNCTIONS: &[&str] = &[
    "bool",
    "dict",
    "float",
    "iif",
    "int",
    "is_number",
    "log",
    "max",
    "min",
    "range",
    "sqrt",
];

/// The tests that a template may use.
#[rustfmt::skip]
pub(super) const TESTS: &[&str] = &[
    "boolean", "defined", "divisibleby", "eq", "equalto", "even", "false", "float", "ge", "gt", "in", "integer",
    "is_number", "iterable", "le", "lt", "mapping", "match", "ne", "none", "number", "odd", "sameas", "search",
    "sequence", "string", "true", "undefined",
];

/// The fuel that each placeholder in a format string costs, because printing all digits of a large number is slow.
pub(super) const PLACEHOLDER_FUEL: u64 = 200;

/// The engine's built-in filters that templates may not use. They are removed because `map` could still call them by
/// name.
const REMOVED_FILTERS: [&str; 8] = [
    "batch", "chain", "dictsort", "groupby", "indent", "pprint", "slice", "zip",
];

/// The remaining arguments of a filter or function. Keyword arguments come last, as one item.
pub(super) type FilterArguments = Rest<ValueOrKwargs>;
pub(super) type FilterResult = Result<Value, Error>;

pub(super) fn register(environment: &mut Environment<'static>) {
    macro_rules! filter_and_function {
        ($($name:literal => $function:expr),*) => {
            $(environment.add_filter($name, $function); environment.add_function($name, $function);)*
        };
    }

    filter_and_function!(
        "float" => float, "int" => int, "bool" => boolean, "iif" => iif, "is_number" => is_number, "log" => log,
        "sqrt" => |value: &Value| to_float(value).map(f64::sqrt)
    );
    environment.add_function("min", |state: &mut State<'_, '_>, items: Rest<Value>| {
        min_or_max(state, "min", items)
    });
    environment.add_function("max", |state: &mut State<'_, '_>, items: Rest<Value>| {
        min_or_max(state, "max", items)
    });

    REMOVED_FILTERS
        .into_iter()
        .for_each(|name| environment.remove_filter(name));
    environment.remove_global("debug");

    environment.add_filter("is_defined", |value: &Value| require_defined(value).cloned());
    environment.add_filter("round", round);
    environment.add_filter("multiply", |value: &Value, by: f64, default: FilterArguments| {
        or_default(value, to_float(value).map(|number| Value::from(number * by)), &default)
    });
    environment.add_filter("add", |value: &Value, by: f64, default: FilterArguments| {
        or_default(value, to_float(value).map(|number| Value::from(number + by)), &default)
    });
    environment.add_filter("bitwise_and", |left: i64, right: i64| left & right);
    environment.add_filter("bitwise_or", |left: i64, right: i64| left | right);
    environment.add_filter("bitwise_xor", |left: i64, right: i64| left ^ right);

    environment.add_filter("trim", |state: &mut State<'_, '_>, text: String, rest: Rest<Value>| {
        super::methods::call_method(state, &Value::from(text), "strip", &rest)
    });
    environment.add_filter(
        "format",
        |state: &mut State<'_, '_>, pattern: &Value, arguments: FilterArguments| {
            let placeholders = pattern.as_str().map_or(0, |pattern| pattern.matches('%').count());
            state.consume_fuel(PLACEHOLDER_FUEL * placeholders as u64)?;
            minijinja::filters::format(state, pattern, arguments)
        },
    );

    environment.add_filter("truncate", truncate_text);
    environment.add_filter("to_json", to_json);
    environment.add_filter("tojson", to_json);
    environment.add_filter("from_json", from_json);

    environment.add_test("is_number", is_number);
}

pub(super) fn invalid_operation(detail: &'static str) -> Error {
    Error::new(ErrorKind::InvalidOperation, detail)
}

/// Returns the value, or fails if it is undefined.
pub(super) fn require_defined(value: &Value) -> Result<&Value, Error> {
    if value.is_undefined() {
        Err(ErrorKind::UndefinedError.into())
    } else {
        Ok(value)
    }
}

pub(super) fn to_float(value: &Value) -> Result<f64, Error> {
    let number = match value.kind() {
        ValueKind::Number => f64::try_from(value.clone()).ok(),
        ValueKind::Bool => Some(f64::from(value.is_true())),
        _ => value.as_str().and_then(reading::parse_number),
    };
    number.ok_or_else(|| invalid_operation("not a number"))
}

/// Returns an argument that is given by position or by name.
pub(super) fn argument(arguments: &[ValueOrKwargs], position: usize, name: &str) -> Option<Value> {
    let named = arguments.last().filter(|last| last.is_kwargs());
    let positional = arguments.get(position).filter(|argument| !argument.is_kwargs());
    positional
        .map(|value| Value::clone(value))
        .or_else(|| named?.get_attr(name).ok().filter(|value| !value.is_undefined()))
}

/// Returns the result of a conversion or, if it failed, the default that is the first of `arguments`.
///
/// An undefined `value` is an error even if there is a default.
pub(super) fn or_default(value: &Value, converted: FilterResult, arguments: &[ValueOrKwargs]) -> FilterResult {
    require_defined(value)?;
    converted.or_else(|error| argument(arguments, 0, "default").ok_or(error))
}

fn float(value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    or_default(value, to_float(value).map(Value::from), &arguments)
}

/// Converts a number to an integer by dropping its fraction. The limit of 1e38 keeps it within the range of `i128`.
fn truncate_to_int(number: f64) -> FilterResult {
    if number.abs() < 1e38 {
        Ok(Value::from(number as i128))
    } else {
        Err(invalid_operation("not a finite number"))
    }
}

fn int(value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    let base = argument(&arguments, 1, "base").map_or(Ok(10), u32::try_from)?;
    let exact = value
        .as_str()
        .filter(|text| text.len() <= 160 && (2..=36).contains(&base))
        .and_then(|text| {
            let text = text.trim().to_ascii_lowercase();
            let prefix = [(2, "0b"), (8, "0o"), (16, "0x")]
                .into_iter()
                .find(|&(known, _)| known == base);
            let digits = prefix
                .and_then(|(_, prefix)| text.strip_prefix(prefix))
                .unwrap_or(&text);
            i128::from_str_radix(digits, base).ok()
        });

    let converted = match exact {
        Some(number) => Ok(Value::from(number)),
        None if value.is_integer() => Ok(value.clone()),
        None => to_float(value).and_then(truncate_to_int),
    };
    or_default(value, converted, &arguments)
}

fn boolean(value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    let is_one_of = |words: [&str; 5]| {
        value
            .as_str()
            .is_some_and(|text| words.iter().any(|word| text.trim().eq_ignore_ascii_case(word)))
    };
    let converted = match value.kind() {
        ValueKind::Bool | ValueKind::Number => Ok(value.is_true()),
        _ if is_one_of(["1", "true", "yes", "on", "enable"]) => Ok(true),
        _ if is_one_of(["0", "false", "no", "off", "disable"]) => Ok(false),
        _ => Err(invalid_operation("not a truth value")),
    };

    converted
        .map(Value::from)
        .or_else(|error| argument(&arguments, 0, "default").ok_or(error))
}

fn round(value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    let precision = argument(&arguments, 0, "precision")
        .map_or(Ok(0), i32::try_from)?
        .clamp(-20, 20);
    let method = argument(&arguments, 1, "method");
    let factor = 10_f64.powi(precision);

    let rounded = to_float(value).and_then(|number| {
        let rounded = match method.as_ref().and_then(Value::as_str) {
            _ if number.abs() > 1e16 => number,
            Some("ceil") => (number * factor).ceil() / factor,
            Some("floor") => (number * factor).floor() / factor,
            Some("half") => (number * 2.0).round_ties_even() / 2.0,
            // Printing rounds the exact binary value, as Python does. Scaling would round it twice.
            _ if precision > 0 => format!("{number:.0$}", precision as usize).parse().unwrap_or(number),
            _ => (number * factor).round_ties_even() / factor,
        };
        if precision == 0 && rounded.is_finite() {
            truncate_to_int(rounded)
        } else {
            Ok(Value::from(rounded))
        }
    });

    require_defined(value)?;
    rounded.or_else(|error| argument(&arguments, 2, "default").ok_or(error))
}

fn log(value: &Value, base: Option<f64>) -> Result<f64, Error> {
    let number = to_float(value)?;
    if number > 0.0 {
        Ok(base.map_or(number.ln(), |base| number.log(base)))
    } else {
        Err(invalid_operation("not positive"))
    }
}

/// Implements Home Assistant's "immediate if", which chooses among the arguments `if_true`, `if_false` and `if_none`.
fn iif(value: &Value, Rest(arguments): FilterArguments) -> Value {
    let if_none = argument(&arguments, 2, "if_none").filter(|_| value.is_none());
    let (position, name) = if value.is_true() {
        (0, "if_true")
    } else {
        (1, "if_false")
    };
    if_none
        .or_else(|| argument(&arguments, position, name))
        .unwrap_or_else(|| Value::from(value.is_true()))
}

fn is_number(value: &Value) -> Result<bool, Error> {
    Ok(to_float(require_defined(value)?).is_ok_and(f64::is_finite))
}

/// Applies `min` or `max` to several values, or to one list.
fn min_or_max(state: &mut State<'_, '_>, filter: &str, Rest(mut items): Rest<Value>) -> FilterResult {
    let list = if items.len() == 1 {
        items.remove(0)
    } else {
        Value::from(items)
    };
    state.apply_filter(filter, &[list])
}

/// Implements the filter `truncate`. Unlike Jinja, it ignores word boundaries and allows no leeway in the
/// length.
fn truncate_text(text: &str, Rest(arguments): FilterArguments) -> Result<String, Error> {
    let length = argument(&arguments, 0, "length").map_or(Ok(255), usize::try_from)?;
    let end = argument(&arguments, 2, "end").unwrap_or(Value::from("..."));
    let end = end.as_str().unwrap_or_default();

    if text.chars().count() <= length {
        return Ok(text.to_owned());
    }
    let kept = length.saturating_sub(end.chars().count());
    Ok(text.chars().take(kept).chain(end.chars()).collect())
}

/// Serialises a value as compact JSON. The option `indent` costs fuel but is not applied, and other options are
/// ignored.
fn to_json(state: &State<'_, '_>, value: &Value, Rest(arguments): FilterArguments) -> Result<String, Error> {
    state.consume_fuel(
        argument(&arguments, 0, "indent")
            .and_then(|indent| indent.try_into().ok())
            .unwrap_or(0),
    )?;
    serde_json::to_string(require_defined(value)?).map_err(|_| invalid_operation("not representable as JSON"))
}

fn from_json(state: &State<'_, '_>, value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    let text = value.as_str().unwrap_or_default();
    state.consume_fuel(text.len() as u64 / 2)?;
    let parsed = serde_json::from_str::<serde_json::Value>(text).map_err(|_| invalid_operation("not JSON"));
    or_default(value, parsed.map(|json| Value::from(Serde(json))), &arguments)
}
