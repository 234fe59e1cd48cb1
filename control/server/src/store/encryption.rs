//! Decides which values in the control server's database are secret, encrypts them, and finds the rows whose key is
//! missing.
//!
//! Only rows with a secret are encrypted, so losing a key loses only those rows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use hearsay_control::model::action::Action;
use hearsay_control::model::batch::Batch;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::step::Step;
use hearsay_control::model::time::Time;
use hearsay_control::model::update::Update;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Store;
use super::database::{Database, Result, SqlRow, SqlValue, params};
use super::job_options::StoredOptions;
use super::keys::ENCRYPTED_PREFIX;
use super::rows::{self, sql_int, to_json, upsert};

/// The maximum number of jobs or updates that are encrypted in one transaction when old rows are migrated.
const PAGE_ROWS_MAX: u32 = 200;

/// A column whose values may be encrypted.
struct EncryptedColumn {
    table: &'static str,
    name: &'static str,
    /// The column with the number or name by which users know a row.
    id_column: &'static str,
    /// The word that messages use for such a row.
    noun: &'static str,
    /// The statements that erase the row `?1` together with the rows that depend on it.
    erase_statements: &'static [&'static str],
}

/// The columns that are searched for values whose key is missing.
const ENCRYPTED_COLUMNS: &[EncryptedColumn] = &[
    EncryptedColumn {
        table: "stage",
        name: "action",
        id_column: "job_id",
        noun: "job",
        erase_statements: super::removal::ERASE_STATEMENTS,
    },
    EncryptedColumn {
        table: "job_options",
        name: "options",
        id_column: "job_id",
        noun: "job",
        erase_statements: super::removal::ERASE_STATEMENTS,
    },
    EncryptedColumn {
        table: "rollout",
        name: "content",
        id_column: "id",
        noun: "update",
        erase_statements: &["DELETE FROM rollout WHERE id = ?1"],
    },
    EncryptedColumn {
        table: "schedule_work",
        name: "work",
        id_column: "name",
        noun: "schedule",
        erase_statements: &["DELETE FROM schedule WHERE name = ?1"],
    },
    EncryptedColumn {
        table: "batch",
        name: "content",
        id_column: "id",
        noun: "batch",
        erase_statements: &[
            "UPDATE batch SET is_removed = 1, request_key = NULL, content = '', ended_at = coalesce(ended_at, 0)
                  WHERE id = ?1",
        ],
    },
    EncryptedColumn {
        table: "webhook",
        name: "content",
        id_column: "name",
        noun: "webhook",
        erase_statements: super::webhooks::ERASE_STATEMENTS,
    },
    EncryptedColumn {
        table: "secret",
        name: "value",
        id_column: "name",
        noun: "secret",
        erase_statements: &["DELETE FROM secret WHERE name = ?1"],
    },
    EncryptedColumn {
        table: "host_variables",
        name: "content",
        id_column: "host",
        noun: "variables of",
        erase_statements: &["DELETE FROM host_variables WHERE host = ?1"],
    },
];

/// A type whose values may contain secrets, and must then be stored encrypted.
pub(super) trait MaybeSecret: Serialize + DeserializeOwned {
    fn has_secrets(&self) -> bool;
}

impl MaybeSecret for Action {
    /// A command does not count as a secret, because every viewer can see it.
    fn has_secrets(&self) -> bool {
        match self {
            Action::File(_) => true,
            // The step that prepares an update carries the container's arguments, with its environment variables.
            Action::Step(Step::Prepare(_, release)) => !release.arguments.is_empty(),
            Action::Exec(_) | Action::Reboot(_) | Action::Step(_) => false,
        }
    }
}

impl MaybeSecret for HostOptions {
    /// Variables, standard input and scripts are secret, except for the variable that holds a batch's item.
    fn has_secrets(&self) -> bool {
        self.variables().any(|(name, _)| name != "HEARSAY_ITEM") || self.stdin.is_some() || self.script.is_some()
    }
}

impl MaybeSecret for Batch {
    fn has_secrets(&self) -> bool {
        self.options.has_secrets()
    }
}

impl MaybeSecret for Update {
    /// The arguments of a container are secret, because they include its environment variables. This also holds for
    /// `inherited`, the options that the hosts have kept from earlier updates.
    fn has_secrets(&self) -> bool {
        !self.release.arguments.is_empty()
            || self
                .inherited
                .as_ref()
                .is_some_and(|inherited| !inherited.arguments.is_empty())
    }
}

/// The maximum number of unreadable rows of each kind that a message names.
const LISTED_ROWS_MAX: usize = 20;

/// The rows that the server cannot decrypt because their key is missing.
#[derive(Debug, Default)]
pub(crate) struct UnreadableRows {
    /// The paths of the missing key files.
    pub(crate) keys: BTreeSet<PathBuf>,
    /// The numbers or names of the rows, by their kind, such as `job`.
    pub(crate) rows: BTreeMap<&'static str, Vec<String>>,
}

