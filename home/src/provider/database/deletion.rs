//! The database's part in the deletion of a home.

use std::collections::HashSet;

use gossip_node::http::Problem;
use server_base::secret;

use super::{Database, Home, note, replaced_of};
use crate::provider::sql::{Statement, cells};

impl Database {
    /// Returns the ids of those of some homes that exist and are not being deleted.
    pub(in crate::provider) async fn active(&self, names: &[&str]) -> Result<HashSet<String>, Problem> {
        let sql = if self.0.is_sqlite() {
            "SELECT id FROM home_homes WHERE password_hash <> '' AND name IN (SELECT value FROM json_each(?1))"
        } else {
            "SELECT id FROM home_homes
            WHERE password_hash <> '' AND name = ANY (ARRAY(SELECT json_array_elements_text(?1::json)))"
        };
        let rows = self.0.read(sql, cells![&serde_json::json!(names).to_string()]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    /// Deletes a home, unless it has a token again. [`Self::finish_deletion`] must follow.
    pub(in crate::provider) async fn delete_home(&self, home: &Home) -> Result<(), Problem> {
        let sql = "DELETE FROM home_homes WHERE name = ?1 AND id = ?2 AND password_hash = '' RETURNING name";
        let delete = Statement::Required(sql, cells![&home.name, &home.id]);
        self.0.write(vec![delete, remove(&replaced_of(home)), note(&unfinished(&home.name), "")]).await.map(drop)
    }

    pub(in crate::provider) async fn is_unfinished(&self, name: &str) -> Result<bool, Problem> {
        Ok(self.secret(&unfinished(name)).await?.is_some())
    }

    pub(in crate::provider) async fn finish_deletion(&self, name: &str) -> Result<(), Problem> {
        self.0.scrub().await?;
        self.0.write(vec![remove(&unfinished(name))]).await.map(drop)
    }

    /// Returns the places outside of the database that have had data of homes.
    pub(in crate::provider) async fn places(&self) -> Result<Vec<String>, Problem> {
        let rows = self.0.read("SELECT secret FROM home_secrets WHERE name LIKE 'place/%'", cells![]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    pub(in crate::provider) async fn add_place(&self, place: &str) -> Result<(), Problem> {
        self.0.write(vec![note(&format!("place/{place}"), place)]).await.map(drop)
    }

    pub(in crate::provider) async fn retire_place(&self, place: &str) -> Result<(), Problem> {
        self.0.write(vec![remove(&format!("place/{place}"))]).await.map(drop)
    }
}

fn remove(name: &str) -> Statement {
    Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![name])
}

/// Names the mark of an unfinished deletion, which must not put the home's name into the files again.
fn unfinished(name: &str) -> String {
    format!("deleting/{}", secret::hash(name))
}
