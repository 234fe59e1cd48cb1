//! Saves and reads commands in the SQLite database of the smart home's module, the process in one household. A command
//! is a request to set one point of a device, such as its brightness, to a value. Its row records the outcome.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use home_core::model::command::{Command, RECENT_COMMANDS_MAX};
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use super::Store;
use super::column::{self, Column};

const SELECT_COMMANDS: &str = "SELECT id, device, point, value, at, expires_at, state, issuer, reason, n FROM commands";

impl Store {
    pub(crate) fn command(&self, id: &str) -> Result<Option<Command>> {
        self.connection
            .prepare_cached(&format!("{SELECT_COMMANDS} WHERE id = ?1"))?
            .query_row([id], read_command)
            .optional()
    }

    /// Returns the latest commands, newest first, for the given devices or, with `None`, for all devices.
    pub(crate) fn recent_commands(&self, devices: Option<&BTreeSet<String>>) -> Result<Vec<Command>> {
        let Some(devices) = devices else {
            return self.query_all(
                &format!("{SELECT_COMMANDS} ORDER BY n DESC LIMIT {RECENT_COMMANDS_MAX}"),
                read_command,
            );
        };

        let mut select = self.connection.prepare(&format!(
            "{SELECT_COMMANDS} WHERE device = ?1 ORDER BY n DESC LIMIT {RECENT_COMMANDS_MAX}"
        ))?;
        // Each command is paired with `n` from column 9, which numbers the commands in the order of their creation.
        let mut found: Vec<(i64, Command)> = Vec::new();
        for device in devices {
            for row in select.query_map([device], |row| Ok((row.get(9)?, read_command(row)?)))? {
                found.push(row?);
            }
            found.sort_by_key(|(n, _)| Reverse(*n));
            found.truncate(RECENT_COMMANDS_MAX);
        }

        Ok(found.into_iter().map(|(_, command)| command).collect())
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

fn read_command(row: &Row<'_>) -> Result<Command> {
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
