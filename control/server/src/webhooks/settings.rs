//! The stored settings of a webhook, and the requests that change them. The URL is as secret as the signing key,
//! because chat programs put their tokens in it.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::model::time::Time;
use hearsay_control::model::{duration, text};
#[cfg(test)]
use hearsay_control::schema::{DurationText, omit_none};
use serde::{Deserialize, Serialize};

use super::receiver::{SECRET_PREFIX, WebhookReceiver, origin};
use super::{Backoff, WebhookEventKind};
use crate::secret;

/// A webhook as it is stored. The fields that have a default came with format 2.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Webhook {
    pub(crate) name: String,
    /// A random ID, so that a later webhook with the same name has different message IDs, and its own position in the
    /// history of events.
    pub(crate) id: String,
    pub(super) url: String,
    /// The key that signs messages: `whsec_` and its bytes in base64.
    pub(crate) secret: String,
    #[serde(default)]
    pub(super) old_secret: Option<OldSecret>,
    /// The certificate authorities to trust instead of the system's, as PEM.
    pub(super) ca: Option<String>,
    pub(crate) events: BTreeSet<WebhookEventKind>,
    /// The only schedules whose jobs, updates and skips are reported. If it is empty, there is no such limit.
    #[serde(default)]
    pub(crate) schedules: BTreeSet<String>,
    /// True if a message's body has only the field `text`.
    pub(crate) text_only: bool,
    #[serde(default)]
    pub(crate) backoff: Backoff,
    /// True if a message that the receiver refuses is set aside instead of repeated.
    #[serde(default)]
    pub(crate) set_aside: bool,
    #[serde(default)]
    pub(crate) disabled: Option<Disablement>,
    /// The time at which an admin last resumed the webhook. Like any change, a new value restarts its sender, which
    /// ends a pause between attempts.
    #[serde(default)]
    resumed_at: Option<Time>,
    pub(crate) author: String,
    pub(crate) created_at: Time,
}

/// A replaced secret that also signs messages for a while, so that the receiver can change over at any moment.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OldSecret {
    pub(super) secret: String,
    pub(super) until: Time,
}

/// The time at which a webhook stopped sending, and the reason.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Disablement {
    pub(crate) at: Time,
    pub(crate) reason: String,
}

