//! Implements `hearsay ask`, which sends a question to the control server's language model. The model may propose a
//! job, which the command prints or saves but never starts.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use hearsay_control::model::job::JobId;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::{ADVICE_PATH, Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct AskArguments {
    /// The question. The model also gets unhealthy hosts, services and components, and recent events.
    #[arg(required = true)]
    question: Vec<String>,
    /// Also send this job, and the ends of its output.
    #[arg(long, value_name = "ID")]
    job: Option<JobId>,
    /// Write a proposed job to a new file, for `hearsay job submit`.
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    save: Option<PathBuf>,
    /// Only print what the model would get.
    #[arg(long)]
    dry_run: bool,
}

/// The server's response to a question.
#[derive(Deserialize)]
struct Advice {
    answer: String,
    /// The job that the model has proposed.
    job: Option<Value>,
    /// The reason why the server has dropped the model's proposal.
    job_dropped: Option<String>,
}

impl AskArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { question, job, save, dry_run } = self;
        if let Some(path) = save.as_ref().filter(|path| path.symlink_metadata().is_ok()) {
            return Err(Error::Usage(format!(
                "{} exists: remove it, or name another file",
                path.display()
            )));
        }

        let body = json!({ "question": question.join(" "), "job": job }).to_string();
        let text = client
            .send("POST", &format!("{ADVICE_PATH}?dry_run={dry_run}"), &body)
            .await?;
        if dry_run {
            let request = &parse::<Value>(&text)?["request"];
            return if json {
                output::print(text)
            } else {
                print_request(request)
            };
        }

        let Advice { answer, job, job_dropped } = parse(&text)?;
        let job = job.map(job_to_toml).transpose()?;
        if json {
            output::print(text)?;
        } else {
            print_escaped(&answer)?;
            if let Some(job) = &job {
                print_escaped(&format!("\nProposed job, which was not started:\n\n{job}"))?;
            }
            if let Some(reason) = job_dropped {
                print_escaped(&format!("\nThe proposed job was dropped: {reason}"))?;
            }
        }

        match (save, job) {
            (Some(path), Some(job)) => save_job(&path, &job)?,
            (Some(path), None) => {
                output::warn(format_args!(
                    "the model proposed no job that you could start: {} was not written",
                    path.display()
                ));
            }
            (None, _) => {}
        }
        Ok(())
    }
}

/// Prints a text line by line, with tabs expanded and control characters escaped.
fn print_escaped(text: &str) -> Result<(), Error> {
    text.lines()
        .try_for_each(|line| output::print(output::escape(&line.replace('\t', "    "))))
}

/// Prints the request that the model would get: its messages as text, and the rest as JSON.
fn print_request(request: &Value) -> Result<(), Error> {
    let mut rest = request.clone();
    let messages = rest
        .as_object_mut()
        .and_then(|rest| rest.remove("messages"))
        .unwrap_or_default();
    for message in messages.as_array().into_iter().flatten() {
        let [role, content] = ["role", "content"].map(|name| message[name].as_str().unwrap_or_default());
        print_escaped(&format!("--- {role}\n{content}"))?;
    }

    print_escaped(&format!("--- settings\n{rest}"))
}

/// Converts a proposed job into the TOML text of a job file.
fn job_to_toml(mut job: Value) -> Result<String, Error> {
    remove_nulls(&mut job);
    toml::to_string(&job).map_err(|error| Error::Failed(format!("cannot write the proposed job as TOML: {error}")))
}

/// Removes all fields whose value is null, at any depth. TOML has no null, and a missing field means the same.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(remove_nulls),
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// Saves a proposed job in a new file, with a comment that asks for a review.
fn save_job(path: &Path, job: &str) -> Result<(), Error> {
    let text = format!("# A language model proposed this job. Review it before you submit it.\n{job}");
    let written = File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
    let path = path.display();
    written.map_err(|error| Error::Failed(format!("cannot write {path}: {error}")))?;
    output::warn(format_args!(
        "review {path}, then start it with: hearsay job submit {path}"
    ));
    Ok(())
}
