//! What Hearsay shares with an inventory of Ansible: the variables of a host, and its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{self, MapAccess, SeqAccess};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The value of a label that stands for a group of the same name.
pub const GROUP_LABEL_VALUE: &str = "true";

/// The only key of a mapping that stands for a text which is no template. Ansible's JSON has the same form.
pub const UNSAFE_KEY: &str = "__ansible_unsafe";

/// The variable of a host for which Vault has encrypted a whole file. That may set any variable.
pub const UNREAD_VAULT: &str = "hearsay_unread_vault";

/// The only key of a JSON object that lists the entries of a mapping as pairs, because some key is not a text.
const ENTRIES_KEY: &str = "__hearsay_entries";

/// The only key of the mapping as which the crate `toml` presents a date or time.
const TOML_DATE_KEY: &str = "$__toml_private_datetime";

/// The deepest nesting of a variable. A level can take three in JSON, of which `serde_json` reads 128.
pub const DEPTH_MAX: usize = 32;

/// The variables of a host, by name.
pub type Variables = BTreeMap<String, Variable>;

/// The value of a variable. Unlike a value of `serde_json`, it keeps the order of keys, which templates show.
#[derive(Debug, Clone, PartialEq)]
pub enum Variable {
    /// YAML's `null`, and Python's `None`.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Integer(i64),
    /// A finite number with a fraction.
    Float(f64),
    /// A text, which may be a template.
    Text(String),
    /// A list.
    List(Vec<Variable>),
    /// A mapping with distinct keys, in the order in which they were written.
    Map(Vec<(Variable, Variable)>),
}

impl Variable {
    /// Returns the text, if the value is one.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the number of levels of lists and mappings.
    #[must_use]
    pub fn depth(&self) -> usize {
        let deepest = match self {
            Self::List(items) => items.iter().map(Self::depth).max(),
            Self::Map(entries) => entries.iter().map(|(key, value)| key.depth().max(value.depth())).max(),
            _ => return 0,
        };
        1 + deepest.unwrap_or(0)
    }

    /// Returns the value as plain JSON holds it, where the key `80` becomes `"80"`.
    #[must_use]
    pub fn with_text_keys(&self) -> Self {
        let entry = |(key, value): &(Self, Self)| {
            let key = key
                .as_text()
                .map_or_else(|| serde_json::json!(key).to_string(), str::to_owned);
            (Self::Text(key), value.with_text_keys())
        };
        match self {
            Self::List(items) => Self::List(items.iter().map(Self::with_text_keys).collect()),
            Self::Map(entries) => Self::Map(entries.iter().map(entry).collect()),
            _ => self.clone(),
        }
    }

    /// Returns the value of a mapping whose only key is `key`.
    #[must_use]
    pub fn only_entry(&self, key: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        match entries.as_slice() {
            [(only, value)] if only.as_text() == Some(key) => Some(value),
            _ => None,
        }
    }
}

impl From<&str> for Variable {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// Returns whether Ansible would render a text in a variable.
#[must_use]
pub fn is_template(text: &str) -> bool {
    text.starts_with("#jinja2:") || ["{{", "{%", "{#"].iter().any(|start| text.contains(start))
}

/// Returns the groups of a host, without `all`. A label `X=true` is the group `X`, any other label `k=v` is `k_v`, and
/// the cluster is `cluster_NAME`.
#[must_use]
pub fn group_names(cluster: &str, labels: &BTreeMap<String, String>) -> BTreeSet<String> {
    let of_label = |(key, value): (&String, &String)| match value.as_str() {
        GROUP_LABEL_VALUE => key.clone(),
        _ => format!("{key}_{value}"),
    };
    let groups = labels.iter().map(of_label).chain([format!("cluster_{cluster}")]);
    groups.filter(|group| group != "all").collect()
}

impl Serialize for Variable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Integer(number) => serializer.serialize_i64(*number),
            Self::Float(number) => serializer.serialize_f64(*number),
            Self::Text(text) => serializer.serialize_str(text),
            Self::List(items) => serializer.collect_seq(items),
            Self::Map(entries) if entries.iter().all(|(key, _)| key.as_text().is_some()) => {
                serializer.collect_map(entries.iter().map(|(key, value)| (key, value)))
            }
            Self::Map(entries) => {
                let mut object = serializer.serialize_map(Some(1))?;
                object.serialize_entry(ENTRIES_KEY, entries)?;
                object.end()
            }
        }
    }
}

impl<'de> Deserialize<'de> for Variable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(VariableVisitor)
    }
}

struct VariableVisitor;

impl<'de> de::Visitor<'de> for VariableVisitor {
    type Value = Variable;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the value of a variable")
    }

    fn visit_unit<E>(self) -> Result<Variable, E> {
        Ok(Variable::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Variable, E> {
        Ok(Variable::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Variable, E> {
        Ok(Variable::Integer(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Variable, E> {
        let number = i64::try_from(number).map_err(|_| E::custom("this number is too large: put it in quotes"))?;
        Ok(Variable::Integer(number))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Variable, E> {
        let finite = number.is_finite().then_some(Variable::Float(number));
        finite.ok_or_else(|| E::custom("this number is not finite: put it in quotes"))
    }

    fn visit_str<E>(self, text: &str) -> Result<Variable, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Variable, A::Error> {
        let items = std::iter::from_fn(|| access.next_element().transpose());
        items.collect::<Result<_, _>>().map(Variable::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Variable, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = access.next_key::<String>()? {
            match key.as_str() {
                ENTRIES_KEY => entries.extend(access.next_value::<Vec<(Variable, Variable)>>()?),
                TOML_DATE_KEY => return access.next_value(),
                _ => entries.push((Variable::Text(key), access.next_value()?)),
            }
        }
        Ok(Variable::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_the_order_and_the_types_of_keys() {
        let json = r#"{"z":[1,2.0,null],"a":{"__hearsay_entries":[[443,"https"],["80",true]]}}"#;
        let variable: Variable = serde_json::from_str(json).unwrap();

        let Variable::Map(entries) = &variable else {
            panic!("{variable:?}")
        };
        let ports = vec![
            (Variable::Integer(443), "https".into()),
            ("80".into(), Variable::Bool(true)),
        ];
        assert_eq!(entries[1], ("a".into(), Variable::Map(ports)));
        assert_eq!(serde_json::to_string(&variable).unwrap(), json);
    }

    #[test]
    fn labels_and_the_cluster_are_groups() {
        let labels = [("web", "true"), ("rack", "7"), ("all", "true")];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(
            Vec::from_iter(group_names("eu", &labels)),
            ["cluster_eu", "rack_7", "web"]
        );
    }
}
