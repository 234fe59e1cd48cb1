//! The options with which a host performs an [`Action`], such as the user and the variables of a command.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::{Map, Value};

use super::action::Action;
use super::field::{Blame as _, FieldError};
use super::{secret, text};
#[cfg(feature = "schema")]
use crate::schema::retain_fields;

/// The maximum length of a user or an owner, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// The maximum length of a working directory, in bytes.
const PATH_BYTES_MAX: usize = 4096;

/// The options of an action. An order carries them in the same JSON object as the action's own keys.
///
/// The description of each field begins with the action to which the field applies.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = omit_file_options))]
#[serde(default, deny_unknown_fields)]
pub struct HostOptions {
    /// `exec`: name or number of the user that runs the command.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// `exec`: working directory.
    #[serde(skip_serializing_if = "is_default")]
    pub cwd: Option<String>,
    /// `exec`: environment variables. Their values are secret.
    #[serde(deserialize_with = "variables", skip_serializing_if = "is_default")]
    pub env: BTreeMap<String, String>,
    /// `exec`: further environment variables, whose values are also masked in the output.
    #[serde(deserialize_with = "variables", skip_serializing_if = "is_default")]
    pub secret_env: BTreeMap<String, String>,
    /// `exec`: further environment variables, each with the name of a secret at the server. An order has no such key,
    /// because the server puts the secrets' values into `secret_env`.
    #[serde(deserialize_with = "variables", skip_serializing_if = "is_default")]
    pub secrets: BTreeMap<String, String>,
    /// `exec`: standard input, which is secret.
    #[serde(rename = "stdin_base64", with = "base64_option", skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>", extend("format" = "byte")))]
    pub stdin: Option<Vec<u8>>,
    /// `exec`: text of a script, which is secret. The command then is the script's name and its arguments.
    #[serde(skip_serializing_if = "is_default")]
    pub script: Option<String>,
    /// `file`: `USER`, `USER:GROUP` or `:GROUP`.
    #[serde(skip_serializing_if = "is_default")]
    pub owner: Option<String>,
    /// `file`: true if missing parent folders are created.
    #[serde(skip_serializing_if = "is_default")]
    pub parents: bool,
    /// `exec`, in a batch: true if the log of a successful command contains only its standard output.
    #[serde(skip_serializing_if = "is_default")]
    pub stdout_only: bool,
}

/// An action with its options: the content of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Work {
    /// The action.
    pub action: Action,
    /// Its options.
    pub options: HostOptions,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The API takes these options only for a batch, whose action is `exec`.
#[cfg(feature = "schema")]
fn omit_file_options(schema: &mut schemars::Schema) {
    retain_fields(schema, |name| !matches!(name, "owner" | "parents"));
}

impl HostOptions {
    /// The keys that these options add to the JSON of an action.
    const KEYS: [&str; 9] = [
        "user",
        "cwd",
        "env",
        "secret_env",
        "stdin_base64",
        "script",
        "owner",
        "parents",
        "stdout_only",
    ];

    /// Returns whether no option is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }

