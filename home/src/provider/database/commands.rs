//! The provider's queries of the table `home_commands`, which holds the commands of all homes. A home's module carries
//! them out and reports their states.
//!
//! Each row has a time `due` on the provider's clock. From then on, a command that still has no result is shown in the
//! state `Unknown`.

use std::collections::BTreeMap;

use hearsay_home_core::model::command::{Command, CommandState, ID_LIFETIME, LIFETIME_MAX};
use hearsay_home_core::model::settings::{CONFIRM_WITHIN_MAX, FORMER_KEY_SUFFIX};

use super::Database;
use crate::problem::Problem;
use crate::provider::sql::{SqlCell, SqlRow, Statement, cells};

/// The time after a command's expiry in which its result may still arrive, in milliseconds.
const RESULT_GRACE_MS: i64 = 2000;

/// Expands to an SQL statement that lists the columns of a command between `$before` and `$after`.
macro_rules! with_columns {
    ($before:literal, $after:literal) => {
        concat!(
            $before,
            " id, device, point, value, at, expires_at, state, issuer, reason, due ",
            $after
        )
    };
}

impl Database {
    pub(in crate::provider) async fn command(
        &self,
        home: &str,
        id: &str,
        now: i64,
    ) -> Result<Option<Command>, Problem> {
        let sql = with_columns!("SELECT", "FROM home_commands WHERE home = ?1 AND id = ?2");
        Ok(self
            .parse_commands(&self.0.read(sql, cells![home, id]).await?, now)?
            .pop())
    }

    /// Returns the latest commands, newest first.
    pub(in crate::provider) async fn recent_commands(
        &self,
        home: &str,
        count: usize,
        now: i64,
    ) -> Result<Vec<Command>, Problem> {
        let sql = with_columns!(
            "SELECT",
            "FROM home_commands WHERE home = ?1 ORDER BY at DESC, id DESC LIMIT ?2"
        );
        self.parse_commands(&self.0.read(sql, cells![home, count as i64]).await?, now)
    }

    /// Returns up to 50 of the home's commands that are past their due time without a result.
    pub(in crate::provider) async fn overdue_commands(&self, home: &str, now: i64) -> Result<Vec<Command>, Problem> {
        let sql = with_columns!(
            "SELECT",
            "FROM home_commands WHERE home = ?1 AND state IN ('accepted', 'sent') AND due <= ?2 LIMIT 50"
        );
        self.parse_commands(&self.0.read(sql, cells![home, now]).await?, now)
    }

    /// Returns the number of the home's commands that await their result and are not yet overdue.
    pub(in crate::provider) async fn count_open_commands(&self, home: &str, now: i64) -> Result<usize, Problem> {
        let sql = "SELECT count(*) FROM home_commands WHERE home = ?1 AND state IN ('accepted', 'sent') AND due > ?2";
        let rows = self.0.read(sql, cells![home, now]).await?;
        Ok(rows.first().map_or(0, |row| row.int(0) as usize))
    }

    /// Saves a new command. Returns false if its id is taken.
    pub(in crate::provider) async fn insert_command(&self, home: &str, command: &Command) -> Result<bool, Problem> {
        let sql = "INSERT INTO home_commands {rows} ON CONFLICT DO NOTHING RETURNING id";
        // `Statement::Many` puts the given rows in place of `{rows}`.
        let insert = Statement::Many(sql, vec![command_cells(home, command, command.at)]);
        let inserted = self.0.write(vec![insert]).await?;
        Ok(!inserted.is_empty())
    }

