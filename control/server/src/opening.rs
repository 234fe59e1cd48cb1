//! Opens the database when the control server starts, and creates the first account. It checks that the database
//! matches the data folder, which has its encryption keys.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use hearsay_service::folder::write_secret;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::clock::wall_time;
use crate::files;
use crate::logs;
use crate::secret;
use crate::store::{self, DatabaseLocation, LoadedState, Store};

/// The name of the file in the data folder that holds the password of the first account.
pub(crate) const FIRST_PASSWORD_FILE: &str = "first-password";

/// The circumstances of the server's start that are known before the database is opened.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartConditions {
    /// True if the data folder has no `identity.pem`, the certificate that hosts trust, and nobody has asked for a new
    /// one.
    pub(crate) lacks_identity: bool,
    /// True if rows whose encryption key is missing are to be erased (`--erase-unreadable`).
    pub(crate) erase_unreadable: bool,
}

/// Opens the database. Returns the connection for the driver, the saved state that the driver starts from, and a
/// connection for readers.
pub(crate) async fn open(place: DatabaseLocation, start: StartConditions) -> Result<(Store, LoadedState, Store)> {
    let opened = spawn_blocking(move || open_blocking(&place, start)).await;
    opened.context("cannot open the database")?
}

fn open_blocking(place: &DatabaseLocation, start: StartConditions) -> Result<(Store, LoadedState, Store)> {
    let data = &place.data;
    // These files are all written after the tables have been created, so any of them shows that a database has existed.
    let was_used = [FIRST_PASSWORD_FILE, "keyring", "logs", "snapshot"]
        .iter()
        .any(|name| data.join(name).exists());
    store::preflight::check_database(place, was_used)?;

    let mut store = Store::open(place)?;
    let read_error = |error| anyhow!("cannot read the database {place}: {error}");

    let host_count = store
        .hosts()
        .map_err(|error| anyhow!("{:#}. Restore it from a backup", read_error(error)))?
        .len();
    if start.lacks_identity && host_count > 0 {
        bail!(
            "the database {place} has hosts ({host_count}), but {} has no identity.pem, which they trust. Copy the \
             files of the former data folder into this one, or use `hearsay server restore`. If it is lost for good, \
             add --new-identity, and enrol each host again with `hearsay host add NAME`",
            data.display()
        );
    }

    // Rows are unreadable if the key with which they were encrypted is missing. They are listed by kind.
    let mut unreadable = store.find_unreadable().map_err(read_error)?;
    if let Some(erased) = unreadable.take_if(|_| start.erase_unreadable) {
        let job_ids = erased.rows.get("job").into_iter().flatten();
        for job in job_ids.filter_map(|id| id.parse().ok()) {
            logs::remove(data, job).with_context(|| format!("cannot delete the logs of job {job}"))?;
        }
        let detail = format!("for lack of their key: {}", erased.list_rows());
        store.erase_unreadable(wall_time(), &detail).map_err(read_error)?;
        warn!("erased {detail}");
    }

    let saved = store.load().map_err(|error| match &unreadable {
        Some(unreadable) => anyhow!("some open work cannot go on: {}", unreadable.describe()),
        None => anyhow!("{:#}. Restore it from a backup", read_error(error)),
    })?;

    if let Some(unreadable) = &unreadable {
        warn!("{}", unreadable.describe());
    }
    warn_of_unencrypted_copies(data);

    // Record which database is in use, so that a backup cannot copy an outdated one by mistake.
    crate::backup::record_database(place)?;
    if !store.has_accounts().map_err(read_error)? {
        reset_first_account(data, &mut store)?;
    }
    Ok((store, saved, Store::open_reader(place).map_err(read_error)?))
}

/// Warns about copies that migrations have made of the database before it was encrypted.
fn warn_of_unencrypted_copies(data: &Path) {
    for path in files::list_folder(data).unwrap_or_default() {
        let name = path
            .file_name()
            .and_then(|name| name.to_str()?.strip_prefix("hearsay.db."));
        let version = name.and_then(|name| name.split('.').next()?.parse::<usize>().ok());
        if version.is_some_and(|version| version < store::FIRST_ENCRYPTED_VERSION) {
            warn!(
                "{} is the database from before an upgrade, and has the secrets of its jobs in clear text. Delete it \
                 when you no longer need to roll back",
                path.display()
            );
        }
    }
}

/// Makes the account `admin` an admin of all clusters, with a random password that it writes to a file.
pub(crate) fn reset_first_account(data: &Path, store: &mut Store) -> Result<()> {
    let password = secret::encode(&secret::generate()?);
    write_secret(&data.join(FIRST_PASSWORD_FILE), &format!("{password}\n"))?;
    store
        .add_admin("admin", &secret::hash_password(&password)?, wall_time())
        .context("cannot make the first account")
}
