//! Implements `hearsay server backup` and `hearsay server restore`. Both work directly on the control server's data
//! folder and database, not through its API.

use std::path::{Path, PathBuf};

use hearsay_server::{Backup, RestoredAccess};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::error::Error;
use crate::output;

/// The data folder of a server that was installed from the Debian package.
const PACKAGE_DATA_FOLDER: &str = "/var/lib/hearsay/server";
/// The systemd environment file with the settings of that server.
const PACKAGE_ENV_FILE: &str = "/etc/hearsay/server.env";

#[derive(Debug, clap::Subcommand)]
pub(super) enum BackupCommand {
    /// Write the database, identity, keys, artifacts and logs into a private file. The server may be running.
    ///
    /// The file is a tar archive with gzip, whose database is always SQLite. It replaces an earlier file only when it
    /// is complete and on disk. It lacks server.env, and certificates and keyrings outside the data folder.
    ///
    /// The backup is refused if the database is not the one that the folder's server used last, if a key of the
    /// database is missing, or if the file is a backup with newer jobs than the database has.
    Backup(BackupArguments),
    /// Unpack a backup into an empty data folder, and with --database into an empty PostgreSQL database.
    ///
    /// A backup of an earlier release is migrated. A damaged one is refused, and leaves the folder empty. Open batches
    /// are cancelled, and all logins end unless --keep-access is given.
    Restore {
        #[command(flatten)]
        arguments: BackupArguments,
        /// Leave accounts and tokens valid, because nothing has changed since the backup, as when the server moves.
        /// Otherwise each waits for an admin's confirmation.
        #[arg(long)]
        keep_access: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct BackupArguments {
    /// The backup. Anyone who has it can give orders to every host.
    file: PathBuf,
    /// The server's data folder. Default: /var/lib/hearsay/server.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The server's PostgreSQL database. For the default folder, the default is that in /etc/hearsay/server.env.
    #[arg(long, value_name = "URL")]
    database: Option<String>,
}

impl BackupCommand {
    /// Writes or restores a backup. `data` and `database` are the values from before the subcommand or from the
    /// environment. The subcommand's own flags override them.
    pub(super) async fn run(self, data: Option<PathBuf>, database: Option<String>, json: bool) -> Result<(), Error> {
        let (arguments, restored_access) = match self {
            Self::Backup(arguments) => (arguments, None),
            Self::Restore { arguments, keep_access: true } => (arguments, Some(RestoredAccess::Keep)),
            Self::Restore { arguments, .. } => (arguments, Some(RestoredAccess::Hold)),
        };

        let data = arguments.data.or(data).unwrap_or_else(|| PACKAGE_DATA_FOLDER.into());
        let database = arguments.database.or(database).or_else(|| {
            let settings = std::fs::read(PACKAGE_ENV_FILE)
                .ok()
                .filter(|_| data == Path::new(PACKAGE_DATA_FOLDER))?;
            database_setting(&String::from_utf8_lossy(&settings))
        });

        let file = arguments.file.clone();
        let folder = data.clone();
        let work = move || match restored_access {
            Some(access) => hearsay_server::restore(&file, &folder, database, access),
            None => hearsay_server::back_up(&folder, database, &file),
        };
        let backup = spawn_blocking(work)
            .await
            .map_err(Error::failed)?
            .map_err(Error::failed)?;

        let Backup {
            created_at,
            database,
            hosts,
            last_job,
            files,
            warnings,
            ..
        } = backup;
        warnings
            .iter()
            .for_each(|warning| output::warn(format_args!("warning: {warning}")));
        if restored_access == Some(RestoredAccess::Hold) {
            output::warn(format_args!(
                "accounts and tokens may have been removed since the backup, so they are held. Log in as admin with the \
                 new password in {}, and release those that are still right with `hearsay account confirm` and \
                 `hearsay token confirm`",
                data.join("first-password").display()
            ));
        }
        if json {
            return output::print(json!({
                "created_at": created_at, "database": database, "hosts": hosts, "last_job": last_job, "files": files,
            }));
        }

        let contents = format!("hosts: {hosts}, last job: {last_job}, files: {files}");
        output::print(if restored_access.is_some() {
            format!(
                "restored the state of {created_at} into {} and {database} ({contents})\n\
                 When the server starts, it cancels all running commands of jobs after number {last_job}.",
                data.display()
            )
        } else {
            format!("wrote {} from {database} ({contents})", arguments.file.display())
        })
    }
}

/// Returns the last value of `HEARSAY_DATABASE` in a systemd environment file, or `None` if it is missing or empty.
fn database_setting(settings: &str) -> Option<String> {
    let mut pairs = settings.lines().rev().filter_map(|line| line.split_once('='));
    let value = pairs.find(|(name, _)| name.trim() == "HEARSAY_DATABASE")?.1.trim();
    let unquoted = ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    Some(unquoted.unwrap_or(value).to_owned()).filter(|url| !url.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_setting_that_is_no_comment_counts() {
        let settings = "HEARSAY_DATABASE=a\r\n HEARSAY_DATABASE = 'postgres:///h?user=h'\r\n#HEARSAY_DATABASE=c\r\n";
        assert_eq!(database_setting(settings).unwrap(), "postgres:///h?user=h");
        assert_eq!(database_setting("HEARSAY_DATABASE=a\nHEARSAY_DATABASE=\n"), None);
    }
}
