//! The database's part in the deletion of a home.

use std::collections::HashMap;

use gossip_node::http::Problem;
use server_base::secret;
use tracing::warn;

use super::notes::{KINDS, Move, Phase};
use super::{Database, Home, level_of, note, replaced_of};
use crate::provider::place::Place;
use crate::provider::sql::{Rewrite, Row, Statement, cells};

/// Marks a deletion that lacks only the rewrite of a large file.
const FRAGMENTS: &str = "fragments";

impl Database {
    /// Returns the ids of those of some homes that exist and are not being deleted. Each has the region that takes its
    /// readings, which is none while its history is being copied.
    pub(in crate::provider) async fn active(&self, names: &[&str]) -> Result<HashMap<String, Option<String>>, Problem> {
        let sql = if self.0.is_sqlite() {
            "SELECT id, region, (SELECT secret FROM home_secrets WHERE name = 'move/' || id) FROM home_homes
            WHERE password_hash <> '' AND name IN (SELECT value FROM json_each(?1))"
        } else {
            "SELECT id, region, (SELECT secret FROM home_secrets WHERE name = 'move/' || id) FROM home_homes
            WHERE password_hash <> '' AND name = ANY (ARRAY(SELECT json_array_elements_text(?1::json)))"
        };
        let rows = self.0.read(sql, cells![&serde_json::json!(names).to_string()]).await?;
        let is_open = |row: &Row| {
            row.maybe_text(2).is_none() || self.parse::<Move>(row, 2).is_ok_and(|it| it.phase == Phase::Clean)
        };
        Ok(rows.iter().map(|row| (row.text(0), is_open(row).then(|| row.text(1)))).collect())
    }

    /// Deletes a home, unless it has a token again. [`Self::finish_deletion`] must follow.
    pub(in crate::provider) async fn delete_home(&self, home: &Home) -> Result<(), Problem> {
        let sql = "DELETE FROM home_homes WHERE name = ?1 AND id = ?2 AND password_hash = '' RETURNING name";
        let delete = Statement::Required(sql, cells![&home.name, &home.id]);
        let [replaced, level] = [replaced_of(home), level_of(home)].map(|name| remove(&name));
        let mut statements = vec![delete, replaced, level, note(&unfinished(&home.name), "")];
        statements.extend(KINDS.iter().chain(&["suspended"]).map(|kind| remove(&format!("{kind}/{}", home.id))));
        self.commit(statements).await
    }

    pub(in crate::provider) async fn is_unfinished(&self, name: &str, rewrite: Rewrite) -> Result<bool, Problem> {
        Ok(self.secret(&unfinished(name)).await?.is_some_and(|mark| mark != FRAGMENTS || rewrite == Rewrite::Always))
    }

    pub(in crate::provider) async fn finish_deletion(&self, name: &str, rewrite: Rewrite) -> Result<(), Problem> {
        let last = if self.0.scrub(rewrite).await? {
            remove(&unfinished(name))
        } else {
            warn!("unused space in SQLite's file may keep fragments of {name}: repeat its deletion with ?rewrite=true");
            note(&unfinished(name), FRAGMENTS)
        };
        self.0.write(vec![last]).await.map(drop)
    }

    pub(in crate::provider) async fn places(&self) -> Result<Vec<Place>, Problem> {
        let sql = "SELECT substr(name, 7), secret FROM home_secrets WHERE name LIKE 'place/%' ORDER BY name";
        Ok(self.0.read(sql, cells![]).await?.iter().map(|row| Place::named(row.text(0), row.text(1))).collect())
    }

    pub(in crate::provider) async fn add_place(&self, place: &Place) -> Result<(), Problem> {
        self.0.write(vec![note(&format!("place/{}", place.name), &place.address)]).await.map(drop)
    }

    pub(in crate::provider) async fn retire_place(&self, place: &str) -> Result<(), Problem> {
        self.0.write(vec![remove(&format!("place/{place}"))]).await.map(drop)
    }
}

pub(super) fn remove(name: &str) -> Statement {
    Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![name])
}

/// Names the mark of an unfinished deletion, which must not put the home's name into the files again.
fn unfinished(name: &str) -> String {
    format!("deleting/{}", secret::hash(name))
}
