//! Stores named secrets, with their values encrypted.
//!
//! Values are read only when the server loads its state. The API's handlers get rows without them.

use std::collections::{BTreeMap, BTreeSet};

use hearsay_control::model::job::NewJob;
use hearsay_control::model::secret::{Secret, SecretObstacle, SecretReferences, covers};
use hearsay_control::model::time::Time;
use serde::Serialize;

use super::Store;
use super::database::{Database, Result, SqlRow, params};
use super::rows::{read_json, read_u64, sql_int, to_json, upsert};

/// A secret, without its value.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Secret"))]
pub(crate) struct SecretRow {
    pub(crate) name: String,
    /// The clusters whose hosts may get the value. `*` stands for all.
    pub(crate) clusters: BTreeSet<String>,
    pub(crate) updated_at: Time,
    pub(crate) updated_by: String,
    /// False if the key that encrypted the value is missing.
    #[serde(rename = "readable")]
    pub(crate) is_readable: bool,
}

/// A change to the table of secrets.
pub(crate) enum SecretChange {
    Put { row: SecretRow, value: String },
    Remove(String),
}

impl SecretChange {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Put { row, .. } => &row.name,
            Self::Remove(name) => name,
        }
    }
}

/// Returns why a job could not get the secrets to which it refers, or `None` if it could. `stage_clusters` has the
/// clusters of each stage's hosts.
pub(crate) fn obstacle(job: &NewJob, stage_clusters: &[BTreeSet<String>], secrets: &[SecretRow]) -> Option<String> {
    job.stage
        .iter()
        .zip(stage_clusters)
        .enumerate()
        .find_map(|(index, (stage, clusters))| {
            let references = &stage.options.secrets;
            let detail = clusters
                .iter()
                .find_map(|cluster| obstacle_in_cluster(references, cluster, secrets))?;
            Some(format!("stage {}: {detail}", index + 1))
        })
}

/// Returns why the hosts of a cluster could not get the secrets of these references, or `None` if they could.
pub(crate) fn obstacle_in_cluster(
    references: &SecretReferences,
    cluster: &str,
    secrets: &[SecretRow],
) -> Option<String> {
    references.values().find_map(|name| {
        let obstacle = match secrets.iter().find(|row| row.name == *name) {
            None => SecretObstacle::Missing,
            Some(row) if !covers(&row.clusters, cluster) => SecretObstacle::OtherCluster,
            Some(row) if !row.is_readable => SecretObstacle::Unreadable,
            Some(_) => return None,
        };
        Some(obstacle.describe(name, cluster))
    })
}

pub(super) fn write(database: &Database, change: &SecretChange) -> Result<()> {
    match change {
        SecretChange::Put { row, value } => {
            let key_columns = 1;
            let columns = "name, clusters, value, updated_at, updated_by";
            let values = params![
                row.name,
                to_json(&row.clusters),
                database.encrypt_json(value)?,
                sql_int(row.updated_at.0),
                row.updated_by
            ];
            upsert(database, "secret", key_columns, columns, values)
        }
        SecretChange::Remove(name) => database.execute("DELETE FROM secret WHERE name = ?1", params![name]),
    }
}

impl Store {
    /// Returns all secrets without their values, sorted by name.
    pub(crate) fn secrets(&self) -> Result<Vec<SecretRow>> {
        self.secret_rows(None)
    }

    /// Returns one secret without its value.
    pub(crate) fn secret(&self, name: &str) -> Result<Option<SecretRow>> {
        Ok(self.secret_rows(Some(name))?.pop())
    }

    fn secret_rows(&self, name: Option<&str>) -> Result<Vec<SecretRow>> {
        // The beginning of an encrypted value names its key.
        let sql = "SELECT name, clusters, updated_at, updated_by, substr(value, 1, 64) FROM secret
                   WHERE ?1 IS NULL OR name = ?1 ORDER BY name";
        self.query_all(sql, params![name], |row| {
            Ok(SecretRow {
                name: row.get(0)?,
                clusters: read_json(row, 1)?,
                updated_at: Time(read_u64(row, 2)?),
                updated_by: row.get(3)?,
                is_readable: self.0.keys.can_read(&row.get::<String>(4)?),
            })
        })
    }

    /// Returns all secrets by name, with the values whose keys are present.
    pub(crate) fn secrets_with_values(&self) -> Result<BTreeMap<String, Secret>> {
        let read = |row: &SqlRow| {
            let secret = Secret {
                clusters: read_json(row, 1)?,
                value: self.0.decrypt_json_if_readable(row, 2)?,
            };
            Ok((row.get(0)?, secret))
        };
        let secrets = self.query_all("SELECT name, clusters, value FROM secret", &[], read)?;
        Ok(secrets.into_iter().collect())
    }
}
