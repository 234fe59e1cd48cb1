//! Reads a job file for a schedule. The server keeps the job with its parameters, so that they can get other values
//! later. It cannot read local files, so their content takes the place of their names.

use std::path::Path;

use hearsay_control::model::job::NewJob;
use hearsay_control::template::{self, JobTemplate, TemplateError, Values, job_file, withheld};
use serde_json::{Value, json};

use super::parameters::{self, Purpose};
use super::{JobFile, read_for};
use crate::admin::input;
use crate::client::Client;
use crate::error::Error;
use crate::output;

/// A job file that will be saved.
pub(in crate::admin) struct SavedJobFile {
    file: JobFile,
    purpose: Purpose,
    values: Values,
}

impl SavedJobFile {
    /// Reads the job of a new schedule.
    pub(in crate::admin) fn read(path: &Path, values: Values) -> Result<Self, Error> {
        let purpose = Purpose::Save;
        Ok(Self {
            file: read_for(purpose, path, &values)?,
            purpose,
            values,
        })
    }

    /// Reads the new job of a schedule. `kept` has the schedule's saved values, which apply unless `values` replaces
    /// them.
    pub(in crate::admin) fn read_replacement(path: &Path, mut kept: Values, values: Values) -> Result<Self, Error> {
        let text = input::read_text(path, input::FILE_BYTES_MAX)?;
        let table: toml::Table = text.parse().unwrap_or_default();
        kept.retain(|name, _| {
            table
                .get("parameters")
                .is_some_and(|declared| declared.get(name).is_some())
        });
        kept.extend(values);

        let purpose = Purpose::Replace;
        Ok(Self {
            file: read_for(purpose, path, &kept)?,
            purpose,
            values: kept,
        })
    }

    pub(in crate::admin) fn declares(&self, parameter: &str) -> bool {
        self.file.written["parameters"].get(parameter).is_some()
    }

    /// Returns the parameters that take their default, because they have no other value.
    pub(in crate::admin) fn parameters_with_default(&self) -> Vec<&str> {
        let declarations = self.file.written["parameters"].as_object().into_iter().flatten();
        let has_default = |declaration: &Value| !declaration.is_object() || declaration.get("default").is_some();
        declarations
            .filter(|(name, declaration)| has_default(declaration) && !self.values.contains_key(*name))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Returns whether the job has files that are too large to be a part of it.
    pub(in crate::admin) fn needs_upload(&self) -> bool {
        self.file.local_files.needs_upload()
    }

    pub(in crate::admin) async fn upload(&mut self, client: &Client) -> Result<(), Error> {
        self.file.local_files.upload(client, &mut self.file.spec).await
    }

    /// Warns of a parameter whose declaration promises a choice in each run, but which names a local file.
    pub(in crate::admin) fn print_warnings(&self) {
        let written = &self.file.written;
        let local = local_values(written, &self.values, self.purpose).unwrap_or_default();
        let has_options = |name: &&String| {
            written["parameters"][name.as_str()]
                .as_object()
                .is_some_and(|keys| !keys.is_empty())
        };
        for name in local.keys().filter(has_options) {
            output::warn(format_args!(
                "warning: {name} names a local file, so it keeps its present value, and a run cannot give another"
            ));
        }
    }

    /// Returns the job for the server, and the values of the parameters that it still declares.
    pub(in crate::admin) fn job_and_values(&self) -> Result<(Value, Values), Error> {
        let JobFile { written, parameter_order, spec, .. } = &self.file;
        let has_parameters = written.get("parameters").is_some();
        if !has_parameters && withheld::markers(written).is_empty() {
            return Ok((template::protect_braces(json!(spec)), Values::new()));
        }

        // A parameter that names a local file cannot change later, or else the job would have the wrong content.
        let local = local_values(written, &self.values, self.purpose).map_err(|error| Error::Usage(error.message))?;
        let mut job = JobTemplate::without_parameters(written, &local);
        let mut values = self.values.clone();
        values.retain(|name, _| !local.contains_key(name));

        let order = Vec::from_iter(parameter_order.iter().filter(|name| !local.contains_key(*name)));
        if !order.is_sorted() {
            job[template::ORDER_KEY] = json!(order);
        }

        let literal = |value: &Value| match value {
            Value::String(text) if has_parameters => template::escape(text).into(),
            other => other.clone(),
        };
        let resolved = job_file::to_json(spec);
        let with_values = parameters::render(written, &self.values, self.purpose).unwrap_or_default();
        match job.get_mut("stage").and_then(Value::as_array_mut) {
            Some(stages) => {
                for (index, stage) in stages.iter_mut().enumerate() {
                    let resolved = &resolved["stage"][index];
                    complete_destination(stage, &with_values["stage"][index], resolved, &literal);
                    embed_local_files(stage, resolved, &literal);
                }
            }
            // The short form of a job is its only stage.
            None => embed_local_files(&mut job, &resolved["stage"][0], &literal),
        }

        // The server will render the job as this program has, so make sure that it gets the same.
        let rendered = parameters::render(&job, &values, self.purpose).ok();
        let rendered = rendered.and_then(|job| serde_json::from_value::<NewJob>(job).ok());
        if rendered.is_some_and(|rendered| json!(rendered) == json!(spec)) {
            return Ok((template::protect_braces(job), values));
        }

        let message = "the job cannot be saved with its parameters: use none in the stages that name local files";
        Err(Error::Usage(message.to_owned()))
    }
}

/// Returns the values of the parameters that occur in the names of local files.
pub(super) fn local_values(written: &Value, values: &Values, purpose: Purpose) -> Result<Values, TemplateError> {
    let Some(declarations) = written.get("parameters") else {
        return Ok(Values::new());
    };

    let stages = written["stage"]
        .as_array()
        .map_or(std::slice::from_ref(written), Vec::as_slice);
    let paths = stages.iter().flat_map(|stage| {
        let host_files = host_terms(stage).filter(|_| names_host_file(stage));
        let files = [&stage["file"]["from"], &stage["exec"]["script_file"]];
        host_files.chain(files.into_iter().filter_map(Value::as_str))
    });

    let mut local = Values::new();
    for name in paths.flat_map(template::names_in) {
        // The main pass reports an undeclared name.
        let Some(declaration) = declarations.get(name) else {
            continue;
        };
        let default = Some(declaration.get("default").unwrap_or(declaration)).filter(|value| !value.is_object());
        let default = default.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));

