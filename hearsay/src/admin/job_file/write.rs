//! Writes the JSON of a job as a job file, in the layout that people use: the job's own keys, then `[parameters]`, and
//! then one `[[stage]]` after another, with dotted keys such as `exec.shell`.

use hearsay_control::template::{self, job_file, withheld};
use serde_json::{Map, Value};

use crate::error::Error;

/// The keys that come first in their table, in this order. All others follow in the order of the alphabet.
const LEADING_KEYS: [&str; 7] = ["name", "description", "on", "command", "shell", "script", "to"];

/// Returns the text of the job file.
pub(in crate::admin) fn to_toml(mut job: Value) -> Result<String, Error> {
    job_file::remove_nulls(&mut job);
    let mut keys = job.as_object().cloned().unwrap_or_default();
    let parameters = keys.remove("parameters");
    let order = keys.remove(template::ORDER_KEY).unwrap_or_default();
    let order: Vec<String> = serde_json::from_value(order).unwrap_or_default();
    let stages = keys.remove("stage");

    let mut lines = Vec::new();
    write_table(&mut lines, "", &keys)?;

    if let Some(Value::Object(parameters)) = parameters {
        lines.push("\n[parameters]".to_owned());
        for (name, declaration) in template::in_order(&parameters, &order) {
            lines.push(format!("{} = {}", toml_key(name), toml_value(declaration)?));
        }
    }

    let stages = stages.iter().filter_map(Value::as_array).flatten();
    for stage in stages.filter_map(Value::as_object) {
        lines.push("\n[[stage]]".to_owned());
        write_table(&mut lines, "", stage)?;
    }
    Ok(lines.join("\n"))
}

/// Appends one line for each value in a table and in the tables below it. `prefix` is the dotted key of the table.
fn write_table(lines: &mut Vec<String>, prefix: &str, table: &Map<String, Value>) -> Result<(), Error> {
    let mut entries = Vec::from_iter(table);
    entries.sort_by_key(|&(key, value)| {
        let position = LEADING_KEYS.iter().position(|leading| leading == key);
        (position.unwrap_or(usize::MAX), value.is_object())
    });

    for (key, value) in entries {
        let key = format!("{prefix}{}", toml_key(key));
        match value {
            Value::Object(inner) if !inner.is_empty() && !withheld::is_marker(value) => {
                write_table(lines, &format!("{key}."), inner)?;
            }
            _ => lines.push(format!("{key} = {}", toml_value(value)?)),
        }
    }
    Ok(())
}

fn toml_key(key: &str) -> String {
    let is_bare = !key.is_empty()
        && key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_bare {
        key.to_owned()
    } else {
        // A string of JSON is also a basic string of TOML, and stays on one line.
        Value::from(key).to_string()
    }
}

fn toml_value(value: &Value) -> Result<String, Error> {
    toml::Value::try_from(value)
        .map(|value| value.to_string())
        .map_err(|error| Error::Failed(format!("cannot write the job as TOML: {error}. --json prints it")))
}
