//! The databases of release a4a1164, and what its APIs responded. Each package includes this file by its path.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::times;

/// All data was written before this Unix millisecond.
const WRITTEN_BEFORE: i64 = 1_798_452_000_000;

/// Creates a database from a dump. Returns the responses stored beside it. The times of both are moved to the present.
pub(crate) fn load(dump: &str, database: &Path) -> Value {
    let dump = Path::new(env!("CARGO_MANIFEST_DIR")).join("../released/a4a1164").join(dump);
    let texts = [dump.with_file_name("answers.json"), dump].map(|file| fs::read_to_string(file).unwrap());
    // One call moves both texts by the same amount.
    let both = times::move_to_present(&texts.join("\0"), WRITTEN_BEFORE);
    let (answers, dump) = both.split_once('\0').unwrap();
    // A dump has its tables in alphabetical order.
    rusqlite::Connection::open(database).unwrap().execute_batch(&format!("PRAGMA foreign_keys = OFF; {dump}")).unwrap();
    serde_json::from_str(answers).unwrap()
}

/// Checks that a response has all that the stored one has. Objects may have gained fields.
pub(crate) fn assert_kept(place: &str, today: &Value, stored: &Value) {
    match (today, stored) {
        (Value::Object(today), Value::Object(stored)) => {
            for (name, stored) in stored {
                let place = format!("{place} .{name}");
                assert_kept(&place, today.get(name).unwrap_or_else(|| panic!("{place} is gone")), stored);
            }
        }
        (Value::Array(today), Value::Array(stored)) if today.len() == stored.len() => {
            for (index, (today, stored)) in today.iter().zip(stored).enumerate() {
                assert_kept(&format!("{place} [{index}]"), today, stored);
            }
        }
        _ => assert_eq!(today, stored, "{place}"),
    }
}
