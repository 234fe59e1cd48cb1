//! Implements `hearsay-home backup` and `restore` for the SQLite database of a module or of a provider.
//!
//! A backup is a copy of the database with one more table, `files`, which holds the secret files of a module's data
//! folder. A provider's secrets are in its database already.

use std::fmt::Display;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use hearsay_base::atomic::{folder_of, sync_folder};
use hearsay_base::stored::is_missing;
use hearsay_service::folder::{lock_folder, write_secret};
use rusqlite::{Connection, OptionalExtension as _};
use tracing::warn;

use super::{MODULE_FILE, PROVIDER_FILE, open_reader, outdated, schema_version};
use crate::flags::DATABASE_VARIABLE;
use crate::folder::{SECRET_FILES, read_text, save_replaced};

/// Writes a backup of a data folder, whether or not a server is running there.
pub(crate) fn backup(data: &Path, file: &Path) -> Result<()> {
    let name = if is_missing(&data.join(PROVIDER_FILE)) {
        MODULE_FILE
    } else {
        PROVIDER_FILE
    };
    let database = data.join(name);
    let target = file.display();
    let failed = |error: &dyn Display| anyhow!("cannot write the backup {target}: {error}");
    if !is_missing(file) {
        return Err(failed(&"the file exists. Name another, or delete it"));
    }

    let unreadable = |error: &dyn Display| {
        let remedy = "Name the server's folder with --data. For PostgreSQL, use pg_dump";
        anyhow!("cannot read {}: {error}. {remedy}", database.display())
    };
    File::open(&database).map_err(|error| unreadable(&error))?;
    let source = open_reader(&database).map_err(|error| unreadable(&error))?;
    if database_name(&source, &database)?.is_none() {
        return Err(unreadable(&"it is empty"));
    }

    let mut secrets = Vec::new();
    for name in SECRET_FILES {
        match read_text(&data.join(name)) {
            Ok(text) => secrets.push((name, text)),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => bail!("cannot read {}: {error}", data.join(name).display()),
        }
    }

    let draft = DraftFile::copy_database(&source, file).map_err(|error| failed(&error))?;
    let add_secrets = || {
        let copy = Connection::open(&draft.0)?;
        copy.execute_batch("CREATE TABLE files (name TEXT PRIMARY KEY, text TEXT NOT NULL)")?;
        secrets.iter().try_for_each(|(name, text)| {
            copy.execute("INSERT INTO files VALUES (?1, ?2)", (name, text))
                .map(drop)
        })
    };
    add_secrets().map_err(|error| failed(&error))?;

    draft.publish(file).map_err(|error| failed(&error))
}

/// Restores a backup into a folder that has no database.
pub(crate) fn restore(file: &Path, data: &Path) -> Result<()> {
    let (source, name, secrets) = open_backup(file)?;
    if name == PROVIDER_FILE && std::env::var_os(DATABASE_VARIABLE).is_some() {
        warn!(
            "restoring to SQLite in {}: {DATABASE_VARIABLE} counts only with --database",
            data.display()
        );
    }

    let _lock = lock_folder(data)?;
    let database = data.join(name);
    let failed = |error: &dyn Display| anyhow!("cannot restore into {}: {error}", data.display());

    // A leftover write-ahead log counts too, because SQLite would apply it to the restored file.
    let database_files = [MODULE_FILE, "home.db-wal", PROVIDER_FILE, "provider.db-wal"];
    if let Some(name) = database_files.into_iter().find(|name| !is_missing(&data.join(name))) {
        return Err(failed(&format!(
            "it has a database ({name}). Move the folder away, or name another with --data"
        )));
    }

    let draft = DraftFile::copy_database(&source, &database).map_err(|error| failed(&error))?;
    let prepare_copy = || {
        let copy = Connection::open(&draft.0)?;
        if name == PROVIDER_FILE {
            outdated::prepare_provider(&copy)?;
        } else {
            outdated::prepare_module(&copy)?;
        }
        copy.execute_batch("DROP TABLE files")
    };
    prepare_copy().map_err(|error| failed(&error))?;

    secrets
        .iter()
        .try_for_each(|(name, text)| restore_secret(data, name, text))?;
    draft.publish(&database).map_err(|error| failed(&error))
}

