//! Finds the type of a value without quotes in YAML. Ansible follows YAML 1.1, where `no` is false and `0644` is 420.

use hearsay_control::model::inventory::Variable;

pub(super) const YAML_NULLS: [&str; 5] = ["", "~", "null", "Null", "NULL"];

/// The reason for not importing a number that a variable cannot hold.
pub(super) const NUMBER_REASON: &str = "its number is too large or not finite: put it in quotes";

/// Returns the value that a text stands for, or the reason why a variable cannot hold it.
pub(super) fn of_yaml(text: &str) -> Result<Variable, &'static str> {
    match text {
        _ if YAML_NULLS.contains(&text) => Ok(Variable::Null),
        "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => Ok(Variable::Bool(true)),
        "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => Ok(Variable::Bool(false)),
        ".nan" | ".NaN" | ".NAN" => Err(NUMBER_REASON),
        _ if is_time(text) => Err("Ansible reads it as a time, and prints it in another form: put it in quotes"),
        _ => number(text).unwrap_or_else(|| Ok(text.into())),
    }
}

/// Returns `None` if the text does not have the form of a number.
fn number(text: &str) -> Option<Result<Variable, &'static str>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    if [".inf", ".Inf", ".INF"].contains(&unsigned) {
        return Some(Err(NUMBER_REASON));
    }

    let number = match unsigned.split_once('.') {
        None => whole_number(unsigned)?.map(|number| Variable::Integer(sign * number)),
        // Without digits before the point, a number may not have a sign.
        Some(("", fraction)) if text != unsigned || !fraction.starts_with(|first: char| first.is_ascii_digit()) => {
            return None;
        }
        Some((whole, fraction)) => {
            fractional_number(whole, fraction)?.map(|number| Variable::Float(sign as f64 * number))
        }
    };
    Some(number.ok_or(NUMBER_REASON))
}

/// The inner result is `None` if the number is too large.
fn whole_number(text: &str) -> Option<Option<i64>> {
    let (digits, radix) = match text.split_at_checked(2) {
        Some(("0b", digits)) => (digits, 2),
        Some(("0x", digits)) => (digits, 16),
        _ if text.starts_with('0') => (text, 8),
        _ => return base_sixty(text),
    };
    (!digits.is_empty() && has_only_digits(digits, radix))
        .then(|| i64::from_str_radix(&digits.replace('_', ""), radix).ok())
}

/// Reads a decimal number that may go on in base 60, as `1:30` does.
fn base_sixty(text: &str) -> Option<Option<i64>> {
    let mut places = text.split(':');
    let first = places
        .next()
        .filter(|first| first.starts_with(|own: char| own.is_ascii_digit()) && has_only_digits(first, 10))?;
    places.try_fold(first.replace('_', "").parse::<i64>().ok(), |number, place| {
        let is_place = place.len() <= 2 && place.bytes().all(|byte| byte.is_ascii_digit());
        let place: i64 = place.parse().ok().filter(|place| is_place && *place < 60)?;
        Some(number.and_then(|number| number.checked_mul(60)?.checked_add(place)))
    })
}

fn fractional_number(whole: &str, fraction: &str) -> Option<Option<f64>> {
    let (digits, exponent) = fraction.split_once(['e', 'E']).unwrap_or((fraction, "+0"));
    // An exponent needs its sign.
    if !has_only_digits(digits, 10) || !exponent.starts_with(['+', '-']) || exponent.parse::<i32>().is_err() {
        return None;
    }

    let whole = match base_sixty(if whole.is_empty() { "0" } else { whole })? {
        Some(number) => number.to_string(),
        None => return Some(None),
    };
    let number = format!("{whole}.{}e{exponent}", digits.replace('_', "")).parse();
    Some(number.ok().filter(|number: &f64| number.is_finite()))
}

fn has_only_digits(text: &str, radix: u32) -> bool {
    text.chars()
        .all(|character| character.is_digit(radix) || character == '_')
}

/// Returns whether a text is a date with a time of day. A date alone prints as it is written, so it can stay a text.
fn is_time(text: &str) -> bool {
    let Some((date, time)) = text.split_once(['T', 't', ' ', '\t']) else {
        return false;
    };
    let has_only = |text: &str, signs: &str| text.chars().all(|own| own.is_ascii_digit() || signs.contains(own));
    date.find('-') == Some(4)
        && date.matches('-').count() == 2
        && time.matches(':').count() >= 2
        && has_only(date, "-")
        && has_only(time, ":.+-Z \t")
}
