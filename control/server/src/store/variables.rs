//! Stores the variables that `host import` gives to hosts. They are encrypted, because inventories hold passwords.

use std::collections::BTreeMap;

use hearsay_control::model::inventory::Variables;

use super::Store;
use super::database::{Database, Result, SqlRow, params};
use super::rows::upsert;

/// Replaces the variables of a host.
pub(super) fn write(database: &Database, host: &str, variables: &Variables) -> Result<()> {
    if variables.is_empty() {
        return database.execute("DELETE FROM host_variables WHERE host = ?1", params![host]);
    }
    let key_columns = 1;
    let values = params![host, database.encrypt_json(variables)?];
    upsert(database, "host_variables", key_columns, "host, content", values)
}

impl Store {
    /// Returns the variables of each host that has any. Fails if a key is missing, because a template would otherwise
    /// take its defaults in their place.
    pub(crate) fn host_variables(&self) -> Result<BTreeMap<String, Variables>> {
        let read = |row: &SqlRow| Ok((row.get(0)?, self.0.decrypt_json(row, 1)?));
        let rows = self.query_all("SELECT host, content FROM host_variables", &[], read)?;
        Ok(rows.into_iter().collect())
    }

    /// Returns the variables of one host, or `None` if their key is missing.
    pub(crate) fn variables_of(&self, host: &str) -> Result<Option<Variables>> {
        let sql = "SELECT content FROM host_variables WHERE host = ?1";
        let row = self.query_one(sql, params![host], |row| self.0.decrypt_json_if_readable(row, 0))?;
        Ok(row.unwrap_or_else(|| Some(Variables::new())))
    }
}
