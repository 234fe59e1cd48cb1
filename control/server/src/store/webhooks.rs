//! The control server's tables of webhooks, and the checks of requests that change them.
//!
//! A webhook's *position* is the number of the last event that it has handled. A message is *set aside* if its receiver
//! has refused it, and the webhook has gone on without it.

use anyhow::anyhow;
use hearsay_control::engine::{Problem, Refusal};
use hearsay_control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::Store;
use super::database::{Database, Result, SqlRow, StoreError, params};
use super::rows::{read_json, read_u64, sql_int, to_json, upsert};
use crate::webhooks::{SetAsideMessage, Webhook, WebhookEdit, WebhookNotice};

/// The name of the source under which the webhooks' positions are saved.
pub(crate) const WEBHOOK_SOURCE: &str = "webhook";

/// The largest number of messages that one webhook may have set aside. A further refused message is repeated instead.
pub(crate) const SET_ASIDE_MAX: u64 = 1000;

/// The largest number of webhooks that a server may have.
const WEBHOOKS_MAX: u64 = 32;

/// The version of the JSON format of a webhook. Version 1 has no field `format`.
const FORMAT_VERSION: u32 = 3;

const SET_ASIDE_COLUMNS: &str = "webhook, event_id, kind, event_at, summary, data, refused_at, refusal";

/// The statements that delete the webhook named `?1`, together with its position in the history of events.
pub(super) const ERASE_STATEMENTS: &[&str] = &[
    "DELETE FROM inbox_position WHERE source = 'webhook' AND name IN (SELECT id FROM webhook WHERE name = ?1)",
    "DELETE FROM inbox_position WHERE source = 'webhook' AND name IN (SELECT id || '-delivered' FROM webhook WHERE name = ?1)",
    "DELETE FROM webhook WHERE name = ?1",
];

/// A request to change the webhooks, which has not been checked yet. The first string is the name of a webhook.
///
/// The requests of a webhook's sender have the settings with which it has sent. They are refused if those have changed.
pub(crate) enum WebhookChangeRequest {
    Add(Box<Webhook>),
    Edit(String, Box<WebhookEdit>),
    Resume(String),
    Remove(String),
    /// Disables a webhook for this reason.
    Disable(Box<Webhook>, String),
    SetAside(Box<Webhook>, Box<SetAsideMessage>),
    /// Deletes the message about this event from those that were set aside.
    Settle(String, u64, SetAsideOutcome),
}

/// The way in which a message leaves those that were set aside.
#[derive(Clone, Copy)]
pub(crate) enum SetAsideOutcome {
    Resent,
    Discarded,
}

/// A checked change to the tables of webhooks.
pub(crate) enum WebhookChange {
    /// Adds a webhook, which receives only the events after the one with this number.
    Add(Box<Webhook>, u64),
    Edit(Box<Webhook>),
    Resume(Box<Webhook>),
    Disable(Box<Webhook>),
    Remove(String),
    /// Stores a refused message, and moves the webhook's position past it.
    SetAside(Box<Webhook>, Box<SetAsideMessage>),
    Settle(String, u64, SetAsideOutcome),
}

/// A webhook with the version of its format.
#[derive(Serialize, Deserialize)]
struct StoredWebhook<T> {
    format: Option<u32>,
    #[serde(flatten)]
    webhook: T,
}

impl StoredWebhook<Webhook> {
    fn open(self) -> Result<Webhook> {
        match self.format {
            Some(format) if format > FORMAT_VERSION => Err(StoreError::Other(anyhow!(
                "a webhook has the format {format}: install the version that wrote it"
            ))),
            Some(FORMAT_VERSION) => Ok(self.webhook),
            _ => Ok(self.webhook.with_defaults_of_format_3()),
        }
    }
}

/// Returns the refusal of a request that names an unknown webhook.
pub(crate) fn unknown_webhook(name: &str) -> Refusal {
    let detail = format!("there is no webhook {name}: `hearsay webhook ls` lists them");
    Refusal::new(Problem::Missing, detail)
}

/// Returns the refusal of a request that names a message which was not set aside.
pub(crate) fn unknown_message(webhook: &str, event: u64) -> Refusal {
    let detail = format!(
        "{webhook} has set aside no message about event {event}: `hearsay webhook refused {webhook}` lists them"
    );
    Refusal::new(Problem::Missing, detail)
}

