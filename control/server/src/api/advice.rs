//! The API route of the adviser. It responds with status 501 if the server has no model.

use axum::extract::State;
use axum::routing::post;
use axum::{Extension, Json};
use hearsay_control::model::job::JobId;
use hearsay_web::{Body, Parameters, Problem};
use serde::Deserialize;

use super::jobs::DryRunQuery;
use super::{AppState, Routes};
use crate::service::access::Account;
use crate::service::advice::AdviceResponse;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Question {
    #[cfg_attr(test, schemars(length(min = 1, max = 2000)))]
    question: String,
    /// The model also gets this job and the ends of its output.
    job: Option<JobId>,
}

pub(super) fn routes() -> Routes {
    vec![("/api/advice", post(ask))]
}

/// `POST /api/advice`
///
/// A dry run returns the request that would be sent to the model, without sending it.
#[cfg_attr(not(feature = "advice"), allow(unused_variables))]
async fn ask(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    Body(Question { question, job }): Body<Question>,
) -> Result<Json<AdviceResponse>, Problem> {
    #[cfg(feature = "advice")]
    if let Some(adviser) = &app.adviser {
        return adviser.ask(&app, &account, &question, job, dry_run).await.map(Json);
    }

    let detail = "the server has no language model: start it with --llm URL/v1 --llm-model NAME";
    Err(Problem::new(501, "no adviser", detail))
}
