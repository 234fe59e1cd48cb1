//! The filters that convert to numbers and booleans, and compute with them.

use super::PureFilter;
use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::operators::{self, finite, too_large};
use crate::jinja::python;
use crate::jinja::value::Value;

/// The first letters of the units of size. Each unit is 1,024 times the one before.
const UNITS: [char; 7] = ['B', 'K', 'M', 'G', 'T', 'P', 'E'];

pub(super) fn find(name: &str) -> Option<PureFilter> {
    Some(match name {
        "bool" => to_bool,
        "int" => to_integer,
        "float" => to_float,
        "round" => round,
        "abs" => absolute,
        "pow" => |input, arguments| {
            finite(
                input
                    .as_float()?
                    .powf(arguments.bind(["y"])?[0].required()?.as_float()?),
            )
        },
        "root" => root,
        "log" => logarithm,
        "human_to_bytes" => human_to_bytes,
        "human_readable" => human_readable,
        _ => return None,
    })
}

/// Returns what a word such as `yes` or `off` means.
pub(in crate::jinja) fn truth_of_word(value: &Value) -> Option<bool> {
    match value.as_text().ok()?.trim().to_lowercase().as_str() {
        "y" | "yes" | "on" | "1" | "true" | "t" => Some(true),
        "n" | "no" | "off" | "0" | "false" | "f" => Some(false),
        _ => None,
    }
}

fn to_bool(input: &Value, arguments: Arguments) -> Result<Value> {
    arguments.bind([])?;
    Ok(Value::Bool(match input {
        Value::Text(text) => ["yes", "on", "true", "1"].contains(&text.to_lowercase().as_str()),
        _ => input.number() == Some(1.0),
    }))
}

/// Returns the text of a number without the spaces around it and the underscores between its digits.
fn bare_digits(text: &str) -> Result<String> {
    if text.contains(|character: char| character.is_numeric() && !character.is_ascii()) {
        return Err(Fault::unsupported("a digit outside ASCII"));
    }
    let text = text.trim();
    let is_digit = |character: char| character.is_ascii_hexdigit();
    let are_between_digits = text
        .split('_')
        .all(|part| part.ends_with(is_digit) && !part.starts_with('.'));
    Ok(if are_between_digits {
        text.replace('_', "")
    } else {
        text.to_owned()
    })
}

fn truncate(number: f64) -> Result<Value> {
    let fits = number.abs() < i64::MAX as f64;
    fits.then_some(Value::Integer(number as i64)).ok_or_else(too_large)
}

fn to_integer(input: &Value, arguments: Arguments) -> Result<Value> {
    let [default, base] = arguments.bind(["default", "base"])?;
    let (radix, prefix) = match base.integer_or(10)? {
        2 => (2, "0b"),
        8 => (8, "0o"),
        10 => (10, ""),
        16 => (16, "0x"),
        _ => fail!("the base must be 2, 8, 10 or 16"),
    };

    let number = match input {
        _ if let Some(number) = input.integer() => return Ok(Value::Integer(number)),
        Value::Text(text) => {
            let digits = bare_digits(text)?.to_lowercase();
            match i64::from_str_radix(digits.strip_prefix(prefix).unwrap_or(&digits), radix) {
                Ok(number) => return Ok(Value::Integer(number)),
                Err(error) if matches!(error.kind(), std::num::IntErrorKind::PosOverflow) => return Err(too_large()),
                Err(_) => digits.parse().ok().filter(|number: &f64| number.is_finite()),
            }
        }
        _ => input.number(),
    };
    number.map_or_else(|| Ok(default.value.unwrap_or(Value::Integer(0))), truncate)
}

fn to_float(input: &Value, arguments: Arguments) -> Result<Value> {
    let [default] = arguments.bind(["default"])?;
    let number = match input {
        Value::Text(text) => bare_digits(text)?.parse().ok(),
        _ => input.number(),
    };
    number.map_or_else(|| Ok(default.value.unwrap_or(Value::Float(0.0))), finite)
}