pub(super) fn write(database: &Database, change: &WebhookChange) -> Result<()> {
    match change {
        WebhookChange::Add(webhook, after) => {
            write_webhook(database, webhook)?;
            write_position(database, webhook, *after)
        }
        WebhookChange::Edit(webhook) | WebhookChange::Resume(webhook) | WebhookChange::Disable(webhook) => {
            write_webhook(database, webhook)
        }
        WebhookChange::Remove(name) => ERASE_STATEMENTS
            .iter()
            .try_for_each(|sql| database.execute(sql, params![name])),
        WebhookChange::SetAside(webhook, message) => {
            let SetAsideMessage { notice, refused_at, refusal } = &**message;
            let values = params![
                webhook.name,
                sql_int(notice.event),
                notice.kind,
                sql_int(notice.at.0),
                notice.text,
                to_json(&notice.data),
                sql_int(refused_at.0),
                refusal
            ];
            upsert(database, "webhook_set_aside", 2, SET_ASIDE_COLUMNS, values)?;
            write_position(database, webhook, notice.event)
        }
        WebhookChange::Settle(name, event, _) => database.execute(
            "DELETE FROM webhook_set_aside WHERE webhook = ?1 AND event_id = ?2",
            params![name, sql_int(*event)],
        ),
    }
}

fn write_webhook(database: &Database, webhook: &Webhook) -> Result<()> {
    let content = database.encrypt_json(&StoredWebhook { format: Some(FORMAT_VERSION), webhook })?;
    let values = params![webhook.name, webhook.id, content];
    // The number that is passed to `upsert` says how many of the leading columns form the primary key.
    upsert(database, "webhook", 1, "name, id, content", values)
}

fn write_position(database: &Database, webhook: &Webhook, event: u64) -> Result<()> {
    let position = params![WEBHOOK_SOURCE, webhook.id, event.to_string()];
    upsert(database, "inbox_position", 2, "source, name, value", position)
}

fn read_set_aside(row: &SqlRow) -> Result<SetAsideMessage> {
    let notice = WebhookNotice {
        event: read_u64(row, 1)?,
        kind: row.get(2)?,
        at: Time(read_u64(row, 3)?),
        text: row.get(4)?,
        data: read_json(row, 5)?,
    };
    Ok(SetAsideMessage {
        notice,
        refused_at: Time(read_u64(row, 6)?),
        refusal: row.get(7)?,
    })
}

/// A checked change, or the reason for refusing its request. The outer error is a failure of the database.
type CheckedChange = Result<std::result::Result<WebhookChange, Refusal>>;

impl Store {
    /// Returns the names of all webhooks in order, each with its settings. The settings are `None` if the key that
    /// decrypts them is missing.
    pub(crate) fn webhooks(&self) -> Result<Vec<(String, Option<Webhook>)>> {
        let sql = "SELECT name, content FROM webhook ORDER BY name";
        self.query_all(sql, &[], |row| {
            let stored: Option<StoredWebhook<Webhook>> = self.0.decrypt_json_if_readable(row, 1)?;
            Ok((row.get(0)?, stored.map(StoredWebhook::open).transpose()?))
        })
    }

    pub(crate) fn webhook(&self, name: &str) -> Result<Option<Webhook>> {
        self.query_one("SELECT content FROM webhook WHERE name = ?1", params![name], |row| {
            self.0.decrypt_json::<StoredWebhook<Webhook>>(row, 0)?.open()
        })
    }

    /// Returns up to `limit` messages that a webhook has set aside, about the events after `after`, the oldest first.
    pub(crate) fn set_aside_messages(&self, webhook: &str, after: u64, limit: u64) -> Result<Vec<SetAsideMessage>> {
        let sql = format!(
            "SELECT {SET_ASIDE_COLUMNS} FROM webhook_set_aside WHERE webhook = ?1 AND event_id > ?2
             ORDER BY event_id LIMIT ?3"
        );
        self.query_all(&sql, params![webhook, sql_int(after), sql_int(limit)], read_set_aside)
    }

    pub(crate) fn set_aside_message(&self, webhook: &str, event: u64) -> Result<Option<SetAsideMessage>> {
        let sql = format!("SELECT {SET_ASIDE_COLUMNS} FROM webhook_set_aside WHERE webhook = ?1 AND event_id = ?2");
        self.query_one(&sql, params![webhook, sql_int(event)], read_set_aside)
    }

    /// Returns the number of messages that a webhook has set aside. With `None`, it counts those of all webhooks.
    pub(crate) fn set_aside_count(&self, webhook: Option<&str>) -> Result<u64> {
        let sql = "SELECT count(*) FROM webhook_set_aside WHERE ?1 IS NULL OR webhook = ?1";
        let count = self.query_one(sql, params![webhook], |row| read_u64(row, 0))?;
        Ok(count.unwrap_or(0))
    }

