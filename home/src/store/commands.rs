//! Saves and reads commands and their outcomes in the module's database.

use hearsay_home_core::model::command::{Command, RECENT_COMMANDS_MAX};
use hearsay_home_core::model::settings::FORMER_KEY_SUFFIX;
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use super::Store;
use super::column::{self, Column};

pub(super) const SELECT_COMMANDS: &str =
    "SELECT id, device, point, value, at, expires_at, state, issuer, reason FROM commands";

impl Store {
    pub(crate) fn command(&self, id: &str) -> Result<Option<Command>> {
        self.connection
            .prepare_cached(&format!("{SELECT_COMMANDS} WHERE id = ?1"))?
            .query_row([id], read_command)
            .optional()
    }

    /// Returns the latest commands, newest first, of one sender or, with `None`, of all.
    pub(crate) fn recent_commands(&self, sender: Option<&str>) -> Result<Vec<Command>> {
        let filter = if sender.is_some() { "issuer = ?1" } else { "?1 IS NULL" };
        let select = format!("{SELECT_COMMANDS} WHERE {filter} ORDER BY n DESC LIMIT {RECENT_COMMANDS_MAX}");
        self.connection
            .prepare(&select)?
            .query_map([sender], read_command)?
            .collect()
    }

    /// Marks the commands of a sender as those of a former key, so that a new guest of that name does not see them.
    pub(crate) fn retire_sender(&self, name: &str) -> Result<()> {
        let update = "UPDATE commands SET issuer = issuer || ?2 WHERE issuer = ?1";
        self.connection.execute(update, [name, FORMER_KEY_SUFFIX]).map(drop)
    }
}

/// Inserts a command, or updates the state and the reason of a command that is already stored.
pub(super) fn save(connection: &Connection, command: &Command) -> Result<()> {
    let Command {
        id,
        device,
        point,
        value,
        at,
        expires_at,
        state,
        by,
        reason,
        ..
    } = command;
    // The first column is `n`, which SQLite assigns. The others are in the order of `SELECT_COMMANDS`.
    let mut save = connection.prepare_cached(
        "INSERT INTO commands VALUES (NULL, ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
        ON CONFLICT (id) DO UPDATE SET state = ?7, reason = ?9",
    )?;
    save.execute(params![
        id,
        device,
        point,
        Column(value),
        at,
        expires_at,
        state.name(),
        by,
        reason
    ])
    .map(drop)
}

pub(super) fn read_command(row: &Row<'_>) -> Result<Command> {
    Ok(Command {
        id: row.get(0)?,
        device: row.get(1)?,
        point: row.get(2)?,
        value: column::get(row, 3)?,
        at: row.get(4)?,
        expires_at: row.get(5)?,
        confirm_by: None,
        by_title: None,
        state: column::get(row, 6)?,
        by: row.get(7)?,
        reason: row.get(8)?,
    })
}
