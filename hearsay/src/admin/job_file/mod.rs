//! Reads job files, such as those of `hearsay job submit`. A job file is the API's JSON form of a job written as TOML,
//! and may also have parameters and refer to local files.

mod parameters;
pub(super) mod saved;
pub(super) mod write;

pub(super) use parameters::parse_values;

use std::ops::Range;
use std::path::Path;

use hearsay_control::model::action::Action;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::text::lookalike_hint;
use hearsay_control::template::{self, Values};
use serde::Deserialize as _;
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::artifact::folder::FolderOptions;
use super::content::LocalFiles;
use super::{input, target};
use crate::error::Error;
use parameters::Purpose;

/// An error in a job file: the range of bytes where it is, if that is known, and a message.
struct JobFileError(Option<Range<usize>>, String);

impl From<toml::de::Error> for JobFileError {
    fn from(error: toml::de::Error) -> Self {
        Self(error.span(), error.message().to_owned())
    }
}

impl JobFileError {
    /// Converts this into a usage error with the file's path and the line number. `text` is the file's content.
    fn into_usage_error(self, path: &Path, text: &str) -> Error {
        let Self(span, message) = self;
        let path = path.display();
        let Some(before) = span.and_then(|span| text.get(..span.start)) else {
            return Error::Usage(format!("{path}: {message}"));
        };

        let line_index = before.matches('\n').count();
        let hint = text.lines().nth(line_index).and_then(lookalike_hint);

        Error::Usage(format!(
            "{path}:{}: {message}{}",
            line_index + 1,
            hint.unwrap_or_default()
        ))
    }
}

/// Reads a job file, and returns the job and the local files that it copies to hosts. `values` sets its parameters,
/// each as `NAME=VALUE`.
pub(super) fn read(path: &Path, values: &[String]) -> Result<(NewJob, LocalFiles), Error> {
    let file = read_for(Purpose::Submit, path, &parse_values(values)?)?;
    Ok((file.spec, file.local_files))
}

/// A job file that has been read.
struct JobFile {
    /// The file as JSON, with its placeholders and its names of local files.
    written: Value,
    /// The names of its parameters, in the order of the file.
    parameter_order: Vec<String>,
    spec: NewJob,
    local_files: LocalFiles,
}

fn read_for(purpose: Purpose, path: &Path, values: &Values) -> Result<JobFile, Error> {
    let text = input::read_text(path, input::FILE_BYTES_MAX)?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let (written, mut spec, folder_options) =
        parse(&text, folder, values, purpose).map_err(|error| error.into_usage_error(path, &text))?;

    let mut local_files = LocalFiles::default();
    let folder_options = folder_options
        .into_iter()
        .chain(std::iter::repeat_with(FolderOptions::default));
    for ((stage, number), options) in spec.stage.iter_mut().zip(1..).zip(folder_options) {
        let Action::File(file) = &mut stage.action else {
            continue;
        };
        let Some(from) = file.from.take().map(|from| folder.join(from)) else {
            continue;
        };
        if file.content.is_some() {
            return Err(Error::Usage(format!(
                "{}: {} has `from` and `content`: remove one",
                path.display(),
                file.to
            )));
        }
        let preserves_modes = false;
        local_files.add(number, &from, file, preserves_modes, options)?;
    }

    Ok(JobFile {
        written,
        parameter_order: parameters::names_in_order(&text),
        spec,
        local_files,
    })
}