    pub(crate) fn check_webhook_request(&self, request: WebhookChangeRequest, now: Time) -> CheckedChange {
        Ok(match request {
            WebhookChangeRequest::Add(new) => self.check_new_webhook(new)?,
            WebhookChangeRequest::Edit(name, edit) => self.check_webhook_edit(&name, *edit, now)?,
            WebhookChangeRequest::Resume(name) => match self.webhook(&name)? {
                Some(webhook) => Ok(WebhookChange::Resume(Box::new(webhook.resume(now)))),
                None => Err(unknown_webhook(&name)),
            },
            WebhookChangeRequest::Remove(name) if !self.has_webhook(&name)? => Err(unknown_webhook(&name)),
            WebhookChangeRequest::Remove(name) => Ok(WebhookChange::Remove(name)),

            WebhookChangeRequest::Disable(known, _) | WebhookChangeRequest::SetAside(known, _)
                if self.webhook(&known.name)?.as_ref() != Some(&*known) =>
            {
                let detail = format!("the webhook {} has changed meanwhile", known.name);
                Err(Refusal::new(Problem::Conflict, detail))
            }
            WebhookChangeRequest::Disable(known, reason) => {
                Ok(WebhookChange::Disable(Box::new(known.disable(now, reason))))
            }
            WebhookChangeRequest::SetAside(known, message) => Ok(WebhookChange::SetAside(known, message)),
            WebhookChangeRequest::Settle(name, event, outcome) => match self.set_aside_message(&name, event)? {
                Some(_) => Ok(WebhookChange::Settle(name, event, outcome)),
                None => Err(unknown_message(&name, event)),
            },
        })
    }

    fn has_webhook(&self, name: &str) -> Result<bool> {
        let found = self.query_one("SELECT name FROM webhook WHERE name = ?1", params![name], |_| Ok(()))?;
        Ok(found.is_some())
    }

    fn check_new_webhook(&self, new: Box<Webhook>) -> CheckedChange {
        let conflict = |detail| Ok(Err(Refusal::new(Problem::Conflict, detail)));
        if self.has_webhook(&new.name)? {
            let name = &new.name;
            return conflict(format!(
                "there is a webhook {name} already: `hearsay webhook set` changes it"
            ));
        }

        let count = self.query_one("SELECT count(*) FROM webhook", &[], |row| read_u64(row, 0))?;
        if count >= Some(WEBHOOKS_MAX) {
            return conflict(format!("a server may have {WEBHOOKS_MAX} webhooks: remove one"));
        }

        Ok(match self.refuse_unknown_schedule(&new.schedules)? {
            Some(refusal) => Err(refusal),
            None => Ok(WebhookChange::Add(new, self.last_event()?)),
        })
    }

    fn check_webhook_edit(&self, name: &str, edit: WebhookEdit, now: Time) -> CheckedChange {
        let Some(old) = self.webhook(name)? else {
            return Ok(Err(unknown_webhook(name)));
        };
        let new = match old.clone().apply_edit(edit, now) {
            Ok(new) => new,
            Err(detail) => {
                return Ok(Err(Refusal::new(Problem::Invalid, format!("{detail:#}"))));
            }
        };

        // A schedule that was removed after it had been named does not prevent other changes.
        let added_schedules = new.schedules.difference(&old.schedules);
        Ok(match self.refuse_unknown_schedule(added_schedules)? {
            Some(refusal) => Err(refusal),
            None => Ok(WebhookChange::Edit(Box::new(new))),
        })
    }

    fn refuse_unknown_schedule<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<Option<Refusal>> {
        for name in names {
            if self.schedule(name)?.is_none() {
                let detail = format!("there is no schedule {name}: `hearsay schedule ls` lists them");
                return Ok(Some(Refusal::new(Problem::Invalid, detail)));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn reopen(stored: &Value) -> Result<Value> {
        let stored: StoredWebhook<Webhook> = serde_json::from_value(stored.clone()).unwrap();
        let webhook = stored.open()?;
        Ok(json!(StoredWebhook { format: Some(FORMAT_VERSION), webhook }))
    }

    #[test]
    fn format_1_opens_whole_and_gains_the_defaults_of_today() {
        let mut stored: Value = serde_json::from_str(include_str!("webhook-1.json")).unwrap();
        let reopened = reopen(&stored).unwrap();

        let defaults = json!({
            "format": 3, "old_secret": null, "schedules": [], "backoff": "quick", "set_aside": true,
            "events": ["job.failed", "batch.failed", "update.rollback", "update.incomplete", "component.unhealthy",
                       "component.drifted", "host.lost", "host.cloned", "schedule.skipped"],
            "disabled": null, "resumed_at": null,
        });
        for (field, value) in defaults.as_object().unwrap() {
            stored[field] = value.clone();
        }
        assert_eq!(reopened, stored);
    }

    #[test]
    fn formats_2_and_3_open_whole_and_a_later_one_is_refused() {
        for sample in [include_str!("webhook-2.json"), include_str!("webhook-3.json")] {
            let mut stored: Value = serde_json::from_str(sample).unwrap();
            let reopened = reopen(&stored).unwrap();
            stored["format"] = 3.into();
            assert_eq!(reopened, stored);

            stored["format"] = 4.into();
            assert!(reopen(&stored).unwrap_err().to_string().contains("has the format 4"));
        }
    }
}
