//! The actions that a stage of a job can perform on each host: run a command, write a file, or reboot.
//!
//! A *step*, which is work that the agent's own program does, has no variant of its own and is encoded as a command.

use serde::{Deserialize, Serialize};

use super::step::Step;
use super::text;

/// Something that a task does. Its JSON is in the API, in the database and in the orders that the server sends to
/// hosts:
/// `{"exec":{"command":["uname","-r"]}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Runs a command.
    Exec(Exec),
    /// Writes a file.
    File(File),
    /// Restarts the machine, and succeeds when it is back.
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
#[serde(deny_unknown_fields)]
pub struct File {
    /// The file's path on the host.
    pub to: String,
    /// Its content. The API leaves it out when it shows a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// In a job file: the local file with the content. The command line reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The file's mode as octal digits. Without a value, the file keeps the mode of the old file, or gets 644 if it is
    /// new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// A shell command that runs once the file is in place. If the command fails, the old file is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// True if the host only prints the difference to the old file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A restart of the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reboot {}

/// An [`Action`] in which steps are distinguished from commands. A step is encoded as an `exec`, so a match on the
/// action itself would mistake it for a command.
///
/// This enum is exhaustive on purpose, so that the compiler lists every place that must handle a new kind of action.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActionView<'a> {
    /// An ordinary command, which is not a step.
    Command(&'a Exec),
    /// A file whose content is in the action.
    File(&'a File),
    /// A restart of the machine.
    Reboot,
    /// Work of the agent's own program, with the command that carries it.
    Step(Step, &'a Exec),
}

impl Action {
    /// The maximum size of an action, as the total bytes of its strings.
    pub const BYTES_MAX: usize = 128 * 1024;

    /// Returns a view of the action in which steps are distinguished from commands.
    #[doc(hidden)]
    #[must_use]
    pub fn view(&self) -> ActionView<'_> {
        match self {
            Self::Exec(exec) => {
                Step::from_exec(exec).map_or(ActionView::Command(exec), |step| ActionView::Step(step, exec))
            }
            Self::File(file) => ActionView::File(file),
            Self::Reboot(_) => ActionView::Reboot,
        }
    }

    /// Returns the name of its kind.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Exec(_) => "exec",
            Self::File(_) => "file",
            Self::Reboot(_) => "reboot",
        }
    }

    /// Returns whether a job with this action is exclusive by default. An exclusive job waits for earlier exclusive
    /// jobs with which it shares a host.
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        match self.view() {
            ActionView::Command(_) => false,
            ActionView::Reboot => true,
            view @ (ActionView::File(_) | ActionView::Step(..)) => view.file().is_some_and(|file| !file.dry_run),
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
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Exec(exec) => exec.check(),
            Self::File(file) => file.check(),
            Self::Reboot(_) => Ok(()),
        }
    }
}

impl ActionView<'_> {
    /// Returns the file that the action writes, whether its content is in the action or in an artifact, which is a file
    /// stored at the server.
    #[must_use]
    pub fn file(&self) -> Option<&File> {
        match self {
            Self::File(file) => Some(file),
            Self::Step(Step::Put(put), _) => Some(&put.file),
            Self::Command(_) | Self::Reboot | Self::Step(..) => None,
        }
    }

    /// Returns the step, if the action is one.
    #[must_use]
    pub fn into_step(self) -> Option<Step> {
        match self {
            Self::Step(step, _) => Some(step),
            Self::Command(_) | Self::File(_) | Self::Reboot => None,
        }
    }
}

impl Exec {
    fn check(&self) -> Result<(), String> {
        let Self { command, env_file } = self;
        if command.first().is_none_or(String::is_empty) {
            return Err("`command` is empty: name a program, such as [\"uname\", \"-r\"]".to_owned());
        }

        command
            .iter()
            .try_for_each(|part| text::check("`command`", part, Action::BYTES_MAX))?;
        if command.iter().map(String::len).sum::<usize>() > Action::BYTES_MAX {
            return Err(format!("`command` is longer than {} bytes", Action::BYTES_MAX));
        }

        env_file.as_ref().map_or(Ok(()), |path| check_path("`env_file`", path))
    }
}

impl File {
    /// Returns the mode as a number.
    ///
    /// # Errors
    /// The mode is not an octal number, or is too large.
    pub fn mode_bits(&self) -> Result<Option<u32>, String> {
        let read = |mode: &String| match u32::from_str_radix(mode, 8) {
            Ok(bits) if bits <= 0o7777 => Ok(bits),
            _ => Err(format!("`mode` is {mode:?}: write octal digits, such as \"640\"")),
        };
        self.mode.as_ref().map(read).transpose()
    }

    fn check(&self) -> Result<(), String> {
        check_path("`to`", &self.to)?;
        if self.from.is_some() {
            return Err("only `hearsay job submit` reads `from`: send the text as `content`".to_owned());
        }

        let content = self.content.as_ref().ok_or("the file has no `content`")?;
        let remedy = |error| format!("{error}. An `artifact` in its place may be any file");
        text::check("`content`", content, Action::BYTES_MAX).map_err(remedy)?;

        if let Some(check) = &self.check {
            text::check("`check`", check, PATH_BYTES_MAX)?;
        }
        self.mode_bits().map(drop)
    }
}

/// The maximum length of a path, in bytes. Linux has the same limit.
const PATH_BYTES_MAX: usize = 4096;

/// Checks that `path` is absolute and does not end with a slash. `what` names the field in the error.
pub(super) fn check_path(what: &str, path: &str) -> Result<(), String> {
    text::check(what, path, PATH_BYTES_MAX)?;
    if !path.starts_with('/') || path.ends_with('/') {
        return Err(format!(
            "{what} is {path:?}: write the whole path of a file, such as /etc/motd"
        ));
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
        let carrier = exec(&["/proc/self/exe", "step", "install", &body]);
        let step = Step::parse("install", &body).unwrap();

        assert_eq!(Action::Exec(carrier.clone()).view(), ActionView::Step(step, &carrier));

        for other in [
            exec(&["hearsay", "step", "install", &body]),
            exec(&["/proc/self/exe", "step", "install", "{}"]),
        ] {
            assert_eq!(Action::Exec(other.clone()).view(), ActionView::Command(&other));
        }
    }
}
