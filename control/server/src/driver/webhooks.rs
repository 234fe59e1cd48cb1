//! The driver's handling of requests to change webhooks and their refused messages. Each change is saved together with
//! an event.

use hearsay_control::engine::Answer;

use super::{Driver, Reply};
use crate::store::webhooks::{SetAsideOutcome, WebhookChange, WebhookChangeRequest};
use crate::store::{self, StoreWrite};

impl Driver {
    pub(super) fn change_webhook(
        &mut self,
        who: &str,
        request: WebhookChangeRequest,
        reply: Reply<Answer>,
    ) -> store::Result<()> {
        // Save pending changes first, because one of them may forbid this change.
        self.flush();

        match self.store.check_webhook_request(request, self.now().wall)? {
            Ok(change) => {
                let (what, detail) = event_of(&change);
                self.fleet.note(self.now(), who, what, None, detail);
                self.pending_writes.push((StoreWrite::Webhook(change), reply));
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
        }
        Ok(())
    }
}

/// Returns the kind and the detail of the event that records a change.
fn event_of(change: &WebhookChange) -> (&'static str, String) {
    match change {
        WebhookChange::Add(webhook, _) => ("webhook.added", webhook.to_string()),
        WebhookChange::Edit(webhook) => ("webhook.changed", webhook.to_string()),
        WebhookChange::Resume(webhook) => ("webhook.resumed", webhook.name.clone()),
        WebhookChange::Remove(name) => ("webhook.removed", name.clone()),
        WebhookChange::Disable(webhook) => {
            let reason = webhook.disabled.as_ref().map_or("", |disabled| &disabled.reason);
            ("webhook.disabled", format!("{}: {reason}", webhook.name))
        }
        WebhookChange::SetAside(webhook, message) => {
            let detail = format!("{}: event {}: {}", webhook.name, message.notice.event, message.refusal);
            ("webhook.set_aside", detail)
        }
        WebhookChange::Settle(name, event, outcome) => {
            let what = match outcome {
                SetAsideOutcome::Resent => "webhook.resent",
                SetAsideOutcome::Discarded => "webhook.discarded",
            };
            (what, format!("{name}: event {event}"))
        }
    }
}
