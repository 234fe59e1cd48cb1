//! Visits the strings in the JSON of a job, and tells for each what a host or the server does with it.

use serde_json::{Map, Value};

use super::TemplateError;

/// The keys whose text a shell or an interpreter runs as code.
const CODE_KEYS: [&str; 3] = ["shell", "script", "check"];

/// Programs that take code after `-c`.
const INTERPRETERS: [&str; 10] = [
    "sh", "bash", "dash", "ash", "ksh", "zsh", "su", "runuser", "python", "python3",
];

/// Further programs whose first argument is a program or code.
const LAUNCHERS: [&str; 16] = [
    "awk", "busybox", "doas", "env", "gawk", "nice", "node", "nohup", "perl", "php", "ruby", "sed", "setsid", "sudo",
    "time", "xargs",
];

/// Programs that join their arguments, and have a shell run the result.
const SHELL_CALLERS: [&str; 4] = ["parallel", "rsh", "ssh", "watch"];

/// Options after which many programs take code or a query.
const CODE_OPTIONS: [&str; 5] = ["-c", "-e", "--command", "--eval", "--execute"];

/// The use that a host or the server makes of a string in a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// A line of shell, or other code in a command.
    Code,
    /// A script. It is code that only operators see.
    Script,
    /// An argument of a command or script.
    Argument,
    /// A name for people.
    Title,
    /// A value of `env`.
    Variable,
    /// A value of `secret_env`.
    SecretVariable,
    /// The standard input of a command.
    Input,
    /// The standard input of a command that may run it as code, or input that is encoded and so cannot be checked.
    CodeInput,
    /// The content of a file.
    Content,
    /// A path on a host.
    Path,
    /// The service, package or process that the short form of a job acts on.
    Subject,
    /// A choice of hosts.
    Hosts,
    /// Anything else, such as the program of a command, a user, a timeout or the name of a secret.
    Setting,
}

impl Place {
    /// Returns whether the API's views of a job leave this string out, at least for viewers.
    pub(super) fn is_hidden_in_views(self) -> bool {
        self.may_hold_secret() || matches!(self, Self::Script | Self::Variable | Self::Content)
    }

    pub(super) fn may_hold_secret(self) -> bool {
        matches!(self, Self::SecretVariable | Self::Input | Self::CodeInput)
    }

    /// Returns whether a job parses with any text here.
    pub(super) fn takes_any_text(self) -> bool {
        !matches!(self, Self::Path | Self::Hosts | Self::Setting)
    }
}

/// A string of a job.
pub(super) struct Text<'a> {
    /// The keys and indexes that lead to it.
    pub(super) path: &'a [&'a str],
    pub(super) place: Place,
    /// True if it is certainly code. Even the author's own values must then be plain words. `place` also counts what is
    /// only likely to be code.
    pub(super) is_code: bool,
    pub(super) text: &'a mut String,
}

type Visitor<'a> = dyn FnMut(Text<'_>) -> Result<(), TemplateError> + 'a;

/// Calls `visit` for each string of a job. The words of a command are visited in order, and the place of each depends
/// on the earlier words as `visit` has left them.
pub(super) fn visit_texts(job: &mut Value, visit: &mut Visitor<'_>) -> Result<(), TemplateError> {
    visit_value(job, &[], Place::Setting, false, visit)
}

/// Replaces each string of a job.
pub(super) fn replace_texts(job: &mut Value, replace: impl Fn(&str, Place) -> String) {
    let visited = visit_texts(job, &mut |Text { place, text, .. }| {
        *text = replace(text, place);
        Ok(())
    });
    visited.expect("only a visitor can fail, and this one does not");
}

