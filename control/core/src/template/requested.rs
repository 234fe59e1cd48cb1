//! The rules for a value that somebody gives when running a saved job. Such a value must stay text: it may not become
//! code, an option, another path or another program.
//!
//! A value is never quoted or otherwise changed. It is inserted as it is, or it is refused. The rules are strictest for
//! a parameter without a pattern, since its author has said nothing about its values.

use anyhow::{Result, bail};

use super::places::Place;

/// The maximum length of a requested value, in bytes.
const VALUE_BYTES_MAX: usize = 4096;

/// The words of the shell after which a command begins.
const WORDS_BEFORE_COMMANDS: [&str; 16] = [
    "!", ".", "command", "do", "elif", "else", "env", "eval", "exec", "if", "sh", "source", "sudo", "then", "until",
    "while",
];

/// The spot in a job at which a requested value would be inserted.
pub(super) struct Insertion<'a> {
    /// The name of the parameter.
    pub(super) name: &'a str,
    pub(super) place: Place,
    /// The part of the same string that comes before the value.
    pub(super) before: &'a str,
    /// The literal text that directly follows the value, if there is any.
    pub(super) after: &'a str,
    /// True if nothing follows the value in its string.
    pub(super) ends_text: bool,
    /// True if the value has matched a pattern of the author.
    pub(super) has_pattern: bool,
    /// True if the parameter has a default or a saved value.
    pub(super) has_own_value: bool,
}

impl Insertion<'_> {
    /// Fails if the value could be more than text here.
    pub(super) fn check(&self, value: &str) -> Result<()> {
        let name = self.name;
        if self.needs_choices() {
            bail!(
                "`{name}` chooses a program, an option, a folder, hosts or a setting, so a run can give it only a \
                 value that the job lists: declare its `choices`, or save a value with --param"
            );
        }

        crate::model::text::check(&format!("`{name}`"), value, VALUE_BYTES_MAX)?;
        if value.trim().is_empty() {
            bail!("`{name}` cannot be empty: give it a value, or leave it out");
        }
        if self.is_data() {
            return Ok(());
        }

        if let Some(fault) = self.fault_of(value) {
            bail!("`{name}` cannot {fault}");
        }
        if self.needs_plain_word() && !is_plain_word(value) {
            bail!(
                "`{name}` can have only letters, digits and _-.,:=@%+ here, because anything else could be read as code"
            );
        }
        Ok(())
    }

    fn is_whole_text(&self) -> bool {
        self.before.is_empty() && self.ends_text
    }

    /// Returns whether the value is data that no program parses as part of a command, such as a password.
    fn is_data(&self) -> bool {
        self.place == Place::SecretVariable || (self.place == Place::Input && self.is_whole_text())
    }

    /// Returns whether even a harmless word would decide here what the job does.
    fn needs_choices(&self) -> bool {
        let word_start = self.before.rsplit(char::is_whitespace).next().unwrap_or_default();
        let names_option = word_start.starts_with('-') && !word_start.contains('=');

        match self.place {
            Place::Setting | Place::CodeInput => true,
            Place::Code | Place::Script => names_option || begins_command(self.before) || names_variable(self.before),
            Place::Argument | Place::Subject => names_option,
            Place::Path => self.before.trim_start_matches('/').is_empty(),
            // The server makes sure that the value selects no host that the parameter's own value would not.
            Place::Hosts => !self.has_own_value,
            Place::Title | Place::Variable | Place::SecretVariable | Place::Input | Place::Content => false,
        }
    }

    /// Returns what is wrong with a value in any place, as the end of a sentence.
    fn fault_of(&self, value: &str) -> Option<&'static str> {
        // Refusing `.` as well keeps two neighbouring values from forming `..`.
        let is_dots = |part: &str| part == "." || part == "..";
        // A slash at either end of the value may also turn the job's own dots into such a part.
        let isolates_dots = (value.starts_with('/') && self.before.rsplit('/').next().is_some_and(is_dots))
            || (value.ends_with('/') && self.after.split('/').next().is_some_and(is_dots));

        if value.contains(char::is_control) {
            Some("have a line break or another control character")
        } else if value.trim_start().starts_with('-') {
            Some("begin with `-`, which would make it an option")
        } else if value.split('/').any(is_dots) || isolates_dots {
            Some("have `.` or `..` as a part of a path")
        } else if !self.has_pattern && value.contains('/') {
            Some("have `/`, unless the job declares a `pattern` that allows it")
        } else if !self.has_pattern && value.starts_with(['+', '@', '~']) {
            Some("begin with `+`, `@` or `~`, unless the job declares a `pattern` that allows it")
        } else {
            None
        }
    }

    fn needs_plain_word(&self) -> bool {
        let is_value_of_option =
            self.ends_text && self.before.starts_with("--") && self.before.ends_with('=') && is_plain_word(self.before);

        match self.place {
            Place::Title | Place::Variable | Place::Hosts => false,
            Place::Argument if self.is_whole_text() || is_value_of_option => false,
            // The text around the value may be in any language, such as SQL or that of a configuration file.
            Place::Argument | Place::Input | Place::Content => !self.has_pattern,
            _ => true,
        }
    }
}

/// Returns whether a shell would take the next word after `before` as the name of a command, or as a part of that name.
fn begins_command(before: &str) -> bool {
    let command = before
        .rsplit(['\n', ';', '&', '|', '(', '`', '{'])
        .next()
        .unwrap_or_default();
    let mut words: Vec<&str> = command.split([' ', '\t']).collect();

    // The last word is the one that the value continues. A value that is assigned to a variable runs nothing.
    let continued = words.pop().unwrap_or_default();
    let leaves_command_open =
        |word: &str| word.is_empty() || word.contains('=') || WORDS_BEFORE_COMMANDS.contains(&word);
    let is_in_assigned_quotes = words.iter().any(|word| word.contains("=\"") || word.contains("='"));
    !continued.contains('=') && !is_in_assigned_quotes && words.into_iter().all(leaves_command_open)
}

/// Returns whether the next word after `before` would be a part of the name of a shell's variable.
fn names_variable(before: &str) -> bool {
    let is_name_part = |character: char| character.is_ascii_alphanumeric() || character == '_';
    before.trim_end_matches(is_name_part).ends_with('$')
}

/// Returns whether a text has only characters that mean nothing to a shell.
#[must_use]
pub fn is_plain_word(text: &str) -> bool {
    text.chars()
        .all(|character| character.is_alphanumeric() || "_-.,:=@%+/".contains(character))
}

pub(super) fn would_be_code(name: &str) -> String {
    format!(
        "the value of `{name}` would be code here, since it has spaces or special characters: pass it as \
         env = {{ VALUE = \"{{{{{name}}}}}\" }}, and write \"$VALUE\""
    )
}
