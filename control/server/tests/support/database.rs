//! Chooses the database of a test. By default it is an SQLite file. Under `checks/lib/postgres`, which sets
//! `HEARSAY_TEST_DATABASE`, each data folder gets its own database on that PostgreSQL server.

use std::path::Path;
use std::process::Command;

/// Returns the URL of the PostgreSQL database for a data folder, and creates the database if it is missing. Returns
/// `None` if the tests use SQLite.
pub(crate) fn url(data: &Path) -> Option<String> {
    let server = std::env::var("HEARSAY_TEST_DATABASE").ok()?;
    let url = |name: &str| server.replacen("/?", &format!("/{name}?"), 1);
    let name = data.file_name().unwrap().to_str().unwrap();

    let sql = format!("CREATE DATABASE \"{name}\"");
    let output = Command::new("psql")
        .args([&url("postgres"), "-c", &sql])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || error.contains("already exists"), "{error}");

    Some(url(name))
}
