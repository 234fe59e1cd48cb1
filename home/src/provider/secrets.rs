//! The provider's secrets. Its processes share them through the database, and each has copies in its folder.

use std::path::Path;

use base::stored::is_missing;
use gossip_node::http::Problem;
use server_base::folder::write_secret;
use server_base::identity::Identity;
use tracing::warn;

use super::database::Database;
use crate::Error;
use crate::folder::{CERTIFICATE, MIN_KEY_LENGTH, random_text, read_or_create};
use crate::store::PROVIDER_FILE;

pub(super) const OPERATOR_KEY: &str = "operator-key";
const IDENTITY: &str = "identity";

/// Prepares the database. Returns the identity, and writes the certificate and the operator's key to the folder.
///
/// The key's file counts if it was deleted, or if no other process `shares` the database: otherwise it may be outdated.
pub(super) async fn open(data: &Path, database: &Database, shares: bool) -> Result<Identity, Error> {
    let (certificate, key_file) = (data.join(CERTIFICATE), data.join(OPERATOR_KEY));
    let (is_new, has_sqlite, folder) =
        (is_missing(&certificate), !is_missing(&data.join(PROVIDER_FILE)), data.display());
    if shares && has_sqlite {
        return Err(Error(format!("--database would ignore the homes in {folder}: name a new folder with --data")));
    }
    let empty = || {
        Error(format!(
            "the database is empty, but a provider has run in {folder}, and a new identity would void all its tokens: \
            restore a backup, check --database, or name a new folder with --data"
        ))
    };
    let remedy = if shares { "Check it and --database" } else { "Check --data" };
    let unavailable = |problem: Problem| Error(format!("{}. {remedy}", problem.detail));
    // Empty tables would block a restore.
    if !(is_new || has_sqlite || (shares && database.exists_in_postgres().await.map_err(unavailable)?)) {
        return Err(empty());
    }
    database.prepare().await.map_err(unavailable)?;
    let pem = match database.secret(IDENTITY).await? {
        Some(pem) => pem,
        None if is_new => database.save_secret(IDENTITY, &Identity::generate(Some("localhost"))?.pem, false).await?,
        None => return Err(empty()),
    };
    let identity = Identity::from_pem(pem)?;
    let has_file = !is_missing(&key_file);
    let replaces = if has_file { is_new || !shares } else { !is_new };
    let key = if has_file { read_or_create(&key_file, MIN_KEY_LENGTH)? } else { random_text()? };
    let in_force = database.save_secret(OPERATOR_KEY, &key, replaces).await?;
    if has_file && in_force != key {
        warn!("the database has another operator's key, which replaces the one in {}", key_file.display());
    }
    if !has_file || in_force != key {
        write_secret(&key_file, &format!("{in_force}\n"))?;
    }
    write_secret(&certificate, &identity.public_pem())?;
    Ok(identity)
}
