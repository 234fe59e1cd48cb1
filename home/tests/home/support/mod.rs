//! Helpers for the black-box tests: they run the program, provide the clients and servers around it, and compare JSON
//! responses.

pub(crate) mod house;
pub(crate) mod http;
pub(crate) mod load;
pub(crate) mod module;
pub(crate) mod mosquitto;
pub(crate) mod mqtt;
pub(crate) mod older_provider;
pub(crate) mod plant;
pub(crate) mod process;
pub(crate) mod provider;
pub(crate) mod receiver;
pub(crate) mod relay;

use hearsay_testing::until_seen;
use serde_json::Value;

/// Polls `observe` until its result matches `expected` in the sense of `json_matches`, and returns that result. Panics
/// on a timeout.
#[track_caller]
pub(crate) fn await_match(expected: &Value, observe: impl FnMut() -> Value) -> Value {
    until_seen(&expected.to_string(), observe, |seen| json_matches(seen, expected))
}

#[track_caller]
pub(crate) fn assert_json_matches(value: &Value, expected: &Value) {
    assert!(json_matches(value, expected), "expected {expected}, got {value}");
}

/// Returns whether a value matches the expected one. Objects may have further fields, and numbers are compared by
/// value, so 13 equals 13.0.
pub(crate) fn json_matches(value: &Value, expected: &Value) -> bool {
    match (value, expected) {
        (Value::Object(fields), Value::Object(expected)) => expected
            .iter()
            .all(|(name, expected)| fields.get(name).is_some_and(|field| json_matches(field, expected))),
        (Value::Array(items), Value::Array(expected)) => {
            items.len() == expected.len()
                && items
                    .iter()
                    .zip(expected)
                    .all(|(item, expected)| json_matches(item, expected))
        }
        (Value::Number(number), Value::Number(expected)) => number.as_f64() == expected.as_f64(),
        _ => value == expected,
    }
}

/// Returns the items of an array.
#[track_caller]
pub(crate) fn items(list: &Value) -> &[Value] {
    let Some(items) = list.as_array() else {
        panic!("expected an array, got {list}")
    };
    items
}

/// Returns one field of each object in an array, or one element of each array in it.
#[track_caller]
pub(crate) fn column(list: &Value, index: impl serde_json::value::Index) -> Value {
    items(list).iter().map(|item| item[&index].clone()).collect()
}
