//! Jobs with parameters. If a job has the key `parameters`, then `{{name}}` in any of its strings stands for that
//! parameter's value. Values are inserted after the job has been parsed, so they cannot change its structure.
//!
//! A value comes from one of two sources:
//!
//! - A default, a choice or a *saved* value comes from the job's author, who could have written anything.
//! - A *requested* value comes from somebody who runs a saved job, and who may have no other right on its hosts. The
//!   module `requested` has the rules that keep such a value from being more than text.
//!
//! `job_file` writes a job in the form in which people write it, and `withheld` leaves out its secret values.

pub mod job_file;
mod parameter;
mod pattern;
mod placeholders;
mod places;
mod requested;
pub mod withheld;

pub use parameter::Parameter;
pub use placeholders::{escape, names_in};
pub use requested::is_plain_word;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::model::secret::{MASK_ONLY_PREFIX, PRESUMED_SECRET_BYTES_MIN};
use placeholders::Piece;
use places::{Place, Text};

/// The maximum number of bytes that all values together add to a job.
const INSERTED_BYTES_MAX: usize = 1 << 20;

/// The maximum number of choices of all parameters of a job. Each choice is tried when the job is saved.
const CHOICES_MAX: usize = 500;

/// The value that stands in for one that only a run will give.
const SAMPLE_VALUE: &str = "x";

/// The key of a job that lists the names of its parameters in the author's order, since a JSON object has none.
pub const ORDER_KEY: &str = "parameter_order";

/// The values of parameters, by name.
pub type Values = BTreeMap<String, String>;

/// A mistake in a job with parameters, or in a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateError {
    /// The keys and indexes that lead from the job to the mistake. It is empty if the job has no such place.
    pub path: Vec<String>,
    /// The parameter whose value is at fault, if it is not the job's own mistake.
    pub parameter: Option<String>,
    /// The mistake and its remedy. It never quotes a value, which may be secret.
    pub message: String,
}

impl TemplateError {
    fn at(path: &[&str], message: String) -> Self {
        let path = path.iter().map(|&key| key.to_owned()).collect();
        Self { path, parameter: None, message }
    }

    fn of_value(name: &str, path: &[&str], message: String) -> Self {
        Self {
            parameter: Some(name.to_owned()),
            ..Self::at(path, message)
        }
    }
}

/// A job whose strings have placeholders, and the declarations of its parameters.
#[derive(Debug, Clone)]
pub struct JobTemplate {
    parameters: BTreeMap<String, Parameter>,
    /// The value of [`ORDER_KEY`].
    order: Vec<String>,
    /// The job without its declarations and their order.
    body: Value,
    /// The kinds of places in which each parameter is used.
    uses: BTreeMap<String, BTreeSet<Place>>,
}

impl JobTemplate {
    /// Reads the JSON of a job. Returns `None` if the job has no key `parameters`; its braces then mean nothing.
    ///
    /// # Errors
    /// A declaration is malformed, a placeholder is not declared, or a secret stands where it would be shown.
    pub fn parse(job: &Value) -> Result<Option<Self>, TemplateError> {
        let mut body = job.clone();
        let Some(declarations) = body.as_object_mut().and_then(|job| job.remove("parameters")) else {
            return Ok(None);
        };

        let order = body.as_object_mut().and_then(|job| job.remove(ORDER_KEY));
        let order = order.map_or(Ok(Vec::new()), serde_json::from_value).map_err(|_| {
            let message = format!("`{ORDER_KEY}` needs a list of the parameters' names");
            TemplateError::at(&[ORDER_KEY], message)
        })?;

        let parameters = Parameter::parse_all(&declarations)?;
        if parameters
            .values()
            .map(|parameter| parameter.choices.len())
            .sum::<usize>()
            > CHOICES_MAX
        {
            let message = format!("the parameters have more than {CHOICES_MAX} choices: use a `pattern`");
            return Err(TemplateError::at(&["parameters"], message));
        }

        let mut uses: BTreeMap<String, BTreeSet<Place>> = BTreeMap::new();
        places::visit_texts(&mut body, &mut |Text { path, place, text, .. }| {
            for name in names_in(text) {
                let error = |message| Err(TemplateError::at(path, message));
                let Some(parameter) = parameters.get(name) else {
                    return error(format!(
                        "`{{{{{name}}}}}` is not declared: add it to [parameters], or write {{{{{{{{ for {{{{"
                    ));
                };
                if parameter.secret == Some(true) && !place.may_hold_secret() {
                    return error(format!(
                        "`{name}` is secret, and would be shown here: use it in `secret_env` or `stdin`"
                    ));
                }
                if place == Place::SecretVariable && !parameter.choices.is_empty() {
                    return error(format!(
                        "the `choices` of `{name}` are shown, so they cannot be secret: use them in `env`, or as the \
                         names of `secrets`"
                    ));
                }
                uses.entry(name.to_owned()).or_default().insert(place);
            }
            Ok(())
        })?;

        Ok(Some(Self { parameters, order, body, uses }))
    }

