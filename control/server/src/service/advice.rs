//! The responses of the adviser. They stand apart from it, because its route also exists in a build without it.

#![cfg_attr(not(feature = "advice"), allow(dead_code))]

#[cfg(test)]
use hearsay_control::schema::{Object, omit_none};
use serde::Serialize;
use serde_json::Value;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum AdviceResponse {
    Advice(Advice),
    DryRun(ModelRequest),
}

/// The model's answer to a question.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub(crate) struct Advice {
    pub(super) answer: String,
    /// A body for `POST /api/jobs` that has passed a dry run.
    #[cfg_attr(test, schemars(with = "Option<Object>"))]
    pub(super) job: Option<Value>,
    /// The reason why `job` is null although the model has proposed one. Otherwise it is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) job_dropped: Option<String>,
}

/// The request that the model would get.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AdviceRequest"))]
pub(crate) struct ModelRequest {
    /// The body of a chat completion.
    #[cfg_attr(test, schemars(with = "Object"))]
    pub(super) request: Value,
}
