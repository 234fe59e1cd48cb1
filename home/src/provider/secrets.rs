//! The provider's secrets. Its processes share them through the database, and each has copies in its folder.

use std::path::Path;

use server_base::folder::{is_missing, write_secret};
use server_base::identity::Identity;

use super::database::Database;
use crate::Error;
use crate::folder::{CERTIFICATE, MIN_KEY_LENGTH, random_text, read_or_create};

pub(super) const OPERATOR_KEY: &str = "operator-key";
const IDENTITY: &str = "identity";

/// Returns the identity, and writes the certificate and the operator's key to the folder.
///
/// The key's file counts if it was deleted, or if no other process `shares` the database: otherwise it may be outdated.
pub(super) async fn open(data: &Path, database: &Database, shares: bool) -> Result<Identity, Error> {
    let (certificate, key_file) = (data.join(CERTIFICATE), data.join(OPERATOR_KEY));
    let is_new = is_missing(&certificate);
    let pem = match database.secret(IDENTITY).await? {
        Some(pem) => pem,
        None if is_new => database.save_secret(IDENTITY, &Identity::generate(Some("localhost"))?.pem, false).await?,
        None => {
            return Err(Error(format!(
                "the database is empty, but a provider has run in {}, and a new identity would void all its tokens: \
                restore a backup, check --database, or name a new folder with --data",
                data.display()
            )));
        }
    };
    let identity = Identity::from_pem(pem)?;
    let has_file = !is_missing(&key_file);
    let replaces = if has_file { is_new || !shares } else { !is_new };
    let key = if has_file { read_or_create(&key_file, MIN_KEY_LENGTH)? } else { random_text()? };
    let in_force = database.save_secret(OPERATOR_KEY, &key, replaces).await?;
    if !has_file || in_force != key {
        write_secret(&key_file, &format!("{in_force}\n"))?;
    }
    write_secret(&certificate, &identity.public_pem())?;
    Ok(identity)
}