    /// Returns the declared parameters, by name.
    #[must_use]
    pub fn parameters(&self) -> &BTreeMap<String, Parameter> {
        &self.parameters
    }

    /// Returns the declared parameters in the author's order.
    #[must_use]
    pub fn ordered_parameters(&self) -> Vec<(&String, &Parameter)> {
        in_order(&self.parameters, &self.order)
    }

    /// Returns the job's description. Its placeholders stay, since their values may be hidden from its readers.
    #[must_use]
    pub fn description(&self) -> String {
        let shown = |piece| match piece {
            Piece::Literal(literal) => literal,
            Piece::Placeholder(name) => format!("{{{{{name}}}}}"),
        };
        let written = self.body["description"].as_str().unwrap_or_default();
        placeholders::split(written).into_iter().map(shown).collect()
    }

    /// Checks the patterns, and that the defaults and the saved values fit their declarations.
    ///
    /// # Errors
    /// One of them does not, or a saved value belongs to no parameter.
    pub fn check_saved(&self, saved: &Values) -> Result<(), TemplateError> {
        let mut budget = pattern::PLACES_MAX;
        for (name, parameter) in &self.parameters {
            parameter
                .check_declaration(name, &mut budget)
                .map_err(|message| TemplateError::at(&["parameters", name], format!("{message:#}")))?;
        }
        self.check_values(saved)
    }

    /// Returns the job with each parameter's requested value, or else its saved value, or else its default.
    ///
    /// # Errors
    /// A value is missing, does not fit its declaration, or would be more than text where it stands.
    pub fn render(&self, saved: &Values, requested: &Values) -> Result<Value, TemplateError> {
        self.check_values(requested)?;
        if let Some(name) = self.missing(saved).find(|&name| !requested.contains_key(name)) {
            return Err(parameter::required_error(name));
        }
        self.insert_values(saved, requested)
    }

    /// Like [`Self::render`], but takes a first choice or a made-up text for each parameter that has no value. The
    /// result serves to check a job before anybody has run it.
    ///
    /// # Errors
    /// As for [`Self::render`].
    pub fn render_sample(&self, saved: &Values, requested: &Values) -> Result<Value, TemplateError> {
        let mut values = self.samples(saved);
        values.extend(requested.clone());
        self.insert_values(saved, &values)
    }

    /// Returns the job for display. Its placeholders stay, except where the job would not parse with them, and except
    /// for the parameters that release 0.1.3 could declare, whose values it showed.
    #[must_use]
    pub fn render_outline(&self, saved: &Values) -> Value {
        let samples = self.samples(saved);
        let shown_value = |name: &str, place: Place| {
            let value = self.own_value(name, saved);
            if place.takes_any_text() {
                value.filter(|_| !self.parameters[name].has_options)
            } else {
                value.or(samples.get(name))
            }
        };

        let mut job = self.body.clone();
        places::replace_texts(&mut job, |text, place| {
            let shown = |piece| match piece {
                Piece::Literal(literal) => literal,
                Piece::Placeholder(name) => shown_value(name, place)
                    .cloned()
                    .unwrap_or_else(|| format!("{{{{{name}}}}}")),
            };
            placeholders::split(text).into_iter().map(shown).collect()
        });
        job
    }

    /// Returns the JSON of `job` in which the parameters in `values` are replaced for good, and no longer declared.
    #[must_use]
    pub fn without_parameters(job: &Value, values: &Values) -> Value {
        let mut job = job.clone();
        let declarations = job.as_object_mut().and_then(|job| job.remove("parameters"));
        let Some(Value::Object(mut declarations)) = declarations else {
            return job;
        };

        places::replace_texts(&mut job, |text, _| {
            if !names_in(text).iter().any(|&name| values.contains_key(name)) {
                return text.to_owned();
            }
            let written = |piece| match piece {
                Piece::Literal(literal) => escape(&literal),
                Piece::Placeholder(name) => values
                    .get(name)
                    .map_or_else(|| format!("{{{{{name}}}}}"), |value| escape(value)),
            };
            placeholders::split(text).into_iter().map(written).collect()
        });

        declarations.retain(|name, _| !values.contains_key(name));
        job["parameters"] = declarations.into();
        job
    }

