//! Webhooks: URLs to which the control server posts events, such as a failed job. This module has their settings, and
//! sends a single message. `integrations::webhooks` chooses the events, and repeats the messages that fail.

mod kind;
mod notice;
mod receiver;
mod settings;

pub(crate) use kind::WebhookEventKind;
pub(crate) use notice::WebhookNotice;
pub(crate) use receiver::{DeliveryFailure, WebhookReceiver};
pub(crate) use settings::{Webhook, WebhookEdit};
