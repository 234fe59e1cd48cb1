//! Keeps the secrets of a service's member, which come from an env file on the host.
//!
//! Each release (the files and settings that a member runs with) keeps a copy of the env file. Checks, restarts and
//! rollbacks thus use the secrets with which the member started, whatever the file contains now. The member's `Record`
//! is its saved state on the host, which includes its releases.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use base::atomic::AtomicFile;
use control::services::member::{Record, Release};
use sha2::{Digest as _, Sha256};

use super::folder::MemberFolder;
use crate::env_file::{self, Diagnostic, EnvFile};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::kind::short_digest;

/// The largest size of a file with secrets, in bytes.
const SECRETS_BYTES_MAX: u64 = 1 << 20;

/// The name of the copy for a member that an agent of release 0.1.2 has started. The record of such a member names no
/// copy.
const LEGACY_COPY_NAME: &str = "found";

/// Returns the folder with the member's copies of env files.
fn copies_folder(folder: &MemberFolder) -> PathBuf {
    folder.state_file("secrets")
}

/// Reads an env file. Returns its parsed content and its bytes.
fn read_env_file(path: &Path) -> Result<(EnvFile, Vec<u8>), String> {
    let shown = path.display();
    let unreadable = |error| format!("cannot read the secrets in {shown}: {error}");
    let metadata = fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > SECRETS_BYTES_MAX {
        return Err(format!(
            "{shown} is no regular file, or has more than {SECRETS_BYTES_MAX} bytes: name another one"
        ));
    }

    let bytes = fs::read(path).map_err(unreadable)?;
    let parsed = env_file::parse(&bytes).map_err(|Diagnostic { line, text }| format!("{shown}:{line}: {text}"))?;
    Ok((parsed, bytes))
}

/// Returns the file with the secrets of a release: its copy if it has one, and otherwise the env file itself. Returns
/// `None` if the release has no env file.
fn source_path(folder: &MemberFolder, release: &Release) -> Option<PathBuf> {
    let copy = copies_folder(folder).join(release.secrets.as_deref().unwrap_or(LEGACY_COPY_NAME));
    let path = release.env_file.as_ref()?;
    Some(if release.secrets.is_some() || copy.exists() {
        copy
    } else {
        path.into()
    })
}

/// Returns the secrets of a release.
pub(super) fn read(folder: &MemberFolder, release: &Release) -> Result<Vec<(String, String)>, String> {
    source_path(folder, release).map_or(Ok(Vec::new()), |path| Ok(read_env_file(&path)?.0.variables))
}

/// Saves a copy under this name, unless one exists already.
fn save_copy(folder: &MemberFolder, name: &str, bytes: &[u8]) -> Result<(), String> {
    let path = copies_folder(folder).join(name);
    if path.exists() {
        return Ok(());
    }

    create_folder(&copies_folder(folder), 0o700)?;
    let fill = |draft: AtomicFile| draft.file().write_all(bytes).and_then(|()| draft.commit());
    let draft = path.with_extension(std::process::id().to_string());
    AtomicFile::with_temporary_path(draft, &path)
        .and_then(fill)
        .map_err(cannot("write", &path))
}

/// Copies an env file. Returns the name of the copy, which is a hash of the variables, and the warnings about the file.
fn copy_env_file(folder: &MemberFolder, path: &Path) -> Result<(String, Vec<Diagnostic>), String> {
    let (file, bytes) = read_env_file(path)?;
    let hash = <[u8; 32]>::from(Sha256::digest(serde_json::json!(file.variables).to_string()));
    let name = short_digest(&hash.into()).to_owned();
    save_copy(folder, &name, &bytes).map(|()| (name, file.warnings))
}

/// Copies the env file of a new release as it is now, and stores the copy's name in the release. Returns the warnings
/// about the file. If the current release has no copy yet, it gets one too.
pub(super) fn copy_for_release(
    folder: &MemberFolder,
    release: &mut Release,
    record: &mut Record,
) -> Result<Vec<String>, String> {
    if let Some(current) = record.current.as_mut().filter(|current| current.secrets.is_none()) {
        // Errors are ignored, because the env file with which the current release was started may be gone.
        current.secrets = source_path(folder, current)
            .and_then(|path| copy_env_file(folder, &path).ok())
            .map(|(name, _)| name);
    }

    let Some(path) = &release.env_file else {
        return Ok(Vec::new());
    };
    let (name, warnings) = copy_env_file(folder, Path::new(path))?;
    release.secrets = Some(name);
    Ok(warnings
        .iter()
        .map(|Diagnostic { line, text }| format!("{path}:{line}: {text}"))
        .collect())
}

/// Copies the env file of a release that has no copy. The caller has just seen the member pass its health check with
/// these secrets.
pub(super) fn copy_for_legacy_release(folder: &MemberFolder, release: &Release) -> Result<(), String> {
    let Some(path) = release.env_file.as_ref().filter(|_| release.secrets.is_none()) else {
        return Ok(());
    };
    let (_, bytes) = read_env_file(Path::new(path))?;
    save_copy(folder, LEGACY_COPY_NAME, &bytes)
}

/// Deletes the copies that no release needs.
pub(super) fn prune(folder: &MemberFolder, record: &Record) -> Result<(), String> {
    let with_secrets = || record.releases().filter(|release| release.env_file.is_some());
    let is_needed =
        |name: &String| with_secrets().any(|release| release.secrets.as_deref().unwrap_or(LEGACY_COPY_NAME) == name);
    let names = list_names(&copies_folder(folder)).unwrap_or_default();
    names
        .iter()
        .filter(|name| !is_needed(name))
        .try_for_each(|name| delete(&copies_folder(folder).join(name)))
}
