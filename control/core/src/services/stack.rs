//! Defines and validates the file `stack.toml`, and the settings that it declares.
//!
//! A *stack* is a folder that describes how to run some software as a service. `stack.toml` is its manifest, which
//! lists its roles and the defaults of its settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::script::Script;
use super::signal::StopSignal;
use crate::model::digest::Digest;
use crate::model::step::service::check_role;
use crate::model::text::{self, check_identifier};
use crate::model::{duration, select};
#[cfg(feature = "schema")]
use crate::schema::{DurationText, ServiceSettings, no_default, omit_none, plain_enum};

/// The largest number of roles in a stack.
const ROLES_MAX: usize = 16;

/// The largest number of settings in a stack, and of pass-through settings in a service.
pub(super) const SETTINGS_MAX: usize = 256;

/// The largest length of a setting's value or of a description, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// The longest `check_timeout` that a role may have.
const CHECK_TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// The newest format of `stack.toml`.
pub const FORMAT: u32 = 4;

/// The folder at the top of a stack of format 3 whose files serve each role that has no file of the same name.
pub const SHARED_SCRIPTS: &str = "scripts";

/// The folder at the top of a stack of format 4 with the templates of the clients' settings.
pub const CLIENT_TEMPLATES: &str = "client";

/// The prefix in the name of a pass-through setting, which the templates pass to the software unchanged.
pub(crate) const CONF: &str = "conf.";

/// The values of settings, by name. Each value is a string, a number or a boolean.
pub type Settings = BTreeMap<String, Value>;

/// The content of `stack.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(!deny_unknown_fields, transform = omit_none))]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Name of the stack: up to 64 letters, digits and `_`, with a letter first. Once a stack with the name of a
    /// built-in one is added, the name means that stack, and the built-in one is `NAME=VERSION`.
    pub name: String,
    /// Version of the stack: up to 64 letters, digits and `-_.`. A version never changes once it is added, so each edit
    /// of the stack needs a new one.
    pub version: String,
    /// The format of the stack, from 1 to 4. Use 4 for a new stack. Default: 1.
    ///
    /// Format 2 adds most optional scripts, `shrink` and `successor`. Format 3 adds the folder `scripts`, `optional`,
    /// `leave_by`, `stop_signal` and `user_in_demo`. Format 4 adds the folder `client`, `allow.sh`, `resume.sh`,
    /// `rescue.sh`, `password`, `unsafe`, `when_empty` and `rescue_by`. Earlier formats may use those file names for
    /// other purposes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub format: Option<u32>,
    /// A description for users, in one line of up to 4,096 bytes.
    #[serde(default)]
    pub description: String,
    /// The names of the stacks that this stack depends on. A service of each must exist first in the same cluster, and
    /// is chosen with `--use`. Default: none.
    #[serde(default)]
    pub needs: Vec<String>,
    /// True if each service needs `--package`, a tar archive with the software, which the hosts unpack. Default: false.
    #[serde(default)]
    pub package: bool,
    /// True if this version of the stack has run only against stand-ins for the real software. Default: false.
    #[serde(default)]
    pub untested: bool,
    /// Up to 256 settings with their defaults, which also fix their types: string, integer, float or boolean. A name
    /// has letters, digits and `_`, with a letter first. A string is one line of up to 4,096 bytes.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "ServiceSettings", transform = no_default))]
    pub settings: Settings,
    /// If this table is present, users may set up to 256 further settings named `conf.KEY`. Templates get them as
    /// strings in `conf`, to pass them to the software.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conf: Option<Conf>,
    /// The name of the variable in which the scripts get the service's password. The server generates one unless the
    /// user gives it. Needs format 4. Default: no password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The conditions under which `hearsay service status` calls a service unsafe. Needs format 4.
    #[serde(default, rename = "unsafe", skip_serializing_if = "Vec::is_empty")]
    pub hazards: Vec<Hazard>,
    /// 1 to 16 roles, in the order in which they start. They stop in the reverse order.
    #[serde(rename = "role")]
    pub roles: Vec<Role>,
}

