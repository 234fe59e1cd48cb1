//! The control server's tables of stacks and services, and of each service's settings versions and operations.

use hearsay_control::fleet::ServiceChange;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use hearsay_control::services::stack::Stack;
use hearsay_control::services::{Operation, Service, Version};

use super::Store;
use super::database::{Database, Result, params};
use super::rows::{read_json, sql_int, to_json, upsert};

/// A change to the tables of stacks and services.
pub(crate) enum ServiceTableChange {
    /// A change that the fleet has decided.
    Fleet(ServiceChange),
    /// Adds a stack, unless one with the same name and version exists.
    Stack(Box<Stack>),
}

pub(super) fn write(database: &Database, change: &ServiceTableChange) -> Result<()> {
    // The number that is passed to `upsert` says how many of the leading columns form the primary key.
    match change {
        ServiceTableChange::Stack(stack) => {
            // The columns are `name`, `version`, `number` (the order of addition), `sha256` and `content`.
            let sql = "INSERT INTO stack VALUES (?1, ?2, (SELECT coalesce(max(number), 0) + 1 FROM stack), ?3, ?4)
                       ON CONFLICT (name, version) DO NOTHING";
            let name = &stack.manifest.name;
            let version = &stack.manifest.version;
            database.execute(sql, params![name, version, stack.artifact.as_str(), to_json(stack)])
        }
        ServiceTableChange::Fleet(ServiceChange::Service(row)) => {
            upsert(
                database,
                "service",
                2,
                "cluster, name, content",
                params![row.cluster, row.name, to_json(row)],
            )?;
            // `config` is the artifact with the rendered files of all the service's members.
            retain_artifact(database, &row.cluster, &row.name, &row.deployment.config)
        }
        ServiceTableChange::Fleet(ServiceChange::Version((cluster, name), row)) => {
            let values = params![cluster, name, row.number, to_json(row)];
            upsert(database, "service_version", 3, "cluster, name, number, content", values)?;
            // A version needs the archives of its software (`package`) and of its stack.
            let mut artifacts = row.recipe.package.iter().chain([&row.recipe.stack.artifact]);
            artifacts.try_for_each(|sha256| retain_artifact(database, cluster, name, sha256))
        }
        ServiceTableChange::Fleet(ServiceChange::Operation(row)) => {
            let ended_at = row.ended_at.map(|time| sql_int(time.0));
            let values = params![sql_int(row.id), row.cluster, row.service, ended_at, to_json(row)];
            upsert(
                database,
                "service_operation",
                1,
                "id, cluster, name, ended_at, content",
                values,
            )
        }
        ServiceTableChange::Fleet(ServiceChange::Remove((cluster, name))) => database.execute(
            "DELETE FROM service WHERE cluster = ?1 AND name = ?2",
            params![cluster, name],
        ),
    }
}

/// Records that a service needs an artifact, which then cannot be removed.
fn retain_artifact(database: &Database, cluster: &str, name: &str, sha256: &Digest) -> Result<()> {
    let sql = "INSERT INTO service_artifact VALUES (?1, ?2, ?3) ON CONFLICT (sha256, cluster, name) DO NOTHING";
    database.execute(sql, params![cluster, name, sha256.as_str()])
}

/// Deletes the operations that ended before `cutoff`, unless their service still exists.
pub(super) fn delete_expired(database: &Database, cutoff: Time) -> Result<()> {
    let sql = "DELETE FROM service_operation WHERE ended_at < ?1 AND NOT EXISTS (SELECT 1 FROM service
                 WHERE service.cluster = service_operation.cluster AND service.name = service_operation.name)";
    database.execute(sql, params![sql_int(cutoff.0)])
}

impl Store {
    /// Returns the stacks that were added, the oldest first.
    pub(crate) fn stacks(&self) -> Result<Vec<Stack>> {
        self.query_all("SELECT content FROM stack ORDER BY number", &[], |row| {
            read_json(row, 0)
        })
    }

    /// Returns the value of the secret with a service's generated password, if it exists and can be decrypted.
    pub(crate) fn password(&self, secret: &str, cluster: &str) -> Result<Option<String>> {
        let found = self.secrets_with_values()?.remove(secret);
        // Somebody may have given the name to a secret that is for other clusters too.
        Ok(found
            .filter(|found| found.clusters.iter().eq([cluster]))
            .and_then(|found| found.value))
    }

    pub(crate) fn services(&self) -> Result<Vec<Service>> {
        self.query_all("SELECT content FROM service ORDER BY cluster, name", &[], |row| {
            read_json(row, 0)
        })
    }

    /// Returns the settings versions of a service, the oldest first.
    pub(crate) fn settings_versions(&self, cluster: &str, name: &str) -> Result<Vec<Version>> {
        let sql = "SELECT content FROM service_version WHERE cluster = ?1 AND name = ?2 ORDER BY number";
        self.query_all(sql, params![cluster, name], |row| read_json(row, 0))
    }

    pub(crate) fn operation(&self, id: JobId) -> Result<Option<Operation>> {
        self.query_one(
            "SELECT content FROM service_operation WHERE id = ?1",
            params![sql_int(id)],
            |row| read_json(row, 0),
        )
    }

    /// Returns the operations of a service with a lower number than `after`, the newest first. The operations of a
    /// removed service that had the same name are left out.
    pub(crate) fn operations(&self, service: &Service, after: Option<u64>, limit: u64) -> Result<Vec<Operation>> {
        let sql = "SELECT content FROM service_operation WHERE cluster = ?1 AND name = ?2 AND id < ?3 AND id >= ?5
                   ORDER BY id DESC LIMIT ?4";
        let after = after.map_or(i64::MAX, sql_int);
        let first = sql_int(service.first_operation);
        self.query_all(
            sql,
            params![service.cluster, service.name, after, sql_int(limit), first],
            |row| read_json(row, 0),
        )
    }

    /// Returns whether an operation of a service has succeeded after this job.
    pub(crate) fn has_later_successful_operation(&self, cluster: &str, name: &str, job: JobId) -> Result<bool> {
        let sql = "SELECT job.id FROM service_operation AS operation JOIN job ON job.id = operation.id
                   WHERE cluster = ?1 AND operation.name = ?2 AND operation.id > ?3 AND state = 'SUCCESSFUL' LIMIT 1";
        Ok(self
            .query_one(sql, params![cluster, name, sql_int(job)], |_| Ok(()))?
            .is_some())
    }

    /// Returns the operations that have not ended, the oldest first.
    pub(super) fn open_operations(&self) -> Result<Vec<Operation>> {
        let sql = "SELECT content FROM service_operation WHERE ended_at IS NULL ORDER BY id";
        self.query_all(sql, &[], |row| read_json(row, 0))
    }

    /// Returns a phrase such as `the stack redis` for one stack, service or schedule that needs an artifact, or `None`
    /// if none of them does.
    pub(super) fn artifact_holder(&self, sha256: &Digest) -> Result<Option<String>> {
        let sql = "SELECT 'the stack ' || name FROM stack WHERE sha256 = ?1
                   UNION ALL SELECT 'the service ' || name FROM service_artifact WHERE sha256 = ?1
                   UNION ALL SELECT 'the schedule ' || name FROM schedule_artifact WHERE sha256 = ?1 LIMIT 1";
        self.query_one(sql, params![sha256.as_str()], |row| row.get(0))
    }
}
