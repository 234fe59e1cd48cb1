//! The queries with which a provider deletes a home from its database, and keeps the list of places that a deletion
//! must reach.
//!
//! A home that is being deleted has an empty `password_hash`.

use std::collections::HashMap;

use hearsay_service::secret;
use tracing::warn;

use super::notes::{KINDS, Move, MovePhase};
use super::{Database, Home, replaced_note_name, upsert_note};
use crate::problem::Problem;
use crate::provider::place::DataPlace;
use crate::provider::sql::{SqlRow, Statement, VacuumPolicy, cells};

/// The content of an unfinished deletion's mark when all that remains is to rewrite a large SQLite file.
const FRAGMENTS_MARK: &str = "fragments";

impl Database {
    /// Returns the homes among `names` that exist and are not being deleted, by id. The value is the region that takes
    /// the home's readings, or `None` while its history is being copied to another region.
    pub(in crate::provider) async fn active_homes(
        &self,
        names: &[&str],
    ) -> Result<HashMap<String, Option<String>>, Problem> {
        let sql = if self.0.is_sqlite() {
            "SELECT id, region, (SELECT secret FROM home_secrets WHERE name = 'move/' || id) FROM home_homes
            WHERE password_hash <> '' AND name IN (SELECT value FROM json_each(?1))"
        } else {
            "SELECT id, region, (SELECT secret FROM home_secrets WHERE name = 'move/' || id) FROM home_homes
            WHERE password_hash <> '' AND name = ANY (ARRAY(SELECT json_array_elements_text(?1::json)))"
        };
        let rows = self.0.read(sql, cells![&serde_json::json!(names).to_string()]).await?;

        // Column 2 is the note about a move to another region, if any. In the phase `Clean`, the copying is over, and
        // only the former store is still being emptied.
        let takes_readings = |row: &SqlRow| {
            row.maybe_text(2).is_none()
                || self
                    .parse_json::<Move>(row, 2)
                    .is_ok_and(|current| current.phase == MovePhase::Clean)
        };
        Ok(rows
            .iter()
            .map(|row| (row.text(0), takes_readings(row).then(|| row.text(1))))
            .collect())
    }

    /// Deletes a home and its notes, and leaves the mark of an unfinished deletion. Fails if the home has been given a
    /// login token again, so that its `password_hash` is no longer empty. [`Self::finish_deletion`] must follow.
    pub(in crate::provider) async fn delete_home(&self, home: &Home) -> Result<(), Problem> {
        let sql = "DELETE FROM home_homes WHERE name = ?1 AND id = ?2 AND password_hash = '' RETURNING name";
        let delete = Statement::Required(sql, cells![&home.name, &home.id]);
        // These notes hold the provider's settings that the household's own have overwritten, and the level of the
        // module's settings.
        let [replaced, level] = [replaced_note_name(home), super::level_note_name(home)].map(|name| delete_note(&name));
        let mut statements = vec![
            delete,
            replaced,
            level,
            upsert_note(&deletion_mark_name(&home.name), ""),
        ];
        // `KINDS` lists further kinds of notes, which are named `KIND/HOME_ID`.
        statements.extend(
            KINDS
                .iter()
                .chain(&["suspended"])
                .map(|kind| delete_note(&format!("{kind}/{}", home.id))),
        );
        self.commit(statements).await
    }

    /// Returns whether `finish_deletion` has work left for the deleted home `name`. Remaining fragments count only if
    /// `rewrite` forces the file to be rewritten.
    pub(in crate::provider) async fn has_unfinished_deletion(
        &self,
        name: &str,
        rewrite: VacuumPolicy,
    ) -> Result<bool, Problem> {
        let mark = self.secret(&deletion_mark_name(name)).await?;
        Ok(mark.is_some_and(|mark| mark != FRAGMENTS_MARK || rewrite == VacuumPolicy::Always))
    }

    /// Removes the remains of a deleted home from SQLite's files. The mark of the unfinished deletion is removed too,
    /// unless fragments may be left.
    pub(in crate::provider) async fn finish_deletion(&self, name: &str, rewrite: VacuumPolicy) -> Result<(), Problem> {
        let is_free_of_fragments = self.0.scrub(rewrite).await?;
        let update_mark = if is_free_of_fragments {
            delete_note(&deletion_mark_name(name))
        } else {
            warn!("unused space in SQLite's file may keep fragments of {name}: repeat its deletion with ?rewrite=true");
            upsert_note(&deletion_mark_name(name), FRAGMENTS_MARK)
        };
        self.0.write(vec![update_mark]).await.map(drop)
    }

    /// Returns all places. Each is a note called `place/NAME`, whose content (column `secret`) is the place's address.
    pub(in crate::provider) async fn places(&self) -> Result<Vec<DataPlace>, Problem> {
        let sql = "SELECT substr(name, 7), secret FROM home_secrets WHERE name LIKE 'place/%' ORDER BY name";
        let rows = self.0.read(sql, cells![]).await?;
        Ok(rows
            .iter()
            .map(|row| DataPlace::named(row.text(0), row.text(1)))
            .collect())
    }

    pub(in crate::provider) async fn add_place(&self, place: &DataPlace) -> Result<(), Problem> {
        self.0
            .write(vec![upsert_note(&format!("place/{}", place.name), &place.address)])
            .await
            .map(drop)
    }

    /// Removes a place from the list, so that deletions no longer wait for it.
    pub(in crate::provider) async fn retire_place(&self, place: &str) -> Result<(), Problem> {
        self.0
            .write(vec![delete_note(&format!("place/{place}"))])
            .await
            .map(drop)
    }
}

/// Returns the statement that deletes the note `name` from the table of secrets.
pub(super) fn delete_note(name: &str) -> Statement {
    Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![name])
}

/// Returns the name of the mark of an unfinished deletion. It uses a hash, so that the mark does not put the home's
/// name back into the files.
fn deletion_mark_name(name: &str) -> String {
    format!("deleting/{}", secret::hash(name))
}