/// A condition under which a service may lose or expose data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, !deny_unknown_fields))]
#[serde(deny_unknown_fields)]
pub struct Hazard {
    /// The condition, as an expression of the template language, such as `settings.port < 1024`.
    pub when: String,
    /// A template of one line, which names the danger and the remedy.
    pub text: String,
}

/// The effect on the other members if one starts with empty storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum WhenEmpty {
    /// It copies their data.
    Copies,
    /// It copies their data, unless the empty members of its role are a majority, and outvote them.
    Votes,
    /// They follow it, and so drop their data.
    Leads,
}

/// The restrictions on pass-through settings, whose names begin with `conf.`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, !deny_unknown_fields))]
#[serde(deny_unknown_fields)]
pub struct Conf {
    /// The keys that users cannot set, because the stack sets them itself, without `conf.`. Letter case is ignored, and
    /// `*` stands for any characters. Default: none.
    #[serde(default)]
    pub(crate) reserved: Vec<String>,
}

/// A kind of member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = omit_none, !deny_unknown_fields))]
#[serde(deny_unknown_fields)]
pub struct Role {
    /// Name of the role and of its folder: up to 64 letters, digits and `_`, with a letter first. It cannot be
    /// `templates`, nor `scripts` from format 3, nor `client` from format 4.
    pub name: String,
    /// The smallest number of hosts in this role. Default: 1.
    #[serde(default = "one")]
    pub min: usize,
    /// The largest number of hosts in this role, which is at least 1 and at least `min`. With `--on`, such a role takes
    /// the first hosts by name. Default: no limit.
    #[serde(default)]
    pub max: Option<usize>,
    /// True if a running service can get more hosts in this role. Default: false.
    #[serde(default)]
    pub grow: bool,
    /// The user that runs all scripts except `install.sh`, which has to create it. It does not apply in a demo, or if
    /// the agent is not root. Default: the agent's user.
    #[serde(default)]
    pub user: Option<String>,
    /// True if members can leave this role. Needs format 2. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shrink: bool,
    /// True if only `--role` gives the role hosts, and `--on` does not. If a `rescue_by` names the role, it still gets
    /// the first host that lacks the rescued role. Needs `min = 0` and format 3. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The other role whose `leave.sh` takes members of this role out of the service. Needs format 3. Default: this
    /// role's own `leave.sh`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leave_by: Option<String>,
    /// The other role whose members can be promoted to this one. Both need the same `user`, `user_in_demo` and
    /// `stop_signal`. Needs `max = 1`, `promote.sh` and format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// The effect of a member with empty storage on others. It decides how lost storage is repaired. With `copies`
    /// it copies their data. With `votes` it does so too, unless the empty members of its role are a majority. With
    /// `leads` the others follow it, and drop their data. Needs format 4.
    ///
    /// Default: `leads` for a role with a `successor` and for a first role with `max = 1`, `votes` for any other first
    /// role, and `copies` for later roles.
    // `Manifest::when_empty` has the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_empty: Option<WhenEmpty>,
    /// For a role that `leads`: the other role, with `max = 1`, whose `rescue.sh` provides the data if this role's
    /// storage is lost. Needs format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescue_by: Option<String>,
    /// Time limit for `check.sh`, from `1s` to `5m`. Default: `10s`.
    #[serde(default, with = "duration::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>"))]
    pub check_timeout: Option<Duration>,
    /// The signal that stops a member. Only the process of `run.sh` gets it, so start the software with `exec`. Under
    /// systemd, children that outlive it are killed at once. Needs format 3. Default: all of the member's processes get
    /// SIGTERM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<StopSignal>,
    /// True if `user` also applies in a demo that root has started, for software that refuses to run as root. The user
    /// must exist, and be able to enter the demo's folder. Needs format 3. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub user_in_demo: bool,
    /// The role's optional scripts, including the shared ones. The server fills this in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<Script>,
    /// True if the stack has files for this role in its folder `scripts`. The server fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_scripts: bool,
}

impl Role {
    /// Returns whether the role has the given optional script.
    #[must_use]
    pub fn has(&self, script: Script) -> bool {
        self.scripts.contains(&script)
    }

