//! Python's methods for templates. `minijinja-contrib` has many of them, but charges no fuel for reading a text, so
//! each slow method is charged here first.

use minijinja::formatting::{self, FormatStyle};
use minijinja::value::{ValueKind, from_args};
use minijinja::{Error, ErrorKind, State, Value};
use minijinja_contrib::pycompat;

use super::filters::{PLACEHOLDER_FUEL, invalid_operation};

/// The methods that a template may call.
#[rustfmt::skip]
pub(super) const METHODS: &[&str] = &[
    "capitalize", "endswith", "find", "format", "get", "index", "isalpha", "isdecimal", "isdigit", "isnumeric", "items",
    "join", "keys", "lower", "lstrip", "replace", "rstrip", "split", "startswith", "strip", "title", "upper", "values",
];

/// Calls the method `name` on a value. The template engine uses this for every method that it does not know itself.
pub(super) fn call_method(
    state: &mut State<'_, '_>,
    value: &Value,
    name: &str,
    arguments: &[Value],
) -> Result<Value, Error> {
    match (value.kind(), name) {
        (ValueKind::String, _) => call_string_method(state, value, name, arguments),
        (ValueKind::Map, "get") => pycompat::unknown_method_callback(state, value, name, arguments),
        (ValueKind::Map, "items") => state.apply_filter("items", std::slice::from_ref(value)),
        (ValueKind::Map, "keys") => state.apply_filter("list", std::slice::from_ref(value)),
        (ValueKind::Map, "values") => {
            state.consume_fuel(value.len().unwrap_or(0) as u64)?;
            value
                .try_iter()?
                .map(|key| value.get_item(&key))
                .collect::<Result<Vec<_>, _>>()
                .map(Value::from)
        }
        (ValueKind::Seq, "index") => {
            let (wanted,): (&Value,) = from_args(arguments)?;
            let nesting_depth = 0;
            super::guard::charge_for_value(state, value, nesting_depth)?;
            value
                .try_iter()?
                .position(|item| item == *wanted)
                .map(Value::from)
                .ok_or_else(|| invalid_operation("not in the list"))
        }
        _ => Err(ErrorKind::UnknownMethod.into()),
    }
}

/// Calls the method `name` on a string.
fn call_string_method(
    state: &mut State<'_, '_>,
    value: &Value,
    name: &str,
    arguments: &[Value],
) -> Result<Value, Error> {
    let text = value.as_str().unwrap_or_default();
    state.consume_fuel(text.len() as u64 / 64)?;

    match name {
        "lower" | "upper" | "title" | "capitalize" | "replace" | "split" => {
            state.apply_filter(name, &[std::slice::from_ref(value), arguments].concat())
        }
        "strip" | "lstrip" | "rstrip" => {
            let (set,): (Option<&str>,) = from_args(arguments)?;
            state.consume_fuel((text.len() as u64).saturating_mul(set.map_or(0, str::len) as u64) / 64)?;
            pycompat::unknown_method_callback(state, value, name, arguments)
        }
        "join" => {
            let (items,): (&Value,) = from_args(arguments)?;
            state.apply_filter("join", &[items.clone(), value.clone()])
        }
        "isdigit" | "isnumeric" | "isdecimal" => Ok(Value::from(
            !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()),
        )),
        "startswith" | "endswith" | "find" | "isalpha" => {
            pycompat::unknown_method_callback(state, value, name, arguments)
        }
        "format" => format_string(state, text, arguments),
        _ => Err(ErrorKind::UnknownMethod.into()),
    }
}

/// Formats as Python's `str.format` does, after charging fuel for the largest possible result.
fn format_string(state: &State<'_, '_>, pattern: &str, arguments: &[Value]) -> Result<Value, Error> {
    if arguments
        .iter()
        .any(|argument| argument.as_object().is_some() || argument.is_undefined())
    {
        return Err(invalid_operation(
            "only texts and numbers can be formatted, by position",
        ));
    }

    let longest = arguments
        .iter()
        .filter_map(Value::as_str)
        .map(str::len)
        .max()
        .unwrap_or(0) as u64;
    let mut fuel = 0_u64;
    for field in pattern.split('{').skip(1) {
        // All numbers up to the next `{` are counted, because the width and the precision are among them. The first `}`
        // need not end the field, since the fill character may be a brace.
        let numbers = field
            .split(|c: char| !c.is_ascii_digit())
            .filter(|digits| !digits.is_empty());
        let widths = numbers
            .map(|digits| digits.parse::<u32>().map_or(u64::from(u32::MAX), u64::from))
            .sum::<u64>();
        // A padding character has at most 4 bytes, and a unit of fuel pays for 64 bytes.
        fuel = fuel.saturating_add(PLACEHOLDER_FUEL + (4 * widths + longest) / 64);
    }
    state.consume_fuel(fuel)?;

    formatting::format(FormatStyle::StrFormat, pattern, arguments).map(Value::from)
}
