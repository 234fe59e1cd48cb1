//! Compiles and runs the Jinja templates in device descriptions, which extract values from MQTT messages and build
//! commands.
//!
//! Each template text is compiled once, and shared by all its uses. Because templates come from devices, every run has
//! a budget of fuel.

mod collections;
mod dates;
mod filters;
mod guard;
mod methods;
mod patterns;
mod scan;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use anyhow::{Result, anyhow, bail};
use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind, Value, context};
use serde_json::Value as Json;

pub(super) use self::dates::TemplateClock;
pub(super) use self::patterns::compile as compile_pattern;
use super::limits::{self, FuelMeter, Limit};
use super::reading::{ExtractError, PathStep};
use super::spec::truncate;
use crate::model::point::exact_integer;

/// The environment with all filters, tests and functions. Each template has a clone of it, which shares them.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_fuel(Some(limits::TEMPLATE_FUEL_MAX));
    environment.set_unknown_method_callback(methods::call_method);
    filters::register(&mut environment);
    collections::register(&mut environment);
    dates::register(&mut environment);
    guard::register(&mut environment);
    patterns::register(&mut environment);
    environment
});

/// The name under which a template is stored in its own environment.
const TEMPLATE_NAME: &str = "template";

/// A compiled template, which all uses of its text share.
enum CompiledTemplate {
    /// A template that only prints this part of `value_json`, and so does not need the template engine.
    Path(Box<[PathStep]>),
    /// Any other template: an environment that contains it, and the optional features that it uses.
    Program(Box<Environment<'static>>, guard::UsedFeatures),
}

impl CompiledTemplate {
    fn new(source: &str) -> Result<Self> {
        let tags = scan::scan_tags(source)?;
        if let Some(path) = scan::printed_path(source, &tags) {
            return Ok(Self::Path(path));
        }

        let mut environment = ENVIRONMENT.clone();
        let (rewritten, uses) = guard::rewrite(source, &tags)?;
        environment
            .add_template_owned(TEMPLATE_NAME, rewritten)
            .map_err(|error| anyhow!(describe_error(&error)))?;
        Ok(Self::Program(Box::new(environment), uses))
    }

    /// Estimates the memory that the compiled template takes, in bytes.
    fn estimated_bytes(&self, source: &str) -> usize {
        match self {
            Self::Path(_) => 256 + 24 * source.len(),
            Self::Program(..) => 8192 + 96 * source.len(),
        }
    }
}

/// One use of a compiled template. Each use is stopped separately, so that the payloads of one device cannot disable
/// the same template for other devices.
pub(super) struct Template {
    compiled: Arc<CompiledTemplate>,
    /// True once a run has exhausted its fuel. This use of the template is then never run again.
    stopped: AtomicBool,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.compiled, &other.compiled)
    }
}

impl Template {
    fn new(compiled: Arc<CompiledTemplate>) -> Arc<Self> {
        Arc::new(Self { compiled, stopped: AtomicBool::new(false) })
    }

    /// Returns the path within `value_json`, if the template does nothing but print what is there.
    pub(super) fn path(&self) -> Option<&[PathStep]> {
        if let CompiledTemplate::Path(path) = &*self.compiled {
            Some(path)
        } else {
            None
        }
    }

    /// Returns whether the template uses dates or collections, which the smart home's first release did not support.
    pub(super) fn is_newly_supported(&self) -> bool {
        matches!(&*self.compiled, CompiledTemplate::Program(_, uses) if uses.dates || uses.collections)
    }

    /// Returns whether the template names an empty text, as `value_json.x or ''` does. Its empty output is then meant.
    pub(super) fn names_empty_text(&self) -> bool {
        matches!(&*self.compiled, CompiledTemplate::Program(_, uses) if uses.empty_text)
    }