    /// Saves the states that a module reports. Returns the commands that changed.
    ///
    /// If the module reports a different command under the id of an accepted one, it has not run the accepted one,
    /// which is therefore marked as refused.
    pub(in crate::provider) async fn save_command_states(
        &self,
        home: &str,
        commands: &[Command],
        now: i64,
    ) -> Result<Vec<Command>, Problem> {
        let sql = with_columns!(
            "INSERT INTO home_commands AS saved {rows} ON CONFLICT (home, id) DO UPDATE SET
                state = CASE
                    WHEN (saved.device, saved.point, saved.value) = (excluded.device, excluded.point, excluded.value)
                    THEN excluded.state ELSE 'refused' END,
                reason = CASE
                    WHEN (saved.device, saved.point, saved.value) = (excluded.device, excluded.point, excluded.value)
                    THEN excluded.reason ELSE 'another command has this id at the module: choose a new one' END
            WHERE saved.state IN ('accepted', 'sent') AND saved.state <> excluded.state RETURNING",
            ""
        );

        // The map removes duplicates, because one statement cannot change a row twice. It also sorts, because the
        // commanders of several sites must lock rows in the same order.
        let latest: BTreeMap<_, _> = commands.iter().map(|command| (&command.id, command)).collect();
        let rows = latest
            .into_values()
            .map(|command| command_cells(home, command, now))
            .collect();
        self.parse_commands(&self.0.write(vec![Statement::Many(sql, rows)]).await?, now)
    }

    /// Marks the commands of a sender as those of a former key, so that a new guest of that name does not see them.
    pub(in crate::provider) async fn retire_sender(&self, home: &str, name: &str) -> Result<(), Problem> {
        let sql = "UPDATE home_commands SET issuer = ?3 WHERE home = ?1 AND issuer = ?2";
        let former = format!("{name}{FORMER_KEY_SUFFIX}");
        self.commit(vec![Statement::One(sql, cells![home, name, &former])])
            .await
    }

    /// Deletes the home's commands that were due more than `ID_LIFETIME` ago.
    pub(in crate::provider) async fn prune_commands(&self, home: &str, now: i64) -> Result<(), Problem> {
        let sql = "DELETE FROM home_commands WHERE home = ?1 AND due < ?2";
        self.0
            .write(vec![Statement::One(sql, cells![home, now - ID_LIFETIME])])
            .await
            .map(drop)
    }

    /// Returns a page of up to 1,000 commands whose ids follow `id`, in the order of their ids.
    pub(in crate::provider) async fn commands_after(
        &self,
        home: &str,
        id: &str,
        now: i64,
    ) -> Result<Vec<Command>, Problem> {
        let sql = with_columns!(
            "SELECT",
            "FROM home_commands WHERE home = ?1 AND id > ?2 ORDER BY id LIMIT 1000"
        );
        self.parse_commands(&self.0.read(sql, cells![home, id]).await?, now)
    }

    /// Reads commands from rows of a `with_columns!` query. An open command that is overdue gets the state `Unknown`.
    fn parse_commands(&self, rows: &[SqlRow], now: i64) -> Result<Vec<Command>, Problem> {
        let read = |row: &SqlRow| {
            let mut state = CommandState::parse(&row.text(6)).unwrap_or(CommandState::Unknown);
            let mut reason = row.maybe_text(8);
            if state.is_open() && row.int(9) <= now {
                state = CommandState::Unknown;
                reason = Some("the module has sent no result, but the device may have acted");
            }

            Ok(Command {
                id: row.text(0),
                device: row.text(1),
                point: row.text(2),
                value: self.parse_json(row, 3)?,
                at: row.int(4),
                expires_at: row.int(5),
                confirm_by: None,
                by_title: None,
                state,
                by: row.text(7),
                reason: reason.map(str::to_owned),
            })
        };
        rows.iter().map(read).collect()
    }
}

/// Returns the cells of a command's row. Its due time counts from `now`, since the command's own times may be on a
/// module's clock.
fn command_cells(home: &str, command: &Command, now: i64) -> Vec<SqlCell> {
    let Command {
        id,
        device,
        point,
        value,
        at,
        expires_at,
        confirm_by,
        state,
        by,
        by_title: _,
        reason,
    } = command;
    let (end, lifetime_max) = confirm_by.map_or((*expires_at, LIFETIME_MAX), |end| (end, CONFIRM_WITHIN_MAX));
    let due = now + end.saturating_sub(*at).clamp(0, lifetime_max) + RESULT_GRACE_MS;
    let value = serde_json::json!(value).to_string();
    cells![
        home,
        id,
        device,
        point,
        &value,
        *at,
        *expires_at,
        state.name(),
        by,
        SqlCell::Text(reason.clone()),
        due
    ]
}
