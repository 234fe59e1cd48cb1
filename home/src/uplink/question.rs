//! Questions are API requests that only a home's module can answer, such as requests for the status of its rules. The
//! provider passes them to the module over MQTT, and the module returns each answer in a live message.

use hearsay_home_core::model::status::Inquiry;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::problem::Problem;

/// The maximum size of an answer's body, in bytes. An answer must still fit into a message that is almost full.
const BODY_BYTES_MAX: usize = 240 << 10;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) id: String,
    #[serde(flatten)]
    pub(crate) inquiry: Inquiry,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Answer {
    /// The id of the question.
    pub(crate) id: String,
    /// The HTTP status.
    status: u16,
    /// The JSON result if the status is 200, and otherwise the detail of the error.
    body: String,
}

impl Answer {
    pub(crate) fn new(id: String, result: Result<Value, Problem>) -> Self {
        let (status, body) = match result.map(|json| json.to_string()) {
            Ok(json) if json.len() <= BODY_BYTES_MAX => (200, json),
            Ok(_) => (
                409,
                "the response has over 240 KiB: request it at the module".to_owned(),
            ),
            Err(problem) => (problem.status, problem.detail),
        };
        Self { id, status, body }
    }

    /// Converts the answer into the provider's response. The module is not trusted, so any error status other than 404
    /// becomes 409.
    pub(crate) fn result(&self) -> Result<Value, Problem> {
        match self.status {
            200 => serde_json::from_str(&self.body).map_err(|error| Problem::new(502, "no response", error)),
            404 => Err(Problem::new(404, "not found", &self.body)),
            _ => Err(Problem::new(409, "refused by the module", &self.body)),
        }
    }
}