/// The kinds of events that are reported. By default, a new webhook has all kinds except `host.returned` and those that
/// end in `succeeded`.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[expect(dead_code, reason = "it gives the list a name in the OpenAPI document")]
pub(crate) struct WebhookEvents(#[schemars(length(min = 1))] Vec<WebhookEventKind>);

/// The only schedules whose jobs, updates and skips are reported. If it is empty, there is no such limit.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[expect(dead_code, reason = "it gives the list a name in the OpenAPI document")]
pub(crate) struct WebhookSchedules(Vec<String>);

/// The settings of a webhook that a request changes. Those that it leaves out stay as they are.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookSettings", transform = omit_none))]
#[serde(deny_unknown_fields)]
pub(crate) struct WebhookEdit {
    /// The name of a new webhook. An existing webhook cannot be renamed.
    #[cfg_attr(test, schemars(example = &"chat"))]
    pub(crate) name: Option<String>,
    #[cfg_attr(test, schemars(example = &"http://127.0.0.1:9000/hook"))]
    url: Option<String>,
    /// `whsec_` and the base64 of 24 to 64 bytes. A new webhook gets a random one by default.
    secret: Option<String>,
    /// The server chooses the next secret, and returns it.
    new_secret: Option<bool>,
    /// Time from now for which the replaced secret also signs. `0s` ends that.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>", example = &"24h"))]
    keep_old_secret: Option<Duration>,
    /// PEM of the authorities to trust. Empty: the system's.
    ca: Option<String>,
    #[cfg_attr(test, schemars(with = "Option<WebhookEvents>"))]
    events: Option<BTreeSet<WebhookEventKind>>,
    #[cfg_attr(test, schemars(with = "Option<WebhookSchedules>"))]
    schedules: Option<BTreeSet<String>>,
    /// The body has nothing but `text`.
    text_only: Option<bool>,
    backoff: Option<Backoff>,
    /// A message that the receiver refuses is set aside, so that later ones flow. A new webhook has true.
    set_aside: Option<bool>,
}

impl WebhookEdit {
    /// Turns `new_secret` into a random `secret`, and returns that.
    pub(crate) fn draw_secret(&mut self) -> Result<Option<String>> {
        if self.new_secret.take() != Some(true) {
            return Ok(None);
        }
        if self.secret.is_some() {
            bail!("`new_secret` and `secret` exclude each other: send one of them");
        }

        self.secret = Some(random_secret()?);
        Ok(self.secret.clone())
    }
}

impl Webhook {
    /// Creates a webhook from `edit`. By default it has a random secret and subscribes to the events that need
    /// attention.
    pub(crate) fn new(author: String, now: Time, mut edit: WebhookEdit) -> Result<Self> {
        let (Some(name), Some(_)) = (edit.name.take(), &edit.url) else {
            bail!("a new webhook needs `name` and `url`");
        };
        text::check_name("the name", &name)?;
        if edit.new_secret.is_some() || edit.keep_old_secret.is_some() {
            bail!("a new webhook has no secret to replace: leave out `new_secret` and `keep_old_secret`");
        }

        let defaults = Self {
            name,
            id: secret::hash(&random_secret()?)[..16].to_owned(),
            url: String::new(),
            secret: random_secret()?,
            old_secret: None,
            ca: None,
            events: WebhookEventKind::DEFAULTS.into(),
            schedules: BTreeSet::new(),
            text_only: false,
            backoff: Backoff::default(),
            set_aside: true,
            disabled: None,
            resumed_at: None,
            author,
            created_at: now,
        };
        defaults.apply_edit(edit, now)
    }

    /// Applies `edit`, and validates the result. Another URL also enables a disabled webhook.
    pub(crate) fn apply_edit(self, edit: WebhookEdit, now: Time) -> Result<Self> {
        if edit.name.is_some_and(|name| name != self.name) {
            bail!("a webhook keeps its name: add another one, and remove this one");
        }

        let url = edit.url.as_deref().map_or(&*self.url, str::trim).to_owned();
        let secret = edit.secret.as_deref().map(str::trim);
        let new = Self {
            old_secret: self.old_secret_after(secret, edit.keep_old_secret, now)?,
            secret: secret.map_or(self.secret, str::to_owned),
            disabled: self.disabled.filter(|_| url == self.url),
            url,
            ca: edit.ca.or(self.ca).filter(|ca| !ca.is_empty()),
            events: edit.events.unwrap_or(self.events),
            schedules: edit.schedules.unwrap_or(self.schedules),
            text_only: edit.text_only.unwrap_or(self.text_only),
            backoff: edit.backoff.unwrap_or(self.backoff),
            set_aside: edit.set_aside.unwrap_or(self.set_aside),
            ..self
        };

        if new.events.is_empty() {
            bail!("`events` is empty: name at least one, or leave it out");
        }
        for schedule in &new.schedules {
            text::check_name("the schedule", schedule)?;
        }
        // Building a receiver validates the URL, the certificates and the secret.
        WebhookReceiver::new(&new).map(|_| new)
    }

    /// Returns the old secret that signs after an edit which sets `secret` and keeps the old one for `overlap`.
    fn old_secret_after(
        &self,
        secret: Option<&str>,
        overlap: Option<Duration>,
        now: Time,
    ) -> Result<Option<OldSecret>> {
        let in_use = self.old_secret.clone().filter(|old| old.until > now);
        let is_replaced = secret.is_some_and(|secret| secret != self.secret);
        let Some(overlap) = overlap else {
            return Ok(in_use.filter(|_| !is_replaced));
        };
        if overlap.is_zero() {
            return Ok(None);
        }

        let until = now.after(overlap);
        match in_use {
            // Dropping the oldest of three secrets would cut off a receiver that has not changed over yet. A return to
            // the old secret only swaps the two.
            Some(old) if is_replaced && secret != Some(&old.secret) => Err(anyhow!(
                "the former secret still signs until {}: once the receiver has the present one, end that with \
                 `hearsay webhook set {} --keep-old-secret 0s`",
                old.until,
                self.name
            )),
            _ if is_replaced => Ok(Some(OldSecret { secret: self.secret.clone(), until })),
            Some(old) => Ok(Some(OldSecret { until, ..old })),
            None => Err(anyhow!("there is no old secret to keep: also give a new secret")),
        }
    }

    /// Converts a webhook of an earlier format, in which one refused message blocked all later ones unless its admin
    /// had known the option. If it has all alerts of that time, it gets today's.
    pub(crate) fn with_defaults_of_format_3(mut self) -> Self {
        let later = [
            WebhookEventKind::Incomplete,
            WebhookEventKind::Drifted,
            WebhookEventKind::HostCloned,
        ];
        if WebhookEventKind::DEFAULTS
            .iter()
            .all(|kind| self.events.contains(kind) || later.contains(kind))
        {
            self.events.extend(later);
        }
        Self { set_aside: true, ..self }
    }

    /// Returns the name of the position that has the time of the last delivery.
    pub(crate) fn delivery_position(&self) -> String {
        format!("{}-delivered", self.id)
    }

    pub(crate) fn disable(self, now: Time, reason: String) -> Self {
        Self {
            disabled: Some(Disablement { at: now, reason }),
            ..self
        }
    }

    pub(crate) fn resume(self, now: Time) -> Self {
        Self { disabled: None, resumed_at: Some(now), ..self }
    }

    /// Returns the time until which a replaced secret still signs, if one does.
    pub(crate) fn old_secret_until(&self, now: Time) -> Option<Time> {
        self.old_secret
            .as_ref()
            .map(|old| old.until)
            .filter(|&until| until > now)
    }

    /// Returns the ID of the message about an event. It includes the time, because event numbers are reused after a
    /// backup has been restored.
    pub(crate) fn message_id(&self, event: u64, at: Time) -> String {
        format!("msg_{}_{event}_{}", self.id, at.0)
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

fn random_secret() -> Result<String> {
    Ok(format!(
        "{SECRET_PREFIX}{}",
        STANDARD.encode([secret::generate()?, secret::generate()?].concat())
    ))
}