    /// Returns whether a new member has to be introduced to the other members, by `join.sh` or `admit.sh`.
    pub(crate) fn has_admission(&self) -> bool {
        self.has(Script::Join) || self.has(Script::Admit)
    }

    /// Returns the name of a feature of format 3 that this role uses on its hosts. The other keys of that format
    /// concern only the server.
    fn format_3_feature(&self) -> Option<&'static str> {
        let features = [
            (self.shared_scripts, "shared scripts"),
            (self.stop_signal.is_some(), "`stop_signal`"),
            (self.user_in_demo, "`user_in_demo`"),
        ];
        features.into_iter().find_map(|(is_used, name)| is_used.then_some(name))
    }
}

/// One version of a stack that is stored at the server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    /// The content of the stack's `stack.toml`.
    pub manifest: Manifest,
    /// The digest of the stack's folder, which is stored as a tar archive.
    pub artifact: Digest,
}

/// Returns the default of `Role::min`.
fn one() -> usize {
    1
}

impl Stack {
    /// Returns the stack with this manifest and archive.
    #[must_use]
    pub fn new(manifest: Manifest, artifact: Digest) -> Self {
        Self { manifest, artifact }
    }
}

impl Manifest {
    /// Validates the manifest of a stack that a user has sent.
    ///
    /// # Errors
    /// The manifest is not valid. The message names the key that is wrong.
    pub fn check(&self) -> Result<()> {
        check_identifier("`name`", &self.name)?;
        text::check_name("`version`", &self.version)?;
        check_line("`description`", &self.description)?;
        for name in &self.needs {
            check_identifier("an element of `needs`", name)?;
        }
        if self.needs.contains(&self.name) {
            bail!("`needs` names the stack itself: remove it");
        }

        if !(1..=ROLES_MAX).contains(&self.roles.len()) || self.settings.len() > SETTINGS_MAX {
            bail!("a stack has 1 to {ROLES_MAX} `[[role]]` tables, and up to {SETTINGS_MAX} settings");
        }
        if self.format.is_some_and(|format| !(1..=FORMAT).contains(&format)) {
            bail!("`format` must be 1 to {FORMAT}: a later one needs a newer server");
        }

        self.check_format_4_options()?;

        let mut names = BTreeSet::new();
        for role @ Role { name, min, max, user, .. } in &self.roles {
            check_role(name)?;
            self.check_role_options(role).with_context(|| format!("role {name}"))?;
            if let Some(user) = user {
                text::check_name("`user`", user)?;
            }
            ensure!(names.insert(name), "there are two roles {name}: rename one");
            if max.is_some_and(|max| max < (*min).max(1)) {
                bail!("role {name}: `max` must be at least 1, and at least `min`");
            }
        }

        self.settings.iter().try_for_each(|(name, default)| {
            check_identifier("the setting", name)?;
            convert_setting(name, default, default).map(drop)
        })
    }

    /// Validates the keys of a role that came after format 1.
    fn check_role_options(&self, role: &Role) -> Result<()> {
        if role
            .check_timeout
            .is_some_and(|time| time < Duration::from_secs(1) || time > CHECK_TIMEOUT_MAX)
        {
            bail!("`check_timeout` must be 1s to {}", duration::format(CHECK_TIMEOUT_MAX));
        }
        if (role.shrink || role.successor.is_some()) && self.format < Some(2) {
            bail!("`shrink` and `successor` need `format = 2` at the top of the file");
        }
        self.check_format_3_options(role)?;

        let Some(successor) = role.successor.as_ref().map(|name| self.role(name)).transpose()? else {
            return Ok(());
        };
        if (role.min, role.max) != (1, Some(1)) || successor.name == role.name || !role.has(Script::Promote) {
            bail!("`successor` names another role, and needs `max = 1` and promote.sh");
        }

        let differences = [
            (successor.user != role.user, "user"),
            (successor.user_in_demo != role.user_in_demo, "user_in_demo"),
            (successor.stop_signal != role.stop_signal, "stop_signal"),
        ];
        if let Some((_, key)) = differences.into_iter().find(|(differs, _)| *differs) {
            bail!(
                "a promoted member keeps running, so {} needs the same `{key}`",
                successor.name
            );
        }

        Ok(())
    }

