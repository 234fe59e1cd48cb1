//! Notes about the history of a home. Each is JSON among the secrets, under the name `KIND/ID`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use gossip_node::http::Problem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Database, Home};
use crate::model::summary::ahead::Ahead;
use crate::provider::series::{Cursor, Name, Position};
use crate::provider::sql::{Statement, cells};

pub(in crate::provider) trait Note: Serialize + DeserializeOwned + Send + Sync {
    const KIND: &str;
}

macro_rules! kinds {
    ($($note:ty = $kind:literal),*) => {
        pub(super) const KINDS: &[&str] = &[$($kind),*];
        $(impl Note for $note { const KIND: &str = $kind; })*
    };
}
kinds!(Move = "move", Left = "left", Size = "size", Resync = "resync", Watches = "ahead", SetAside = "damaged");

/// An unfinished move between two regions.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::provider) struct Move {
    pub(in crate::provider) from: String,
    pub(in crate::provider) to: String,
    pub(in crate::provider) phase: Phase,
    pub(in crate::provider) position: Position,
    /// The reason why the last step failed.
    pub(in crate::provider) error: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::provider) enum Phase {
    Start {
        overwrite: bool,
    },
    Copy {
        cursor: Cursor,
    },
    /// The home is in its new region and takes readings again. The former store is being emptied.
    Clean,
}

/// Former regions that may still have history.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct Left(pub(in crate::provider) BTreeSet<String>);

/// The result of the last count.
#[derive(Serialize, Deserialize)]
pub(in crate::provider) struct Size {
    pub(in crate::provider) readings: i64,
    pub(in crate::provider) bytes: Option<i64>,
    pub(in crate::provider) at: i64,
    pub(in crate::provider) cursor: Option<Cursor>,
}

/// The readings up to this cursor have been requested again.
#[derive(Serialize, Deserialize)]
pub(in crate::provider) struct Resync(pub(in crate::provider) Cursor);

/// History that is far ahead, by the address of its store.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct Watches(pub(in crate::provider) BTreeMap<String, Ahead>);

/// Point, day and text of damaged rows of summaries, newest first.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::provider) struct SetAside(pub(in crate::provider) Vec<(Name, Option<i64>, String)>);

/// Returns the statement that saves a note, unless its home is being deleted.
pub(in crate::provider) fn put<T: Note>(home: &Home, note: &T) -> Statement {
    let sql =
        "INSERT INTO home_secrets SELECT ?1, ?2 FROM home_homes WHERE name = ?3 AND id = ?4 AND password_hash <> ''
        ON CONFLICT (name) DO UPDATE SET secret = excluded.secret";
    Statement::One(sql, cells![&name::<T>(home), &serde_json::json!(note).to_string(), &home.name, &home.id])
}

pub(in crate::provider) fn clear<T: Note>(home: &Home) -> Statement {
    super::deletion::remove(&name::<T>(home))
}

/// Returns the statement that changes a region. It fails if the home has moved meanwhile, or is being deleted.
pub(in crate::provider) fn set_region(home: &Home, region: &str) -> Statement {
    let sql = "UPDATE home_homes SET region = ?4
        WHERE name = ?1 AND id = ?2 AND region = ?3 AND password_hash <> '' RETURNING name";
    Statement::Required(sql, cells![&home.name, &home.id, &home.region, region])
}

fn name<T: Note>(home: &Home) -> String {
    format!("{}/{}", T::KIND, home.id)
}

impl Database {
    pub(in crate::provider) async fn note<T: Note>(&self, home: &Home) -> Result<Option<T>, Problem> {
        let rows = self.0.read("SELECT secret FROM home_secrets WHERE name = ?1", cells![&name::<T>(home)]).await?;
        rows.first().map(|row| self.parse(row, 0)).transpose()
    }

    /// Returns the readable notes of a kind, by the ids of their homes.
    pub(in crate::provider) async fn notes<T: Note>(&self) -> Result<HashMap<String, T>, Problem> {
        let sql = "SELECT substr(name, length(?1) + 2), secret FROM home_secrets WHERE name LIKE ?1 || '/%'";
        let rows = self.0.read(sql, cells![T::KIND]).await?;
        Ok(rows.iter().filter_map(|row| Some((row.text(0), self.parse(row, 1).ok()?))).collect())
    }

    pub(in crate::provider) async fn commit(&self, statements: Vec<Statement>) -> Result<(), Problem> {
        self.0.write(statements).await.map(drop)
    }

    /// Deletes the notes of homes that the release 0.1.2 has deleted.
    pub(in crate::provider) async fn sweep_notes(&self) -> Result<(), Problem> {
        let sql = "DELETE FROM home_secrets
            WHERE name LIKE ?1 || '/%' AND substr(name, length(?1) + 2) NOT IN (SELECT id FROM home_homes)";
        self.commit(
            KINDS
                .iter()
                .chain(&["suspended", "level", "replaced"])
                .map(|&kind| Statement::One(sql, cells![kind]))
                .collect(),
        )
        .await
    }

    /// Makes the collector ask a module for all descriptions and values, at its next message.
    pub(in crate::provider) async fn outdate_catalog(&self, home: &Home) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET catalog_boot = '', catalog_n = 0 WHERE name = ?1";
        self.commit(vec![Statement::One(sql, cells![&home.name])]).await
    }
}

#[test]
fn stored_notes_open_whole() {
    let sample: serde_json::Value = include_str!("../../../tests/samples/provider-notes-1.json").parse().unwrap();
    let stored = serde_json::json!(Vec::from_iter(KINDS.iter().chain(&["phases"]).map(|kind| &sample[kind])));
    let read = <(Vec<Move>, Left, Size, Resync, Watches, SetAside, Vec<Phase>)>::deserialize(&stored).unwrap();
    assert_eq!(serde_json::json!(read), stored);
}
