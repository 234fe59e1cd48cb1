//! Inserts the values of parameters into the parsed TOML of a job file. `hearsay_control::template` does that in JSON,
//! so this module converts the file, copies the result back, and finds the lines of mistakes.

use hearsay_control::model::job::NewJob;
use hearsay_control::model::secret::MASK_ONLY_PREFIX;
use hearsay_control::template::{self, JobTemplate, TemplateError, Values, withheld};
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

// A `JobFileError` holds the position of the mistake in the file, if it is known, and a message.
use super::JobFileError;
use crate::error::Error;

/// The reason for reading a job file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It is submitted now, so each parameter needs a value.
    Submit,
    /// It becomes a schedule, whose runs may give the missing values.
    Save,
    /// It replaces the job of a schedule, which may also have the values that an export has withheld.
    Replace,
}

/// Parses the values of `--param`, each of which is `NAME=VALUE`.
pub(in crate::admin) fn parse_values(pairs: &[String]) -> Result<Values, Error> {
    let parse = |pair: &String| {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| Error::Usage(format!("write --param {pair}=VALUE")))?;
        Ok((name.to_owned(), value.to_owned()))
    };
    pairs.iter().map(parse).collect()
}

/// Returns the names of the parameters that a job file declares, from its top to its bottom.
pub(super) fn names_in_order(text: &str) -> Vec<String> {
    let document = DeTable::parse(text).map_or_default(Spanned::into_inner);
    let declarations = document.get("parameters").and_then(|value| value.get_ref().as_table());
    let mut names = Vec::from_iter(declarations.into_iter().flat_map(DeTable::keys));
    names.sort_by_key(|name| name.span().start);
    names.iter().map(|name| name.get_ref().to_string()).collect()
}

/// Turns the integers in the table `parameters` into text. In JSON, one such as `0o640` would become decimal.
pub(super) fn keep_spelling_of_numbers(document: &mut DeTable<'_>) {
    fn convert(value: &mut Spanned<DeValue<'_>>) {
        match value.get_mut() {
            DeValue::Integer(number) => *value.get_mut() = DeValue::String(number.to_string().into()),
            DeValue::Table(table) => table.iter_mut().for_each(|(_, value)| convert(value)),
            DeValue::Array(list) => list.iter_mut().for_each(convert),
            _ => {}
        }
    }

    if let Some(declarations) = document.get_mut("parameters") {
        convert(declarations);
    }
}

/// Removes the table `parameters` from `document`, and replaces the placeholders in its strings. `written` is the same
/// document as JSON. Returns the JSON with the values.
pub(super) fn substitute(
    document: &mut DeTable<'_>,
    written: &Value,
    values: &Values,
    purpose: Purpose,
) -> Result<Value, JobFileError> {
    let job = render(written, values, purpose).map_err(|error| locate(document, error))?;
    document.remove("parameters");
    copy_table(document, &job);
    Ok(job)
}

/// Gives a job the variables by which `rendered` asks hosts to mask secret values. The file itself has no such keys.
pub(super) fn copy_masked_values(rendered: &Value, job: &mut NewJob) {
    for (index, stage) in job.stage.iter_mut().enumerate() {
        let variables = rendered["stage"][index]["exec"]["secret_env"].as_object();
        for (name, value) in variables.into_iter().flatten() {
            if let Some(value) = value.as_str().filter(|_| name.starts_with(MASK_ONLY_PREFIX)) {
                stage.options.secret_env.insert(name.clone(), value.to_owned());
            }
        }
    }
}

/// Returns the job as it would be submitted. Values that are not known here are made up.
pub(super) fn render(written: &Value, values: &Values, purpose: Purpose) -> Result<Value, TemplateError> {
    let mut job = written.clone();
    if purpose == Purpose::Replace {
        for path in withheld::markers(written) {
            if let Some(marker) = job.pointer_mut(&withheld::pointer(&path)) {
                *marker = "".into();
            }
        }
    } else {
        withheld::refuse_markers(&job)?;
    }

    let Some(template) = JobTemplate::parse(&job)? else {
        return match values.keys().next() {
            Some(name) => Err(template::undeclared_error(name, [].iter())),
            None => Ok(job),
        };
    };

    template.check_saved(values)?;
    match purpose {
        Purpose::Submit => template.render(values, &Values::new()),
        Purpose::Save | Purpose::Replace => template.render_sample(values, &Values::new()),
    }
}

/// Converts an error into one that has the position of the value at the error's path.
pub(super) fn locate(document: &DeTable<'_>, error: TemplateError) -> JobFileError {
    let TemplateError { path, message, .. } = error;
    let Some((first, rest)) = path.split_first() else {
        return JobFileError(None, message);
    };

    let value = rest
        .iter()
        .fold(document.get(first.as_str()), |value, key| match value?.get_ref() {
            DeValue::Table(table) => table.get(key.as_str()),
            DeValue::Array(list) => list.get(key.parse::<usize>().ok()?),
            _ => None,
        });
    JobFileError(value.map(Spanned::span), message)
}

/// Copies the strings of `rendered` into the table of the same shape, which keeps its positions in the file.
fn copy_table(table: &mut DeTable<'_>, rendered: &Value) {
    for (key, value) in table.iter_mut() {
        copy_value(value.get_mut(), &rendered[key.get_ref().as_ref()]);
    }
}

fn copy_value(value: &mut DeValue<'_>, rendered: &Value) {
    match (value, rendered) {
        (value, Value::String(text)) => *value = DeValue::String(text.clone().into()),
        (DeValue::Table(table), _) => copy_table(table, rendered),
        (DeValue::Array(list), Value::Array(rendered)) => {
            for (item, rendered) in list.iter_mut().zip(rendered) {
                copy_value(item.get_mut(), rendered);
            }
        }
        _ => {}
    }
}