    /// Returns the parameters that have neither a saved value nor a default.
    pub fn missing<'a>(&'a self, saved: &'a Values) -> impl Iterator<Item = &'a String> {
        self.parameters
            .keys()
            .filter(|name| self.own_value(name, saved).is_none())
    }

    /// Returns the value that a parameter has if a run gives none.
    #[must_use]
    pub fn own_value<'a>(&'a self, name: &str, saved: &'a Values) -> Option<&'a String> {
        saved.get(name).or(self.parameters.get(name)?.default.as_ref())
    }

    /// Returns whether a run can give this parameter any value. It cannot, if the parameter stands where only the
    /// author's choices are safe, and has none.
    #[must_use]
    pub fn accepts_requests(&self, name: &str, saved: &Values) -> bool {
        let sample = Values::from([(name.to_owned(), SAMPLE_VALUE.to_owned())]);
        !self.parameters[name].choices.is_empty() || self.render_sample(saved, &sample).is_ok()
    }

    /// Returns whether the parameter is used in a choice of hosts.
    #[must_use]
    pub fn chooses_hosts(&self, name: &str) -> bool {
        self.is_used(name, |place| place == Place::Hosts)
    }

    /// Returns whether the parameter is used in a setting, such as a user, an artifact or the name of a secret.
    #[must_use]
    pub fn chooses_setting(&self, name: &str) -> bool {
        self.is_used(name, |place| place == Place::Setting)
    }

    /// Returns whether no route may ever show a value of this parameter.
    #[must_use]
    pub fn is_secret(&self, name: &str) -> bool {
        self.parameters[name].secret == Some(true) || self.is_used(name, |place| place == Place::SecretVariable)
    }

    /// Returns whether the parameter's saved and requested values are kept from views and from the history. Beside
    /// secrets, these are the values that reach a place which views leave out, such as `env`, since they may be
    /// passwords.
    #[must_use]
    pub fn is_hidden(&self, name: &str) -> bool {
        let parameter = &self.parameters[name];
        let is_public = parameter.secret == Some(false) || !parameter.choices.is_empty();

        // A parameter that nothing uses can serve as a note for the history, if its declaration says anything about it.
        let is_leftover = !self.uses.contains_key(name) && !parameter.has_options;
        self.is_secret(name) || (!is_public && (is_leftover || self.is_used(name, Place::is_hidden_in_views)))
    }

    /// Returns whether the parameter's default is kept from views. One that is written with the key `default` is meant
    /// for the form of a run.
    #[must_use]
    pub fn hides_default(&self, name: &str) -> bool {
        self.is_secret(name) || (self.is_hidden(name) && !self.parameters[name].has_options)
    }

    fn is_used(&self, name: &str, fits: impl Fn(Place) -> bool) -> bool {
        self.uses
            .get(name)
            .is_some_and(|places| places.iter().copied().any(fits))
    }

    fn samples(&self, saved: &Values) -> Values {
        let sample = |name: &String| {
            let first_choice = self.parameters[name].choices.first();
            (
                name.clone(),
                first_choice.map_or(SAMPLE_VALUE, String::as_str).to_owned(),
            )
        };
        self.missing(saved).map(sample).collect()
    }

    fn check_values(&self, values: &Values) -> Result<(), TemplateError> {
        for (name, value) in values {
            let Some(parameter) = self.parameters.get(name) else {
                return Err(undeclared_error(name, self.parameters.keys()));
            };
            if value.is_empty() && parameter.default.is_none() && !parameter.choices.contains(value) {
                // An empty value may come from an unset shell variable.
                return Err(parameter::required_error(name));
            }
            parameter
                .check_value(name, value)
                .map_err(|message| TemplateError::of_value(name, &["parameters", name], format!("{message:#}")))?;
        }
        Ok(())
    }