/// Writes one secret file of the backup into the data folder. An existing file with other content is kept under a new
/// name, because a folder that has lost its database may have newer secrets than the backup, or those of another home.
fn restore_secret(data: &Path, name: &str, text: &str) -> Result<()> {
    let path = data.join(name);
    if !is_missing(&path) {
        let unreadable = |error| anyhow!("cannot read {}: {error}. Move it away", path.display());
        let existing = read_text(&path).map_err(unreadable)?;
        // The text is decoded for the comparison, because earlier releases stored a secret with its byte order mark and
        // its original line endings.
        if hearsay_base::text::decode(text.as_bytes()).as_ref() != Ok(&existing) {
            let kept = save_replaced(data, name, &existing)?;
            warn!(
                "the backup has another {name}: the folder's own is now {}",
                kept.display()
            );
        }
    }

    Ok(write_secret(&path, text)?)
}

/// The name and the content of each secret file.
type SecretFiles = Vec<(&'static str, String)>;

/// Returns the file name that the database has in a data folder, which differs between module and provider. Returns
/// `None` if the database is empty.
fn database_name(database: &Connection, path: &Path) -> Result<Option<&'static str>> {
    // This table identifies a provider's database.
    if database.table_exists(None, "home_versions").unwrap_or_default() {
        return Ok(Some(PROVIDER_FILE));
    }
    Ok((schema_version(database, path)? > 0).then_some(MODULE_FILE))
}

/// Opens a backup and checks its integrity. Returns the connection, the file name of its database, and its secrets.
pub(crate) fn open_backup(file: &Path) -> Result<(Connection, &'static str, SecretFiles)> {
    let invalid = |error: &dyn Display| {
        anyhow!(
            "cannot restore {}: {error}. Name a file that `hearsay-home backup` wrote",
            file.display()
        )
    };

    File::open(file).map_err(|error| invalid(&error))?;
    let source = open_reader(file).map_err(|error| invalid(&error))?;
    let check = source.query_row("PRAGMA integrity_check(1)", [], |row| row.get::<_, String>(0));
    if check.map_err(|error| invalid(&error))? != "ok" {
        return Err(invalid(&"it is damaged"));
    }

    let has_files = source.table_exists(None, "files").map_err(|error| invalid(&error))?;
    let name = database_name(&source, file)?
        .filter(|_| has_files)
        .ok_or_else(|| invalid(&"it is not a backup"))?;

    let mut secrets = Vec::new();
    for name in SECRET_FILES {
        let text = source
            .query_row("SELECT text FROM files WHERE name = ?1", [name], |row| row.get(0))
            .optional();
        secrets.extend(text.map_err(|error| invalid(&error))?.map(|text| (name, text)));
    }
    Ok((source, name, secrets))
}

/// A temporary file in the folder of its final path. It is deleted when dropped, so its content survives only if it was
/// published.
pub(crate) struct DraftFile(PathBuf);

impl DraftFile {
    pub(crate) fn create(target: &Path) -> io::Result<(Self, File)> {
        // The path is made absolute, because SQLite could mistake a relative name for a URI.
        let mut path = std::path::absolute(target)?.into_os_string();
        path.push(format!(".{}.new", std::process::id()));
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        Ok((Self(path.into()), file))
    }

    /// Creates a draft that holds a consistent copy of a database.
    fn copy_database(source: &Connection, target: &Path) -> io::Result<Self> {
        let (draft, _) = Self::create(target)?;
        let name = draft
            .0
            .to_str()
            .ok_or_else(|| io::Error::other("its path is not UTF-8"))?;
        source.execute("VACUUM INTO ?1", [name]).map_err(io::Error::other)?;
        Ok(draft)
    }

    /// Gives the file its final name, durably. Fails if `target` exists.
    pub(crate) fn publish(self, target: &Path) -> io::Result<()> {
        File::open(&self.0)?.sync_all()?;
        // Unlike a rename, a hard link never replaces a file that has appeared meanwhile. The rename is the fallback
        // for file systems without links.
        fs::hard_link(&self.0, target).or_else(|error| {
            if is_missing(target) {
                fs::rename(&self.0, target)
            } else {
                Err(error)
            }
        })?;
        sync_folder(folder_of(target))
    }
}

impl Drop for DraftFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
