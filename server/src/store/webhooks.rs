//! The control server's table of webhooks, and the checks of requests that change it. A webhook is a URL to which the
//! server posts events, such as a failed job.
//!
//! A webhook's *position* is the number of the last event that it has handled. A `Store` wraps a `Database`.

use control::engine::{Problem, Refusal};

use super::Store;
use super::database::{Database, Result, params};
use super::rows::{read_u64, upsert};
use crate::webhooks::{Webhook, WebhookEdit};

/// The name of the source under which the webhooks' positions are saved.
pub(crate) const WEBHOOK_SOURCE: &str = "webhook";

/// The largest number of webhooks that a server may have.
const WEBHOOKS_MAX: u64 = 32;

/// The statements that delete the webhook named `?1`, together with its position in the history of events.
pub(super) const ERASE_STATEMENTS: &[&str] = &[
    "DELETE FROM inbox_position WHERE source = 'webhook' AND name IN (SELECT id FROM webhook WHERE name = ?1)",
    "DELETE FROM webhook WHERE name = ?1",
];

/// A request to change the webhooks, which has not been checked yet. The strings are names of webhooks.
pub(crate) enum WebhookChangeRequest {
    Add(Box<Webhook>),
    Edit(String, Box<WebhookEdit>),
    Remove(String),
}

/// A checked change to the table of webhooks.
pub(crate) enum WebhookChange {
    /// Adds or replaces a webhook. A new webhook comes with the number of the latest event, and receives only the
    /// events after it.
    Put(Box<Webhook>, Option<u64>),
    Remove(String),
}

/// Returns the refusal of a request that names an unknown webhook.
pub(crate) fn unknown_webhook(name: &str) -> Refusal {
    let detail = format!("there is no webhook {name}: `hearsay webhook ls` lists them");
    Refusal { problem: Problem::Missing, detail }
}

pub(super) fn write(database: &Database, change: &WebhookChange) -> Result<()> {
    match change {
        WebhookChange::Put(webhook, after) => {
            let values = params![webhook.name, webhook.id, database.encrypt_json(webhook)?];
            // The number that is passed to `upsert` says how many of the leading columns form the primary key.
            upsert(database, "webhook", 1, "name, id, content", values)?;

            let Some(after) = after else { return Ok(()) };
            let position = params![WEBHOOK_SOURCE, webhook.id, after.to_string()];
            upsert(database, "inbox_position", 2, "source, name, value", position)
        }
        WebhookChange::Remove(name) => ERASE_STATEMENTS
            .iter()
            .try_for_each(|sql| database.execute(sql, params![name])),
    }
}

impl Store {
    /// Returns the names of all webhooks in order, each with its settings. The settings are `None` if the key that
    /// decrypts them is missing.
    pub(crate) fn webhooks(&self) -> Result<Vec<(String, Option<Webhook>)>> {
        let sql = "SELECT name, content FROM webhook ORDER BY name";
        self.query_all(sql, &[], |row| {
            Ok((row.get(0)?, self.0.decrypt_json_if_readable(row, 1)?))
        })
    }

    pub(crate) fn webhook(&self, name: &str) -> Result<Option<Webhook>> {
        self.query_one("SELECT content FROM webhook WHERE name = ?1", params![name], |row| {
            self.0.decrypt_json(row, 0)
        })
    }

    /// Checks a request, and returns the change to write or the reason for refusing it. The outer error is a failure of
    /// the database.
    pub(crate) fn check_webhook_request(
        &self,
        request: WebhookChangeRequest,
    ) -> Result<std::result::Result<WebhookChange, Refusal>> {
        let find = |name: &str| self.query_one("SELECT name FROM webhook WHERE name = ?1", params![name], |_| Ok(()));
        let count = self
            .query_one("SELECT count(*) FROM webhook", &[], |row| read_u64(row, 0))?
            .unwrap_or(0);
        let refuse = |problem, detail| Err(Refusal { problem, detail });

        Ok(match request {
            WebhookChangeRequest::Add(new) if find(&new.name)?.is_some() => {
                let detail = format!(
                    "there is a webhook {} already: `hearsay webhook set` changes it",
                    new.name
                );
                refuse(Problem::Conflict, detail)
            }
            WebhookChangeRequest::Add(_) if count >= WEBHOOKS_MAX => refuse(
                Problem::Conflict,
                format!("a server may have {WEBHOOKS_MAX} webhooks: remove one"),
            ),
            WebhookChangeRequest::Add(new) => Ok(WebhookChange::Put(new, Some(self.last_event()?))),
            WebhookChangeRequest::Edit(name, edit) => match self.webhook(&name)?.map(|old| old.apply_edit(*edit)) {
                Some(Ok(new)) => Ok(WebhookChange::Put(Box::new(new), None)),
                Some(Err(detail)) => refuse(Problem::Invalid, detail),
                None => Err(unknown_webhook(&name)),
            },
            WebhookChangeRequest::Remove(name) if find(&name)?.is_none() => Err(unknown_webhook(&name)),
            WebhookChangeRequest::Remove(name) => Ok(WebhookChange::Remove(name)),
        })
    }
}
