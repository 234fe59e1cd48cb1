//! Renders the templates of a stack into the configuration files of a service's members, and compares the results.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io;

use anyhow::{Result, anyhow, bail};
use hearsay_control::services::draft::Draft;
use hearsay_control::services::member::{Bundle, Rendered};
use hearsay_control::services::stack::Hazard;
use hearsay_control::services::{Service, member_key};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Serde, ValueKind};
use minijinja::{AutoEscape, Environment, ErrorKind, UndefinedBehavior, Value};
use serde::Serialize;
use similar::TextDiff;

use super::folder::{StackFolder, Template};
use super::{builtin, digest};
use crate::jinja::template_error;

/// The maximum number of template instructions that may run for one file.
const INSTRUCTIONS_MAX: u64 = 1_000_000;

/// The maximum size of one rendered file, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;
/// The maximum total size of the rendered files of all members, in bytes.
const BUNDLE_BYTES_MAX: usize = 64 << 20;

/// A change of one file, with the hosts whose members of that role get exactly this change.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct FileDiff {
    role: String,
    file: String,
    hosts: Vec<String>,
    /// The change as a unified diff.
    diff: String,
}

/// A buffer for a rendered file, which refuses to grow beyond `FILE_BYTES_MAX`.
#[derive(Default)]
struct BoundedBuffer(Vec<u8>);

impl io::Write for BoundedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The path of each of some templates, and the path of the file that it renders.
type Targets = Vec<(String, String)>;

/// The compiled templates of a stack.
pub(crate) struct Templates {
    environment: Environment<'static>,
    /// The templates of each role.
    roles: BTreeMap<String, Targets>,
    /// The templates of the clients' settings.
    client: Targets,
}

impl Templates {
    /// Compiles all templates.
    pub(crate) fn new(folder: &StackFolder) -> Result<Self> {
        let mut environment = new_environment();
        for hazard in &folder.manifest.hazards {
            let source = hazard_template(hazard);
            let compiled = environment.template_from_named_str("stack.toml: `unsafe`", &source);
            compiled.map_err(|error| template_error(&error))?;
        }

        let mut compile = |templates: Vec<Template<'_>>| -> Result<Targets> {
            let add = |Template { path, target, source }| {
                let added = environment.add_template_owned(path.to_owned(), source);
                added.map_err(|error| template_error(&error))?;
                Ok((path.to_owned(), target.to_owned()))
            };
            templates.into_iter().map(add).collect()
        };

        let client = compile(folder.client_templates()?)?;
        let mut roles = BTreeMap::new();
        for role in &folder.manifest.roles {
            roles.insert(role.name.clone(), compile(folder.templates(&role.name)?)?);
        }
        Ok(Self { environment, roles, client })
    }

    /// Renders the files of all members of `draft`, which is the service as it will be after an operation.
    pub(crate) fn render(mut self, draft: &Draft) -> Result<Bundle> {
        let variables = with_service_id(draft.shared_variables(), &draft.cluster, &draft.name);
        for (name, value) in variables.as_object().into_iter().flatten() {
            self.environment.add_global(name.clone(), Value::from(Serde(value)));
        }

        let mut members = Vec::new();
        let mut total_bytes = 0;
        for (member, host) in draft.member_variables() {
            let context = Value::from(Serde(&serde_json::json!({ "host": host })));
            let targets = self.roles.get(&member.role).map_or(&[][..], Vec::as_slice);
            let files = self.render_files(targets, &context, &member.host)?;

            total_bytes += files.values().map(String::len).sum::<usize>();
            if total_bytes > BUNDLE_BYTES_MAX {
                bail!(
                    "all members' files have more than {} MiB: shorten them",
                    BUNDLE_BYTES_MAX >> 20
                );
            }

            // The variable `uses` describes the other services that this one uses.
            members.push(Rendered::new(member, &draft.version, &variables["uses"], files, digest));
        }

        Ok(Bundle::new(members))
    }

    /// Renders the files with which clients reach a service. `services` must include those that it uses.
    pub(crate) fn render_client(&self, service: &Service, services: &[Service]) -> Result<Files> {
        self.render_files(&self.client, &service_context(service, services), "clients")
    }

    /// Renders some templates. `reader` names the user of the files in errors.
    fn render_files(&self, targets: &[(String, String)], context: &Value, reader: &str) -> Result<Files> {
        let render = |(path, target): &(String, String)| {
            let mut output = BoundedBuffer::default();
            let template = self
                .environment
                .get_template(path)
                .map_err(|error| template_error(&error))?;
            template
                .render_captured_to(context.clone(), &mut output)
                .map_err(|error| match error.source().and_then(|source| source.downcast_ref()) {
                    Some(Refusal(text)) => anyhow!("{text}"),
                    None if error.kind() == ErrorKind::WriteFailure => {
                        anyhow!("{path} renders more than {} MiB: shorten it", FILE_BYTES_MAX >> 20)
                    }
                    None => anyhow!("{:#} (for {reader})", template_error(&error)),
                })?;
            Ok((target.clone(), String::from_utf8_lossy(&output.0).into_owned()))
        };
        targets.iter().map(render).collect()
    }
}

