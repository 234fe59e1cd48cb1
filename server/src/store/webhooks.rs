//! The control server's table of webhooks, and the checks of requests that change it. A webhook is a URL to which the
//! server posts events, such as a failed job.

use control::engine::{Problem, Refusal};

use super::Store;
use super::database::{Database, Result, params};
use super::rows::{number, put};
use crate::webhooks::{Edit, Webhook};

/// The name of the source under which the webhooks' positions are saved.
pub(crate) const SOURCE: &str = "webhook";

/// The largest number of webhooks that a server may have.
const WEBHOOKS_MAX: u64 = 32;

/// The statements that delete the webhook named `?1`, together with its position in the history of events.
pub(super) const ERASE: &[&str] = &[
    "DELETE FROM inbox_position WHERE source = 'webhook' AND name IN (SELECT id FROM webhook WHERE name = ?1)",
    "DELETE FROM webhook WHERE name = ?1",
];

/// A request to change the webhooks, which has not been checked yet. The strings are names of webhooks.
pub(crate) enum Request {
    Add(Box<Webhook>),
    Edit(String, Box<Edit>),
    Remove(String),
}

/// A checked change to the table of webhooks.
pub(crate) enum Change {
    /// Adds or replaces a webhook. A new webhook comes with the number of the latest event, and receives only the
    /// events after it.
    Put(Box<Webhook>, Option<u64>),
    Remove(String),
}

/// Returns the refusal of a request that names an unknown webhook.
pub(crate) fn no_webhook(name: &str) -> Refusal {
    let detail = format!("there is no webhook {name}: `hearsay webhook ls` lists them");
    Refusal { problem: Problem::Missing, detail }
}

pub(super) fn write(database: &Database, change: &Change) -> Result<()> {
    match change {
        Change::Put(webhook, after) => {
            let values = params![webhook.name, webhook.id, database.encrypt_json(webhook)?];
            put(database, "webhook", 1, "name, id, content", values)?;

            let Some(after) = after else { return Ok(()) };
            let position = params![SOURCE, webhook.id, after.to_string()];
            put(database, "inbox_position", 2, "source, name, value", position)
        }
        Change::Remove(name) => ERASE.iter().try_for_each(|sql| database.execute(sql, params![name])),
    }
}

impl Store {
    /// Returns the names of all webhooks in order, each with its settings. The settings are `None` if the key that
    /// decrypts them is missing.
    pub(crate) fn webhooks(&self) -> Result<Vec<(String, Option<Webhook>)>> {
        let sql = "SELECT name, content FROM webhook ORDER BY name";
        self.all(sql, &[], |row| Ok((row.get(0)?, self.0.readable_json(row, 1)?)))
    }

    pub(crate) fn webhook(&self, name: &str) -> Result<Option<Webhook>> {
        self.one("SELECT content FROM webhook WHERE name = ?1", params![name], |row| {
            self.0.decrypt_json(row, 0)
        })
    }

    /// Checks a request, and returns the change to write or the reason for refusing it. The outer error is a failure of
    /// the database.
    pub(crate) fn change_webhook(&self, request: Request) -> Result<std::result::Result<Change, Refusal>> {
        let find = |name: &str| self.one("SELECT name FROM webhook WHERE name = ?1", params![name], |_| Ok(()));
        let count = self
            .one("SELECT count(*) FROM webhook", &[], |row| number(row, 0))?
            .unwrap_or(0);
        let refuse = |problem, detail| Err(Refusal { problem, detail });

        Ok(match request {
            Request::Add(new) if find(&new.name)?.is_some() => {
                let detail = format!(
                    "there is a webhook {} already: `hearsay webhook set` changes it",
                    new.name
                );
                refuse(Problem::Conflict, detail)
            }
            Request::Add(_) if count >= WEBHOOKS_MAX => refuse(
                Problem::Conflict,
                format!("a server may have {WEBHOOKS_MAX} webhooks: remove one"),
            ),
            Request::Add(new) => Ok(Change::Put(new, Some(self.last_event()?))),
            Request::Edit(name, edit) => match self.webhook(&name)?.map(|old| old.edit(*edit)) {
                Some(Ok(new)) => Ok(Change::Put(Box::new(new), None)),
                Some(Err(detail)) => refuse(Problem::Invalid, detail),
                None => Err(no_webhook(&name)),
            },
            Request::Remove(name) if find(&name)?.is_none() => Err(no_webhook(&name)),
            Request::Remove(name) => Ok(Change::Remove(name)),
        })
    }
}
