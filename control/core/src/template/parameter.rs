//! Reads the declaration of a job's parameter, and checks values against it.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;

use super::TemplateError;
use super::pattern::{self, Pattern};
use super::placeholders::is_parameter_name;
use crate::model::text;

/// The maximum length of a pattern or a description, in bytes.
const OPTION_BYTES_MAX: usize = 1000;

/// The maximum number of parameters of a job.
const PARAMETERS_MAX: usize = 1000;

const FORM: &str = "`parameters` is a table of NAME = \"default\", NAME = {} for one without a default, or NAME = { \
                    default, choices, pattern, description, secret }";

/// The declaration of a job's parameter.
#[derive(Debug, Clone, Default)]
pub struct Parameter {
    /// The value that it has unless another is given.
    pub default: Option<String>,
    /// The only values that it can have. Empty means no such limit.
    pub choices: Vec<String>,
    /// A regular expression that must match the whole of a value.
    pub pattern: Option<String>,
    /// An explanation for those who run the job.
    pub description: Option<String>,
    /// `true` if its values are never shown, and `false` if they are shown wherever it stands, except in `secret_env`.
    pub secret: Option<bool>,
    /// True if the declaration is a table with any of these keys, rather than a bare default or `{}`.
    pub(crate) has_options: bool,
}

impl Parameter {
    /// Reads the value of a job's key `parameters`.
    pub(super) fn parse_all(declarations: &Value) -> Result<BTreeMap<String, Self>, TemplateError> {
        let error = |message| TemplateError::at(&["parameters"], message);
        let declarations = declarations.as_object().ok_or_else(|| error(FORM.to_owned()))?;
        if declarations.len() > PARAMETERS_MAX {
            return Err(error(format!("a job may have at most {PARAMETERS_MAX} parameters")));
        }

        let parse = |(name, declaration): (&String, &Value)| {
            let parameter = Self::parse(name, declaration);
            let parameter =
                parameter.map_err(|message| TemplateError::at(&["parameters", name], format!("{message:#}")))?;
            Ok((name.clone(), parameter))
        };
        declarations.iter().map(parse).collect()
    }

    fn parse(name: &str, declaration: &Value) -> Result<Self> {
        if !is_parameter_name(name) {
            let name = text::clean(name, text::NAME_MAX);
            bail!("`{name}` is not a name: use letters, digits, `_` and `-`");
        }

        let mut parameter = Self::default();
        let Value::Object(options) = declaration else {
            parameter.default = Some(scalar_text(declaration).context(FORM)?);
            return Ok(parameter);
        };

        for (key, value) in options {
            let wrong_type = |expected| anyhow!("`{key}` of `{name}` needs {expected}");
            let short_text = || {
                let text = value.as_str().ok_or_else(|| wrong_type("a text in quotes"))?;
                text::check(&format!("`{key}` of `{name}`"), text, OPTION_BYTES_MAX).map(|()| text.to_owned())
            };

            match key.as_str() {
                "default" => parameter.default = Some(scalar_text(value).ok_or_else(|| wrong_type("a text"))?),
                "choices" => {
                    let list = value.as_array().filter(|list| !list.is_empty());
                    let choices = list.and_then(|list| list.iter().map(scalar_text).collect());
                    parameter.choices = choices.ok_or_else(|| wrong_type("a list such as [\"a\", \"b\"]"))?;
                }
                "pattern" => parameter.pattern = Some(short_text()?),
                "description" => parameter.description = Some(short_text()?),
                "secret" => parameter.secret = Some(value.as_bool().ok_or_else(|| wrong_type("true or false"))?),
                _ => {
                    bail!("`{name}` has the unknown key `{}`: {FORM}", text::clean(key, 64));
                }
            }
            parameter.has_options = true;
        }

        if !parameter.choices.is_empty() && (parameter.pattern.is_some() || parameter.secret == Some(true)) {
            bail!("`{name}` has `choices`, so it needs neither `pattern` nor `secret`: remove one");
        }
        Ok(parameter)
    }

    /// Checks what `parse` leaves out because it takes time: that the pattern is valid, and that the default fits.
    /// `budget` is the size that remains for the job's patterns.
    pub(super) fn check_declaration(&self, name: &str, budget: &mut usize) -> Result<()> {
        let places = self.parse_pattern(name)?.map_or(0, |pattern| pattern.places());
        *budget = budget.checked_sub(places).with_context(|| {
            format!(
                "with that of `{name}`, the job's patterns have more than {} characters once their repetitions are \
                 written out: lower the counts, or write + for {{1,N}}",
                pattern::PLACES_MAX
            )
        })?;
        let Some(default) = &self.default else { return Ok(()) };

        // An empty default makes a parameter optional, whatever its pattern.
        let fits_pattern = default.is_empty() || self.fits_pattern(name, default)?;
        if fits_pattern && (self.choices.is_empty() || self.choices.contains(default)) {
            Ok(())
        } else {
            Err(anyhow!(
                "the default of `{name}` does not fit its `choices` or `pattern`: change one"
            ))
        }
    }

    /// Returns whether the author has written this value, as the default or as a choice.
    pub(super) fn is_declared_value(&self, value: &String) -> bool {
        self.default.as_ref() == Some(value) || self.choices.contains(value)
    }

    pub(super) fn check_value(&self, name: &str, value: &String) -> Result<()> {
        if self.is_declared_value(value) {
            return Ok(());
        }
        if !self.choices.is_empty() {
            let choices = text::one_line(&self.choices.join(", "));
            bail!("`{name}` must be one of: {choices}");
        }

        if self.fits_pattern(name, value)? {
            return Ok(());
        }
        let pattern = text::one_line(self.pattern.as_deref().unwrap_or_default());
        Err(anyhow!("`{name}` must match the pattern {pattern}"))
    }

    fn fits_pattern(&self, name: &str, value: &str) -> Result<bool> {
        let Some(pattern) = self.parse_pattern(name)? else {
            return Ok(true);
        };
        pattern
            .matches(value)
            .with_context(|| format!("`{name}` has too many different characters for its pattern: shorten it"))
    }

    fn parse_pattern(&self, name: &str) -> Result<Option<Pattern>> {
        let parsed = self.pattern.as_deref().map(Pattern::parse).transpose();
        parsed.with_context(|| format!("the `pattern` of `{name}` is no regular expression"))
    }
}

pub(super) fn required_error(name: &str) -> TemplateError {
    let message = format!("`{name}` is required and cannot be empty: add --param {name}=VALUE");
    TemplateError::of_value(name, &["parameters", name], message)
}

fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}
