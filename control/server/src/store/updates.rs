//! The control server's tables of updates and components. This file also writes the events of the server's history.
//!
//! An update is a row of the table `rollout`. A patch is stored as an update with the name `patch::NAME`.

use std::collections::BTreeSet;

use anyhow::anyhow;
use hearsay_control::engine::SavedJob;
use hearsay_control::fleet::rolled_back::is_withdrawn;
use hearsay_control::fleet::{FleetChange, HostComponent};
use hearsay_control::model::action::Action;
use hearsay_control::model::job::JobId;
use hearsay_control::model::patch;
use hearsay_control::model::step::Step;
use hearsay_control::model::time::Time;
use hearsay_control::model::update::{SavedUpdate, State, Update, UpdateHost};

use super::accounts::{cluster_of_host, sees_all, sees_host};
use super::database::{Database, Result, SqlRow, StoreError, params};
use super::rows::{read_json, read_u64, sql_int, to_json, upsert, write_event};
use super::{Store, batches};

/// The number of successful updates of a configuration to which a rollback may lead back, even if they are not
/// standing.
const RECENT_UPDATES_MAX: u32 = 20;

/// The query parameters that select the updates of a list.
#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct UpdateFilter {
    /// Only those of this component.
    pub(crate) name: Option<String>,
    /// Number of the last update of the page before.
    pub(crate) after: Option<u64>,
    /// Longest list: 100 at most, which is the default.
    pub(crate) limit: Option<u64>,
}

/// The SQL condition for a row of `rollout` to be standing: the update has succeeded, one of its hosts has the
/// component, and no later update has succeeded on that host.
///
/// A later update that left the host unchanged does not replace an update that changed it, because the earlier update
/// can still be rolled back by itself.
///
/// The column `rollout_host.content` is the JSON of one host's part in an update. Its state is `skipped` if the host
/// was not connected, and it is `unchanged` if the host already had the release.
const IS_STANDING: &str = "(state IN ('SUCCESSFUL', 'INCOMPLETE') AND EXISTS (
    SELECT 1 FROM rollout_host AS own JOIN component ON component.host = own.host AND component.name = rollout.name
    WHERE own.rollout_id = rollout.id AND NOT EXISTS (
      SELECT 1 FROM rollout AS later JOIN rollout_host AS theirs ON theirs.rollout_id = later.id
      WHERE later.name = rollout.name AND later.id > rollout.id AND later.state IN ('SUCCESSFUL', 'INCOMPLETE')
        AND theirs.host = own.host
        AND theirs.content NOT LIKE '%\"state\":\"skipped\"%'
        AND (theirs.content NOT LIKE '%\"unchanged\":true%' OR own.content LIKE '%\"unchanged\":true%'))))";

pub(super) fn write(database: &Database, change: &FleetChange) -> Result<()> {
    match change {
        FleetChange::Update(row) => {
            let ended_at = row.ended_at.map(|time| sql_int(time.0));
            let values = params![
                sql_int(row.id),
                row.release.name,
                row.state.name(),
                ended_at,
                database.encrypt_if_secret(&**row)?
            ];
            // The number that is passed to `upsert` says how many of the leading columns form the primary key.
            upsert(database, "rollout", 1, "id, name, state, ended_at, content", values)
        }
        FleetChange::UpdateHost(id, row) => upsert(
            database,
            "rollout_host",
            2,
            "rollout_id, host, content",
            params![sql_int(*id), row.host, to_json(row)],
        ),
        FleetChange::Component(row) => upsert(
            database,
            "component",
            2,
            "host, name, content",
            params![row.host, row.component.name, to_json(row)],
        ),
        FleetChange::RemoveComponent { host, name } => database.execute(
            "DELETE FROM component WHERE host = ?1 AND name = ?2",
            params![host, name],
        ),
        FleetChange::Event(row) => write_event(database, row),
        FleetChange::Batch(change) => batches::write(database, change),
    }
}

/// Deletes the updates that ended before `cutoff`.
///
/// Standing updates are kept, because `update sync` installs their releases on new and lagging hosts. An update for
/// which a host still owes a restore has not ended, so it is kept too.
pub(super) fn delete_expired(database: &Database, cutoff: Time) -> Result<()> {
    // An update that was rolled back on request prevents `update sync` from spreading its release. It is therefore kept
    // for as long as a host may still have that release.
    let sql = format!(
        "DELETE FROM rollout WHERE ended_at < ?1 AND NOT {IS_STANDING} AND id NOT IN (
           SELECT undone.id FROM rollout AS undone
           WHERE undone.state IN ('ROLLED_BACK', 'ROLLBACK_INCOMPLETE')
           AND undone.content NOT LIKE '%\"succeeded_at\":null%' AND EXISTS (
             SELECT 1 FROM rollout
             WHERE undone.name IN (rollout.name, ?2) AND rollout.ended_at <= undone.ended_at AND {IS_STANDING}))"
    );
    database.execute(&sql, params![sql_int(cutoff.0), patch::NAME])
}

