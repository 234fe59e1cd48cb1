//! Implements `hearsay info`, which prints what the local agent reports about itself.

use serde_json::{Map, Value};

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

pub(crate) async fn run(client: &Client, json: bool) -> Result<(), Error> {
    print_fields(&client.get("/api/self").await?, json, |_| true)
}

/// Prints the JSON object `text` with one line for each field whose value `is_wanted` accepts. With `json`, it prints
/// the whole object as JSON.
pub(super) fn print_fields(text: &str, json: bool, is_wanted: impl Fn(&Value) -> bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let fields: Map<String, Value> = parse(text)?;
    for (key, value) in fields.iter().filter(|(_, value)| is_wanted(value)) {
        output::print(format!("{key}  {}", format_value(value)).trim_end())?;
    }
    Ok(())
}

/// Formats a JSON value as plain text: an object as `rack=7,zone=b`, and a list as `1,2`.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => output::escape(text),
        Value::Array(values) => values.iter().map(format_value).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(key, value)| format!("{}={}", output::escape(key), format_value(value)));
            fields.collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    }
}
