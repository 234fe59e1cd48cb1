//! The driver's handling of requests to add, change or remove a webhook. Each change is saved together with an event.

use control::engine::Answer;

use super::{Driver, Reply};
use crate::store::webhooks::{Change, Request};
use crate::store::{self, Write};

impl Driver {
    pub(super) fn change_webhook(&mut self, who: &str, request: Request, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, because one of them may forbid this change.
        self.flush();

        match self.store.change_webhook(request)? {
            Ok(change) => {
                let (what, detail) = match &change {
                    Change::Put(webhook, Some(_)) => ("webhook.added", webhook.to_string()),
                    Change::Put(webhook, None) => ("webhook.changed", webhook.to_string()),
                    Change::Remove(name) => ("webhook.removed", name.clone()),
                };
                self.fleet.note(self.now(), who, what, None, detail);
                self.writes.push((Write::Webhook(change), reply));
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
        }
        Ok(())
    }
}
