//! Typed *notes*: small records in which a provider keeps the state of work on a home's history, such as a move to
//! another region.
//!
//! Each note is JSON in the table `home_secrets`, under the name `KIND/ID`, where ID is the home's id.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use hearsay_home_core::model::summary::ahead::FutureHistory;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Database, Home};
use crate::problem::Problem;
use crate::provider::notices::OutageRecord;
use crate::provider::series::{CopyPosition, JournalCursor, SeriesName};
use crate::provider::sql::{Statement, cells};

/// A type that is stored as a note. A home has at most one note of each kind.
pub(in crate::provider) trait Note: Serialize + DeserializeOwned + Send + Sync {
    const KIND: &str;
}

// Implements `Note` for each type, and lists all kinds in `KINDS`.
macro_rules! kinds {
    ($($note:ty = $kind:literal),*) => {
        pub(super) const KINDS: &[&str] = &[$($kind),*];
        $(impl Note for $note { const KIND: &str = $kind; })*
    };
}
kinds!(
    Move = "move",
    FormerRegions = "left",
    HistorySize = "size",
    Resync = "resync",
    AheadWatches = "ahead",
    DamagedSummaries = "damaged",
    OutageRecord = "outage"
);

/// An unfinished move of a home's history between two regions.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::provider) struct Move {
    pub(in crate::provider) from: String,
    pub(in crate::provider) to: String,
    pub(in crate::provider) phase: MovePhase,
    /// The progress of the copy.
    pub(in crate::provider) position: CopyPosition,
    /// The reason why the last step failed.
    pub(in crate::provider) error: Option<String>,
}

/// The phase of a move. `Start` prepares the new store, and with `overwrite` may replace history of the home there.
/// `Copy` copies the history, and keeps the former store's cursor to set it in the new one.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::provider) enum MovePhase {
    Start {
        overwrite: bool,
    },
    Copy {
        cursor: JournalCursor,
    },
    /// The home is in its new region and takes readings again. The former store is being emptied.
    Clean,
}

/// The regions that a home has left, and that may still have some of its history.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct FormerRegions(pub(in crate::provider) BTreeSet<String>);

/// The size of a home's history when it was last counted.
#[derive(Serialize, Deserialize)]
pub(in crate::provider) struct HistorySize {
    pub(in crate::provider) readings: i64,
    /// An estimate of the bytes, if the store allows one.
    pub(in crate::provider) bytes: Option<i64>,
    pub(in crate::provider) at: i64,
    pub(in crate::provider) cursor: Option<JournalCursor>,
}

/// A resynchronisation: the home's module has been asked to send its readings up to this cursor again.
#[derive(Serialize, Deserialize)]
pub(in crate::provider) struct Resync(pub(in crate::provider) JournalCursor);

/// The history that is dated far in the future and is being watched for expiry, by the address of its store.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct AheadWatches(pub(in crate::provider) BTreeMap<String, FutureHistory>);

/// The damaged rows of summaries that have been replaced, newest first, each with its point, day and text. The day is
/// `None` for the row that records the progress of summarising.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct DamagedSummaries(pub(in crate::provider) Vec<(SeriesName, Option<i64>, String)>);

/// Returns the statement that saves a note, unless its home is being deleted.
pub(in crate::provider) fn put_note<T: Note>(home: &Home, note: &T) -> Statement {
    // An empty password hash marks a home that is being deleted.
    let sql =
        "INSERT INTO home_secrets SELECT ?1, ?2 FROM home_homes WHERE name = ?3 AND id = ?4 AND password_hash <> ''
        ON CONFLICT (name) DO UPDATE SET secret = excluded.secret";
    let json = serde_json::json!(note).to_string();
    Statement::One(sql, cells![&note_name::<T>(home), &json, &home.name, &home.id])
}

/// Returns the statement that deletes the home's note of type `T`.
pub(in crate::provider) fn clear_note<T: Note>(home: &Home) -> Statement {
    super::deletion::delete_note(&note_name::<T>(home))
}

/// Returns the statement that changes a home's region. It fails if the home has moved meanwhile, or is being deleted.
pub(in crate::provider) fn set_region(home: &Home, region: &str) -> Statement {
    let sql = "UPDATE home_homes SET region = ?4
        WHERE name = ?1 AND id = ?2 AND region = ?3 AND password_hash <> '' RETURNING name";
    Statement::Required(sql, cells![&home.name, &home.id, &home.region, region])
}

pub(in crate::provider) fn note_name<T: Note>(home: &Home) -> String {
    format!("{}/{}", T::KIND, home.id)
}

impl Database {
    pub(in crate::provider) async fn note<T: Note>(&self, home: &Home) -> Result<Option<T>, Problem> {
        let sql = "SELECT secret FROM home_secrets WHERE name = ?1";
        let rows = self.0.read(sql, cells![&note_name::<T>(home)]).await?;
        rows.first().map(|row| self.parse_json(row, 0)).transpose()
    }

    /// Returns all notes of type `T`, by the ids of their homes. Notes that cannot be parsed are left out.
    pub(in crate::provider) async fn notes<T: Note>(&self) -> Result<HashMap<String, T>, Problem> {
        let sql = "SELECT substr(name, length(?1) + 2), secret FROM home_secrets WHERE name LIKE ?1 || '/%'";
        let rows = self.0.read(sql, cells![T::KIND]).await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some((row.text(0), self.parse_json(row, 1).ok()?)))
            .collect())
    }

    pub(in crate::provider) async fn commit(&self, statements: Vec<Statement>) -> Result<(), Problem> {
        self.0.write(statements).await.map(drop)
    }

    /// Deletes the notes of homes that no longer exist. Release 0.1.2 leaves them behind when it deletes a home.
    pub(in crate::provider) async fn delete_orphaned_notes(&self) -> Result<(), Problem> {
        let sql = "DELETE FROM home_secrets
            WHERE name LIKE ?1 || '/%' AND substr(name, length(?1) + 2) NOT IN (SELECT id FROM home_homes)";
        // Three kinds of notes have no `Note` type: the home's suspension, its module's protocol level, and its
        // replaced settings.
        let statements = KINDS
            .iter()
            .chain(&["suspended", "level", "replaced"])
            .map(|&kind| Statement::One(sql, cells![kind]))
            .collect();
        self.commit(statements).await
    }

    /// Resets the marker of the home's catalogue, so that the provider responds to the module's next message by asking
    /// for all descriptions and values. The catalogue lists the home's points, and the marker (`catalog_boot` and
    /// `catalog_n`) names the last message that has been applied to it.
    pub(in crate::provider) async fn reset_catalog_marker(&self, home: &Home) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET catalog_boot = '', catalog_n = 0 WHERE name = ?1";
        self.commit(vec![Statement::One(sql, cells![&home.name])]).await
    }
}

#[test]
fn stored_notes_open_whole() {
    let sample: serde_json::Value = include_str!("../../../tests/samples/provider-notes-1.json")
        .parse()
        .unwrap();
    // The record of an outage has a sample of its own.
    let stored = serde_json::json!(Vec::from_iter(
        KINDS
            .iter()
            .filter(|&&kind| kind != OutageRecord::KIND)
            .chain(&["phases"])
            .map(|kind| &sample[kind])
    ));
    let read = <(
        Vec<Move>,
        FormerRegions,
        HistorySize,
        Resync,
        AheadWatches,
        DamagedSummaries,
        Vec<MovePhase>,
    )>::deserialize(&stored)
    .unwrap();
    assert_eq!(serde_json::json!(read), stored);
}
