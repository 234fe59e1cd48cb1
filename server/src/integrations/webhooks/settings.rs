//! The settings of a webhook. Its URL is as secret as its key: chat programs put their tokens there.

use std::collections::BTreeSet;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::model::text;
use control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::notice::Kind;
use super::receiver::{Receiver, SECRET_PREFIX, origin};
use crate::secret;

/// A webhook as it is stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Webhook {
    pub(crate) name: String,
    /// Random, so that a later webhook with the same name has another position and other message IDs.
    pub(crate) id: String,
    pub(super) url: String,
    pub(crate) secret: String,
    /// PEM of the authorities that replace those of the system.
    pub(super) ca: Option<String>,
    pub(crate) events: BTreeSet<Kind>,
    /// True if a body has nothing but `text`.
    pub(crate) text_only: bool,
    pub(crate) author: String,
    pub(crate) created_at: Time,
}

/// The settings that a request changes.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Edit {
    /// Only for a new webhook.
    pub(crate) name: Option<String>,
    url: Option<String>,
    secret: Option<String>,
    /// An empty text brings the system's authorities back.
    ca: Option<String>,
    events: Option<BTreeSet<Kind>>,
    text_only: Option<bool>,
}

impl Webhook {
    pub(crate) fn new(author: String, now: Time, mut edit: Edit) -> Result<Self, String> {
        let (Some(name), Some(_)) = (edit.name.take(), &edit.url) else {
            return Err("a new webhook needs `name` and `url`".to_owned());
        };
        text::check_name("the name", &name)?;
        let draw = || secret::draw().map_err(|error| error.to_string());
        let usual = Self {
            name,
            id: secret::hash(&secret::text(&draw()?))[..16].to_owned(),
            url: String::new(),
            secret: format!("{SECRET_PREFIX}{}", STANDARD.encode([draw()?, draw()?].concat())),
            ca: None,
            events: Kind::ALL.into(),
            text_only: false,
            author,
            created_at: now,
        };
        usual.edit(edit)
    }

    pub(crate) fn edit(self, edit: Edit) -> Result<Self, String> {
        let Edit { name, url, secret, ca, events, text_only } = edit;
        if name.is_some_and(|name| name != self.name) {
            return Err("a webhook keeps its name: add another one, and remove this one".to_owned());
        }
        let new = Self {
            url: url.map_or(self.url, |url| url.trim().to_owned()),
            secret: secret.map_or(self.secret, |secret| secret.trim().to_owned()),
            ca: ca.or(self.ca).filter(|ca| !ca.is_empty()),
            events: events.unwrap_or(self.events),
            text_only: text_only.unwrap_or(self.text_only),
            ..self
        };
        if new.events.is_empty() {
            return Err("`events` is empty: name at least one, or leave it out".to_owned());
        }
        Receiver::new(&new).map(|_| new)
    }

    /// Returns the scheme and the server of its URL, which may be shown.
    pub(crate) fn origin(&self) -> String {
        origin(&self.url)
    }
}

impl fmt::Display for Webhook {
    /// Writes its line of history.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events: Vec<&str> = self.events.iter().map(|kind| kind.name()).collect();
        write!(f, "{}: {} to {}", self.name, events.join(", "), self.origin())
    }
}