impl UnreadableRows {
    /// Lists the rows that cannot be decrypted, grouped by their kind.
    pub(crate) fn list_rows(&self) -> String {
        let list = |(noun, names): (&&str, &Vec<String>)| match names.split_at_checked(LISTED_ROWS_MAX) {
            Some((named, more @ [_, ..])) => format!("{noun} {} and {} more", named.join(", "), more.len()),
            _ => format!("{noun} {}", names.join(", ")),
        };
        self.rows.iter().map(list).collect::<Vec<_>>().join("; ")
    }

    /// Returns a message that names the missing keys and the affected rows, and says what to do.
    pub(crate) fn describe(&self) -> String {
        let keys: Vec<String> = self.keys.iter().map(|path| path.display().to_string()).collect();
        format!(
            "the key {} is missing, so these cannot be decrypted and stay as they are: {}. Copy the key from the \
             former data folder or from a backup, and restart the server. If it is lost, start once with \
             --erase-unreadable",
            keys.join(" or "),
            self.list_rows()
        )
    }
}

impl Database {
    pub(super) fn encrypt_json(&self, value: &impl Serialize) -> Result<String> {
        self.keys.encrypt(&to_json(value))
    }

    /// Returns the JSON of a value, encrypted if it has secrets.
    pub(super) fn encrypt_if_secret(&self, value: &impl MaybeSecret) -> Result<String> {
        if value.has_secrets() {
            self.encrypt_json(value)
        } else {
            Ok(to_json(value))
        }
    }

    /// Reads a column of JSON that may be encrypted.
    pub(super) fn decrypt_json<T: DeserializeOwned>(&self, row: &SqlRow, column: usize) -> Result<T> {
        rows::parse_json(&self.keys.decrypt(row.get(column)?)?, column)
    }

    /// Works like [`decrypt_json`](Self::decrypt_json), but returns `None` if the key is missing, so that a list can
    /// leave out the row.
    pub(super) fn decrypt_json_if_readable<T: DeserializeOwned>(
        &self,
        row: &SqlRow,
        column: usize,
    ) -> Result<Option<T>> {
        let is_readable = self.keys.can_read(&row.get::<String>(column)?);
        is_readable.then(|| self.decrypt_json(row, column)).transpose()
    }

    /// Encrypts the hash of a request, unless it is already encrypted. Someone who steals the database could otherwise
    /// test guesses of the request's secrets against the hash.
    pub(super) fn encrypt_hash(&self, hash: &str) -> Result<String> {
        if hash.starts_with(ENCRYPTED_PREFIX) {
            Ok(hash.to_owned())
        } else {
            self.keys.encrypt_deterministic(hash)
        }
    }

    /// Decrypts the hash of a request. If the key is missing, returns the encrypted value, which equals no real hash. A
    /// repeated request is then refused, and starts nothing.
    pub(super) fn decrypt_hash(&self, hash: String) -> Result<String> {
        if self.keys.can_read(&hash) {
            self.keys.decrypt(hash)
        } else {
            Ok(hash)
        }
    }

    /// Returns the IDs of all keys that this database has used, the oldest first.
    pub(super) fn key_ids(&self) -> Result<Vec<String>> {
        Ok(self
            .meta_value("keys")?
            .iter()
            .flat_map(|ids| ids.split(' '))
            .map(str::to_owned)
            .collect())
    }

    /// Selects the key for new values, creating one if necessary. Then encrypts the secrets of any rows that were
    /// written before the database used encryption.
    pub(super) fn start_encrypting(&mut self) -> Result<()> {
        let mut ids = self.key_ids()?;
        self.keys.current_id = ids.iter().rfind(|id| self.keys.has(id)).cloned();
        if self.keys.current_id.is_none() {
            ids.push(self.keys.create()?);
            let key_columns = 1;
            self.transaction(|| upsert(self, "meta", key_columns, "name, value", params!["keys", ids.join(" ")]))?;
            self.keys.current_id = ids.pop();
        }

        // The migration that introduced encryption sets this marker if there were any jobs.
        if self.meta_value("clear_text")?.is_none() {
            return Ok(());
        }

        self.rewrite_column("stage", "job_id", "action", |text| {
            self.encrypt_text_if_secret::<Action>(text)
        })?;
        self.rewrite_column("job_options", "job_id", "options", |text| {
            self.encrypt_text_if_secret::<StoredOptions>(text)
        })?;
        self.rewrite_column("rollout", "id", "content", |text| {
            self.encrypt_text_if_secret::<Update>(text)
        })?;
        self.rewrite_column("job", "id", "request_hash", |hash| self.encrypt_hash(hash))?;

        // Free pages still contain the clear text, including that of jobs that were deleted long ago.
        self.compact(&["stage", "job_options", "rollout", "job"])?;
        self.transaction(|| self.execute("DELETE FROM meta WHERE name = 'clear_text'", &[]))
    }

