//! Settings of outside services. They may hold passwords, so `Debug` leaves out addresses and keys.

use std::fmt;

use control::model::text;

use crate::Error;

/// A source of jobs, and the account as which they are submitted.
#[derive(Clone)]
pub struct Source {
    place: String,
    account: String,
}

impl Source {
    /// Returns a source at a URL, or in a folder. Anyone who can write there has the account's rights.
    #[must_use]
    pub fn new(place: String, account: String) -> Self {
        Self { place, account }
    }

    /// Returns the place as `parse` reads it, and the account.
    pub(super) fn check<T>(&self, flag: &str, parse: fn(&str) -> Result<T, String>) -> Result<(T, String), Error> {
        text::check_name(&format!("{flag}-account"), &self.account).map_err(Error)?;
        Ok((parse(&self.place).map_err(|reason| Error(format!("{flag}: {reason}")))?, self.account.clone()))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("account", &self.account).finish_non_exhaustive()
    }
}

/// A language model at a server with OpenAI's API for chat completions.
#[derive(Clone)]
pub struct Model {
    pub(super) url: String,
    pub(super) name: String,
    pub(super) key: Option<String>,
}

impl Model {
    /// Returns a model. `url` is the base of the API, such as `http://127.0.0.1:8080/v1`.
    #[must_use]
    pub fn new(url: String, name: String, key: Option<String>) -> Self {
        Self { url, name, key }
    }
}

impl fmt::Debug for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Model").field("name", &self.name).finish_non_exhaustive()
    }
}
