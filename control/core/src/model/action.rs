//! The actions that a stage of a job can perform on each host: run a command, write a file, reboot, or do a step.

use std::borrow::Cow;

use anyhow::{Context, Result, anyhow, bail};
use serde::{Deserialize, Serialize, Serializer};

use super::field::{Blame as _, FieldError};
use super::step::{MemberRules, Step};
use super::text;
#[cfg(feature = "schema")]
use crate::schema::{FILE_PATTERN, Object, omit_none, plain_enum};

/// Something that a task does. Its JSON is in the API, in the database and in the orders that the server sends to
/// hosts:
/// `{"exec":{"command":["uname","-r"]}}`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "ActionJson<'static>")]
pub enum Action {
    /// Runs a command.
    Exec(Exec),
    /// Writes a file.
    File(File),
    /// Restarts the machine, and succeeds when it is back.
    Reboot(Reboot),
    /// Does work of the agent's own program.
    Step(Step),
}

/// The JSON of an [`Action`], in which a step is the command that runs it.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Action", rename_all = "lowercase")]
enum ActionJson<'a> {
    Exec(Cow<'a, Exec>),
    File(Cow<'a, File>),
    Reboot(Reboot),
}

/// A command, which runs directly and not through a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exec {
    /// Program and arguments.
    pub command: Vec<String>,
    /// A file on the host with secrets for the command's environment, one `NAME=value` on each line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub env_file: Option<String>,
}

/// A file to write on each host, replacing any existing file at that path.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = omit_none))]
#[serde(deny_unknown_fields)]
pub struct File {
    /// The file's path on the host.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    pub to: String,
    /// Its content. The API leaves it out when it shows a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// In a job file: the local file with the content. The command line reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub from: Option<String>,
    /// The file's mode as octal digits. Without a value, the file keeps the mode of the old file, or gets 644 if it is
    /// new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(pattern("^[0-7]{1,4}$"), example = &"640"))]
    pub mode: Option<String>,
    /// Set if not every user may read the content's origin. Without `mode`, the copy gets no more readers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<PrivateSource>,
    /// A shell command that runs once the file is in place. If the command fails, the old file is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// True if the host only prints the difference to the old file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The origin of a file's content, if not every user may read that origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum PrivateSource {
    /// A file that only its owner may read.
    Private,
    /// A file that its owner and its group may read.
    Group,
    /// A pipe. It may carry a secret, but says nothing against the mode of an existing file.
    Pipe,
}

impl PrivateSource {
    /// Returns the kind of a file with this mode, or `None` if every user may read it.
    #[must_use]
    pub fn of_file(mode: u32) -> Option<Self> {
        match mode & 0o044 {
            0 => Some(Self::Private),
            0o040 => Some(Self::Group),
            _ => None,
        }
    }

    /// Returns the mode of a new copy.
    #[must_use]
    pub fn new_mode(self) -> u32 {
        match self {
            Self::Private | Self::Pipe => 0o600,
            Self::Group => 0o640,
        }
    }

    /// Returns the read permissions that an existing file must not have if the content is to replace it.
    #[must_use]
    pub fn forbidden_bits(self) -> u32 {
        match self {
            Self::Private | Self::Group => 0o044 & !self.new_mode(),
            Self::Pipe => 0,
        }
    }

    /// Checks that the content may replace the file `path`, which has and would keep `old_mode`.
    ///
    /// # Errors
    /// More users could read that file than the source. Making it private unasked could lock out a program.
    pub fn check_replacement(self, path: &str, old_mode: u32) -> Result<()> {
        if old_mode & self.forbidden_bits() == 0 {
            return Ok(());
        }
        Err(anyhow!(
            "{path} has the mode {old_mode:o}, so more users could read it than its source: choose with --mode {:o} or \
             --mode {old_mode:o}",
            self.new_mode()
        ))
    }
}