    /// Returns the names that the template reads although neither it nor the environment defines them.
    pub(super) fn free_variables(&self) -> BTreeSet<String> {
        let CompiledTemplate::Program(environment, _) = &*self.compiled else {
            return BTreeSet::from(["value_json".to_owned()]);
        };
        let Ok(template) = environment.get_template(TEMPLATE_NAME) else {
            return BTreeSet::new();
        };

        let include_attributes = false;
        let names = template.undeclared_variables(include_attributes).into_iter();
        names
            .filter(|name| environment.globals().all(|(global, _)| global != name))
            .collect()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Runs the template, charges its fuel to `meter`, and returns its output without surrounding white space.
    ///
    /// A template that only has a `path` cannot be run: the caller must look that path up itself.
    pub(super) fn render(&self, variables: Value, meter: &mut FuelMeter) -> Result<String, ExtractError> {
        if self.is_stopped() {
            return Err(ExtractError::Failed("it ran out of fuel before".into()));
        }
        let CompiledTemplate::Program(environment, uses) = &*self.compiled else {
            return Err(ExtractError::Undefined);
        };

        let variables = if uses.dates {
            meter.clock.add_to(variables)
        } else {
            variables
        };
        match environment
            .get_template(TEMPLATE_NAME)
            .and_then(|template| template.render_captured(variables))
        {
            Ok(captured) => {
                meter.spend(32 + captured.state().fuel_levels().map_or(0, |(used, _)| used as usize));
                Ok(captured.output().trim().to_owned())
            }

            Err(error) => {
                // The engine does not report how much fuel a failed run used, so the maximum is charged.
                meter.spend(limits::TEMPLATE_FUEL_MAX as usize);
                if error.kind() == ErrorKind::OutOfFuel {
                    self.stopped.store(true, Ordering::Relaxed);
                    meter.count_exceeded_limit(Limit::TemplateFuel);
                }

                Err(if error.kind() == ErrorKind::UndefinedError {
                    ExtractError::Undefined
                } else {
                    ExtractError::Failed(describe_error(&error).into())
                })
            }
        }
    }
}

/// Describes an error of the template engine, with at most 120 bytes of detail.
fn describe_error(error: &minijinja::Error) -> String {
    match error.detail() {
        Some(detail) => format!("{}, {}", error.kind(), truncate(detail, 120)),
        None => error.kind().to_string(),
    }
}

/// A cache of compiled templates, keyed by their text.
#[derive(Default)]
pub(super) struct TemplateCache {
    compiled: HashMap<Box<str>, Arc<CompiledTemplate>>,
    /// Estimated memory of `compiled`, in bytes.
    estimated_bytes: usize,
    /// The estimated memory just after unused templates were last removed.
    bytes_after_sweep: usize,
}

impl TemplateCache {
    /// Returns a new use of the template with the text `source`, and compiles the text unless it is in the cache.
    pub(super) fn compile(&mut self, source: &str, meter: &mut FuelMeter) -> Result<Arc<Template>> {
        if source.len() > limits::TEMPLATE_BYTES_MAX {
            meter.count_exceeded_limit(Limit::TemplateSize);
            bail!("the template is longer than 8 KiB");
        }

        meter.spend(source.len() / 16);
        if let Some(compiled) = self.compiled.get(source) {
            return Ok(Template::new(compiled.clone()));
        }

        meter.spend(100 + 4 * source.len());
        let compiled = Arc::new(CompiledTemplate::new(source)?);
        let new_bytes = compiled.estimated_bytes(source);

        // Unused templates are removed when the cache has about doubled since the last removal, or is full.
        let sweep_threshold = (2 * self.bytes_after_sweep + (256 << 10)).min(limits::ALL_TEMPLATES_BYTES_MAX);
        if self.estimated_bytes + new_bytes > sweep_threshold {
            meter.spend(self.compiled.len());
            self.compiled.retain(|_, compiled| Arc::strong_count(compiled) > 1);
            self.estimated_bytes = self
                .compiled
                .iter()
                .map(|(source, compiled)| compiled.estimated_bytes(source))
                .sum();
            self.bytes_after_sweep = self.estimated_bytes;
        }

        if self.estimated_bytes + new_bytes > limits::ALL_TEMPLATES_BYTES_MAX {
            meter.count_exceeded_limit(Limit::DescriptionMemory);
            bail!("all templates together would take more than 32 MiB");
        }

        self.estimated_bytes += new_bytes;
        self.compiled.insert(source.into(), compiled.clone());
        Ok(Template::new(compiled))
    }
}

/// Formats a JSON value as a template would print it.
pub(super) fn format_json(json: &Json) -> String {
    Value::from(Serde(json)).to_string()
}

/// Returns the variables of a template that reads a message.
pub(super) fn message_variables(text: &str, json: Option<&Json>) -> Value {
    context! { value => text, value_json => json.map_or(Value::UNDEFINED, |json| Value::from(Serde(json))) }
}

/// Returns the additional variables for the templates of a cover, such as a blind: the two ends of its travel.
pub(super) fn travel_variables(closed: f64, open: f64) -> Value {
    number_variables([
        ("position_closed", closed),
        ("position_open", open),
        ("tilt_min", closed),
        ("tilt_max", open),
    ])
}

/// Returns template variables with numeric values. If a name occurs twice, the later value is used.
pub(super) fn number_variables(named: impl IntoIterator<Item = (&'static str, f64)>) -> Value {
    Value::from(
        named
            .into_iter()
            .map(|(name, value)| (Value::from(name), number_value(value)))
            .collect::<BTreeMap<_, _>>(),
    )
}

/// Converts a number to a template value that is printed without a fraction if the number is whole.
pub(super) fn number_value(number: f64) -> Value {
    exact_integer(number).map_or(Value::from(number), Value::from)
}
