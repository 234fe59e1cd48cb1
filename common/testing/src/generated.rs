//! Keeps a stored file equal to what a test generates.

use std::path::Path;

/// If this environment variable is set, [`assert_is_generated`] writes the file.
const UPDATE_VARIABLE: &str = "HEARSAY_REGENERATE";

/// Asserts that `file` contains `text`. With `HEARSAY_REGENERATE=1`, writes it first.
#[track_caller]
pub fn assert_is_generated(file: &Path, text: &str) {
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        let folder = file.parent().expect("a file is in a folder");
        std::fs::create_dir_all(folder).expect("the folder is in a checkout");
        std::fs::write(file, text).expect("the file is in a checkout");
    }

    let is_current = std::fs::read_to_string(file).is_ok_and(|stored| stored == text);
    assert!(
        is_current,
        "{} is out of date: run this test with {UPDATE_VARIABLE}=1",
        file.display()
    );
}
