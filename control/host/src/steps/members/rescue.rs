//! Carries the files of a stack's `rescue.sh` to the member whose storage is lost. They travel through the server as a
//! tar archive.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::os::unix::fs::chown;
use std::path::Path;

use anyhow::{Context, Result};
use hearsay_control::model::digest::Digest;
use hearsay_control::services::member::Release;

use super::folder::MemberFolder;
use super::scripts;
use super::site::sync_file_system;
use crate::account::Account;
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete};
use crate::transfer;

/// The name of the archive in the member's state folder.
const ARCHIVE_FILE: &str = "rescue.tar";

/// Creates the empty folder into which `rescue.sh` writes.
pub(super) fn create_folder_for_script(folder: &MemberFolder, release: &Release) -> Result<()> {
    let path = folder.rescue();
    delete(&path)?;
    create_folder(&path, 0o700)?;

    let user = scripts::script_user(folder, release).map(Account::find).transpose()?;
    chown(&path, user.map(|user| user.uid()), None).with_context(cannot("hand over", &path))
}

/// Sends the files of `rescue.sh` to the server, for the order in the folder `order`. Returns the archive's digest.
pub(super) fn send(
    folder: &MemberFolder,
    release: &Release,
    order: &Path,
    log: &mut dyn FnMut(&str),
) -> Result<Digest> {
    let archive = unlinked_file(&folder.state_file(ARCHIVE_FILE))?;
    let source = folder.rescue();

    // With the user's rights, a link that the script has left cannot lead to another user's files.
    as_role_user(folder, release, || {
        let mut builder = tar::Builder::new(BufWriter::new(&archive));
        builder.follow_symlinks(false);
        let packed = builder.append_dir_all(".", &source).and_then(|()| builder.into_inner());
        packed
            .and_then(|mut writer| io::Write::flush(&mut writer))
            .with_context(cannot("pack", &source))
    })?;

    transfer::send(folder.data(), order, archive, log)
}

/// Downloads the archive that another member has sent, and unpacks it into the storage as the role's user.
pub(super) fn receive(
    folder: &MemberFolder,
    release: &Release,
    digest: &Digest,
    log: &mut dyn FnMut(&str),
) -> Result<()> {
    let path = folder.state_file(ARCHIVE_FILE);
    transfer::fetch(folder.data(), digest, &path, log)?;
    let archive = File::open(&path).with_context(cannot("open", &path))?;
    delete(&path)?;

    let storage = folder.storage();
    as_role_user(folder, release, || {
        tar::Archive::new(archive)
            .unpack(&storage)
            .with_context(cannot("unpack into", &storage))
    })?;
    sync_file_system(&storage)
}

/// Creates a file that disappears when it is closed.
fn unlinked_file(path: &Path) -> Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path);
    file.and_then(|file| fs::remove_file(path).map(|()| file))
        .with_context(cannot("create", path))
}

fn as_role_user(folder: &MemberFolder, release: &Release, action: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    match scripts::script_user(folder, release) {
        Some(user) => Account::find(user)?.run_as(action),
        None => action(),
    }
}