/// A restart of the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Reboot {
    /// If true, the hosts reboot without regard to the services that have members there. A quorum may be lost. Default:
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_services: bool,
    /// The rules for those members. The server fills them in, and ignores those of a request.
    #[serde(default, skip_serializing_if = "MemberRules::is_default")]
    #[cfg_attr(feature = "schema", schemars(with = "Object"))]
    pub members: MemberRules,
}

impl Action {
    /// The maximum size of an action, as the total bytes of its strings.
    pub const BYTES_MAX: usize = 128 * 1024;

    /// Returns the name of its kind, which is its key in JSON.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Exec(_) | Self::Step(_) => "exec",
            Self::File(_) => "file",
            Self::Reboot(_) => "reboot",
        }
    }

    /// Returns whether a job with this action is exclusive by default. An exclusive job waits for earlier exclusive
    /// jobs with which it shares a host.
    #[must_use]
    pub(crate) fn is_exclusive(&self) -> bool {
        matches!(self, Self::Reboot(_)) || self.file().is_some_and(|file| !file.dry_run)
    }

    /// Returns whether the hosts of a stage with this action wait until the fleet gives each its turn.
    pub(crate) fn takes_turns(&self) -> bool {
        match self {
            Self::Reboot(reboot) => reboot.members.takes_turns,
            Self::Step(step) => step.takes_turns(),
            Self::Exec(_) | Self::File(_) => false,
        }
    }

    /// Returns the step, if the action is one.
    #[must_use]
    pub fn step(&self) -> Option<&Step> {
        match self {
            Self::Step(step) => Some(step),
            Self::Exec(_) | Self::File(_) | Self::Reboot(_) => None,
        }
    }

    /// Returns the file that the action writes, whether its content is in the action or in an artifact.
    #[must_use]
    pub fn file(&self) -> Option<&File> {
        match self {
            Self::File(file) => Some(file),
            Self::Step(Step::Put(put)) => Some(&put.file),
            Self::Exec(_) | Self::Reboot(_) | Self::Step(_) => None,
        }
    }

    /// Returns its JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("an action has nothing that JSON cannot express")
    }

    /// Checks an action that somebody sent.
    ///
    /// # Errors
    /// The action is incomplete or too long.
    pub fn check(&self) -> Result<()> {
        match self {
            Self::Exec(exec) => exec.check(),
            Self::File(file) => file.check(),
            Self::Reboot(_) => Ok(()),
            Self::Step(step) => step.to_exec().check(),
        }
    }
}

impl From<Exec> for Action {
    /// Returns the step that the command runs, or else the command itself.
    fn from(exec: Exec) -> Self {
        Step::from_exec(&exec).map_or(Self::Exec(exec), Self::Step)
    }
}

impl From<ActionJson<'_>> for Action {
    fn from(json: ActionJson<'_>) -> Self {
        match json {
            ActionJson::Exec(exec) => exec.into_owned().into(),
            ActionJson::File(file) => Self::File(file.into_owned()),
            ActionJson::Reboot(reboot) => Self::Reboot(reboot),
        }
    }
}

impl Serialize for Action {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = match self {
            Self::Exec(exec) => ActionJson::Exec(Cow::Borrowed(exec)),
            Self::File(file) => ActionJson::File(Cow::Borrowed(file)),
            Self::Reboot(reboot) => ActionJson::Reboot(reboot.clone()),
            Self::Step(step) => ActionJson::Exec(Cow::Owned(step.to_exec())),
        };
        json.serialize(serializer)
    }
}

impl Exec {
    fn check(&self) -> Result<()> {
        let Self { command, env_file } = self;
        if command.first().is_none_or(String::is_empty) {
            bail!(FieldError::about(
                "command",
                "is empty: name a program, such as [\"uname\", \"-r\"]"
            ));
        }

        command
            .iter()
            .try_for_each(|part| text::check("`command`", part, Action::BYTES_MAX).blame("command"))?;
        if command.iter().map(String::len).sum::<usize>() > Action::BYTES_MAX {
            bail!(FieldError::about(
                "command",
                format!("is longer than {} bytes", Action::BYTES_MAX)
            ));
        }

        env_file
            .as_ref()
            .map_or(Ok(()), |path| check_path("`env_file`", path).blame("env_file"))
    }
}