fn visit_value(
    value: &mut Value,
    path: &[&str],
    place: Place,
    is_code: bool,
    visit: &mut Visitor<'_>,
) -> Result<(), TemplateError> {
    match value {
        Value::String(text) => visit(Text { path, place, is_code, text }),
        Value::Object(table) => {
            let reads_code = may_run_its_input(table);
            for (key, value) in table {
                let place = place_of_key(path.last().copied(), key, reads_code);
                let is_code = CODE_KEYS.contains(&key.as_str());
                visit_value(value, &[path, &[key]].concat(), place, is_code, visit)?;
            }
            Ok(())
        }
        Value::Array(words) => {
            let mut command = CommandReader::new(path.last() == Some(&"command"));
            for (index, word) in words.iter_mut().enumerate() {
                let place = if place == Place::Argument {
                    command.next_place()
                } else {
                    place
                };
                let index = index.to_string();
                visit_value(word, &[path, &[&index]].concat(), place, command.next_is_code, visit)?;
                command.read(word.as_str().unwrap_or_default());
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the place of the value of `key`, in the table that is itself the value of `parent`.
fn place_of_key(parent: Option<&str>, key: &str, reads_code: bool) -> Place {
    match (parent, key) {
        (Some("env"), _) => Place::Variable,
        (Some("secret_env"), _) => Place::SecretVariable,
        (Some("exec"), "shell") | (Some("file"), "check") => Place::Code,
        (Some("exec"), "script") => Place::Script,
        (Some("exec"), "command" | "args") => Place::Argument,
        (Some("exec"), "stdin") if reads_code => Place::CodeInput,
        (Some("exec"), "stdin") => Place::Input,
        (Some("exec"), "stdin_base64") => Place::CodeInput,
        (Some("exec"), "cwd" | "env_file") | (Some("file"), "to") | (Some("get"), "path") => Place::Path,
        (Some("file"), "content") => Place::Content,
        (None, "service" | "package" | "process") => Place::Subject,
        (Some("secrets"), _) => Place::Setting,
        (_, "name") | (None, "description") => Place::Title,
        (_, "on") => Place::Hosts,
        _ => Place::Setting,
    }
}

/// Returns whether the command in a table `exec` names a shell or an interpreter, which may run its standard input.
fn may_run_its_input(exec: &Map<String, Value>) -> bool {
    let command = exec.get("command").and_then(Value::as_array).into_iter().flatten();
    let command: Vec<&str> = command.filter_map(Value::as_str).collect();
    let command = command.strip_prefix(&["sh", "-c"]).unwrap_or(&command);
    let shell = exec.get("shell").and_then(Value::as_str);

    let texts = command.iter().copied().chain(shell);
    texts.flat_map(str::split_whitespace).map(program_name).any(|program| {
        INTERPRETERS.contains(&program) || SHELL_CALLERS.contains(&program) || ["perl", "xargs"].contains(&program)
    })
}

fn program_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

/// Reads the words of a command one by one, and tells what the next word is.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a separate fact about the earlier words"
)]
#[derive(Default)]
struct CommandReader {
    next_is_code: bool,
    next_is_program: bool,
    follows_code_option: bool,
    /// True after `-o`, which takes a word of its own, as in `-o pipefail`.
    next_is_option_name: bool,
    has_interpreter: bool,
    has_shell_caller: bool,
}

impl CommandReader {
    fn new(begins_with_program: bool) -> Self {
        Self {
            next_is_program: begins_with_program,
            ..Self::default()
        }
    }

    fn next_place(&self) -> Place {
        if self.next_is_code || self.follows_code_option {
            Place::Code
        } else if self.next_is_program {
            Place::Setting
        } else if self.has_shell_caller {
            Place::Subject
        } else {
            Place::Argument
        }
    }

    fn read(&mut self, word: &str) {
        // After an interpreter, the code is the first word after `-c` that is not an option.
        let is_option = word.starts_with(['-', '+']);
        let is_flags = word.starts_with('-') && !word.starts_with("--");
        let is_command_flag = (is_flags && word.contains('c')) || word == "--command";
        let precedes_code = self.next_is_code && (is_option || self.next_is_option_name);
        self.next_is_code = precedes_code || (self.has_interpreter && is_command_flag);
        self.next_is_option_name = is_option && word.ends_with(['o', 'O']);
        self.follows_code_option = CODE_OPTIONS.contains(&word);

        let program = program_name(word);
        let is_interpreter = INTERPRETERS.contains(&program);
        let launches = is_interpreter || LAUNCHERS.contains(&program);
        // Options and assignments, as in `env -i A=1 PROGRAM`, may come between a launcher and its program.
        let precedes_program = is_option || word.contains('=');
        self.next_is_program = if precedes_program {
            self.next_is_program
        } else {
            launches
        };

        self.has_interpreter |= is_interpreter;
        self.has_shell_caller |= SHELL_CALLERS.contains(&program);
    }
}
