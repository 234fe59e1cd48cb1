//! Handles retired settings in the TOML of experiment plans and chaos plans.
//!
//! A setting is retired if release 0.1.0 was the last to have it. Such settings are taken out of the document before it
//! is deserialised. Some have no effect and only cause a warning. Others ask for behaviour that was removed, so a plan
//! that contains one must not run.

use std::io::Write as _;
use std::path::Path;

use serde::de::{Deserialize as _, DeserializeOwned};
use toml::de::{DeTable, DeValue, Deserializer, Error, ValueDeserializer};

use super::Retired;

/// Deserializes a plan without its retired settings. A caller that runs the plan must check [`first_removed`].
///
/// # Errors
/// Returns the same errors as `toml::from_str`.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    from_document(DeTable::parse(text)?).map_err(|mut error| {
        error.set_input(Some(text));
        error
    })
}

/// Same as [`from_str`], for a document that has already been parsed.
pub(crate) fn from_document<T: DeserializeOwned>(mut document: toml::Spanned<DeTable<'_>>) -> Result<T, Error> {
    strip_retired(document.get_mut());
    T::deserialize(Deserializer::from(document))
}

/// Returns the retired settings of a plan with their line numbers, in the order of the file. Returns an empty list if
/// the text is not valid TOML.
#[must_use]
pub fn retired(text: &str) -> Vec<(usize, Retired)> {
    let mut found = DeTable::parse(text)
        .map(|mut document| strip_retired(document.get_mut()))
        .unwrap_or_default();
    found.sort_by_key(|(offset, _)| *offset);

    let newlines: Vec<usize> = text.match_indices('\n').map(|(offset, _)| offset).collect();
    found
        .into_iter()
        .map(|(offset, setting)| (newlines.partition_point(|end| *end < offset) + 1, setting))
        .collect()
}

/// Returns the first setting that asks for removed behaviour, with its line number. Such a setting prevents the plan
/// from running.
#[must_use]
pub fn first_removed(text: &str) -> Option<(usize, Retired)> {
    retired(text).into_iter().find(|(_, setting)| setting.is_removed)
}

/// Writes a warning to standard error for each retired setting in a plan that was loaded from `path`.
pub fn warn(path: &Path) {
    for (line, setting) in retired(&crate::file::read_text(path).unwrap_or_default()) {
        let _ = writeln!(
            std::io::stderr(),
            "warning: {}:{line}: {}",
            path.display(),
            setting.message()
        );
    }
}

/// Removes the retired settings from the `protocol` table and from the `acts` (the steps of a chaos plan). Returns them
/// with their byte offsets in the file.
fn strip_retired(table: &mut DeTable<'_>) -> Vec<(usize, Retired)> {
    let mut found = Vec::new();
    for (key, value) in table.iter_mut() {
        match (key.get_ref().as_ref(), value.get_mut()) {
            ("protocol", DeValue::Table(protocol)) => {
                found.extend(take_retired_entries(protocol, Retired::from_protocol_entry));
            }
            ("acts", DeValue::Array(acts)) => {
                for act in acts.iter_mut() {
                    if let DeValue::Table(act) = act.get_mut() {
                        found.extend(take_retired_entries(act, Retired::from_act_entry));
                        // An act that reconfigures nodes has a `protocol` table of its own.
                        found.extend(strip_retired(act));
                    }
                }
            }
            _ => {}
        }
    }

    found
}

/// Removes the entries of `table` that `classify` recognises as retired, and returns them with their byte offsets.
/// `classify` receives the key of an entry and its value as JSON.
fn take_retired_entries(table: &mut DeTable<'_>, classify: fn(&str, &str) -> Option<Retired>) -> Vec<(usize, Retired)> {
    let entries = table.iter().filter_map(|(key, value)| {
        let json = serde_json::Value::deserialize(ValueDeserializer::from(value.clone())).ok()?;
        Some((key.span().start, classify(key.get_ref(), &json.to_string())?))
    });
    let found: Vec<(usize, Retired)> = entries.collect();

    for (_, setting) in &found {
        table.remove(setting.key.as_str());
    }
    found
}
