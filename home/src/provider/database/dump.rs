//! Notices that a PostgreSQL database was restored from a dump, so that its keys wait as after `hearsay-home restore`.
//!
//! A note holds the id of the transaction that wrote it, which PostgreSQL also keeps in the row's hidden column `xmin`.
//! A replica has the same rows, so a failover changes neither. `pg_restore` writes the row in another transaction.

use tracing::info;

use super::Database;
use crate::problem::Problem;
use crate::provider::sql::{SqlError, Statement, cells};

const NOTE_NAME: &str = "database/written";

impl Database {
    /// Makes the keys of all homes wait for confirmation, if this is the first start after a dump was restored.
    pub(in crate::provider) async fn hold_keys_of_dump(&self) -> Result<(), Problem> {
        let select = "SELECT secret, xmin::text FROM home_secrets WHERE name = ?1";
        match self.0.read(select, cells![NOTE_NAME]).await?.first() {
            Some(row) if row.text(0) == row.text(1) => return Ok(()),
            Some(_) => {
                self.hold_all_keys().await?;
                info!("the database was restored: each home's keys wait until its module or its owner confirms them");
            }
            None => {}
        }

        // `xmin` has only the low 32 bits of the id.
        let mark = "INSERT INTO home_secrets VALUES (?1, (txid_current() % 4294967296)::text)
            ON CONFLICT (name) DO UPDATE SET secret = excluded.secret";
        self.commit(vec![Statement::One(mark, cells![NOTE_NAME])]).await
    }

    async fn hold_all_keys(&self) -> Result<(), Problem> {
        for home in self.homes().await? {
            let mut settings = self.settings(&home.name).await?.unwrap_or_default();
            if !settings.hold_restored_keys() {
                continue;
            }

            let json = serde_json::json!(settings).to_string();
            match self.save_settings(&home, &settings, &json, None).await {
                // Another process that is starting has got to this home first.
                Ok(()) | Err(SqlError::Conflict) => {}
                Err(failure) => return Err(self.0.report_failure(failure)),
            }
        }
        Ok(())
    }
}