impl File {
    /// Returns the mode as a number.
    ///
    /// # Errors
    /// The mode is not an octal number, or is too large.
    pub fn mode_bits(&self) -> Result<Option<u32>> {
        self.mode.as_deref().map(parse_mode).transpose()
    }

    fn check(&self) -> Result<()> {
        check_path("`to`", &self.to)?;
        if self.from.is_some() {
            bail!("only `hearsay job submit` reads `from`: send the text as `content`");
        }

        let content = self.content.as_ref().context("the file has no `content`")?;
        let remedy = |error| anyhow!("{error:#}. An `artifact` in its place may be any file");
        text::check("`content`", content, Action::BYTES_MAX).map_err(remedy)?;

        if let Some(check) = &self.check {
            text::check("`check`", check, PATH_BYTES_MAX)?;
        }
        self.mode_bits().map(drop)
    }
}

/// The maximum length of a path, in bytes. Linux has the same limit.
const PATH_BYTES_MAX: usize = 4096;

/// Reads the permission bits of a file.
///
/// # Errors
/// The text is not an octal number, or is too large.
pub fn parse_mode(mode: &str) -> Result<u32> {
    match u32::from_str_radix(mode, 8) {
        Ok(bits) if bits <= 0o7777 => Ok(bits),
        _ => Err(anyhow!("`mode` is {mode:?}: write octal digits, such as \"640\"")),
    }
}

/// Checks that `path` is absolute and does not end with a slash. `what` names the field in the error.
pub(super) fn check_path(what: &str, path: &str) -> Result<()> {
    text::check(what, path, PATH_BYTES_MAX)?;
    if !path.starts_with('/') || path.ends_with('/') {
        bail!("{what} is {path:?}: write the whole path of a file, such as /etc/motd");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_valid_step_is_seen_as_one() {
        let exec = |words: &[&str]| Exec {
            command: words.iter().map(|&word| word.to_owned()).collect(),
            env_file: None,
        };
        let body = json!({ "name": "web", "version": "2", "ticket": "0123456789abcdef" }).to_string();
        let read = |exec: &Exec| serde_json::from_value::<Action>(json!({ "exec": exec })).unwrap();
        let carrier = exec(&["/proc/self/exe", "step", "install", &body]);

        assert_eq!(read(&carrier), Action::Step(Step::parse("install", &body).unwrap()));

        for other in [
            exec(&["hearsay", "step", "install", &body]),
            exec(&["/proc/self/exe", "step", "install", "{}"]),
            Exec {
                env_file: Some("/etc/secrets".to_owned()),
                ..carrier
            },
        ] {
            assert_eq!(read(&other), Action::Exec(other));
        }
    }

    /// Databases, orders and the hashes of requests have this JSON.
    #[test]
    fn a_step_keeps_the_json_of_its_command() {
        let digest = "ab".repeat(32);
        // Release 0.1.2 stored the steps of services without `operation` and `pass`.
        let of_0_1_2 = json!({
            "config": digest, "stack": digest, "package": null, "restart": false, "role": "", "service": "notes",
            "manner": { "force": false, "ready": "1m", "skip_absent": false, "soak": "1s", "timeout": "10m" },
            "ticket": "0123456789abcdef", "verb": "prepare",
        });
        let mut current = of_0_1_2.clone();
        current["operation"] = "add".into();
        current["pass"] = "all".into();

        for (verb, body) in [
            ("get", json!({ "path": "/etc/motd" })),
            ("service", of_0_1_2),
            ("service", current),
        ] {
            let text = json!({ "exec": { "command": ["/proc/self/exe", "step", verb, body.to_string()] } }).to_string();
            let action: Action = serde_json::from_str(&text).unwrap();

            assert!(action.step().is_some(), "{text}");
            assert_eq!(action.to_json(), text);
        }
    }
}
