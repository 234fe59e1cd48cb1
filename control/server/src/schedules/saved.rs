//! The work of a schedule as it is saved. A job may have parameters, so each run first *renders* the saved work into
//! the request that it submits.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::NewJob;
#[cfg(test)]
use hearsay_control::schema::{AnyOf, Withheld};
use hearsay_control::template::withheld::{self, Fingerprint, Withhold};
use hearsay_control::template::{self, JobTemplate, TemplateError, Values, job_file};
use hearsay_web::Problem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ScheduledWork, WorkKind};

/// What a schedule runs. Its JSON is a stored format.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SavedWork {
    /// A job with parameters.
    Template(Box<SavedTemplate>),
    /// Work that is the same in every run.
    #[serde(untagged)]
    Fixed(ScheduledWork),
}

/// A job with parameters, and the values that were saved for some of them.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "StoredTemplate", into = "StoredTemplate")]
pub(crate) struct SavedTemplate {
    /// The job as its author has written it.
    job: Value,
    template: JobTemplate,
    values: Values,
}

#[derive(Serialize, Deserialize)]
struct StoredTemplate {
    job: Value,
    values: Values,
}

impl TryFrom<StoredTemplate> for SavedTemplate {
    type Error = anyhow::Error;

    fn try_from(StoredTemplate { job, values }: StoredTemplate) -> Result<Self> {
        let template = JobTemplate::parse(&job).map_err(|error| anyhow!(error.message))?;
        let template = template.context("the job has no parameters")?;
        Ok(Self { job, template, values })
    }
}

impl From<SavedTemplate> for StoredTemplate {
    fn from(SavedTemplate { job, values, .. }: SavedTemplate) -> Self {
        Self { job, values }
    }
}

/// The work as a request writes it. Exactly one of `job`, `patch` and `sync` must be set.
#[derive(Default)]
pub(crate) struct WorkFields {
    pub(crate) job: Option<Value>,
    pub(crate) patch: Option<Value>,
    pub(crate) sync: Option<Value>,
    /// The saved values of the job's parameters.
    pub(crate) values: Values,
}

/// The work as an export shows it.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ExportedWork {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "JobTemplate"))]
    job: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "hearsay_control::model::patch::NewPatch"))]
    patch: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "super::SyncOptions"))]
    sync: Option<Value>,
    /// The saved values of the job's parameters.
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, AnyOf<String, Withheld>>"))]
    values: Value,
}

impl WorkFields {
    /// Parses and checks the work. A job without a name gets `schedule_name`.
    pub(crate) fn parse(self, schedule_name: &str) -> Result<SavedWork, Problem> {
        let Self { job, patch, sync, values } = self;
        let work = match (job, patch, sync) {
            (Some(job), None, None) => return parse_job(job, values, schedule_name),
            (None, Some(patch), None) => ScheduledWork::Patch(parse_field("patch", &patch)?),
            (None, None, Some(sync)) => ScheduledWork::Sync(parse_field("sync", &sync)?),
            _ => {
                let detail = "a schedule needs exactly one of `job`, `patch` and `sync`";
                return Err(Problem::new(400, "not valid", detail).at("job"));
            }
        };

        refuse_values(&values)?;
        Ok(SavedWork::Fixed(work))
    }
}

fn parse_job(mut job: Value, values: Values, schedule_name: &str) -> Result<SavedWork, Problem> {
    withheld::refuse_markers(&job).map_err(template_problem)?;

    let Some(template) = JobTemplate::parse(&job).map_err(template_problem)? else {
        template::refuse_undeclared(&job).map_err(template_problem)?;
        refuse_values(&values)?;
        let mut spec: NewJob = parse_field("job", &job)?;
        if spec.name.is_empty() {
            schedule_name.clone_into(&mut spec.name);
        }
        return Ok(SavedWork::Fixed(ScheduledWork::Job(spec)));
    };

    template.check_saved(&values).map_err(template_problem)?;
    let sample = template
        .render_sample(&values, &Values::new())
        .map_err(template_problem)?;
    let has_name = job["name"].as_str().is_some_and(|name| !name.is_empty());
    if !has_name && parse_field::<NewJob>("job", &sample)?.name.is_empty() {
        job["name"] = schedule_name.into();
        return parse_job(job, values, schedule_name);
    }

    Ok(SavedWork::Template(Box::new(SavedTemplate { job, template, values })))
}

/// Fails if there is any value, for work that has no parameters.
fn refuse_values(values: &Values) -> Result<(), Problem> {
    match values.keys().next() {
        Some(name) => Err(template_problem(template::undeclared_error(name, [].iter()))),
        None => Ok(()),
    }
}

/// Parses a field of a request. An error names the part of the field that is wrong.
fn parse_field<T: DeserializeOwned>(field: &str, value: &Value) -> Result<T, Problem> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let path = error.path().to_string();
        let place = if path == "." {
            field.to_owned()
        } else {
            format!("{field}.{path}")
        };
        Problem::new(400, "not valid", error.into_inner().to_string()).at(place)
    })
}

