//! The databases of the releases, and what their APIs responded. Each package includes this file by its path.

#![allow(dead_code, reason = "each package uses a part")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::times::Shift;

pub(crate) const RELEASE_0_1_2: Release = Release {
    folder: "a4a1164",
    written_before: 1_798_452_000_000,
};
pub(crate) const RELEASE_0_1_3: Release = Release {
    folder: "7f75236",
    written_before: 1_798_773_000_000,
};
pub(crate) const RELEASE_0_1_4: Release = Release {
    folder: "76bf420",
    written_before: 1_799_150_400_000,
};

/// A release that has stored dumps of its databases, each with an `answers.json` beside it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    /// Its folder in `released`.
    folder: &'static str,
    /// All its data was written before this Unix millisecond.
    written_before: i64,
}

impl Release {
    pub(crate) fn path(self, file: &str) -> PathBuf {
        let mut candidates = Path::new(env!("CARGO_MANIFEST_DIR"))
            .ancestors()
            .map(|folder| folder.join("checks/released"));
        candidates
            .find(|folder| folder.is_dir())
            .expect("the tests run in a checkout")
            .join(self.folder)
            .join(file)
    }

    pub(crate) fn read(self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    /// Unpacks an archive into a folder, which it creates if necessary.
    pub(crate) fn unpack(self, archive: &str, folder: &Path) {
        fs::create_dir_all(folder).unwrap();
        let output = Command::new("tar")
            .arg("xozf")
            .arg(self.path(archive))
            .arg("-C")
            .arg(folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "cannot unpack {archive}: {output:?}");
    }

    pub(crate) fn shift_to_present(self) -> Shift {
        Shift::to_present(self.written_before)
    }

    /// Creates a database from a dump, and returns the responses stored beside it. Their times move to the present.
    pub(crate) fn load(self, dump: &str, database: &Path) -> Value {
        let shift = self.shift_to_present();
        create_database(&shift.apply(&self.read(dump)), database);

        let answers = fs::read_to_string(self.path(dump).with_file_name("answers.json")).unwrap();
        serde_json::from_str(&shift.apply(&answers)).unwrap()
    }
}

pub(crate) fn create_database(dump: &str, database: &Path) {
    // A dump has its tables in alphabetical order, so a row may come before the one that it refers to.
    let statements = format!("PRAGMA foreign_keys = OFF; {dump}");
    rusqlite::Connection::open(database)
        .unwrap()
        .execute_batch(&statements)
        .unwrap();
}

/// Returns a stored response with its times moved.
pub(crate) fn move_times(response: &Value, shift: Shift) -> Value {
    serde_json::from_str(&shift.apply(&response.to_string())).unwrap()
}

/// Checks that a response has all that the stored one has. Objects may have gained fields.
pub(crate) fn assert_kept(place: &str, today: &Value, stored: &Value) {
    match (today, stored) {
        (Value::Object(today), Value::Object(stored)) => {
            for (name, stored) in stored {
                let place = format!("{place} .{name}");
                assert_kept(
                    &place,
                    today.get(name).unwrap_or_else(|| panic!("{place} is gone")),
                    stored,
                );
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