/// Parses a job file. Returns the file as JSON, the job, and each stage's options for copying a local folder. Paths in
/// the file are relative to `folder`.
fn parse(
    text: &str,
    folder: &Path,
    values: &Values,
    purpose: Purpose,
) -> Result<(Value, NewJob, Vec<FolderOptions>), JobFileError> {
    let mut folder_options = Vec::new();
    let mut document = DeTable::parse(text)?;
    parameters::keep_spelling_of_numbers(document.get_mut());
    let written = Value::deserialize(Deserializer::from(document.clone()))?;

    let job = document.get_mut();
    if purpose != Purpose::Submit {
        saved::local_values(&written, values, purpose).map_err(|error| parameters::locate(job, error))?;
        template::refuse_undeclared(&written).map_err(|error| parameters::locate(job, error))?;
    }
    let rendered = parameters::substitute(job, &written, values, purpose)?;

    // The short form of a job, a single command without stages, has `on` at the top level.
    expand_host_lists(job, folder)?;
    if let Some(DeValue::Array(stages)) = job.get_mut("stage").map(Spanned::get_mut) {
        for stage in stages.iter_mut() {
            let DeValue::Table(stage) = stage.get_mut() else {
                continue;
            };
            expand_host_lists(stage, folder)?;
            folder_options.push(take_folder_options(stage)?);
            if let Some(DeValue::Table(exec)) = stage.get_mut("exec").map(Spanned::get_mut) {
                inline_script_file(exec, folder)?;
            }
        }
    }

    let mut spec = NewJob::deserialize(Deserializer::from(document))?;
    parameters::copy_masked_values(&rendered, &mut spec);
    Ok((written, spec, folder_options))
}

/// Removes the keys for copying a folder from a stage's `file` table, and returns them. They are added to the job again
/// once the folder's archive has been uploaded.
fn take_folder_options(stage: &mut DeTable<'_>) -> Result<FolderOptions, JobFileError> {
    let mut options = DeTable::new();
    if let Some(DeValue::Table(file)) = stage.get_mut("file").map(Spanned::get_mut)
        && file.contains_key("from")
    {
        for name in ["outside_links", "delete", "exclude"] {
            if let Some((key, value)) = file.remove_entry(name) {
                options.insert(key, value);
            }
        }
    }

    let deserializer = Deserializer::from(Spanned::new(0..0, options));
    Ok(FolderOptions::deserialize(deserializer)?)
}

/// Replaces each `@FILE` in a table's `on` by the hosts that the file lists.
fn expand_host_lists(table: &mut DeTable<'_>, folder: &Path) -> Result<(), JobFileError> {
    let Some(on) = table.get_mut("on") else { return Ok(()) };
    let terms: Option<Vec<&str>> = match on.get_ref() {
        DeValue::Array(terms) => terms.iter().map(|term| term.get_ref().as_str()).collect(),
        other => other.as_str().map(|text| vec![text]),
    };
    if let Some(terms) = terms {
        let expanded = target::expand_host_files(&terms.join(","), folder)
            .map_err(|error| JobFileError(Some(on.span()), error.to_string()))?;
        *on.get_mut() = DeValue::String(expanded.into());
    }
    Ok(())
}