        // The server does not know which value the saved job had, so the default could silently be another one.
        let default = default.filter(|_| purpose != Purpose::Replace);

        let value = values.get(name).cloned().or(default).ok_or_else(|| TemplateError {
            path: vec!["parameters".to_owned(), name.to_owned()],
            parameter: None,
            message: format!("`{name}` is required now, because it names a local file: add --param {name}=VALUE"),
        })?;
        local.insert(name.to_owned(), value);
    }
    Ok(local)
}

/// Returns the strings of a stage's `on`, which is one string or a list.
fn host_terms(stage: &Value) -> impl Iterator<Item = &str> {
    let on = &stage["on"];
    let terms = on.as_array().map_or(std::slice::from_ref(on), Vec::as_slice);
    terms.iter().filter_map(Value::as_str)
}

fn names_host_file(stage: &Value) -> bool {
    host_terms(stage).any(|term| term.contains('@'))
}

/// Replaces the names of local files in a stage by what `resolved`, the same stage as it would be submitted, has there.
/// `literal` protects a value from being read as placeholders.
fn embed_local_files(stage: &mut Value, resolved: &Value, literal: &impl Fn(&Value) -> Value) {
    if names_host_file(stage) {
        stage["on"] = literal(&resolved["on"]);
    }

    if let Some(Value::Object(exec)) = stage.get_mut("exec")
        && exec.remove("script_file").is_some()
    {
        for key in ["script", "script_name"] {
            exec.entry(key).or_insert_with(|| literal(&resolved["exec"][key]));
        }
    }

    if let Some(Value::Object(file)) = stage.get_mut("file")
        && file.remove("from").is_some()
    {
        let resolved = &resolved["file"];
        for key in ["content", "artifact", "folder", "source"] {
            file.extend(resolved.get(key).map(|value| (key.to_owned(), literal(value))));
        }

        // Until its upload, a folder stands in the job as an empty file, which has none of these keys.
        if resolved["folder"] != true {
            file.retain(|key, _| !["outside_links", "delete", "exclude"].contains(&key.as_str()));
        }
    }
}

/// Changes a destination that ends with a slash as it has changed in `resolved`: that of a file gains the file's name,
/// and that of a folder loses the slash. `with_values` is the stage as it is written, but with its values inserted.
fn complete_destination(stage: &mut Value, with_values: &Value, resolved: &Value, literal: &impl Fn(&Value) -> Value) {
    let (Some(before), Some(after)) = (with_values["file"]["to"].as_str(), resolved["file"]["to"].as_str()) else {
        return;
    };
    let Some(Value::String(to)) = stage.pointer_mut("/file/to") else {
        return;
    };

    match after.strip_prefix(before) {
        Some(name) if to.ends_with('/') => *to += literal(&name.into()).as_str().unwrap_or_default(),
        Some(_) => {}
        None => to.truncate(to.trim_end_matches('/').len()),
    }
}