impl Store {
    /// Returns an update together with its hosts, which are sorted by name.
    pub(crate) fn update(&self, id: JobId) -> Result<Option<SavedUpdate>> {
        // A single statement reads the update and its hosts, so that both come from the same transaction. The empty
        // host name sorts the update's own row first.
        let sql = "SELECT content, '' AS host FROM rollout WHERE id = ?1
                   UNION ALL SELECT content, host FROM rollout_host WHERE rollout_id = ?1 ORDER BY host";
        let rows: Vec<String> = self.query_all(sql, params![sql_int(id)], |row| row.get(0))?;
        let Some((update, hosts)) = rows.split_first() else {
            return Ok(None);
        };

        let damaged = |error| StoreError::Other(anyhow!("update {id} has an unexpected value: {error}"));
        let hosts = hosts
            .iter()
            .map(|host| serde_json::from_str(host).map_err(damaged))
            .collect::<Result<_>>()?;
        let update = self.0.keys.decrypt(update.clone())?;
        let mut saved = SavedUpdate::new(serde_json::from_str(&update).map_err(damaged)?, hosts);

        saved.hosts.sort_by(|a, b| a.host.cmp(&b.host));
        Ok(Some(saved))
    }

    /// Returns one host's row of an update.
    pub(crate) fn host_of_update(&self, id: JobId, host: &str) -> Result<Option<UpdateHost>> {
        let sql = "SELECT content FROM rollout_host WHERE rollout_id = ?1 AND host = ?2";
        self.query_one(sql, params![sql_int(id), host], |row| read_json(row, 0))
    }

    /// Returns the numbers of the updates and patches after this one, the oldest first.
    pub(crate) fn update_numbers_after(&self, id: JobId) -> Result<Vec<JobId>> {
        let sql = "SELECT id FROM rollout WHERE id > ?1 ORDER BY id";
        self.query_all(sql, params![sql_int(id)], |row| read_u64(row, 0))
    }

    /// Returns the update that a job installs, restores or reboots for, or `None` for any other job. The first step
    /// of such a job has the update's ticket, the random name by which hosts know the update.
    pub(crate) fn update_of_job(&self, saved: &SavedJob) -> Result<Option<Update>> {
        self.update_of_action(saved.job.id, saved.stages.first().map(|stage| &stage.action))
    }

    /// Like [`update_of_job`](Self::update_of_job), but takes only the job's number and its first action.
    pub(crate) fn update_of_action(&self, id: JobId, action: Option<&Action>) -> Result<Option<Update>> {
        let (name, ticket, earliest) = match action.and_then(Action::step) {
            Some(Step::Prepare(ticket, release)) => (&release.name, ticket, id),
            Some(Step::Restore(target) | Step::CheckRestore(target) | Step::Reboot(target)) => {
                (&target.name, &target.ticket, 0)
            }
            _ => return Ok(None),
        };

        let sql = "SELECT content FROM rollout WHERE name = ?1 AND id BETWEEN ?2 AND ?3";
        let updates = self.query_all(sql, params![name, sql_int(earliest), sql_int(id)], |row| {
            self.0.decrypt_json_if_readable(row, 0)
        })?;
        Ok(updates
            .into_iter()
            .flatten()
            .find(|update: &Update| update.ticket == *ticket))
    }

    /// Returns whether an update that has ended may still be rolled back on some host.
    pub(super) fn can_roll_back(&self, update: &Update) -> Result<bool> {
        if update.release.no_rollback || update.unchanged {
            return Ok(false);
        }

        let standing_sql = format!("SELECT id FROM rollout WHERE id = ?1 AND {IS_STANDING}");
        let is_successful_patch =
            |later: &SavedUpdate| later.update.release.is_patch() && later.update.state.is_applied();
        Ok(match update.state {
            // The update has left the version of some hosts uncertain.
            State::Inconsistent => self.components()?.iter().any(|row| row.update == Some(update.id)),
            State::Successful | State::Incomplete if update.release.is_patch() => {
                !self.later_updates(update)?.iter().any(is_successful_patch)
            }
            _ => self
                .query_one(&standing_sql, params![sql_int(update.id)], |_| Ok(()))?
                .is_some(),
        })
    }