/// Replaces the key `script_file` by `script`, with the content of that local file, and `script_name`.
fn inline_script_file(exec: &mut DeTable<'_>, folder: &Path) -> Result<(), JobFileError> {
    let Some(value) = exec.remove("script_file") else {
        return Ok(());
    };
    let error_at_key = |message: String| JobFileError(Some(value.span()), message);
    let name = value.get_ref().as_str().filter(|_| !exec.contains_key("script"));
    let name =
        name.ok_or_else(|| error_at_key("`script_file` is the path of a local file, in place of `script`".into()))?;
    let script = input::read_script(&folder.join(name)).map_err(|error| error_at_key(error.to_string()))?;

    let name = Path::new(name)
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    for (key, text) in [("script", script), ("script_name", name)] {
        exec.entry(Spanned::new(value.span(), key.into()))
            .or_insert(Spanned::new(value.span(), DeValue::String(text.into())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use anyhow::Result;
    use serde_json::json;

    use super::*;

    /// Reads a job file from a folder that also has a list of hosts and a script. Returns its first stage as JSON.
    fn load(text: &str, values: &[&str]) -> Result<Value> {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("job.toml", text),
            ("hosts", "h1\r\nh2\r\n"),
            ("a.sh", "\u{feff}#!/bin/sh\r\necho {{x}}\r\n"),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }

        let values: Vec<String> = values.iter().map(|&value| value.to_owned()).collect();
        let (spec, _) = read(&folder.path().join("job.toml"), &values)?;
        Ok(json!(spec)["stage"][0].clone())
    }

    #[test]
    fn line_ends_and_a_byte_order_mark_change_nothing() {
        let text = "[[stage]]\non = ['@hosts', '!h2']\nexec.shell = '''\nmkdir release\nls\n'''\n";
        let clean = load(text, &[]).unwrap();
        assert_eq!(
            (&clean["on"], &clean["exec"]["command"][2]),
            (&json!("h1,h2,!h2"), &json!("mkdir release\nls\n"))
        );
        for variant in [
            text.replace('\n', "\r\n"),
            text.replace('\n', "\r"),
            format!("\u{feff}{text}"),
        ] {
            assert_eq!(load(&variant, &[]).unwrap(), clean);
        }
    }

    #[test]
    fn only_a_file_that_declares_parameters_is_substituted() {
        let stage = "[[stage]]\non = 'h1'\nexec.command = ['echo', '{{x}} {{ y }} {{.Id}} {{{{x}}']\n";
        assert_eq!(
            load(stage, &[]).unwrap()["exec"]["command"][1],
            "{{x}} {{ y }} {{.Id}} {{{{x}}"
        );
        let declared = format!("parameters = {{ x = {{}}, y = 2 }}\n{stage}");
        let value = "\"'; {{y}}\n";
        let loaded = load(&declared, &[&format!("x={value}")]).unwrap();
        assert_eq!(loaded["exec"]["command"][1], format!("{value} 2 {{{{.Id}}}} {{{{x}}}}"));

        let script = load(
            "parameters.x = ''\n[[stage]]\non = 'h1'\nexec.script_file = 'a.sh'\n",
            &[],
        )
        .unwrap();
        assert_eq!(
            script["exec"],
            json!({ "script": "#!/bin/sh\necho {{x}}\n", "script_name": "a.sh", "args": [] })
        );
    }

    #[test]
    fn a_default_that_is_a_number_is_inserted_as_it_is_written() {
        let text = "parameters.x = 0x10\n[[stage]]\non = 'h1'\nexec.command = ['echo', '{{x}}']\n";
        assert_eq!(load(text, &[]).unwrap()["exec"]["command"][1], "0x10");
    }

    #[test]
    fn mistakes_have_a_line_and_a_remedy() {
        for (parameters, exec, values, expected) in [
            (
                "",
                "command = ['a']",
                &["x=1"][..],
                "job.toml: it declares no parameter `x`",
            ),
            (
                "parameters.x = {}",
                "command = ['a']",
                &[],
                "job.toml:1: `x` is required",
            ),
            (
                "parameters.x = {}",
                "command = ['a']",
                &["x="],
                "cannot be empty: add --param x=VALUE",
            ),
            (
                "parameters.x = 1",
                "command = ['bash', '-c', '-o', 'pipefail', '--', '{{x}}']",
                &["x=a;b"],
                "be code",
            ),
            (
                "parameters.x = 1",
                "command = ['{{y}}']",
                &[],
                "job.toml:4: `{{y}}` is not declared",
            ),
            (
                "parameters.x = 1",
                "shell = 'echo {{x}}'",
                &["x=a;b"],
                "job.toml:4: the value of `x` would be code",
            ),
            (
                "parameters.x = 1",
                "command = ['bash', '-ec', '{{x}}']",
                &["x=$(a)"],
                "would be code",
            ),
            ("", "command = 'uname -r'", &[], "job.toml:4: invalid type"),
            ("", "shell = “a”", &[], "The line has U+201C"),
            ("", "script_file = 'none'", &[], "job.toml:4: cannot read"),
        ] {
            let error = load(&format!("{parameters}\n[[stage]]\non = 'h1'\nexec.{exec}\n"), values).unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{exec}: {error}");
        }
    }
}
