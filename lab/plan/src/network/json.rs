//! Reads latencies from nested JSON, in which each sending site has an object with the time to each receiving site.
//!
//! ```json
//! {"metadata": {"unit": "milliseconds"}, "data": {"Oslo": {"Oslo": 1.2, "Rome": 41}, "Rome": {"Oslo": 40}}}
//! ```
//!
//! The sites may stand at the top, or in one member of it, as cloudping publishes them. Of everything beside the sites,
//! only a `unit` is used.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::options::{FileOptions, quote_first_few};
use super::scale::{TimeScale, TimeUnit};
use super::sites::SiteMeasurements;
use super::source::{Diagnostic, ParsedLatencies};
use crate::sheet::Notation;

/// The form of the file, for messages.
const EXPECTED: &str = "expected an object for each site, as in {\"A\": {\"B\": 40}, \"B\": {\"A\": 41}}";

/// A member of a JSON object: its name, and its value as a piece of the file's text.
type Member<'a> = (String, &'a RawValue);

/// Returns true if the text begins as a JSON object does, or as an array of objects or arrays.
pub(super) fn is_json(text: &str) -> bool {
    let mut letters = text.chars().filter(|letter| !letter.is_whitespace());
    matches!(
        (letters.next(), letters.next()),
        (Some('{'), Some('"' | '\'' | '}')) | (Some('['), Some('{' | '['))
    )
}

/// Reads the times. The sites are in the order of the senders, followed by those that only receive.
pub(super) fn read(text: &str, options: &FileOptions) -> Result<ParsedLatencies, Diagnostic> {
    // Python writes a missing time as `NaN`, which is not JSON.
    let text = &text.replace(": NaN", ": null").replace(":NaN", ":null");
    let root: &RawValue = serde_json::from_str(text).map_err(|error| {
        let message = format!("this is not valid JSON ({error}): correct it, or check that the file is complete");
        (Some(error.line()), message)
    })?;

    let mut remarks = Remarks { scale: options.scale, ignored: BTreeSet::new() };
    let senders = find_senders(root, &mut remarks).map_err(|message| (None, message))?;

    let mut sites = SiteMeasurements::new(options)?;
    for (name, _) in &senders {
        sites.register(name)?;
    }

    for (sender, row) in &senders {
        let Some(from) = sites.register(sender)? else { continue };
        for (receiver, value) in members(row) {
            let Some(to) = sites.register(&receiver)? else { continue };

            let locate = |message| (Some(line_of(value, text)), message);
            let cell = time_cell(value, options, &mut remarks).map_err(locate)?;
            let has_comma_separator = true;
            let notation = Notation::of([cell.as_str()], has_comma_separator);
            sites
                .add_time(from, to, &cell, remarks.scale, notation)
                .map_err(locate)?;
        }
    }

    let mut parsed = sites.finish(remarks.scale)?;
    if !remarks.ignored.is_empty() {
        let names: Vec<String> = remarks.ignored.into_iter().collect();
        parsed
            .warnings
            .push((None, format!("ignored members: {}", quote_first_few(&names))));
    }
    Ok(parsed)
}

/// The information in the file besides its times.
struct Remarks {
    scale: TimeScale,
    /// The names of the members that are not used.
    ignored: BTreeSet<String>,
}

impl Remarks {
    /// Takes note of a member that is not a site.
    fn note(&mut self, (name, value): Member<'_>) -> Result<(), String> {
        let unit = serde_json::from_str::<String>(value.get()).ok();
        let unit = unit.filter(|_| name.eq_ignore_ascii_case("unit") || name.eq_ignore_ascii_case("units"));
        let heading = unit.map(|unit| format!("{name} ({unit})"));

        match heading.filter(|heading| TimeUnit::in_heading(heading).is_some()) {
            Some(heading) => self.scale = self.scale.with_heading(&heading)?,
            None => {
                self.ignored.insert(name);
            }
        }
        Ok(())
    }
}

/// Returns the object of each sending site, and passes all other members to `remarks`.
fn find_senders<'a>(root: &'a RawValue, remarks: &mut Remarks) -> Result<Vec<Member<'a>>, String> {
    let mut candidates = members(root);
    if candidates
        .iter()
        .any(|(name, value)| name == "nodes" && value.get().starts_with('['))
    {
        return Err("a graph cannot be read from JSON: save it as GML or GraphML".to_owned());
    }

    // If several members hold objects, they are sites whose times are objects too, such as `{"p50": 40}`.
    let holds_objects = |&at: &usize| members(candidates[at].1).iter().any(|(_, value)| is_object(value));
    let wrappers: Vec<usize> = (0..candidates.len()).filter(holds_objects).take(2).collect();
    if let [at] = wrappers[..] {
        let (name, wrapper) = candidates.remove(at);
        remarks.scale = remarks.scale.with_heading(&name)?;

        for (name, value) in std::mem::replace(&mut candidates, members(wrapper)) {
            let notes = if is_object(value) {
                members(value)
            } else {
                vec![(name, value)]
            };
            notes.into_iter().try_for_each(|member| remarks.note(member))?;
        }
    }

    let (senders, others): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|(_, value)| is_object(value));
    if senders.is_empty() {
        return Err(format!("this JSON has no sites: {EXPECTED}"));
    }
    others.into_iter().try_for_each(|member| remarks.note(member))?;
    Ok(senders)
}

/// Returns the text of one time. If the value is an object of several statistics, the plan's `column` chooses one.
fn time_cell(value: &RawValue, options: &FileOptions, remarks: &mut Remarks) -> Result<String, String> {
    let mut value = value;
    if is_object(value) {
        let statistics = members(value);
        let names: Vec<String> = statistics.iter().map(|(name, _)| name.clone()).collect();
        let Some(column) = &options.column else {
            return Err(format!(
                "this time has several parts: set `column` to one of {}",
                quote_first_few(&names)
            ));
        };

        let index = column
            .column_index(&names, names.len())
            .map_err(|(_, message)| message)?;
        remarks.scale = remarks.scale.with_heading(&names[index])?;
        value = statistics[index].1;
    } else if options.column.is_some() {
        return Err("this time has no parts to choose from: remove `column`".to_owned());
    }

    if value.get().starts_with(['[', '{']) {
        return Err(format!("this is not a time: {EXPECTED}"));
    }
    let string = serde_json::from_str::<String>(value.get());
    Ok(string.map_or_else(|_| value.get().to_owned(), |string| string.trim().to_owned()))
}

fn is_object(value: &RawValue) -> bool {
    value.get().starts_with('{')
}

/// Returns the members of an object in the order of the file. Any other value has none.
fn members(value: &RawValue) -> Vec<Member<'_>> {
    serde_json::from_str(value.get()).map_or_else(|_| Vec::new(), |Members(members)| members)
}

/// Returns the line on which a value of `text` begins.
fn line_of(value: &RawValue, text: &str) -> usize {
    // A borrowed value is a slice of the text, so their addresses give its offset.
    let offset = value.get().as_ptr().addr() - text.as_ptr().addr();
    1 + text[..offset].matches('\n').count()
}

/// The members of an object. A map would sort them by name. The type also serves as its own visitor.
struct Members<'a>(Vec<Member<'a>>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
