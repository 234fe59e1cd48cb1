//! Runs the template of a computed point, with the same engine and limits as the templates of devices.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};

use super::DeviceTranslator;
use super::limits::FuelMeter;
use super::reading::ExtractError;
use super::spec::truncate;
use super::template::{Template, TemplateCache, number_value};
use crate::model::point::{PointKind, TEXT_BYTES_MAX, Value};
use crate::model::virtual_point::INPUT_NAMES;

/// The name of the variable that lists all inputs.
const ALL_INPUTS_NAME: &str = "values";

/// A compiled template of a computed point.
pub struct Formula(Arc<Template>);

impl Formula {
    /// Compiles a template for the given number of inputs. The error says what is wrong with it.
    pub fn compile(source: &str, input_count: usize) -> Result<Self> {
        let template = TemplateCache::default().compile(source, &mut FuelMeter::default())?;

        let input_names = &INPUT_NAMES[..input_count.min(INPUT_NAMES.len())];
        let is_known = |name: &String| name == ALL_INPUTS_NAME || input_names.contains(&name.as_str());
        if let Some(name) = template.free_variables().into_iter().find(|name| !is_known(name)) {
            let known = input_names.join(", ");
            bail!("it uses `{name:.64}`, but its inputs are called {known}, and together `{ALL_INPUTS_NAME}`");
        }

        if !source.contains("{{") && !source.contains("{%") {
            bail!("it would only print itself: put the formula between {{{{ and }}}}");
        }
        Ok(Self(template))
    }
}

impl DeviceTranslator {
    /// Runs a formula, and reads its output as a value of the type `kind`. The error says why there is no value.
    pub(crate) fn evaluate(&mut self, formula: &Formula, inputs: &[Value], kind: PointKind) -> Result<Value> {
        let inputs = Vec::from_iter(inputs.iter().map(|input| match input {
            Value::Bool(value) => minijinja::Value::from(*value),
            Value::Number(number) => number_value(*number),
            Value::Text(text) => minijinja::Value::from(text.as_str()),
        }));
        let mut variables = BTreeMap::from_iter(INPUT_NAMES.into_iter().zip(inputs.iter().cloned()));
        variables.insert(ALL_INPUTS_NAME, minijinja::Value::from(inputs));

        self.meter.refill();
        let output = formula
            .0
            .render(minijinja::Value::from(variables), &mut self.meter)
            .map_err(|error: ExtractError| anyhow!("its template failed: {}", error.reason()))?;

        parse_output(&output, kind).with_context(|| {
            let expected = match kind {
                PointKind::Text => "a text of up to 255 bytes",
                kind => kind.describe_expected(),
            };
            format!(
                "its template printed {:?}, which is not {expected}",
                truncate(&output, 40)
            )
        })
    }
}

fn parse_output(output: &str, kind: PointKind) -> Option<Value> {
    let value = match kind {
        PointKind::Bool => match output.to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Value::Bool(true),
            "false" | "off" | "0" => Value::Bool(false),
            _ => return None,
        },
        PointKind::Number => Value::Number(output.parse().ok()?),
        _ if output.len() > TEXT_BYTES_MAX => return None,
        _ => Value::Text(output.to_owned()),
    };
    kind.admits(&value).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::Formula;

    #[test]
    fn a_formula_may_use_only_its_inputs_and_the_functions_of_templates() {
        for source in [
            "{{ (a + b) | round(1) }}",
            "{% set c = a * 2 %}{{ min(c, b) }}",
            "{% for value in values %}{{ value }}{{ loop.index }}{% endfor %}",
            "{{ a > 3 and now().hour < 7 }}",
        ] {
            assert_eq!(
                Formula::compile(source, 2).err().map(|error| error.to_string()),
                None,
                "{source}"
            );
        }

        for (source, reason) in [
            ("{{ a - c }}", "it uses `c`"),
            ("{{ value_json.x }}", "it uses `value_json`"),
            ("a - b", "between {{ and }}"),
            ("{{ a - }}", "incomplete"),
        ] {
            let error = format!("{:#}", Formula::compile(source, 2).err().unwrap());
            assert!(error.contains(reason), "{source}: {error}");
        }
    }
}
