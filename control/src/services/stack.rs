//! The file `stack.toml`, and the settings that it defines.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::digest::Digest;
use crate::model::step::service::check_role;
use crate::model::text::{self, check_identifier};

/// Most roles and most settings of a stack.
const ROLES_MAX: usize = 16;
const SETTINGS_MAX: usize = 256;

/// Longest text of a setting or description, in bytes.
const TEXT_MAX: usize = 4096;

/// Values by name. Each is a string, a number or a boolean.
pub type Settings = BTreeMap<String, Value>;

/// The content of `stack.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Manifest {
    /// Name of the stack.
    pub name: String,
    /// Its version. Changed content needs a new one.
    pub version: String,
    /// One line for people.
    #[serde(default)]
    pub description: String,
    /// Stacks of which a service must exist first.
    #[serde(default)]
    pub needs: Vec<String>,
    /// True if a service needs a package: an archive with the software.
    #[serde(default)]
    pub package: bool,
    /// True if its scripts have never run the real software.
    #[serde(default)]
    pub untested: bool,
    /// The defaults, which fix the names and types of settings.
    #[serde(default)]
    pub settings: Settings,
    /// The roles, in starting order.
    #[serde(rename = "role")]
    pub roles: Vec<Role>,
}

/// A kind of member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Role {
    /// Name of the role and of its folder.
    pub name: String,
    /// Fewest hosts.
    #[serde(default = "one")]
    pub min: usize,
    /// Most hosts.
    #[serde(default)]
    pub max: Option<usize>,
    /// True if a running service can get more hosts in this role.
    #[serde(default)]
    pub grow: bool,
    /// The user that runs all scripts but `install.sh`.
    #[serde(default)]
    pub user: Option<String>,
}

/// A stack that the server has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stack {
    /// Its description.
    pub manifest: Manifest,
    /// Its folder, as a tar archive.
    pub artifact: Digest,
}

fn one() -> usize {
    1
}

impl Stack {
    /// Returns a stack.
    #[must_use]
    pub fn new(manifest: Manifest, artifact: Digest) -> Self {
        Self { manifest, artifact }
    }
}

impl Manifest {
    /// Checks a manifest that somebody sent.
    ///
    /// # Errors
    /// The text names the key that is wrong.
    pub fn check(&self) -> Result<(), String> {
        check_identifier("`name`", &self.name)?;
        text::check_name("`version`", &self.version)?;
        check_line("`description`", &self.description)?;
        self.needs.iter().try_for_each(|name| check_identifier("an element of `needs`", name))?;
        if self.needs.contains(&self.name) {
            return Err("`needs` names the stack itself: remove it".to_owned());
        }
        if !(1..=ROLES_MAX).contains(&self.roles.len()) || self.settings.len() > SETTINGS_MAX {
            return Err(format!("a stack has 1 to {ROLES_MAX} `[[role]]` tables, and up to {SETTINGS_MAX} settings"));
        }
        let mut names = BTreeSet::new();
        for Role { name, min, max, user, .. } in &self.roles {
            check_role(name)?;
            user.iter().try_for_each(|user| text::check_name("`user`", user))?;
            if !names.insert(name) {
                return Err(format!("there are two roles {name}: rename one"));
            }
            if max.is_some_and(|max| max < (*min).max(1)) {
                return Err(format!("role {name}: `max` must be at least 1, and at least `min`"));
            }
        }
        self.settings.iter().try_for_each(|(name, default)| {
            check_identifier("the setting", name)?;
            convert(name, default, default).map(drop)
        })
    }

    /// Returns a role.
    ///
    /// # Errors
    /// There is none of this name.
    pub fn role(&self, name: &str) -> Result<&Role, String> {
        self.roles.iter().find(|role| role.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.roles.iter().map(|role| role.name.as_str()).collect();
            format!("{} has no role {:?}, only {}", self.name, text::clean(name, text::NAME_MAX), known.join(", "))
        })
    }

    /// Returns the value of a setting in the type of its default. A string may spell a number or a boolean.
    ///
    /// # Errors
    /// The setting is unknown, or the value does not fit.
    pub fn setting(&self, name: &str, value: &Value) -> Result<Value, String> {
        let Some(default) = self.settings.get(name) else {
            let known: Vec<&str> = self.settings.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let (stack, version, name) = (&self.name, &self.version, text::clean(name, text::NAME_MAX));
            return Err(format!("{stack} {version} has no setting {name:?}. Its settings: {known}"));
        };
        convert(name, default, value)
    }
}

fn convert(name: &str, default: &Value, value: &Value) -> Result<Value, String> {
    let spelled = value.as_str().map(str::trim);
    let (converted, kind) = match default {
        Value::String(_) => (value.is_string().then(|| value.clone()), "a string"),
        Value::Bool(_) => {
            let parsed = spelled.and_then(|text| text.to_ascii_lowercase().parse().ok());
            (value.as_bool().or(parsed).map(Value::from), "true or false")
        }
        Value::Number(number) if number.is_f64() => {
            let parsed = value.as_f64().or_else(|| spelled?.parse().ok());
            (parsed.filter(|number| number.is_finite()).map(Value::from), "a number")
        }
        Value::Number(_) => (value.as_i64().or_else(|| spelled?.parse().ok()).map(Value::from), "an integer"),
        _ => (None, "a string, a number or a boolean"),
    };
    let wrong = || format!("the setting {name} must be {kind}, not {}", text::clean(&value.to_string(), 80));
    let converted = converted.ok_or_else(wrong)?;
    // A line break would begin another key of a configuration file.
    converted.as_str().map_or(Ok(()), |line| check_line(&format!("the setting {name}"), line))?;
    Ok(converted)
}

fn check_line(what: &str, line: &str) -> Result<(), String> {
    text::check(what, line, TEXT_MAX)?;
    if line.contains(char::is_control) {
        return Err(format!("{what} has a line break or another control character: remove it"));
    }
    Ok(())
}