    /// Replaces all placeholders. The caller has made sure that each parameter has a value.
    fn insert_values(&self, saved: &Values, requested: &Values) -> Result<Value, TemplateError> {
        let mut job = self.body.clone();
        let mut inserted_bytes = 0;
        // The values to mask, by the index of the stage that gets them.
        let mut masked: BTreeMap<usize, BTreeSet<String>> = BTreeMap::new();

        places::visit_texts(&mut job, &mut |Text { path, place, text, is_code }| {
            let pieces = placeholders::split(text);
            let mut result = String::new();

            for (index, piece) in pieces.iter().enumerate() {
                let name = match piece {
                    Piece::Literal(literal) => {
                        result += literal;
                        continue;
                    }
                    Piece::Placeholder(name) => *name,
                };
                let error = |message| TemplateError::of_value(name, path, message);
                let own_value = self.own_value(name, saved);
                let value = requested.get(name).or(own_value);
                let value = value.ok_or_else(|| parameter::required_error(name))?;

                let parameter = &self.parameters[name];
                if requested.contains_key(name) && !parameter.is_declared_value(value) {
                    let after = match pieces.get(index + 1) {
                        Some(Piece::Literal(literal)) => literal,
                        _ => "",
                    };
                    let insertion = requested::Insertion {
                        name,
                        place,
                        before: &result,
                        after,
                        ends_text: index + 1 == pieces.len(),
                        has_pattern: parameter.pattern.is_some(),
                        has_own_value: own_value.is_some(),
                    };
                    insertion
                        .check(value)
                        .map_err(|refusal| error(format!("{refusal:#}")))?;
                }
                if is_code && !is_plain_word(value) {
                    return Err(error(requested::would_be_code(name)));
                }

                inserted_bytes += value.len();
                if inserted_bytes > INSERTED_BYTES_MAX {
                    return Err(error(format!(
                        "with its parameters the job grows by more than {INSERTED_BYTES_MAX} bytes: shorten them"
                    )));
                }
                result += value;

                let is_masked_anyway = place == Place::SecretVariable && pieces.len() == 1;
                if let ["stage", index, "exec", ..] = path
                    && let Ok(index) = index.parse()
                    && !is_masked_anyway
                    && self.needs_mask(name, value)
                {
                    masked.entry(index).or_default().insert(value.clone());
                }
            }

            *text = result;
            Ok(())
        })?;

        for (index, values) in masked {
            let exec = job["stage"][index]["exec"].as_object_mut();
            let variables = exec.map(|exec| exec.entry("secret_env").or_insert_with(|| Map::new().into()));
            if let Some(Value::Object(variables)) = variables {
                let named = (1..).zip(values);
                variables.extend(named.map(|(number, value)| (format!("{MASK_ONLY_PREFIX}{number}"), value.into())));
            }
        }
        Ok(job)
    }

    /// Returns whether hosts must mask this value of a parameter. One that only stands in a secret variable may be a
    /// harmless part of it, such as the port in a URL.
    fn needs_mask(&self, name: &str, value: &str) -> bool {
        let is_declared_secret = self.parameters[name].secret == Some(true);
        is_declared_secret || (self.is_secret(name) && value.len() >= PRESUMED_SECRET_BYTES_MIN)
    }
}

/// Sorts parameters by the place of their names in `order`. Those that it lacks come last, and keep their order.
pub fn in_order<'a, T>(
    parameters: impl IntoIterator<Item = (&'a String, T)>,
    order: &[String],
) -> Vec<(&'a String, T)> {
    let mut parameters = Vec::from_iter(parameters);
    parameters.sort_by_cached_key(|&(name, _)| order.iter().position(|listed| listed == name).unwrap_or(usize::MAX));
    parameters
}

/// Refuses a job that is to be saved with a placeholder but without `parameters`, since it would run as it is written.
///
/// # Errors
/// The job has such a placeholder.
pub fn refuse_undeclared(job: &Value) -> Result<(), TemplateError> {
    if job.get("parameters").is_some() {
        return Ok(());
    }
    places::visit_texts(
        &mut job.clone(),
        &mut |Text { path, text, .. }| match names_in(text).first() {
            Some(name) => Err(TemplateError::at(
                path,
                format!(
                    "`{{{{{name}}}}}` is not declared: add it to [parameters]. For the braces themselves, write \
                 {{{{{{{{{name}}}}} in a job that has [parameters], which may be empty"
                ),
            )),
            None => Ok(()),
        },
    )
}

/// Returns a job without `parameters` in a form that can be saved, and in which all its braces remain text.
#[must_use]
pub fn protect_braces(mut job: Value) -> Value {
    if refuse_undeclared(&job).is_err() {
        places::replace_texts(&mut job, |text, _| escape(text));
        job["parameters"] = Map::new().into();
    }
    job
}

/// Returns the error for a value whose parameter is not among those that the job declares.
pub fn undeclared_error<'a>(name: &str, declared: impl Iterator<Item = &'a String>) -> TemplateError {
    let name = crate::model::text::clean(name, crate::model::text::NAME_MAX);
    let declared = Vec::from_iter(declared.map(String::as_str));
    let remedy = if declared.is_empty() {
        "add it to [parameters]".to_owned()
    } else {
        format!("it has {}", declared.join(", "))
    };
    TemplateError::of_value(&name, &[], format!("it declares no parameter `{name}`: {remedy}"))
}
