//! Stores the attributes of a graph's nodes or edges as text, by name. An attribute is removed when it is used, so the
//! remaining ones can be reported as ignored.

use std::collections::BTreeMap;

use crate::network::{NameOrNumber, is_gap};
use crate::sheet::{Notation, name_key};

/// The maximum number of names in a message.
const LISTED_NAMES_MAX: usize = 100;

/// The attributes of all nodes, or of all edges. An *item* is the index of a node or an edge.
#[derive(Debug, Default)]
pub(crate) struct Attributes {
    by_lower_case_name: BTreeMap<String, Attribute>,
}

/// One attribute, with its values for all items.
#[derive(Debug, Default)]
pub(crate) struct Attribute {
    /// The name as the file first spells it.
    pub(crate) name: String,
    /// The number of the attribute's column in a table, from 1.
    pub(super) column: Option<usize>,
    /// The value of the items that state none.
    pub(super) default: Option<String>,
    /// The items that state a value, in ascending order.
    values: Vec<(usize, String)>,
}

impl Attributes {
    /// Returns the attribute with this name, which is created if it is new.
    pub(super) fn entry(&mut self, name: &str) -> &mut Attribute {
        self.by_lower_case_name
            .entry(name_key(name))
            .or_insert_with(|| Attribute { name: name.to_owned(), ..Attribute::default() })
    }

    /// Sets a value. Items must come in ascending order. If an item has the attribute twice, the first value counts.
    pub(super) fn set(&mut self, item: usize, name: &str, value: &str) {
        let values = &mut self.entry(name).values;
        if values.last().is_none_or(|(last, _)| *last < item) {
            values.push((item, value.trim().to_owned()));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_lower_case_name.is_empty()
    }

    /// Takes out the first attribute that has one of `names`, which are in lower case.
    pub(super) fn take_named(&mut self, names: &[&str]) -> Option<Attribute> {
        names.iter().find_map(|name| self.by_lower_case_name.remove(*name))
    }

    /// Takes out the attribute that the plan's `key` chooses.
    pub(crate) fn take_chosen(&mut self, choice: &NameOrNumber, key: &str) -> Result<Attribute, String> {
        let is_chosen = |attribute: &Attribute| match choice {
            NameOrNumber::Number(number) => attribute.column == Some(*number),
            NameOrNumber::Text(name) => name_key(&attribute.name) == name_key(name.trim()),
        };

        self.take_only(is_chosen, key)?.ok_or_else(|| {
            let remedy = if self.is_empty() {
                format!("remove `{key}`")
            } else {
                format!("set `{key}` to one of {}", self.list_names())
            };
            format!("the edges have no attribute `{choice}`: {remedy}")
        })
    }

    /// Takes out the attribute that `fits`. If several do, the error asks for a choice by the plan's `key`.
    pub(crate) fn take_only(
        &mut self,
        fits: impl Fn(&Attribute) -> bool,
        key: &str,
    ) -> Result<Option<Attribute>, String> {
        let mut fitting = self.by_lower_case_name.values().filter(|attribute| fits(attribute));
        let Some(Attribute { name, .. }) = fitting.next() else {
            return Ok(None);
        };
        if let Some(other) = fitting.next() {
            return Err(format!(
                "the edges have both {name:?} and {:?}: choose one beside the file's name, as in {key} = {name:?}",
                other.name
            ));
        }

        let lower_case_name = name.to_lowercase();
        Ok(self.by_lower_case_name.remove(&lower_case_name))
    }

    /// Lists the names for a message.
    pub(super) fn list_names(&self) -> String {
        let listed = self.by_lower_case_name.values().take(LISTED_NAMES_MAX);
        let listed: Vec<String> = listed.map(|attribute| format!("{:?}", attribute.name)).collect();

        match self.by_lower_case_name.len() - listed.len() {
            0 => listed.join(", "),
            others => format!("{} and {others} more", listed.join(", ")),
        }
    }
}

impl Attribute {
    /// Returns the value of an item, unless it is missing or empty.
    pub(super) fn value(&self, item: usize) -> Option<&str> {
        let stated = self.values.binary_search_by_key(&item, |(item, _)| *item).ok();
        let value = stated.map(|at| &self.values[at].1).or(self.default.as_ref());
        value.map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the value of an item, unless it is missing or stands for a missing measurement, as `NaN` does.
    pub(crate) fn measurement(&self, item: usize) -> Option<&str> {
        self.value(item).filter(|value| !is_gap(value))
    }

    /// Returns the values that items state.
    pub(super) fn stated_values(&self) -> impl Iterator<Item = &str> {
        self.values.iter().map(|(_, value)| value.as_str())
    }

    /// Returns the decimal mark of the values.
    pub(crate) fn notation(&self) -> Notation {
        let is_unit = |letter: char| letter.is_alphabetic() || matches!(letter, '%' | ' ');
        let numbers = self.stated_values().map(|value| value.trim_end_matches(is_unit));
        // With this, a value such as `1,234` is refused unless another value shows what its comma means.
        let has_comma_separator = true;
        Notation::of(numbers, has_comma_separator)
    }
}
