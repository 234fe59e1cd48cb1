//! The adviser behind `hearsay ask`: it puts a question to a language model together with facts about the hosts. The
//! model answers, and may propose a job.
//!
//! The model has no tools, and a proposed job is never started here, because the facts that the model reads can contain
//! injected instructions.

mod extract;
mod facts;
mod model;
mod prompt;
mod reply;

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use hearsay_control::engine::Request;
use hearsay_control::model::account::Role;
use hearsay_control::model::job::{JobId, NewJob};
use hearsay_control::model::text;
use hearsay_web::Problem;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::App;
use super::access::Account;
use super::advice::{Advice, AdviceResponse, ModelRequest};
use crate::driver::DriverMessage;
use crate::settings::Model;
use model::ModelEndpoint;
use reply::ModelReply;

/// The maximum number of questions that may wait for the model at once.
const OPEN_QUESTIONS_MAX: usize = 4;

/// The maximum length of the reason for dropping a proposed job, in bytes.
const REASON_BYTES_MAX: usize = 600;

pub(crate) struct Adviser {
    endpoint: ModelEndpoint,
    /// The name of the model.
    model_name: String,
    /// Has one permit for each question that may wait for the model.
    permits: Semaphore,
}

impl Adviser {
    pub(crate) fn new(model: &Model) -> Result<Self> {
        ensure!(
            (1..=prompt::MODEL_NAME_BYTES_MAX).contains(&model.name.len()),
            "--llm-model needs the name of a model, of at most {} bytes",
            prompt::MODEL_NAME_BYTES_MAX
        );

        let endpoint = ModelEndpoint::new(model).context("--llm")?;
        Ok(Self {
            endpoint,
            model_name: model.name.clone(),
            permits: Semaphore::new(OPEN_QUESTIONS_MAX),
        })
    }

    /// Asks the model, and returns the response body of `POST /api/advice`. A dry run returns the request for the model
    /// instead of sending it.
    pub(crate) async fn ask(
        &self,
        app: &Arc<App>,
        account: &Account,
        question: &str,
        job: Option<JobId>,
        dry_run: bool,
    ) -> Result<AdviceResponse, Problem> {
        account.require_role_somewhere(Role::Viewer)?;
        let question = prompt::clean_question(question)
            .map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("question"))?;

        let facts = facts::gather(app, account, job).await?;
        let request = prompt::build_request(&self.model_name, self.endpoint.format, &question, &facts);
        if dry_run {
            return Ok(AdviceResponse::DryRun(ModelRequest { request }));
        }

        let busy = |_| {
            Problem::new(
                429,
                "too many questions",
                format!("{OPEN_QUESTIONS_MAX} wait for the model: ask later"),
            )
        };
        let _permit = self.permits.try_acquire().map_err(busy)?;
        let advice = self
            .endpoint
            .complete(&request)
            .await
            .and_then(|response| reply::parse_completion(&response));
        let ModelReply { answer, mut job } = advice.map_err(|reason| {
            Problem::new(
                502,
                "no advice",
                format!("the model at {} {reason:#}", self.endpoint.server()),
            )
        })?;

        if let Ok(Some(proposed)) = &job
            && let Some(reason) = refusal_reason(app, account, proposed).await?
        {
            // Sanitise the reason, because it may quote the model's output.
            let line = reply::printable(&reason).replace('\n', " ");
            job = Err(text::clean(&line, REASON_BYTES_MAX));
        }

        let (job, job_dropped) = match job {
            Ok(job) => (job, None),
            Err(reason) => (None, Some(reason)),
        };
        Ok(AdviceResponse::Advice(Advice { answer, job, job_dropped }))
    }
}

/// Dry-runs a proposed job as this account. Returns the reason if the job is refused, and `None` if it is acceptable.
async fn refusal_reason(app: &Arc<App>, account: &Account, job: &Value) -> Result<Option<String>, Problem> {
    let mut job: NewJob = match serde_path_to_error::deserialize(job) {
        Ok(job) => job,
        Err(error) => return Ok(Some(format!("it is no valid job: {error}"))),
    };

    // `admit_job` restricts the job to the hosts that the account may operate, and `Request::Plan` is the dry run. The
    // driver is the thread that owns the server's state machine.
    let plan = async {
        app.admit_job(account, &mut job).await?;
        app.ask_driver(|reply| DriverMessage::Request(Request::Plan(job), reply))
            .await
    };
    match plan.await {
        Err(problem) if problem.status == 503 => Err(problem),
        plan => Ok(plan
            .err()
            .map(|problem| format!("it fails a dry run: {}", problem.detail))),
    }
}