    /// Encrypts the JSON of a `T` if it has secrets. JSON that cannot be parsed is encrypted too.
    fn encrypt_text_if_secret<T: MaybeSecret>(&self, text: &str) -> Result<String> {
        let has_secrets = serde_json::from_str::<T>(text)
            .ok()
            .is_none_or(|value| value.has_secrets());
        if has_secrets {
            self.keys.encrypt(text)
        } else {
            Ok(text.to_owned())
        }
    }

    /// Applies `change` to each unencrypted value of the column `name`, in pages that are ordered by the column `id`.
    fn rewrite_column(&self, table: &str, id: &str, name: &str, change: impl Fn(&str) -> Result<String>) -> Result<()> {
        let select = format!(
            "SELECT {id}, {name} FROM {table}
             WHERE {id} IN (SELECT {id} FROM {table} WHERE {id} > ?1 ORDER BY {id} LIMIT {PAGE_ROWS_MAX}) ORDER BY {id}"
        );
        let update = format!("UPDATE {table} SET {name} = ?3 WHERE {id} = ?1 AND {name} = ?2");

        let mut after = 0;
        loop {
            let read = |row: &SqlRow| Ok((row.get::<i64>(0)?, row.get::<Option<String>>(1)?));
            let page = self.query_all(&select, params![after], read)?;
            let Some(&(last, _)) = page.last() else { return Ok(()) };

            let values = page.iter().filter_map(|(id, text)| Some((id, text.as_ref()?)));
            self.transaction(|| {
                values
                    .filter(|(_, text)| !text.starts_with(ENCRYPTED_PREFIX))
                    .try_for_each(|(id, old)| match change(old)? {
                        new if new == *old => Ok(()),
                        new => self.execute(&update, params![id, old, new]),
                    })
            })?;

            after = last;
        }
    }

    /// Finds the values whose key is missing. Returns the column, the row's ID and the key's ID for each.
    fn unreadable_rows(&self) -> Result<Vec<(&'static EncryptedColumn, SqlValue, String)>> {
        let mut found = Vec::new();
        for key in self.key_ids()?.into_iter().filter(|id| !self.keys.has(id)) {
            for column @ EncryptedColumn { table, name, id_column: id, .. } in ENCRYPTED_COLUMNS {
                let sql = format!("SELECT DISTINCT {id} FROM {table} WHERE {name} LIKE ?1 ORDER BY {id}");
                // An encrypted value begins with the prefix, the ID of its key and a colon.
                let pattern = format!("{ENCRYPTED_PREFIX}{key}:%");
                let row_ids = self.query_all(&sql, params![pattern], |row| Ok(row.0[0].clone()))?;
                found.extend(row_ids.into_iter().map(|row_id| (column, row_id, key.clone())));
            }
        }
        Ok(found)
    }
}

impl Store {
    /// Returns the rows that cannot be decrypted because their key is missing, or `None` if there are none.
    pub(crate) fn find_unreadable(&self) -> Result<Option<UnreadableRows>> {
        let mut found = UnreadableRows::default();
        let mut seen = BTreeSet::new();
        for (column, id, key) in self.0.unreadable_rows()? {
            let name = match id {
                SqlValue::Text(name) => name.unwrap_or_default(),
                SqlValue::Number(number) => number.unwrap_or_default().to_string(),
            };

            found.keys.insert(self.0.keys.path(&key));
            if seen.insert((column.noun, name.clone())) {
                found.rows.entry(column.noun).or_default().push(name);
            }
        }

        Ok((!found.rows.is_empty()).then_some(found))
    }

    /// Erases the rows that [`find_unreadable`](Self::find_unreadable) returns, and records an event about it.
    ///
    /// The engine must not be running, because this function takes the next event number itself.
    pub(crate) fn erase_unreadable(&mut self, now: Time, detail: &str) -> Result<()> {
        let rows = self.0.unreadable_rows()?;
        let event = self.last_event()? + 1;
        self.0.transaction(|| {
            let sql = "INSERT INTO event (id, at, who, what, detail) VALUES (?1, ?2, 'server', 'server.erased', ?3)";
            self.0.execute(sql, params![sql_int(event), sql_int(now.0), detail])?;

            for (column, id, _) in &rows {
                for sql in column.erase_statements {
                    self.0.execute(sql, std::slice::from_ref(id))?;
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use hearsay_control::model::release::{Kind, Release};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_options_of_a_container_are_secret_also_when_inherited() {
        let mut row = json!(Release::new("web", "1", Kind::Container));
        let fields = json!({
            "id": 1, "state": "FAILED", "ticket": "0123456789abcdef", "author": "a", "parallel": 1, "created_at": 0,
            "jobs": [],
        });
        row.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());

        let has_secrets = |key: &str, value| {
            let mut row = row.clone();
            row[key] = value;
            serde_json::from_value::<Update>(row).unwrap().has_secrets()
        };

        assert!(!has_secrets("arguments", json!([])) && has_secrets("arguments", json!(["-eA=b"])));
        assert!(has_secrets(
            "inherited",
            json!({ "services": [], "arguments": ["-eA=b"] })
        ));
    }
}
