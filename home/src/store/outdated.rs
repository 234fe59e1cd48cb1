//! Takes from a restored database what may have changed since its backup, and would do harm if it were believed.

use hearsay_home_core::house::BACKUP_VALUE_PREFIX;
use hearsay_home_core::model::settings::Settings;
use rusqlite::types::Type;
use rusqlite::{Connection, Error, OptionalExtension as _, Result};

/// The statement that replaces the settings of a provider's home. It takes the name, the version and the JSON.
pub(crate) const UPDATE_HOME_SETTINGS: &str = "UPDATE home_homes SET version = ?2, settings = ?3 WHERE name = ?1";

pub(super) fn prepare_module(copy: &Connection) -> Result<()> {
    let stored: Option<String> = copy
        .query_row("SELECT json FROM settings", [], |row| row.get(0))
        .optional()?;
    if let Some((_, json)) = stored.as_deref().map(hold_keys).transpose()?.flatten() {
        copy.execute("UPDATE settings SET json = ?1", [json])?;
    }

    // New readings will reuse numbers that a provider has already seen, so they need a new journal, which is the id of
    // their numbering.
    if copy.table_exists(None, "journal")? {
        copy.execute_batch("DELETE FROM journal")?;
    }
    if copy.table_exists(None, "states")? {
        prepare_states(copy)?;
    }
    Ok(())
}

/// Marks the devices' values as outdated, resets the progress that rests on them, and ends the lifts of guards.
fn prepare_states(copy: &Connection) -> Result<()> {
    // A virtual point has no device that could report its value again.
    copy.execute(
        "REPLACE INTO states SELECT ?1 || id, 'true' FROM points WHERE value NOTNULL AND device NOT GLOB 'virtual:*'",
        [BACKUP_VALUE_PREFIX],
    )?;

    // The owner may have ended a lift since. Pending shutoffs stay, because nothing else would end what a deleted rule
    // has started, and a needless one only turns a point off once.
    copy.execute_batch(
        "UPDATE states SET json = json_set(json, '$.watches', json((
            SELECT json_group_object(key, json_remove(value, '$.lift')) FROM json_each(states.json, '$.watches'))))
        WHERE name = 'guards/1' AND json_valid(json)",
    )?;

    // A rule that keeps a state must reach it again, so its `episode` ends, and a postponed run is dropped.
    // But a rule with a claim on a point goes on until its sensor reports, and then gives the earlier value back.
    // Ending it now could reopen the water in a leak.
    copy.execute_batch(
        "UPDATE states SET json = json_remove(json, '$.episode', '$.is_postponed')
        WHERE name GLOB 'rule/*' AND name NOT IN (
            SELECT 'rule/' || (claim.value ->> 'rule') FROM states AS hold, json_each(hold.json, '$.claims') AS claim
            WHERE hold.name GLOB 'hold/*')",
    )
}

pub(super) fn prepare_provider(copy: &Connection) -> Result<()> {
    for row in held_home_settings(copy)? {
        copy.execute(UPDATE_HOME_SETTINGS, row)?;
    }
    Ok(())
}

/// Returns the parameters of [`UPDATE_HOME_SETTINGS`] for each home in a provider's backup whose keys must wait.
pub(crate) fn held_home_settings(backup: &Connection) -> Result<Vec<(String, i64, String)>> {
    let mut select = backup.prepare("SELECT name, settings FROM home_homes")?;
    let mut rows = select.query([])?;

    let mut homes = Vec::new();
    while let Some(row) = rows.next()? {
        // Damaged settings admit no key, and must not keep the other homes from being restored.
        if let Ok(Some((version, json))) = hold_keys(row.get_ref(1)?.as_str()?) {
            homes.push((row.get(0)?, version, json));
        }
    }
    Ok(homes)
}

/// Makes the keys in stored settings wait for confirmation. Returns the new version and JSON, if they have such keys.
fn hold_keys(json: &str) -> Result<Option<(i64, String)>> {
    let mut settings: Settings =
        serde_json::from_str(json).map_err(|error| Error::FromSqlConversionFailure(0, Type::Text, error.into()))?;
    let has_held = settings.hold_restored_keys();
    Ok(has_held.then(|| (settings.version, serde_json::json!(settings).to_string())))
}