    /// Returns the updates that have not ended, the oldest first.
    pub(super) fn open_updates(&self) -> Result<Vec<SavedUpdate>> {
        let open = self.query_all(
            "SELECT id FROM rollout WHERE ended_at IS NULL ORDER BY id",
            &[],
            |row| read_u64(row, 0),
        )?;
        self.updates_by_id(open)
    }

    /// Returns the updates of which an account sees all hosts, the newest first. Patches are included only if the
    /// filter asks for their name. Updates whose encryption key is missing are left out.
    pub(crate) fn updates(&self, filter: &UpdateFilter, limit: u64, account: &str) -> Result<Vec<SavedUpdate>> {
        // An account sees a host if it has a role in the host's cluster. The query reads only the start of `content`,
        // because an encrypted value begins with the ID of its key.
        let sees_all = sees_all("?4");
        let sees_host = sees_host("?4", "rollout_host.host");
        let sql = format!(
            "SELECT id, substr(content, 1, 64) FROM rollout WHERE id < ?1 \
             AND (?2 IS NULL AND name <> ?5 OR name = ?2) AND ({sees_all}
               OR NOT EXISTS (SELECT 1 FROM rollout_host WHERE rollout_id = rollout.id AND NOT {sees_host}))
             ORDER BY id DESC LIMIT ?3"
        );