    /// Returns the names of the options that are set.
    #[must_use]
    pub fn names(&self) -> Vec<&'static str> {
        let Self {
            user,
            cwd,
            env,
            secret_env,
            secrets,
            stdin,
            script,
            owner,
            parents,
            stdout_only,
        } = self;
        let options = [
            ("user", user.is_some()),
            ("cwd", cwd.is_some()),
            ("env", !env.is_empty()),
            ("secret_env", !secret_env.is_empty()),
            ("secrets", !secrets.is_empty()),
            ("stdin", stdin.is_some()),
            ("script", script.is_some()),
            ("owner", owner.is_some()),
            ("parents", *parents),
            ("stdout_only", *stdout_only),
        ];
        options
            .into_iter()
            .filter_map(|(name, is_set)| is_set.then_some(name))
            .collect()
    }

    /// Returns the variables that the command gets.
    pub fn exported_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.variables()
            .filter(|(name, _)| !name.starts_with(secret::MASK_ONLY_PREFIX))
    }

    /// Returns the variables of `env` and `secret_env`.
    pub fn variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.env.iter().chain(&self.secret_env)
    }

    pub(crate) fn check(&self, action: &Action) -> Result<()> {
        let applies = |name: &&str| {
            let option_action = if ["owner", "parents"].contains(name) {
                "file"
            } else {
                "exec"
            };
            action.name() == option_action
        };
        if let Some(name) = self.names().into_iter().find(|name| !applies(name)) {
            bail!(FieldError::about(
                action.name(),
                format!("has no option `{name}`: remove it")
            ));
        }

        if let Some(user) = self.user.as_ref().filter(|user| !is_account(user)) {
            bail!(FieldError::about(
                "user",
                format!(
                    "is {:?}: write the name or number of a user",
                    text::clean(user, NAME_BYTES_MAX)
                )
            ));
        }

        self.owner.as_deref().map_or(Ok(()), check_owner)?;

        if let Some(cwd) = &self.cwd {
            text::check("`cwd`", cwd, PATH_BYTES_MAX).blame("cwd")?;
            ensure!(
                cwd.starts_with('/'),
                FieldError::about("cwd", format!("is {cwd:?}: write an absolute path, such as /srv/app"))
            );
        }

        if let Some(script) = &self.script {
            text::check("`script`", script, Action::BYTES_MAX).blame("script")?;
        }

        let length = self.stdin.as_ref().map_or(0, Vec::len);
        if length > Action::BYTES_MAX {
            bail!(FieldError::about(
                "stdin",
                format!("has {length} bytes, and may have {}", Action::BYTES_MAX)
            ));
        }
        self.check_env()
    }

    fn check_env(&self) -> Result<()> {
        for (variable, secret_name) in &self.secrets {
            secret::check_reference(variable, secret_name)?;
            if self.variables().any(|(name, _)| name == variable) {
                let shown = text::clean(variable, text::NAME_MAX);
                bail!(FieldError::new(
                    "secrets",
                    format!("{shown} is in `secrets`, and also has a value: remove one")
                ));
            }
        }

        for (name, value) in self.variables().chain(&self.secrets) {
            let key = if self.secrets.contains_key(name) {
                "secrets"
            } else {
                "env"
            };
            let is_name = name.starts_with(|first: char| !first.is_ascii_digit())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            let shown = text::clean(name, text::NAME_MAX);
            ensure!(
                is_name,
                FieldError::about(
                    key,
                    format!("has the name {shown:?}: use letters, digits and `_`, with no digit first")
                )
            );

            if ["HEARSAY_HOST", "HEARSAY_INDEX", "HEARSAY_COUNT", "HEARSAY_TASK"].contains(&name.as_str()) {
                bail!(FieldError::about(
                    key,
                    format!("has {name}, which the host sets itself: choose another name")
                ));
            }
            if self.env.contains_key(name) && self.secret_env.contains_key(name) {
                bail!(FieldError::new(
                    "env",
                    format!("{shown} is in `env` and in `secret_env`: remove one")
                ));
            }
            text::check(&format!("the value of {shown}"), value, Action::BYTES_MAX)?;
        }

        self.check_env_size()
    }

    pub(crate) fn check_env_size(&self) -> Result<()> {
        // Linux limits each `NAME=value` to 128 KiB, with its terminator.
        let total_bytes: usize = self.variables().map(|(name, value)| name.len() + value.len() + 2).sum();
        if total_bytes > Action::BYTES_MAX {
            let message = format!(
                "the variables and secrets of the command have more than {} bytes together: put some into an \
                 `env_file`",
                Action::BYTES_MAX
            );
            bail!(FieldError::new("env_file", message));
        }
        Ok(())
    }
}

/// Deserialises environment variables. Unlike serde's own errors, the errors here quote no value, because values are
/// secret.
pub(super) fn variables<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let Value::Object(variables) = Value::deserialize(deserializer)? else {
        return Err(de::Error::custom(
            "variables need names and values, as in { NAME = \"value\" }",
        ));
    };

    let read = |(name, value): (String, Value)| match value {
        Value::String(value) => Ok((name, value)),
        _ => Err(de::Error::custom(format!(
            "the value of {} needs quotes",
            text::clean(&name, text::NAME_MAX)
        ))),
    };
    variables.into_iter().map(read).collect()
}

/// Checks the owner of a file.
///
/// # Errors
/// It is not `USER`, `USER:GROUP` or `:GROUP`.
pub fn check_owner(owner: &str) -> Result<()> {
    let is_owner = match owner.split_once(':') {
        Some((user, group)) => (user.is_empty() || is_account(user)) && is_account(group),
        None => is_account(owner),
    };
    let shown = text::clean(owner, NAME_BYTES_MAX);
    ensure!(
        is_owner,
        FieldError::about("owner", format!("is {shown:?}: write USER, USER:GROUP or :GROUP"))
    );
    Ok(())
}

fn is_account(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.starts_with('-') && !name.contains(is_account_separator)
}

fn is_account_separator(character: char) -> bool {
    character == ':' || character.is_control()
}

impl std::fmt::Debug for HostOptions {
    /// Leaves out the values, some of which are secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("HostOptions").field(&self.names()).finish()
    }
}

