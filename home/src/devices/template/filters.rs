//! The filters, functions and tests that Home Assistant adds to Jinja or changes.

use minijinja::value::{Kwargs, Rest, Serde, ValueKind, ValueOrKwargs, from_args};
use minijinja::{Environment, Error, ErrorKind, State, Value};
use regex::{Regex, RegexBuilder};

use crate::devices::reading;

/// The filters that a template may use.
#[rustfmt::skip]
pub(super) const FILTERS: &[&str] = &[
    "abs", "add", "bitwise_and", "bitwise_or", "bitwise_xor", "bool", "capitalize", "count", "d", "default", "first",
    "float", "format", "from_json", "iif", "int", "is_defined", "is_number", "items", "join", "last", "length", "list",
    "log", "lower", "map", "max", "min", "multiply", "regex_findall", "regex_findall_index", "regex_match",
    "regex_replace", "regex_search", "reject", "rejectattr", "replace", "reverse", "round", "safe", "select",
    "selectattr", "sort", "split", "sqrt", "string", "sum", "title", "to_json", "tojson", "trim", "unique", "upper",
];

/// The functions that a template may call.
pub(super) const FUNCTIONS: &[&str] =
    &["bool", "dict", "float", "iif", "int", "is_number", "log", "max", "min", "range", "sqrt"];

const PATTERN_BYTES: usize = 256;
/// Largest compiled regular expression, in bytes.
const REGEX_BYTES: usize = 256 << 10;

type Outcome = Result<Value, Error>;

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
    environment.add_function("min", |state: &mut State<'_, '_>, items: Rest<Value>| extreme(state, "min", items));
    environment.add_function("max", |state: &mut State<'_, '_>, items: Rest<Value>| extreme(state, "max", items));
    environment.add_filter("_present", present);
    environment.add_filter("is_defined", |value: &Value| defined(value).cloned());
    environment.add_filter("round", round);
    environment.add_filter("multiply", |value: &Value, by: f64, default: Rest<ValueOrKwargs>| {
        or_default(value, to_float(value).map(|number| Value::from(number * by)), &default)
    });
    environment.add_filter("add", |value: &Value, by: f64, default: Rest<ValueOrKwargs>| {
        or_default(value, to_float(value).map(|number| Value::from(number + by)), &default)
    });
    environment.add_filter("bitwise_and", |left: i64, right: i64| left & right);
    environment.add_filter("bitwise_or", |left: i64, right: i64| left | right);
    environment.add_filter("bitwise_xor", |left: i64, right: i64| left ^ right);
    environment.add_filter("trim", |state: &mut State<'_, '_>, text: String, rest: Rest<Value>| {
        super::methods::call(state, &Value::from(text), "strip", &rest)
    });
    environment.add_filter("to_json", |state: &mut State<'_, '_>, value: &Value, _: Kwargs| {
        state.apply_filter("tojson", &[defined(value)?.clone()])
    });
    environment.add_filter("from_json", from_json);
    environment.add_filter("regex_replace", regex_replace);
    environment.add_filter("regex_findall", regex_findall);
    environment.add_filter("regex_findall_index", regex_findall_index);
    environment.add_filter("regex_match", regex_match);
    environment.add_filter("regex_search", regex_search);
    environment.add_test("match", regex_match);
    environment.add_test("search", regex_search);
    environment.add_test("is_number", is_number);
}

pub(super) fn invalid(detail: &'static str) -> Error {
    Error::new(ErrorKind::InvalidOperation, detail)
}

fn defined(value: &Value) -> Result<&Value, Error> {
    if value.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(value) }
}

fn present(value: &Value) -> Outcome {
    if value.is_none() { Err(invalid("None has no order")) } else { defined(value).cloned() }
}

fn to_float(value: &Value) -> Result<f64, Error> {
    let number = match value.kind() {
        ValueKind::Number => f64::try_from(value.clone()).ok(),
        ValueKind::Bool => Some(f64::from(value.is_true())),
        _ => value.as_str().and_then(reading::number),
    };
    number.ok_or_else(|| invalid("not a number"))
}

/// Returns an argument that is given by position or by name.
fn argument(arguments: &[ValueOrKwargs], position: usize, name: &str) -> Option<Value> {
    let named = arguments.last().filter(|last| last.is_kwargs());
    let positional = arguments.get(position).filter(|argument| !argument.is_kwargs());
    positional.map(|value| Value::clone(value)).or_else(|| named?.get_attr(name).ok().filter(|v| !v.is_undefined()))
}

