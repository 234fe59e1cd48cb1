//! Keeps what a module with a provider must remember about its own edits of the settings.

use hearsay_home_core::model::settings::LocalEdits;
use rusqlite::{OptionalExtension as _, Result};

use super::Store;

/// The name of the row in the table `states`. It ends with the version of its format.
const STATE_NAME: &str = "local-edits/1";

impl Store {
    pub(crate) fn local_edits(&self) -> Result<LocalEdits> {
        let select = "SELECT json FROM states WHERE name = ?1";
        let json: Option<String> = self
            .connection
            .query_row(select, [STATE_NAME], |row| row.get(0))
            .optional()?;
        Ok(json
            .and_then(|json| serde_json::from_str(&json).ok())
            .unwrap_or_default())
    }

    pub(crate) fn save_local_edits(&self, edits: &LocalEdits) -> Result<()> {
        let row = (STATE_NAME, serde_json::json!(edits).to_string());
        self.connection
            .execute("REPLACE INTO states VALUES (?1, ?2)", row)
            .map(drop)
    }
}
