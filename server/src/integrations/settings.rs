//! The settings of the external services that the control server uses: sources of jobs, and the adviser's language
//! model. They may contain passwords, so `Debug` omits addresses and keys.

use std::fmt;

use control::model::text;

use crate::Error;

/// A source of jobs (Kafka, Redis or a drop folder), and the account in whose name its jobs are submitted.
#[derive(Clone)]
pub struct Source {
    /// A URL, or the path of a folder.
    place: String,
    account: String,
}

impl Source {
    /// Creates a source from a URL or the path of a folder. Anyone who can write there has the account's rights.
    #[must_use]
    pub fn new(place: String, account: String) -> Self {
        Self { place, account }
    }

    /// Validates the settings, and returns the result of `parse` for the place, together with the account's name.
    /// Errors name the command-line option `flag`.
    pub(super) fn check<T>(&self, flag: &str, parse: fn(&str) -> Result<T, String>) -> Result<(T, String), Error> {
        text::check_name(&format!("{flag}-account"), &self.account).map_err(Error)?;
        Ok((
            parse(&self.place).map_err(|reason| Error(format!("{flag}: {reason}")))?,
            self.account.clone(),
        ))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source")
            .field("account", &self.account)
            .finish_non_exhaustive()
    }
}

/// A language model on a server that offers OpenAI's API for chat completions.
#[derive(Clone)]
pub struct Model {
    pub(super) url: String,
    pub(super) name: String,
    pub(super) key: Option<String>,
}

impl Model {
    /// Creates the settings of a model. `url` is the base of the API, such as `http://127.0.0.1:8080/v1`.
    #[must_use]
    pub fn new(url: String, name: String, key: Option<String>) -> Self {
        Self { url, name, key }
    }
}

impl fmt::Debug for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Model")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
