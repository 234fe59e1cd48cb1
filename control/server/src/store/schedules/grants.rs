//! Stores the *grantees* of a schedule: the accounts that may run it and read the output of its runs, whatever their
//! roles. A grant ends with its schedule or its account.

use std::collections::BTreeSet;

use hearsay_control::model::job::JobId;

use super::read_schedule;
use crate::schedules::Schedule;
use crate::store::Store;
use crate::store::database::{Database, Result, params};

/// Adds a grant. It adds nothing if the account has just been removed.
pub(super) fn add(database: &Database, schedule: &Schedule, account: &str) -> Result<()> {
    let sql = "INSERT INTO schedule_grantee SELECT ?1, name, ?3 FROM account WHERE name = ?2 ON CONFLICT DO NOTHING";
    database.execute(sql, params![schedule.name, account, schedule.id])
}

pub(super) fn remove(database: &Database, schedule: &Schedule, account: &str) -> Result<()> {
    let sql = "DELETE FROM schedule_grantee WHERE name = ?1 AND account = ?2";
    database.execute(sql, params![schedule.name, account])
}

impl Store {
    /// Returns the accounts that have been allowed to run a schedule.
    pub(crate) fn grantees_of_schedule(&self, name: &str) -> Result<BTreeSet<String>> {
        let sql = "SELECT account FROM schedule_grantee WHERE name = ?1";
        Ok(BTreeSet::from_iter(
            self.query_all(sql, params![name], |row| row.get(0))?,
        ))
    }

    /// Returns the names of the schedules that an account has been allowed to run.
    pub(crate) fn schedules_of_grantee(&self, account: &str) -> Result<BTreeSet<String>> {
        let sql = "SELECT name FROM schedule_grantee WHERE account = ?1";
        Ok(BTreeSet::from_iter(
            self.query_all(sql, params![account], |row| row.get(0))?,
        ))
    }

    /// Returns whether a grant lets the account read a job. For a patch or sync, that includes its rollbacks.
    pub(crate) fn is_grantee_of_job(&self, account: &str, job: JobId) -> Result<bool> {
        let update = self.update_of_action(job, self.first_action(job)?.as_ref())?;
        let origin = match (self.origin_of_job(job)?, update) {
            (None, Some(update)) => self.origin_of_job(update.id)?,
            (origin, _) => origin,
        };
        let Some(origin) = origin else { return Ok(false) };

        let sql =
            "SELECT content FROM schedule JOIN schedule_grantee USING (name) WHERE account = ?1 AND schedule_id = ?2";
        let Some(schedule) = self.query_one(sql, params![account, origin.schedule_id], read_schedule)? else {
            return Ok(false);
        };

        // A grant needs only an admin of the schedule's present clusters, so it must not open earlier runs elsewhere.
        let clusters = self.clusters_of_job(job)?;
        Ok(!clusters.is_empty() && clusters.iter().all(|cluster| schedule.clusters.contains(cluster)))
    }
}
