//! The Jinja templates of descriptions: compiled once, shared, and run within limits.

mod filters;
mod methods;
mod scan;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind, Value, context};
use serde_json::Value as Json;

use super::limits::{self, Limit, Meter};
use super::reading::Step;
use super::spec::cut;
use crate::model::point::whole;

/// The filters, tests and functions. Each template has a clone, which shares them.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_fuel(Some(limits::TEMPLATE_FUEL));
    environment.set_unknown_method_callback(methods::call);
    filters::register(&mut environment);
    environment
});

const NAME: &str = "template";

/// A compiled template. Two are equal if they are the same object, as [`Templates`] makes those of equal text.
pub(super) struct Template {
    environment: Environment<'static>,
    path: Option<Box<[Step]>>,
    /// Whether it once ran out of fuel.
    stopped: AtomicBool,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Template {
    /// Returns the path within `value_json`, if the template does nothing but print what is there.
    pub(super) fn path(&self) -> Option<&[Step]> {
        self.path.as_deref()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Runs the template, and returns its output without surrounding white space.
    pub(super) fn render(&self, variables: Value, meter: &mut Meter) -> Result<String, String> {
        if self.is_stopped() {
            return Err("it ran out of fuel before".to_owned());
        }
        match self.environment.get_template(NAME).and_then(|template| template.render_captured(variables)) {
            Ok(captured) => {
                meter.spend(32 + captured.state().fuel_levels().map_or(0, |(used, _)| used as usize));
                Ok(captured.output().trim().to_owned())
            }
            Err(error) => {
                // A failure does not tell how much fuel it took.
                meter.spend(limits::TEMPLATE_FUEL as usize);
                if error.kind() == ErrorKind::OutOfFuel {
                    self.stopped.store(true, Ordering::Relaxed);
                    meter.exceed(Limit::TemplateFuel);
                }
                Err(explain(&error))
            }
        }
    }
}

fn explain(error: &minijinja::Error) -> String {
    match error.detail() {
        Some(detail) => format!("{}, {}", error.kind(), cut(detail, 120)),
        None => error.kind().to_string(),
    }
}

/// The compiled templates, by their text.
#[derive(Default)]
pub(super) struct Templates {
    compiled: HashMap<Box<str>, Arc<Template>>,
    /// Estimated memory of `compiled`, in bytes.
    weight: usize,
    /// The weight after the last removal of unused templates.
    swept: usize,
}

impl Templates {
    pub(super) fn compile(&mut self, source: &str, meter: &mut Meter) -> Result<Arc<Template>, String> {
        if source.len() > limits::TEMPLATE_BYTES {
            meter.exceed(Limit::TemplateSize);
            return Err("the template is longer than 8 KiB".to_owned());
        }
        meter.spend(source.len() / 16);
        if let Some(template) = self.compiled.get(source) {
            return Ok(template.clone());
        }
        meter.spend(100 + 4 * source.len());
        if self.weight > 2 * self.swept + (64 << 10) || self.weight + weight(source) > limits::TEMPLATES_BYTES {
            meter.spend(self.compiled.len());
            self.compiled.retain(|_, template| Arc::strong_count(template) > 1);
            self.weight = self.compiled.keys().map(|source| weight(source)).sum();
            self.swept = self.weight;
        }
        if self.weight + weight(source) > limits::TEMPLATES_BYTES {
            meter.exceed(Limit::DescriptionMemory);
            return Err("all templates together would take more than 32 MiB".to_owned());
        }
        let scanned = scan::scan(source)?;
        let mut environment = ENVIRONMENT.clone();
        environment.add_template_owned(NAME, scanned.source).map_err(|error| explain(&error))?;
        let template = Arc::new(Template { environment, path: scanned.path, stopped: AtomicBool::new(false) });
        self.weight += weight(source);
        self.compiled.insert(source.into(), template.clone());
        Ok(template)
    }
}

/// Estimates the memory of a compiled template, in bytes.
fn weight(source: &str) -> usize {
    2048 + 32 * source.len()
}

/// Returns the variables of a template that reads a message.
pub(super) fn variables(text: &str, json: Option<&Json>) -> Value {
    context! { value => text, value_json => json.map_or(Value::UNDEFINED, |json| Value::from(Serde(json))) }
}

/// Returns the further variables of a cover's templates.
pub(super) fn travel(closed: f64, open: f64) -> Value {
    context! { position_closed => number(closed), position_open => number(open) }
}

/// Returns a number that is printed without a fraction if it is whole.
pub(super) fn number(number: f64) -> Value {
    whole(number).map_or(Value::from(number), Value::from)
}