/// The content of each rendered file, by its path.
pub(crate) type Files = BTreeMap<String, String>;

/// The text with which a template has called `refuse`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(String);

/// Returns the texts of the conditions under which a service is unsafe, as far as they hold. `services` must include
/// those that it uses.
pub(crate) fn find_hazards(service: &Service, services: &[Service]) -> Vec<String> {
    let hazards = &builtin::describing(&service.version().recipe.stack).manifest.hazards;
    let environment = new_environment();
    let context = service_context(service, services);

    // A condition fails if it needs a setting that this version of the stack lacks.
    let render = |hazard| environment.render_str(&hazard_template(hazard), &context).ok();
    hazards
        .iter()
        .filter_map(render)
        .filter(|text| !text.is_empty())
        .collect()
}

/// Returns a template that renders a hazard's text if its condition holds.
fn hazard_template(Hazard { when, text }: &Hazard) -> String {
    format!("{{% if {when} %}}{text}{{% endif %}}")
}

fn service_context(service: &Service, services: &[Service]) -> Value {
    let variables = with_service_id(service.variables(services), &service.cluster, &service.name);
    Value::from(Serde(&variables))
}

/// Adds `service.id` to the variables. It derives from the cluster and the name, so it stays the same if the service is
/// added again on the storage that was kept.
fn with_service_id(mut variables: serde_json::Value, cluster: &str, name: &str) -> serde_json::Value {
    variables["service"]["id"] = digest(member_key(cluster, name).as_bytes()).as_str()[..32].into();
    variables
}

/// Returns an environment with the syntax, the limits, the filters and the functions that stacks may use.
fn new_environment() -> Environment<'static> {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder()
        .keep_trailing_newline(true)
        .trim_blocks(true)
        .lstrip_blocks(true)
        .build();
    environment.set_syntax(syntax.expect("the delimiters are the default ones"));
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_fuel(Some(INSTRUCTIONS_MAX));
    environment.set_debug(true);

    // Configuration files spell booleans in lower case.
    environment.set_formatter(|out, state, value| match value.kind() {
        ValueKind::Bool => Ok(out.write_str(if value.is_true() { "true" } else { "false" })?),
        _ => minijinja::escape_formatter(out, state, value),
    });
    // `quote` makes a value one word for the shell.
    environment.add_filter("quote", |value: Value| {
        filter_input_text(&value).map(|text| format!("'{}'", text.replace('\'', r"'\''")))
    });
    environment.add_filter("xml", |value: Value| {
        let escape = |text: String| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        filter_input_text(&value).map(|text| escape(text).replace('"', "&quot;"))
    });
    environment.add_function("refuse", |text: String| -> Result<Value, minijinja::Error> {
        Err(minijinja::Error::from(ErrorKind::InvalidOperation).with_source(Refusal(text)))
    });
    environment
}

/// Converts the input of a filter to text. An undefined value is an error, and booleans are in lower case.
fn filter_input_text(value: &Value) -> Result<String, minijinja::Error> {
    match value.kind() {
        ValueKind::Undefined => Err(ErrorKind::UndefinedError.into()),
        ValueKind::Bool => Ok(value.is_true().to_string()),
        _ => Ok(value.to_string()),
    }
}

/// Compares the rendered files of a service before and after a change. Members with the same change share an entry.
pub(crate) fn diff_bundles(old: &Bundle, new: &Bundle) -> Vec<FileDiff> {
    let old_files: BTreeMap<_, _> = old
        .members
        .iter()
        .map(|old| ((&old.host, &old.role), &old.files))
        .collect();
    let mut diffs: Vec<FileDiff> = Vec::new();
    for Rendered { host, role: folder, files, release, .. } in &new.members {
        let before = old_files.get(&(host, folder));
        // A member's folder is named after the role in which it joined. `release.role` is set if the role has changed
        // since, as after a promotion.
        let role = release.role.as_ref().unwrap_or(folder);
        let removed = before
            .into_iter()
            .flat_map(|files| files.keys())
            .filter(|file| !files.contains_key(*file));

        for file in files.keys().chain(removed) {
            let from = before.and_then(|files| files.get(file)).map_or("", String::as_str);
            let to = files.get(file).map_or("", String::as_str);
            if from == to {
                continue;
            }

            let lines = TextDiff::configure()
                .timeout(std::time::Duration::from_millis(200))
                .diff_lines(from, to);
            let diff = lines.unified_diff().context_radius(1).to_string();
            match diffs
                .iter_mut()
                .find(|existing| (&existing.role, &existing.file, &existing.diff) == (role, file, &diff))
            {
                Some(existing) => existing.hosts.push(host.clone()),
                None => diffs.push(FileDiff {
                    role: role.clone(),
                    file: file.clone(),
                    hosts: vec![host.clone()],
                    diff,
                }),
            }
        }
    }

    diffs
}
