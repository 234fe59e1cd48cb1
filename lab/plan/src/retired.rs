//! Recognises the *retired* keys of experiment plans and chaos plans: those that only release 0.1.0 had.
//!
//! A plan with such a key does not run. But results have them: in the manifests of release 0.1.0, and in the copies of
//! plans that releases up to 0.1.4 ran with a warning. Some have no effect, and others ask for removed behaviour.

use std::fmt;

use serde::Deserialize as _;
use serde_json::{Map, Value};
use toml::Spanned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

use super::Plan;

/// The text that separates a plan's question from the appended list of retired keys.
const QUESTION_MARKER: &str = " [retired settings: ";

/// A retired key with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetiredKey {
    /// The key.
    pub key: String,
    /// The value, as JSON.
    pub value: String,
    /// True if the value asks for behaviour that was removed. If false, ignoring the key changes nothing.
    pub is_removed: bool,
}

impl RetiredKey {
    /// Classifies an entry of a `protocol` table, whose `value` is given as JSON. Returns `None` if it is not retired.
    fn from_protocol_entry(key: &str, value: &str) -> Option<Self> {
        let is_removed = match (key, value) {
            ("strategy", "\"median-counter\"" | "\"sqrt-tree\"") | ("fanout", "\"aging\"") => true,
            // These mechanisms can no longer be switched off.
            ("buddy_system" | "self_doubt" | "helpers_confirm", _) => value != "true",
            // Only ordered events and `sqrt-tree` used these limits.
            ("ordered_max" | "ordered_wait" | "split_max", _) => false,
            _ => return None,
        };
        Some(Self {
            key: key.to_owned(),
            value: value.to_owned(),
            is_removed,
        })
    }

    /// Classifies an entry of an act of a chaos plan, whose `value` is given as JSON. Returns `None` if it is not
    /// retired.
    fn from_act_entry(key: &str, value: &str) -> Option<Self> {
        (key == "ordered").then(|| Self {
            key: key.to_owned(),
            value: value.to_owned(),
            is_removed: value != "false",
        })
    }

    /// Returns the error for a plan with this key.
    #[must_use]
    pub fn message(&self) -> String {
        if self.is_removed {
            format!("{self} was removed after release 0.1.0: see the upgrade steps in docs/upgrading.md")
        } else {
            format!("{self} is retired and has no effect: delete it")
        }
    }
}

impl fmt::Display for RetiredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.key, self.value)
    }
}

impl Plan {
    /// Lists the retired keys that ask for removed behaviour, or returns `None` if there are none. If there are any,
    /// [`Plan::protocol`] does not describe the protocol that produced the result.
    #[must_use]
    pub fn removed_behaviour(&self) -> Option<String> {
        let removed = self.retired.iter().filter(|key| key.is_removed);
        let texts: Vec<String> = removed.map(RetiredKey::to_string).collect();
        (!texts.is_empty()).then(|| texts.join(", "))
    }

    /// Returns the question, followed by any retired keys: `Which is faster? [retired settings: split_max = 4]`.
    #[must_use]
    pub fn question_with_retired_keys(&self) -> String {
        if self.retired.is_empty() {
            return self.question.clone();
        }
        let texts: Vec<String> = self.retired.iter().map(RetiredKey::to_string).collect();
        format!("{}{QUESTION_MARKER}{}]", self.question, texts.join(", "))
    }
}

/// Splits what [`Plan::question_with_retired_keys`] returns.
pub(super) fn split_question(text: &str) -> (&str, Vec<RetiredKey>) {
    let parts = text
        .strip_suffix(']')
        .and_then(|text| text.rsplit_once(QUESTION_MARKER));
    let Some((question, list)) = parts else {
        return (text, Vec::new());
    };

    let entries = list.split(", ").filter_map(|entry| entry.split_once(" = "));
    let retired = entries.filter_map(|(key, value)| RetiredKey::from_protocol_entry(key, value));
    (question, retired.collect())
}

/// Removes the retired keys from a protocol in JSON, and returns them.
pub(super) fn take_from_json(protocol: &mut Map<String, Value>) -> Vec<RetiredKey> {
    let mut found = Vec::new();
    protocol.retain(|key, value| {
        let retired = RetiredKey::from_protocol_entry(key, &value.to_string());
        let is_kept = retired.is_none();
        found.extend(retired);
        is_kept
    });
    found
}

/// Parses the TOML of a plan, and leaves out its retired keys.
///
/// # Errors
/// Fails if the text is not valid TOML.
pub fn parse_without(text: &str) -> Result<Spanned<DeTable<'_>>, Error> {
    let mut document = DeTable::parse(text)?;
    strip_retired(document.get_mut());
    Ok(document)
}

/// Returns the retired keys of a plan with their line numbers, in the order of the file. Returns an empty list if
/// the text is not valid TOML.
#[must_use]
pub fn find(text: &str) -> Vec<(usize, RetiredKey)> {
    let mut found = DeTable::parse(text).map_or_default(|mut document| strip_retired(document.get_mut()));
    found.sort_by_key(|(offset, _)| *offset);

    let newlines: Vec<usize> = text.match_indices('\n').map(|(offset, _)| offset).collect();
    found
        .into_iter()
        .map(|(offset, key)| (newlines.partition_point(|end| *end < offset) + 1, key))
        .collect()
}

/// Removes the retired keys from the `protocol` table and from the `acts` of a chaos plan. Returns them with their byte
/// offsets in the file.
fn strip_retired(table: &mut DeTable<'_>) -> Vec<(usize, RetiredKey)> {
    let mut found = Vec::new();
    for (key, value) in table.iter_mut() {
        match (key.get_ref().as_ref(), value.get_mut()) {
            ("protocol", DeValue::Table(protocol)) => {
                found.extend(take_retired_entries(protocol, RetiredKey::from_protocol_entry));
            }
            ("acts", DeValue::Array(acts)) => {
                for act in acts.iter_mut() {
                    if let DeValue::Table(act) = act.get_mut() {
                        found.extend(take_retired_entries(act, RetiredKey::from_act_entry));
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
fn take_retired_entries(
    table: &mut DeTable<'_>,
    classify: fn(&str, &str) -> Option<RetiredKey>,
) -> Vec<(usize, RetiredKey)> {
    let entries = table.iter().filter_map(|(key, value)| {
        let json = Value::deserialize(ValueDeserializer::from(value.clone())).ok()?;
        Some((key.span().start, classify(key.get_ref(), &json.to_string())?))
    });
    let found: Vec<(usize, RetiredKey)> = entries.collect();

    for (_, retired) in &found {
        table.remove(retired.key.as_str());
    }
    found
}