/// Replaces a failed conversion by the default, which is the first argument. A missing value fails in any case.
fn or_default(value: &Value, converted: Outcome, arguments: &[ValueOrKwargs]) -> Outcome {
    defined(value)?;
    converted.or_else(|error| argument(arguments, 0, "default").ok_or(error))
}

fn float(value: &Value, arguments: Rest<ValueOrKwargs>) -> Outcome {
    or_default(value, to_float(value).map(Value::from), &arguments)
}

fn truncate(number: f64) -> Outcome {
    if number.abs() < 1e38 { Ok(Value::from(number as i128)) } else { Err(invalid("not a finite number")) }
}

fn int(value: &Value, arguments: Rest<ValueOrKwargs>) -> Outcome {
    let base = argument(&arguments, 1, "base").map_or(Ok(10), u32::try_from)?;
    let exact = value.as_str().filter(|text| text.len() <= 160 && (2..=36).contains(&base)).and_then(|text| {
        let text = text.trim().to_ascii_lowercase();
        let prefix = [(2, "0b"), (8, "0o"), (16, "0x")].into_iter().find(|&(known, _)| known == base);
        i128::from_str_radix(prefix.and_then(|(_, prefix)| text.strip_prefix(prefix)).unwrap_or(&text), base).ok()
    });
    let converted = match exact {
        Some(number) => Ok(Value::from(number)),
        None if value.is_integer() => Ok(value.clone()),
        None => to_float(value).and_then(truncate),
    };
    or_default(value, converted, &arguments)
}

fn boolean(value: &Value, arguments: Rest<ValueOrKwargs>) -> Outcome {
    let among =
        |words: [&str; 5]| value.as_str().is_some_and(|v| words.iter().any(|w| v.trim().eq_ignore_ascii_case(w)));
    let converted = match value.kind() {
        ValueKind::Bool | ValueKind::Number => Ok(value.is_true()),
        _ if among(["1", "true", "yes", "on", "enable"]) => Ok(true),
        _ if among(["0", "false", "no", "off", "disable"]) => Ok(false),
        _ => Err(invalid("not a truth value")),
    };
    converted.map(Value::from).or_else(|error| argument(&arguments, 0, "default").ok_or(error))
}

fn round(value: &Value, arguments: Rest<ValueOrKwargs>) -> Outcome {
    let precision = argument(&arguments, 0, "precision").map_or(Ok(0), i32::try_from)?.clamp(-20, 20);
    let method = argument(&arguments, 1, "method");
    let factor = 10_f64.powi(precision);
    let rounded = to_float(value).and_then(|number| {
        let rounded = match method.as_ref().and_then(Value::as_str) {
            Some("ceil") => (number * factor).ceil() / factor,
            Some("floor") => (number * factor).floor() / factor,
            Some("half") => (number * 2.0).round_ties_even() / 2.0,
            // Printing rounds the exact binary value, as Python does. Scaling would round it twice.
            _ if precision > 0 => format!("{number:.0$}", precision as usize).parse().unwrap_or(number),
            _ => (number * factor).round_ties_even() / factor,
        };
        if precision == 0 && rounded.is_finite() { truncate(rounded) } else { Ok(Value::from(rounded)) }
    });
    defined(value)?;
    rounded.or_else(|error| argument(&arguments, 2, "default").ok_or(error))
}

fn log(value: &Value, base: Option<f64>) -> Result<f64, Error> {
    let number = Some(to_float(value)?).filter(|&number| number > 0.0).ok_or_else(|| invalid("not positive"))?;
    Ok(base.map_or(number.ln(), |base| number.log(base)))
}

fn iif(value: &Value, arguments: Rest<ValueOrKwargs>) -> Value {
    let if_none = argument(&arguments, 2, "if_none").filter(|_| value.is_none());
    let (position, name) = if value.is_true() { (0, "if_true") } else { (1, "if_false") };
    if_none.or_else(|| argument(&arguments, position, name)).unwrap_or_else(|| Value::from(value.is_true()))
}

fn is_number(value: &Value) -> Result<bool, Error> {
    Ok(to_float(defined(value)?).is_ok_and(f64::is_finite))
}

/// Applies `min` or `max` to several values, or to one list.
fn extreme(state: &mut State<'_, '_>, filter: &str, Rest(mut items): Rest<Value>) -> Outcome {
    let list = if items.len() == 1 { items.remove(0) } else { Value::from(items) };
    state.apply_filter(filter, &[list])
}

