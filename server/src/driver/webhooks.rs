//! The driver's handling of requests to add, change or remove a webhook. Each change is saved together with an event.
//! The driver is the thread that writes the database and owns the *fleet*, the server's state machine, whose method
//! `note` records an event.

use control::engine::Answer;

use super::{Driver, Reply};
use crate::store::webhooks::{WebhookChange, WebhookChangeRequest};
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

        match self.store.check_webhook_request(request)? {
            Ok(change) => {
                // Only a new webhook comes with a number, that of the event after which it starts to receive events.
                let (what, detail) = match &change {
                    WebhookChange::Put(webhook, Some(_)) => ("webhook.added", webhook.to_string()),
                    WebhookChange::Put(webhook, None) => ("webhook.changed", webhook.to_string()),
                    WebhookChange::Remove(name) => ("webhook.removed", name.clone()),
                };
                self.fleet.note(self.now(), who, what, None, detail);
                self.pending_writes.push((StoreWrite::Webhook(change), reply));
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
        }
        Ok(())
    }
}
