//! The stored settings of a webhook, and the requests that change them. The URL is as secret as the signing key,
//! because chat programs put their tokens in it.

use std::collections::BTreeSet;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::model::text;
use control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::WebhookEventKind;
use super::receiver::{SECRET_PREFIX, WebhookReceiver, origin};
use crate::secret;

/// A webhook as it is stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Webhook {
    pub(crate) name: String,
    /// A random ID, so that a later webhook with the same name has different message IDs, and its own position in the
    /// history of events.
    pub(crate) id: String,
    pub(super) url: String,
    /// The key that signs messages: `whsec_` and its bytes in base64.
    pub(crate) secret: String,
    /// The certificate authorities to trust instead of the system's, as PEM.
    pub(super) ca: Option<String>,
    pub(crate) events: BTreeSet<WebhookEventKind>,
    /// True if a message's body has only the field `text`.
    pub(crate) text_only: bool,
    pub(crate) author: String,
    pub(crate) created_at: Time,
}

/// The settings that an API request changes. Fields that are `None` stay as they are.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WebhookEdit {
    /// The name of a new webhook. An existing webhook cannot be renamed.
    pub(crate) name: Option<String>,
    url: Option<String>,
    secret: Option<String>,
    /// An empty string restores the system's certificate authorities.
    ca: Option<String>,
    events: Option<BTreeSet<WebhookEventKind>>,
    text_only: Option<bool>,
}

impl Webhook {
    /// Creates a webhook from `edit`. By default it has a random secret and subscribes to all kinds of events.
    pub(crate) fn new(author: String, now: Time, mut edit: WebhookEdit) -> Result<Self, String> {
        let (Some(name), Some(_)) = (edit.name.take(), &edit.url) else {
            return Err("a new webhook needs `name` and `url`".to_owned());
        };
        text::check_name("the name", &name)?;

        let draw = || secret::generate().map_err(|error| error.to_string());
        let defaults = Self {
            name,
            id: secret::hash(&secret::encode(&draw()?))[..16].to_owned(),
            url: String::new(),
            secret: format!("{SECRET_PREFIX}{}", STANDARD.encode([draw()?, draw()?].concat())),
            ca: None,
            events: WebhookEventKind::ALL.into(),
            text_only: false,
            author,
            created_at: now,
        };
        defaults.apply_edit(edit)
    }

    /// Applies `edit`, and validates the result.
    pub(crate) fn apply_edit(self, edit: WebhookEdit) -> Result<Self, String> {
        let WebhookEdit { name, url, secret, ca, events, text_only } = edit;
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
        // Building a receiver validates the URL, the certificates and the secret.
        WebhookReceiver::new(&new).map(|_| new)
    }

    /// Returns the scheme and the server of the URL, which are safe to show.
    pub(crate) fn origin(&self) -> String {
        origin(&self.url)
    }
}

impl fmt::Display for Webhook {
    /// Describes the webhook for the server's history, without secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events: Vec<&str> = self.events.iter().map(|kind| kind.name()).collect();
        write!(f, "{}: {} to {}", self.name, events.join(", "), self.origin())
    }
}