/// Converts a mistake in a job with parameters, or in a value, into a response with status 400.
pub(crate) fn template_problem(TemplateError { path, parameter, message }: TemplateError) -> Problem {
    let segment = |key: &String| match key.parse::<usize>() {
        Ok(index) => format!("[{index}]"),
        Err(_) => format!(".{key}"),
    };
    let field = match parameter {
        Some(name) => format!("values.{name}"),
        None => format!("job{}", String::from_iter(path.iter().map(segment))),
    };
    Problem::new(400, "not valid", message).at(field)
}

fn rendered_work(job: Result<Value, TemplateError>) -> Result<ScheduledWork, Problem> {
    parse_field("job", &job.map_err(template_problem)?).map(ScheduledWork::Job)
}

impl SavedWork {
    pub(crate) fn kind(&self) -> WorkKind {
        match self {
            Self::Template(_) => WorkKind::Job,
            Self::Fixed(work) => work.kind(),
        }
    }

    /// Returns the description of a job, which may be empty.
    pub(crate) fn description(&self) -> String {
        match self {
            Self::Template(saved) => saved.template.description(),
            Self::Fixed(ScheduledWork::Job(spec)) => spec.description.clone(),
            Self::Fixed(ScheduledWork::Patch(_) | ScheduledWork::Sync(_)) => String::new(),
        }
    }

    /// Returns whether both mean the same work, even if one writes a job as a file does and the other as a request.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        let canonical = |work: &Self| {
            let WorkFields { job, patch, sync, values } = work.to_fields();
            let mut json = json!([job, patch, sync, values]);
            job_file::remove_nulls(&mut json);
            json
        };
        canonical(self) == canonical(other)
    }

    /// Returns the job with parameters and its saved values, or `None` for other work.
    pub(crate) fn template(&self) -> Option<(&JobTemplate, &Values)> {
        match self {
            Self::Template(saved) => Some((&saved.template, &saved.values)),
            Self::Fixed(_) => None,
        }
    }

    /// Returns the request of a run that gives these values to the parameters.
    pub(crate) fn render(&self, requested: &Values) -> Result<ScheduledWork, Problem> {
        match self {
            Self::Template(saved) => rendered_work(saved.template.render(&saved.values, requested)),
            Self::Fixed(work) => refuse_values(requested).map(|()| work.clone()),
        }
    }

    /// Returns a request that a run could make. A parameter that only a run gives a value has a made-up one.
    pub(crate) fn sample(&self) -> Result<ScheduledWork, Problem> {
        match self {
            Self::Template(saved) => rendered_work(saved.template.render_sample(&saved.values, &Values::new())),
            Self::Fixed(work) => Ok(work.clone()),
        }
    }

    /// Returns a sample for each choice of each parameter for which `varies` is true.
    pub(crate) fn samples_of_choices(
        &self,
        varies: fn(&JobTemplate, &str) -> bool,
    ) -> impl Iterator<Item = Result<ScheduledWork, Problem>> {
        self.template().into_iter().flat_map(move |(template, saved)| {
            let varied = template
                .parameters()
                .iter()
                .filter(move |(name, _)| varies(template, name));
            varied.flat_map(move |(name, parameter)| {
                parameter.choices.iter().map(move |choice| {
                    let requested = Values::from([(name.clone(), choice.clone())]);
                    rendered_work(template.render_sample(saved, &requested))
                })
            })
        })
    }

    /// Returns the artifacts that any run may need.
    pub(crate) fn artifacts(&self) -> BTreeSet<Digest> {
        let samples = self
            .samples_of_choices(JobTemplate::chooses_setting)
            .chain([self.sample()]);
        samples.flatten().flat_map(|work| work.artifacts()).collect()
    }

    /// Returns the work as a request would write it, with all its secrets.
    pub(crate) fn to_fields(&self) -> WorkFields {
        let mut fields = WorkFields::default();
        match self {
            Self::Template(saved) => {
                fields.job = Some(saved.job.clone());
                fields.values = saved.values.clone();
            }
            Self::Fixed(ScheduledWork::Job(spec)) => {
                fields.job = Some(template::protect_braces(job_file::to_json(spec)));
            }
            Self::Fixed(ScheduledWork::Patch(patch)) => fields.patch = Some(json!(patch)),
            Self::Fixed(ScheduledWork::Sync(sync)) => fields.sync = Some(json!(sync)),
        }
        fields
    }

    /// Returns the work and its saved values, in which those of `scope` are withheld.
    pub(crate) fn export(&self, scope: Withhold, fingerprint: Fingerprint<'_>) -> ExportedWork {
        let template = self.template();
        let WorkFields { mut job, patch, sync, .. } = self.to_fields();
        if let Some(job) = &mut job {
            withheld::withhold(job, template.map(|(template, _)| template), scope, fingerprint);
        }

        let values = match template {
            Some((template, values)) => withheld::withhold_values(template, values, scope),
            None => json!({}),
        };
        ExportedWork { job, patch, sync, values }
    }
}