fn from_json(state: &State<'_, '_>, value: &Value, arguments: Rest<ValueOrKwargs>) -> Outcome {
    let text = value.as_str().unwrap_or_default();
    state.consume_fuel(text.len() as u64 / 2)?;
    let parsed = serde_json::from_str::<serde_json::Value>(text).map_err(|_| invalid("not JSON"));
    or_default(value, parsed.map(|json| Value::from(Serde(json))), &arguments)
}

/// Compiles the pattern in the first argument, and pays for one search of a text.
fn regex(state: &State<'_, '_>, text: &str, arguments: &[ValueOrKwargs], flag: usize) -> Result<Regex, Error> {
    let pattern = argument(arguments, 0, "find").unwrap_or_default();
    let pattern = pattern.as_str().filter(|pattern| pattern.len() <= PATTERN_BYTES);
    let pattern = pattern.ok_or_else(|| invalid("the pattern is missing or too long"))?;
    state.consume_fuel(2400 + 8 * text.len() as u64)?;
    let ignore_case = argument(arguments, flag, "ignorecase").is_some_and(|flag| flag.is_true());
    let mut builder = RegexBuilder::new(pattern);
    builder.case_insensitive(ignore_case).size_limit(REGEX_BYTES).nest_limit(16);
    builder.build().map_err(|_| invalid("the pattern is not supported"))
}

fn regex_search(state: &State<'_, '_>, text: String, arguments: Rest<ValueOrKwargs>) -> Result<bool, Error> {
    Ok(regex(state, &text, &arguments, 1)?.is_match(&text))
}

fn regex_match(state: &State<'_, '_>, text: String, arguments: Rest<ValueOrKwargs>) -> Result<bool, Error> {
    Ok(regex(state, &text, &arguments, 1)?.find(&text).is_some_and(|found| found.start() == 0))
}

/// Returns for each match its only group, or its groups, or else the whole of it.
fn find_all(state: &State<'_, '_>, text: &str, regex: &Regex) -> Result<Vec<Value>, Error> {
    let each = |captures: regex::Captures<'_>| {
        // Each search may read the rest of the text.
        state.consume_fuel((captures.len() + text.len()) as u64)?;
        let mut groups: Vec<_> = captures.iter().map(|group| Value::from(group.map_or("", |g| g.as_str()))).collect();
        Ok(if groups.len() <= 2 { groups.pop().unwrap_or_default() } else { Value::from(groups.split_off(1)) })
    };
    regex.captures_iter(text).map(each).collect()
}

fn regex_findall(state: &State<'_, '_>, text: String, arguments: Rest<ValueOrKwargs>) -> Outcome {
    find_all(state, &text, &regex(state, &text, &arguments, 1)?).map(Value::from)
}

fn regex_findall_index(state: &State<'_, '_>, text: String, arguments: Rest<ValueOrKwargs>) -> Outcome {
    let found = Value::from(find_all(state, &text, &regex(state, &text, &arguments, 2)?)?);
    defined(&found.get_item(&argument(&arguments, 1, "index").unwrap_or(Value::from(0)))?).cloned()
}

fn regex_replace(state: &State<'_, '_>, text: String, arguments: Rest<ValueOrKwargs>) -> Result<String, Error> {
    let regex = regex(state, &text, &arguments, 2)?;
    let replacement = [argument(&arguments, 1, "replace").unwrap_or(Value::from(""))];
    let (replacement,): (&str,) = from_args(&replacement)?;
    let (mut output, mut copied) = (String::new(), 0);
    for captures in regex.captures_iter(&text) {
        state.consume_fuel((1 + text.len() + replacement.len()) as u64)?;
        let whole = captures.get_match();
        output.push_str(&text[copied..whole.start()]);
        copied = whole.end();
        // A backslash and a digit stand for a group.
        let mut parts = replacement.split('\\');
        output.push_str(parts.next().unwrap_or_default());
        for part in parts {
            let group = part.chars().next().and_then(|digit| digit.to_digit(10));
            let inserted = group.map_or("\\", |group| captures.get(group as usize).map_or("", |found| found.as_str()));
            state.consume_fuel(inserted.len() as u64 / 64)?;
            output.push_str(inserted);
            output.push_str(&part[usize::from(group.is_some())..]);
        }
    }
    output.push_str(&text[copied..]);
    Ok(output)
}
