//! Sets up the secrets of the provider at the start of a process: the operator's key, and the TLS identity whose
//! certificate the modules pin through their tokens.
//!
//! The processes share the secrets through the database. Each process keeps a copy of the operator's key and of the
//! certificate in its data folder.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use hearsay_base::stored::is_missing;
use hearsay_service::folder::write_secret;
use hearsay_service::identity::Identity;
use rusqlite::{Connection, OptionalExtension as _};
use tracing::warn;

use super::database::{Database, Home};
use crate::folder::{CERTIFICATE_FILE, KEY_LENGTH_MIN, random_hex, read_or_create_secret};
use crate::problem::Problem;
use crate::store::PROVIDER_FILE;

/// The name of the operator's key, both as a file in the data folder and as a secret in the database.
pub(crate) const OPERATOR_KEY_NAME: &str = "operator-key";
/// The name of the secret that holds the private key and the certificate.
const IDENTITY_SECRET: &str = "identity";

/// The name that SQLite's file gets once PostgreSQL has taken over.
const REPLACED_SQLITE_FILE: &str = "provider.db.replaced";

/// Creates the database's tables if needed, writes the certificate and the operator's key to the folder `data`, and
/// returns the identity. `is_shared` is true if the database is PostgreSQL, which other processes may share.
///
/// Deleting the key's file replaces the operator's key with a new one. An existing file overrides the database only in
/// a new folder or if the database is not shared, because otherwise the file may be outdated.
pub(super) async fn open(data: &Path, database: &Database, is_shared: bool) -> Result<Identity> {
    let certificate = data.join(CERTIFICATE_FILE);
    let key_file = data.join(OPERATOR_KEY_NAME);
    let is_new = is_missing(&certificate);
    let has_sqlite = !is_missing(&data.join(PROVIDER_FILE));
    let folder = data.display();

    if is_shared && has_sqlite {
        set_sqlite_aside(data, database).await.map_err(|reason| {
            let remedy = "Move them with `backup` and `restore --database`, or name a new folder with --data";
            anyhow!("--database would ignore the homes in {folder}: {reason:#}. {remedy}")
        })?;
    }
    if !is_missing(&data.join(REPLACED_SQLITE_FILE)) {
        warn!(
            "{REPLACED_SQLITE_FILE} in {folder} has the homes as they were before --database, and no deletion reaches \
             it. Delete it, or rename it to {PROVIDER_FILE} to return to that state"
        );
    }

    let empty_database_error = || {
        anyhow!(
            "the database is empty, but a provider has run in {folder}, and a new identity would void all its tokens: \
            restore a backup, check --database, or name a new folder with --data"
        )
    };
    let remedy = if is_shared {
        "Check it and --database"
    } else {
        "Check --data"
    };
    let unavailable = |problem: Problem| anyhow!("{}. {remedy}", problem.detail);
    // This check comes before the tables are created, because even empty tables would block a restore.
    let may_create_tables =
        is_new || has_sqlite || (is_shared && database.exists_in_postgres().await.map_err(unavailable)?);
    if !may_create_tables {
        return Err(empty_database_error());
    }
    database.create_tables().await.map_err(unavailable)?;
    if is_shared {
        database.hold_keys_of_dump().await.map_err(unavailable)?;
    }

    let pem = match database.secret(IDENTITY_SECRET).await? {
        Some(pem) => pem,
        None if is_new => {
            let new_pem = Identity::generate(Some("localhost"))?.pem;
            let overwrites_stored = false;
            database
                .save_secret(IDENTITY_SECRET, &new_pem, overwrites_stored)
                .await?
        }
        None => return Err(empty_database_error()),
    };
    let identity = Identity::from_pem(pem)?;

    let has_key_file = !is_missing(&key_file);
    let overwrites_stored = if has_key_file { is_new || !is_shared } else { !is_new };
    let key = if has_key_file {
        read_or_create_secret(&key_file, KEY_LENGTH_MIN)?
    } else {
        random_hex()?
    };
    let key_in_force = database.save_secret(OPERATOR_KEY_NAME, &key, overwrites_stored).await?;
    if has_key_file && key_in_force != key {
        warn!(
            "the database has another operator's key, which replaces the one in {}",
            key_file.display()
        );
    }

    if !has_key_file || key_in_force != key {
        write_secret(&key_file, &format!("{key_in_force}\n"))?;
    }
    write_secret(&certificate, &identity.public_pem())?;
    Ok(identity)
}

/// Renames the folder's SQLite database, provided that PostgreSQL has the same identity and the same homes. Without the
/// rename, a later start or backup without `--database` would use outdated data.
async fn set_sqlite_aside(data: &Path, database: &Database) -> Result<()> {
    let file = data.join(PROVIDER_FILE);
    let former = data.join(REPLACED_SQLITE_FILE);
    if !database.exists_in_postgres().await? {
        bail!("PostgreSQL is empty");
    }

    let (identity, homes) = read_sqlite(&file).map_err(|error| anyhow!("cannot read {PROVIDER_FILE}: {error}"))?;
    if identity != database.secret(IDENTITY_SECRET).await? {
        bail!("PostgreSQL has another provider");
    }

    let versions: BTreeMap<_, _> = homes.iter().map(|(name, _, _, version, _)| (name, *version)).collect();
    let state = |home: Home| {
        // A restore lowers the version by one if it makes keys wait for confirmation.
        let is_lowered = versions.get(&home.name) == Some(&(home.version + 1));
        let version = home.version + i64::from(is_lowered);
        (home.name, home.password_hash, home.region, version, home.is_suspended)
    };
    let restored: HomeStates = database.homes().await?.into_iter().map(state).collect();
    if let Some((name, ..)) = homes.symmetric_difference(&restored).next() {
        let changes = "added, deleted, moved, suspended, resumed, or given other settings or a new token";
        bail!("the home {name} was {changes} after the backup");
    }

    // The last connection deletes the write-ahead log when it closes, so a remaining log means that another is open.
    if !is_missing(&data.join("provider.db-wal")) {
        bail!("another program has {PROVIDER_FILE} open");
    }
    if !is_missing(&former) {
        bail!("an earlier {REPLACED_SQLITE_FILE} is in the way");
    }

    std::fs::rename(file, former).with_context(|| format!("cannot rename {PROVIDER_FILE}"))
}

/// For each home: its name, the hash of its password, its region, the version of its settings, and whether it is
/// suspended.
type HomeStates = BTreeSet<(String, String, String, i64, bool)>;

/// Reads the identity, if there is one, and the homes from an SQLite file.
fn read_sqlite(file: &Path) -> rusqlite::Result<(Option<String>, HomeStates)> {
    let connection = Connection::open(file)?;
    let identity = connection.query_row(
        "SELECT secret FROM home_secrets WHERE name = ?1",
        [IDENTITY_SECRET],
        |row| row.get(0),
    );
    // A home is suspended if `home_secrets` has a row with the name `suspended/` followed by the home's id.
    let mut select = connection.prepare(
        "SELECT name, password_hash, region, version, 'suspended/' || id IN (SELECT name FROM home_secrets)
        FROM home_homes",
    )?;
    Ok((
        identity.optional()?,
        select.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?,
    ))
}