    /// Validates the keys of a role that came with format 3.
    fn check_format_3_options(&self, role: &Role) -> Result<()> {
        let key = role
            .format_3_feature()
            .or(role.optional.then_some("`optional`"))
            .or(role.leave_by.is_some().then_some("`leave_by`"));
        if let Some(key) = key.filter(|_| self.format < Some(3)) {
            bail!("{key} needs `format = 3` at the top of the file");
        }
        if role.name == SHARED_SCRIPTS && self.format >= Some(3) {
            bail!("this is the name of the folder of shared scripts: rename the role");
        }

        if role.user_in_demo && role.user.is_none() {
            bail!("`user_in_demo` needs a `user`");
        }
        if role.optional && role.min > 0 {
            bail!("`optional` needs `min = 0`");
        }

        let remover = role.leave_by.as_ref().map(|name| self.role(name)).transpose()?;
        if remover.is_some_and(|remover| remover.name == role.name || !remover.has(Script::Leave)) {
            bail!("`leave_by` names another role, which needs leave.sh");
        }
        Ok(())
    }

    /// Validates the keys that came with format 4.
    fn check_format_4_options(&self) -> Result<()> {
        let keys = [
            ("password", self.password.is_some()),
            ("unsafe", !self.hazards.is_empty()),
            ("when_empty", self.roles.iter().any(|role| role.when_empty.is_some())),
            ("rescue_by", self.roles.iter().any(|role| role.rescue_by.is_some())),
        ];
        if let Some((key, _)) = keys.into_iter().find(|(_, is_used)| *is_used && self.format < Some(4)) {
            bail!("`{key}` needs `format = 4` at the top of the file");
        }

        if let Some(variable) = &self.password {
            check_identifier("`password`", variable)?;
        }
        if self.format >= Some(4) && self.role(CLIENT_TEMPLATES).is_ok() {
            bail!("role {CLIENT_TEMPLATES}: this is the name of the folder of the clients' templates: rename the role");
        }

        for role in &self.roles {
            let Some(rescuer) = &role.rescue_by else { continue };
            let rescuer = self.role(rescuer)?;
            let can_rescue = rescuer.name != role.name && rescuer.max == Some(1) && rescuer.has(Script::Rescue);
            if !can_rescue || self.when_empty(role) != WhenEmpty::Leads {
                bail!(
                    "role {}: `rescue_by` is for a role that leads, and names another with `max = 1` and rescue.sh",
                    role.name
                );
            }
        }
        Ok(())
    }

    /// Returns what an empty member of a role does to the others.
    ///
    /// Without the role's own word, the first role is taken to be the one on which the others depend. That also
    /// protects the services whose stacks are older than the key.
    #[must_use]
    pub(crate) fn when_empty(&self, role: &Role) -> WhenEmpty {
        let is_first = self.roles.first().is_some_and(|first| first.name == role.name);
        match role.when_empty {
            Some(declared) => declared,
            None if role.successor.is_some() || (is_first && role.max == Some(1)) => WhenEmpty::Leads,
            None if is_first => WhenEmpty::Votes,
            None => WhenEmpty::Copies,
        }
    }

    /// Returns the role whose `leave.sh` takes out a member of `role`, or `None` if such a member leaves without a
    /// script.
    pub(crate) fn leave_script_role(&self, role: &str) -> Option<&str> {
        let role = self.role(role).ok()?;
        let own = role.has(Script::Leave).then_some(&*role.name);
        role.leave_by.as_deref().or(own)
    }

    /// Returns whether the stack has this role, and the role has the given optional script.
    pub(crate) fn role_has_script(&self, role: &str, script: Script) -> bool {
        self.role(role).is_ok_and(|role| role.has(script))
    }