fn round(input: &Value, arguments: Arguments) -> Result<Value> {
    let [precision, method] = arguments.bind(["precision", "method"])?;
    let Ok(digits @ 0..=18) = usize::try_from(precision.integer_or(0)?) else {
        fail!("the precision must be from 0 to 18");
    };
    let (number, scale) = (input.as_float()?, 10_f64.powi(digits as i32));

    match method.text_or("common")? {
        "common" if let Some(whole) = input.integer() => Ok(Value::Integer(whole)),
        // Like Python, formatting rounds the exact binary value, and a tie to the even digit.
        "common" => finite(format!("{number:.digits$}").parse().unwrap_or(number)),
        // Adding zero removes the sign of a zero, which Python loses by way of a whole number.
        "ceil" => finite((number * scale).ceil() / scale + 0.0),
        "floor" => finite((number * scale).floor() / scale + 0.0),
        _ => fail!("the method must be common, ceil or floor"),
    }
}

fn absolute(input: &Value, arguments: Arguments) -> Result<Value> {
    arguments.bind([])?;
    match input.as_float()?.is_sign_negative() {
        true => operators::negate(input),
        false => Ok(input.integer().map_or_else(|| input.clone(), Value::Integer)),
    }
}

fn root(input: &Value, arguments: Arguments) -> Result<Value> {
    let number = input.as_float()?;
    finite(
        match arguments.bind(["base"])?[0].given().map(Value::as_float).transpose()? {
            None | Some(2.0) => number.sqrt(),
            Some(degree) => number.powf(degree.recip()),
        },
    )
}

fn logarithm(input: &Value, arguments: Arguments) -> Result<Value> {
    let number = input.as_float()?;
    finite(
        match arguments.bind(["base"])?[0].given().map(Value::as_float).transpose()? {
            None => number.ln(),
            Some(10.0) => number.log10(),
            Some(base) => number.ln() / base.ln(),
        },
    )
}

/// Returns the power of 1,024 that a unit such as `M` or `MB` stands for.
fn unit_exponent(unit: &str) -> Result<usize> {
    let is_unit = |letter: &char| unit.to_uppercase() == letter.to_string() || unit == format!("{letter}B");
    UNITS
        .iter()
        .position(is_unit)
        .ok_or_else(|| Fault::invalid("the unit must be one such as B, K, MB or GB"))
}

fn human_to_bytes(input: &Value, arguments: Arguments) -> Result<Value> {
    let [default_unit] = arguments.bind(["default_unit"])?;
    let text = python::str(input)?;
    let (number, unit) = text.split_at(
        text.find(|own: char| !own.is_ascii_digit() && own != '.')
            .unwrap_or(text.len()),
    );
    let number: f64 = number
        .parse()
        .map_err(|_| Fault::invalid("a size must begin with a number"))?;

    let unit = if unit.trim().is_empty() {
        default_unit.text_or("B")?
    } else {
        unit.trim()
    };
    truncate((number * 1024_f64.powi(unit_exponent(unit)? as i32)).round_ties_even())
}

fn human_readable(input: &Value, mut arguments: Arguments) -> Result<Value> {
    let unit = arguments.take("unit");
    arguments.bind([])?;
    let bytes = input.as_float()?;
    let exponent = match unit.given() {
        Some(Value::Text(letter)) if letter.len() == 1 => unit_exponent(letter)?,
        Some(_) => fail!("the unit must be one letter, such as M"),
        None => (bytes as u64).max(1).ilog(1024) as usize,
    };

    let unit = if exponent == 0 {
        "Bytes".to_owned()
    } else {
        format!("{}B", UNITS[exponent])
    };
    Ok(format!("{:.2} {unit}", bytes / 1024_f64.powi(exponent as i32)).into())
}