        let params = params![
            filter.after.map_or(i64::MAX, sql_int),
            filter.name,
            sql_int(limit),
            account,
            patch::NAME
        ];
        let found = self.query_all(&sql, params, |row| Ok((read_u64(row, 0)?, row.get::<String>(1)?)))?;
        let readable = found.into_iter().filter(|(_, content)| self.0.keys.can_read(content));
        self.updates_by_id(readable.map(|(id, _)| id).collect())
    }

    /// Returns the standing updates of a component of which an account sees all hosts, the newest first.
    pub(crate) fn standing_updates(&self, name: &str, account: &str) -> Result<Vec<SavedUpdate>> {
        self.visible_updates(&format!("name = ?1 AND {IS_STANDING}"), name, account)
    }

    /// Returns the numbers of a component's updates that are standing, or among its newest successful ones, whoever may
    /// see them. The newest comes first.
    pub(crate) fn recent_successes(&self, name: &str) -> Result<Vec<JobId>> {
        let sql = format!(
            "SELECT id FROM rollout WHERE name = ?1 AND (id IN (
               SELECT id FROM rollout WHERE name = ?1 AND state = 'SUCCESSFUL' ORDER BY id DESC LIMIT {RECENT_UPDATES_MAX}
             ) OR {IS_STANDING}) ORDER BY id DESC"
        );
        self.query_all(&sql, params![name], |row| read_u64(row, 0))
    }

    /// Returns the updates of a component that have succeeded, and were then rolled back, whoever may see them.
    pub(crate) fn withdrawn_updates(&self, name: &str) -> Result<Vec<SavedUpdate>> {
        let sql = "SELECT id FROM rollout WHERE name = ?1 AND content NOT LIKE '%\"succeeded_at\":null%'
                   AND state IN ('ROLLING_BACK', 'ROLLED_BACK', 'ROLLBACK_INCOMPLETE', 'INCONSISTENT')";
        let mut updates = self.updates_by_id(self.query_all(sql, params![name], |row| read_u64(row, 0))?)?;
        updates.retain(is_withdrawn);
        Ok(updates)
    }

    /// Returns the hosts of the updates of a component that have not ended.
    pub(crate) fn hosts_in_open_updates(&self, name: &str) -> Result<BTreeSet<String>> {
        let sql = "SELECT host FROM rollout JOIN rollout_host ON rollout_id = id WHERE name = ?1 AND ended_at IS NULL";
        Ok(self
            .query_all(sql, params![name], |row| row.get(0))?
            .into_iter()
            .collect())
    }

    /// Returns the updates of the component `name`, and the patches of a package of that name, that were rolled back on
    /// request. They are followed by the successful updates of the component and all successful patches that are newer
    /// than the oldest of them. Only updates of which the account sees all hosts are included.
    pub(crate) fn rollback_history(&self, name: &str, account: &str) -> Result<Vec<SavedUpdate>> {
        let related = format!("name IN (?1, '{}')", patch::NAME);
        let undone =
            format!("{related} AND state IN ('ROLLING_BACK', 'ROLLED_BACK', 'ROLLBACK_INCOMPLETE', 'INCONSISTENT')");
        let mut history = self.visible_updates(&undone, name, account)?;

        let has_package =
            |saved: &SavedUpdate| saved.update.packages.iter().any(|package| package.upgrade.name == name);
        history.retain(|saved| is_withdrawn(saved) && (!saved.update.release.is_patch() || has_package(saved)));

        if let Some(oldest) = history.last().map(|saved| saved.update.id) {
            let successful_since = format!("{related} AND state IN ('SUCCESSFUL', 'INCOMPLETE') AND id > {oldest}");
            history.extend(self.visible_updates(&successful_since, name, account)?);
        }
        Ok(history)
    }

    /// Returns the successful patches that have changed a package, and of which an account sees all hosts.
    pub(crate) fn successful_patches(&self, account: &str) -> Result<Vec<SavedUpdate>> {
        let mut patches = self.visible_updates(
            "name = ?1 AND state IN ('SUCCESSFUL', 'INCOMPLETE')",
            patch::NAME,
            account,
        )?;
        patches.retain(|saved| !saved.update.unchanged);
        Ok(patches)
    }

    /// Returns the updates that meet an SQL condition, and of which an account sees all hosts, the newest first. In the
    /// condition, `?1` stands for `name`.
    fn visible_updates(&self, condition: &str, name: &str, account: &str) -> Result<Vec<SavedUpdate>> {
        let sees_all = sees_all("?2");
        let sees_host = sees_host("?2", "rollout_host.host");
        let sql = format!(
            "SELECT id FROM rollout WHERE {condition} AND ({sees_all}
               OR NOT EXISTS (SELECT 1 FROM rollout_host WHERE rollout_id = rollout.id AND NOT {sees_host}))
             ORDER BY id DESC"
        );
        self.updates_by_id(self.query_all(&sql, params![name, account], |row| read_u64(row, 0))?)
    }

    /// Returns all updates or only the standing ones, without their hosts. Patches are left out.
    pub(crate) fn releases(&self, only_standing: bool) -> Result<Vec<Update>> {
        let condition = if only_standing { IS_STANDING } else { "1 = 1" };
        let sql = format!("SELECT content FROM rollout WHERE name <> ?1 AND {condition} ORDER BY id");

        // A standing update that cannot be decrypted is an error. If it were left out, its artifact would seem unused.
        let read = |row: &SqlRow| {
            if only_standing {
                self.0.decrypt_json(row, 0).map(Some)
            } else {
                self.0.decrypt_json_if_readable(row, 0)
            }
        };
        let updates = self.query_all(&sql, params![patch::NAME], read)?;
        Ok(updates.into_iter().flatten().collect())
    }

    fn updates_by_id(&self, ids: Vec<JobId>) -> Result<Vec<SavedUpdate>> {
        ids.into_iter().filter_map(|id| self.update(id).transpose()).collect()
    }

    /// Returns the later updates of the same component and the later patches that share a host with this one, the
    /// newest first.
    pub(crate) fn later_updates(&self, update: &Update) -> Result<Vec<SavedUpdate>> {
        let sql = "SELECT id FROM rollout WHERE name IN (?2, ?3) AND id > ?1 AND EXISTS (
                     SELECT 1 FROM rollout_host AS later JOIN rollout_host AS own ON own.host = later.host
                     WHERE later.rollout_id = rollout.id AND own.rollout_id = ?1)
                   ORDER BY id DESC";
        let values = params![sql_int(update.id), update.release.name, patch::NAME];
        let ids = self.query_all(sql, values, |row| read_u64(row, 0))?;
        self.updates_by_id(ids)
    }

    /// Returns the clusters of an update's hosts, as [`clusters_of_job`](Self::clusters_of_job) does for a job.
    pub(crate) fn clusters_of_update(&self, id: JobId) -> Result<Vec<String>> {
        let sql = format!(
            "SELECT DISTINCT {} FROM rollout_host WHERE rollout_id = ?1",
            cluster_of_host("rollout_host.host")
        );
        self.query_all(&sql, params![sql_int(id)], |row| row.get(0))
    }

    /// Returns the name of an update's component.
    pub(crate) fn name_of_update(&self, id: JobId) -> Result<Option<String>> {
        self.query_one("SELECT name FROM rollout WHERE id = ?1", params![sql_int(id)], |row| {
            row.get(0)
        })
    }

    /// Counts the updates in each state: only the patches if `of_patches` is true, and otherwise all but the patches.
    pub(crate) fn updates_by_state(&self, of_patches: bool) -> Result<Vec<(String, u64)>> {
        let relation = if of_patches { "=" } else { "<>" };
        let sql = format!("SELECT state, count(*) FROM rollout WHERE name {relation} ?1 GROUP BY state");
        self.query_all(&sql, params![patch::NAME], |row| Ok((row.get(0)?, read_u64(row, 1)?)))
    }

    pub(crate) fn components(&self) -> Result<Vec<HostComponent>> {
        self.query_all("SELECT content FROM component ORDER BY host, name", &[], |row| {
            read_json(row, 0)
        })
    }
}