impl Work {
    /// Parses the JSON action of an order, and separates its options from it.
    ///
    /// # Errors
    /// The text is not an action, or has a key that this version does not know.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        let mut action: BTreeMap<String, Map<String, Value>> = serde_json::from_str(json)?;
        let mut options = Map::new();
        for keys in action.values_mut() {
            options.extend(HostOptions::KEYS.iter().filter_map(|&key| keys.remove_entry(key)));
        }

        let action = serde_json::from_value(serde_json::to_value(action)?)?;
        Ok(Self {
            action,
            options: serde_json::from_value(options.into())?,
        })
    }

    /// Returns the JSON action of an order, with the options merged in. An agent that does not know an option
    /// refuses its key, and runs nothing.
    pub(crate) fn order_json(action: &Action, options: &HostOptions) -> String {
        if options.is_empty() {
            return action.to_json();
        }

        let mut json = serde_json::json!(action);
        let options = serde_json::json!(options);
        if let (Some(keys), Value::Object(options)) = (json[action.name()].as_object_mut(), options) {
            keys.extend(options);
        }
        json.to_string()
    }
}

/// Reads and writes optional bytes as base64. The module can be named in `#[serde(with = "…")]`.
pub(super) mod base64_option {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de};

    #[allow(clippy::ref_option, reason = "serde asks for this signature")]
    pub(crate) fn serialize<S: Serializer>(bytes: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
        bytes.as_ref().map(|bytes| STANDARD.encode(bytes)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<u8>>, D::Error> {
        let decode = |text| {
            STANDARD
                .decode(text)
                .map_err(|_| de::Error::custom("`stdin_base64` is not base64"))
        };
        Option::<String>::deserialize(deserializer)?.map(decode).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::action::Exec;

    fn exec() -> Action {
        Action::Exec(Exec { command: vec!["id".to_owned()], env_file: None })
    }

    #[test]
    fn an_order_carries_its_options_and_an_unknown_one_is_refused() {
        let options = HostOptions {
            user: Some("www-data".to_owned()),
            cwd: Some("/srv".to_owned()),
            env: [("A".to_owned(), "tiger".to_owned())].into(),
            secret_env: [("B".to_owned(), "tiger".to_owned())].into(),
            secrets: BTreeMap::new(),
            stdin: Some(vec![0, 255]),
            script: Some("id\n".to_owned()),
            owner: Some(":adm".to_owned()),
            parents: true,
            stdout_only: true,
        };

        let json = Work::order_json(&exec(), &options);
        assert!(serde_json::from_str::<Action>(&json).is_err());
        assert!(!format!("{options:?}").contains("tiger"));
        assert_eq!(Work::from_json(&json).unwrap(), Work { action: exec(), options });

        assert_eq!(
            Work::order_json(&exec(), &HostOptions::default()),
            r#"{"exec":{"command":["id"]}}"#
        );
        assert!(Work::from_json(r#"{"exec":{"command":["id"],"nice":5}}"#).is_err());
    }

    #[test]
    fn no_error_quotes_the_value_of_a_variable() {
        for json in [
            r#"{"env":"A=4711"}"#,
            r#"{"secret_env":{"A":4711}}"#,
            r#"{"env":["A=4711"]}"#,
        ] {
            assert!(
                !serde_json::from_str::<HostOptions>(json)
                    .unwrap_err()
                    .to_string()
                    .contains("4711"),
                "{json}"
            );
        }
    }

    #[test]
    fn invalid_options_are_named() {
        for (json, expected) in [
            (r#"{"owner":"root"}"#, "`exec` has no option `owner`"),
            (r#"{"user":""}"#, "`user` is \"\""),
            (r#"{"user":"a:b"}"#, "`user` is \"a:b\""),
            (r#"{"cwd":"srv"}"#, "write an absolute path"),
            (r#"{"env":{"1A":""}}"#, "the name \"1A\""),
            (
                r#"{"env":{"A":""},"secret_env":{"A":""}}"#,
                "A is in `env` and in `secret_env`",
            ),
            (r#"{"secrets":{"1A":"db"}}"#, "`secrets` has the name \"1A\""),
            (r#"{"secrets":{"A":"p@ss"}}"#, "the name of a secret for A, not a value"),
            (
                r#"{"env":{"A":""},"secrets":{"A":"db"}}"#,
                "A is in `secrets`, and also",
            ),
            (r#"{"env":{"":""}}"#, "the name \"\""),
            (r#"{"env":{"HEARSAY_HOST":"h2"}}"#, "the host sets itself"),
            (r#"{"env":{"A":"\u0000"}}"#, "the value of A has the character U+0000"),
        ] {
            let error = serde_json::from_str::<HostOptions>(json)
                .unwrap()
                .check(&exec())
                .unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{json}: {error}");
        }
    }
}