    /// Returns the role with the given name.
    ///
    /// # Errors
    /// The stack has no such role. The message lists the roles that it has.
    pub fn role(&self, name: &str) -> Result<&Role> {
        self.roles.iter().find(|role| role.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.roles.iter().map(|role| role.name.as_str()).collect();
            anyhow!(
                "{} has no role {:?}, only {}",
                self.name,
                text::clean(name, text::NAME_MAX),
                known.join(", ")
            )
        })
    }

    /// Validates the value of a setting, and converts it to the type of the setting's default. A string may spell a
    /// number or a boolean.
    ///
    /// # Errors
    /// The setting is unknown, or the value does not fit.
    pub(crate) fn setting(&self, name: &str, value: &Value) -> Result<Value> {
        if let Some((key, conf)) = name.strip_prefix(CONF).zip(self.conf.as_ref()) {
            return conf.check_setting(key, value);
        }

        let Some(default) = self.settings.get(name) else {
            let known: Vec<&str> = self.settings.keys().map(String::as_str).collect();
            let known = if known.is_empty() {
                "none".to_owned()
            } else {
                known.join(", ")
            };
            let stack = &self.name;
            let version = &self.version;
            let name = text::clean(name, text::NAME_MAX);
            let hint = match &self.conf {
                Some(_) => format!(". To pass it to the software as it is, write {CONF}{name}"),
                None if name.starts_with(CONF) => ". A later version may pass others on: see --stack".to_owned(),
                None => String::new(),
            };
            bail!("{stack} {version} has no setting {name:?}. Its settings: {known}{hint}");
        };

        convert_setting(name, default, value)
    }
}

impl Conf {
    /// Validates a pass-through setting, and returns its value as a string. `key` is its name without `conf.`.
    fn check_setting(&self, key: &str, value: &Value) -> Result<Value> {
        let name = format!("{CONF}{}", text::clean(key, text::NAME_MAX * 2));
        let is_plain = key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if !is_plain || !key.starts_with(char::is_alphanumeric) || key.len() > text::NAME_MAX * 2 {
            bail!("{name:?} is no name of a setting: use letters, digits, `-`, `.` and `_`");
        }
        let lowercase_key = key.to_ascii_lowercase();
        let is_reserved = self
            .reserved
            .iter()
            .any(|pattern| select::fits(&pattern.to_ascii_lowercase(), &lowercase_key));
        if is_reserved {
            bail!("{name} is managed by the stack: `hearsay stack show` lists the settings for it");
        }

        let text = if value.is_boolean() {
            value.to_string().into()
        } else {
            value.clone()
        };
        convert_setting(&name, &Value::from(""), &text)
    }
}

/// Converts `value` to the type of `default`, parsing a string if necessary. `name` names the setting in errors.
fn convert_setting(name: &str, default: &Value, value: &Value) -> Result<Value> {
    let trimmed = value.as_str().map(str::trim);
    let (converted, expected_type) = match default {
        // A later version of a stack may turn a number into a string, in order to allow a word such as `auto`.
        Value::String(_) if value.is_number() => (Some(value.to_string().into()), "a string"),
        Value::String(_) => (value.is_string().then(|| value.clone()), "a string"),
        Value::Bool(_) => {
            let parsed = trimmed.and_then(|text| text.to_ascii_lowercase().parse().ok());
            (value.as_bool().or(parsed).map(Value::from), "true or false")
        }
        Value::Number(number) if number.is_f64() => {
            let parsed = value.as_f64().or_else(|| trimmed?.parse().ok());
            (parsed.filter(|number| number.is_finite()).map(Value::from), "a number")
        }
        Value::Number(_) => (
            value.as_i64().or_else(|| trimmed?.parse().ok()).map(Value::from),
            "an integer",
        ),
        _ => (None, "a string, a number or a boolean"),
    };

    let type_error = || {
        anyhow!(
            "the setting {name} must be {expected_type}, not {}",
            text::clean(&value.to_string(), 80)
        )
    };
    let converted = converted.ok_or_else(type_error)?;

    // A line break is refused, because it would begin another key in a configuration file.
    if let Some(line) = converted.as_str() {
        check_line(&format!("the setting {name}"), line)?;
    }
    Ok(converted)
}

/// Checks that a text has at most `TEXT_BYTES_MAX` bytes and no control characters. `what` names the text in errors.
fn check_line(what: &str, line: &str) -> Result<()> {
    text::check(what, line, TEXT_BYTES_MAX)?;
    if line.contains(char::is_control) {
        bail!("{what} has a line break or another control character: remove it");
    }
    Ok(())
}
