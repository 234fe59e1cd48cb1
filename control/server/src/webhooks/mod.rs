//! Webhooks: URLs to which the control server posts events, such as a failed job. This module has their settings, sends
//! a single message, and decides what follows a failure. `notices` chooses the events, and `integrations::webhooks`
//! delivers them.

mod kind;
mod notice;
mod receiver;
mod retry;
mod settings;

pub(crate) use kind::WebhookEventKind;
pub(crate) use notice::{SetAsideMessage, WebhookNotice};
pub(crate) use receiver::WebhookReceiver;
pub(crate) use retry::{AfterFailure, Backoff, DeliveryAttempts, DeliveryFailure};
pub(crate) use settings::{Webhook, WebhookEdit};
#[cfg(test)]
pub(crate) use settings::{WebhookEvents, WebhookSchedules};

/// The part of a webhook's health that records a message which is not repeated: a refused one, or a test. It fails
/// until a message arrives.
pub(crate) const LAST_MESSAGE_PART: &str = "last message";
