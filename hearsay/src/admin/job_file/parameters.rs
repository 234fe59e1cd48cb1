//! Substitutes the parameters of a job file. If the file has the table `parameters`, `{{name}}` in any of its strings
//! is replaced by that parameter's value.
//!
//! Values are inserted after the file has been parsed, so they cannot change its structure.

use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

// A `JobFileError` holds the position of the mistake in the file, if it is known, and a message.
use super::JobFileError;
use crate::admin::input::FILE_BYTES_MAX;
use crate::admin::view::is_plain_word;

/// The value of each parameter, by name.
type ParameterValues = BTreeMap<String, String>;

/// The keys whose text a shell or an interpreter runs as code.
const CODE_KEYS: [&str; 3] = ["shell", "script", "check"];

/// Programs that take code after `-c`.
const INTERPRETERS: [&str; 10] = [
    "sh", "bash", "dash", "ash", "ksh", "zsh", "su", "runuser", "python", "python3",
];

/// Removes the table `parameters` from a job, and replaces the placeholders in its strings. `given` has the values from
/// the command line, each as `NAME=VALUE`.
pub(super) fn substitute(job: &mut DeTable<'_>, given: &[String]) -> Result<(), JobFileError> {
    let declarations = job.remove("parameters");
    let values = resolve_values(declarations.as_ref(), given)?;
    if declarations.is_none() {
        return Ok(());
    }
    let is_code = false;
    job.iter_mut()
        .try_for_each(|(_, value)| substitute_in_value(value, &values, is_code))
}

/// Returns the value of each declared parameter: the given value, or otherwise its default.
fn resolve_values(
    declarations: Option<&Spanned<DeValue<'_>>>,
    given: &[String],
) -> Result<ParameterValues, JobFileError> {
    const FORM: &str = "`parameters` is a table of NAME = \"default\", or NAME = {} for one without a default";

    let empty = DeTable::new();
    let table = declarations.map(|declared| {
        declared
            .get_ref()
            .as_table()
            .ok_or_else(|| JobFileError(Some(declared.span()), FORM.to_owned()))
    });
    let table = table.transpose()?.unwrap_or(&empty);

    let mut values = ParameterValues::new();
    for pair in given {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| JobFileError(None, format!("write --param {pair}=VALUE")))?;
        if !table.contains_key(name) {
            return Err(JobFileError(
                None,
                format!("it declares no parameter `{name}`: add it to [parameters]"),
            ));
        }
        values.insert(name.to_owned(), value.to_owned());
    }

    for (name, declaration) in table {
        let name = name.get_ref();
        let declaration_error = |message| JobFileError(Some(declaration.span()), message);
        if !is_parameter_name(name) {
            return Err(declaration_error(format!(
                "`{name}` is not a name: use letters, digits, `_` and `-`"
            )));
        }

        let default = match declaration.get_ref() {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Integer(number) => Some(number.to_string()),
            DeValue::Boolean(value) => Some(value.to_string()),
            DeValue::Table(table) if table.is_empty() => None,
            _ => return Err(declaration_error(FORM.to_owned())),
        };

        // A required parameter must not be empty, because an empty value may come from an unset shell variable.
        let value = values
            .remove(name.as_ref())
            .filter(|value| default.is_some() || !value.is_empty())
            .or(default);
        let value = value.ok_or_else(|| {
            declaration_error(format!(
                "`{name}` is required and cannot be empty: add --param {name}=VALUE"
            ))
        })?;
        values.insert(name.to_string(), value);
    }

    Ok(values)
}

fn is_parameter_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Replaces the placeholders in all strings within a value. `is_code` is true if the value is run as code.
fn substitute_in_value(
    value: &mut Spanned<DeValue<'_>>,
    values: &ParameterValues,
    is_code: bool,
) -> Result<(), JobFileError> {
    let span = value.span();
    match value.get_mut() {
        DeValue::String(text) => {
            *text = substitute_in_text(text, values, is_code)
                .map_err(|message| JobFileError(Some(span), message))?
                .into();
        }
        DeValue::Table(table) => {
            for (key, value) in table.iter_mut() {
                substitute_in_value(value, values, CODE_KEYS.contains(&key.get_ref().as_ref()))?;
            }
        }
        DeValue::Array(words) => {
            let mut has_interpreter = false;
            // Within the loop, this says whether the current word is code. It shadows the function's argument.
            let mut is_code = false;
            let mut is_option_name = false;
            for word in words.iter_mut() {
                substitute_in_value(word, values, is_code)?;
                let word = word.get_ref().as_str().unwrap_or_default();

                // Find out whether the next word is code. After an interpreter, the code is the first word after `-c`
                // that is not an option. `-o` takes a word of its own, as in `-o pipefail`.
                let is_flags = word.starts_with('-') && !word.starts_with("--");
                let precedes_code = is_code && (word.starts_with(['-', '+']) || is_option_name);
                is_option_name = word.starts_with(['-', '+']) && word.ends_with(['o', 'O']);
                let is_command_flag = (is_flags && word.contains('c')) || word == "--command";
                is_code = precedes_code || (has_interpreter && is_command_flag);
                has_interpreter |= word
                    .rsplit('/')
                    .next()
                    .is_some_and(|program| INTERPRETERS.contains(&program));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Replaces the placeholders in a text. `{{{{` stands for a literal `{{`, and braces around anything but a name are
/// kept.
///
/// If the text is code (`is_code`), a value with spaces or special characters is refused, because it could inject
/// commands.
fn substitute_in_text(mut text: &str, values: &ParameterValues, is_code: bool) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, after)) = text.split_once("{{") {
        out.push_str(before);
        let (inside, rest) = after.split_at(after.find(['{', '}']).unwrap_or(after.len()));
        let name = inside.trim();
        let Some(rest) = rest.strip_prefix("}}").filter(|_| is_parameter_name(name)) else {
            out.push_str("{{");
            text = after.strip_prefix("{{").unwrap_or(after);
            continue;
        };

        let undeclared =
            || format!("`{{{{{name}}}}}` is not declared: add it to [parameters], or write {{{{{{{{ for {{{{");
        let value = values.get(name).ok_or_else(undeclared)?;
        if is_code && !is_plain_word(value) {
            return Err(format!(
                "the value of `{name}` would be code here, since it has spaces or special characters: pass it as \
                 env = {{ VALUE = \"{{{{{name}}}}}\" }}, and write \"$VALUE\""
            ));
        }

        out.push_str(value);
        if out.len() > FILE_BYTES_MAX {
            return Err(format!(
                "with its parameters this text has more than {FILE_BYTES_MAX} bytes: shorten them"
            ));
        }
        text = rest;
    }
    Ok(out + text)
}
