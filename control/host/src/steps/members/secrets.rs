//! Keeps the secrets of a service's member, which come from an env file on the host, or are named secrets that the
//! server sends with the step that prepares the host.
//!
//! Each release keeps a copy of both. Checks, restarts and rollbacks thus use the secrets with which the member
//! started, whatever the file or the server has now.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_base::atomic::AtomicFile;
use hearsay_control::services::SECRET_VARIABLE_PREFIX;
use hearsay_control::services::member::{Record, Release};
use sha2::{Digest as _, Sha256};

use super::folder::MemberFolder;
use crate::env_file::{self, Diagnostic, EnvFile};
use crate::mask::worth_masking;
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::kind::short_digest;

/// The largest size of a file with secrets, in bytes.
const SECRETS_BYTES_MAX: u64 = 1 << 20;

/// The name of the copy for a member that an agent of release 0.1.2 has started. The record of such a member names no
/// copy.
const LEGACY_COPY_NAME: &str = "found";

/// The end of the name of the file that has the named secrets of a copy, as a JSON object of variables and values.
const NAMED_SUFFIX: &str = "-named";

/// The values of named secrets, by variable.
type NamedValues = BTreeMap<String, String>;

/// `env_file::parse` for the file of a new release, and `env_file::parse_saved_copy` for what a member runs with.
type Parser = fn(&[u8]) -> Result<EnvFile, Diagnostic>;

/// Returns the folder with the member's copies of env files.
fn copies_folder(folder: &MemberFolder) -> PathBuf {
    folder.state_file("secrets")
}

/// Reads an env file or a copy of one. Returns its parsed content and its bytes.
fn read_env_file(path: &Path, parse: Parser) -> Result<(EnvFile, Vec<u8>)> {
    let shown = path.display();
    let unreadable = |error| anyhow!("cannot read the secrets in {shown}: {error}");
    let metadata = fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > SECRETS_BYTES_MAX {
        bail!("{shown} is no regular file, or has more than {SECRETS_BYTES_MAX} bytes: name another one");
    }

    let bytes = fs::read(path).map_err(unreadable)?;
    let parsed = parse(&bytes).map_err(|Diagnostic { line, text }| anyhow!("{shown}:{line}: {text}"))?;
    Ok((parsed, bytes))
}

/// Returns the file with the secrets of a release: its copy if it has one, and otherwise the env file itself. Returns
/// `None` if the release has no secrets.
fn source_path(folder: &MemberFolder, release: &Release) -> Option<PathBuf> {
    let copy = copies_folder(folder).join(release.secrets.as_deref().unwrap_or(LEGACY_COPY_NAME));
    if release.secrets.is_some() && has_secrets(release) {
        return Some(copy);
    }

    let path = release.env_file.as_ref()?;
    Some(if copy.exists() { copy } else { path.into() })
}

fn has_secrets(release: &Release) -> bool {
    release.env_file.is_some() || !release.named_secrets.is_empty()
}

/// Returns the secrets of a release. The named ones come last, so that they override those of the env file.
pub(super) fn read(folder: &MemberFolder, release: &Release) -> Result<Vec<(String, String)>> {
    let Some(path) = source_path(folder, release) else {
        return Ok(Vec::new());
    };

    let (EnvFile { mut variables, .. }, _) = read_env_file(&path, env_file::parse_saved_copy)?;
    if let Some(copy) = &release.secrets {
        variables.extend(read_named(folder, copy)?);
    }
    Ok(variables)
}

/// Returns the named secrets of the copy with this name, which may have none.
fn read_named(folder: &MemberFolder, copy: &str) -> Result<NamedValues> {
    let path = copies_folder(folder).join(format!("{copy}{NAMED_SUFFIX}"));
    match fs::read(&path) {
        // The parser's own error could quote a value.
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map_err(|_| anyhow!("{} is damaged: delete it, and restart the service", path.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(NamedValues::new()),
        Err(error) => Err(error).with_context(cannot("read", &path)),
    }
}

/// Returns the values in all the member's copies that have to be masked: the named secrets, and those values of an env
/// file that are long enough to be secrets.
///
/// An earlier value whose copy is gone is not masked, although it may still be in an old line of the member's log.
pub(super) fn values_to_mask(folder: &MemberFolder) -> Vec<String> {
    let values_in = |name: String| match name.strip_suffix(NAMED_SUFFIX) {
        Some(copy) => Vec::from_iter(read_named(folder, copy).unwrap_or_default().into_values()),
        None => values_to_mask_in(&copies_folder(folder).join(name)),
    };

    let names = list_names(&copies_folder(folder)).unwrap_or_default();
    names.into_iter().flat_map(values_in).collect()
}

/// Returns the values of an env file that are long enough to be secrets. A file that cannot be read has none.
pub(super) fn values_to_mask_in(path: &Path) -> Vec<String> {
    let (file, _) = read_env_file(path, env_file::parse_saved_copy).unwrap_or_default();
    let values = file.variables.into_iter().map(|(_, value)| value);
    values.filter(|value| worth_masking(value)).collect()
}

/// Returns the values of a release's named secrets, which the server has put into the environment of this step.
fn receive_named(release: &Release) -> Result<NamedValues> {
    let receive = |(variable, name): (&String, &String)| {
        let value = std::env::var(format!("{SECRET_VARIABLE_PREFIX}{variable}"));
        let value = value.map_err(|_| anyhow!("the server has not sent the secret {name}: repeat the operation"))?;
        Ok((variable.clone(), value))
    };
    release.named_secrets.iter().map(receive).collect()
}

/// Saves a copy under this name, unless one exists already.
fn save_copy(folder: &MemberFolder, name: &str, bytes: &[u8]) -> Result<()> {
    let path = copies_folder(folder).join(name);
    if path.exists() {
        return Ok(());
    }

    create_folder(&copies_folder(folder), 0o700)?;
    let fill = |draft: AtomicFile| draft.file().write_all(bytes).and_then(|()| draft.commit());
    let draft = path.with_extension(std::process::id().to_string());
    AtomicFile::with_temporary_path(draft, &path)
        .and_then(fill)
        .with_context(cannot("write", &path))
}

/// Copies an env file, if there is one, and named secrets. Returns the name of the copy, which is a hash of the
/// variables.
fn copy_secrets(folder: &MemberFolder, env_file: Option<&Path>, parse: Parser, named: &NamedValues) -> Result<String> {
    let (file, bytes) = env_file
        .map(|path| read_env_file(path, parse))
        .transpose()?
        .unwrap_or_default();

    // Without named secrets the name is the same as in earlier releases, because another name restarts the member.
    let named_json = (!named.is_empty()).then(|| serde_json::json!(named).to_string());
    let content = serde_json::json!(file.variables).to_string() + named_json.as_deref().unwrap_or_default();
    let hash = <[u8; 32]>::from(Sha256::digest(content));
    let name = short_digest(&hash.into()).to_owned();

    if let Some(json) = named_json {
        save_copy(folder, &format!("{name}{NAMED_SUFFIX}"), json.as_bytes())?;
    }
    save_copy(folder, &name, &bytes).map(|()| name)
}

/// Copies the secrets of a new release as they are now, and stores the copy's name in the release. If the current
/// release has no copy yet, it gets one too.
pub(super) fn copy_for_release(folder: &MemberFolder, release: &mut Release, record: &mut Record) -> Result<()> {
    if let Some(current) = record.current.as_mut().filter(|current| current.secrets.is_none()) {
        // Errors are ignored, because the env file with which the current release was started may be gone.
        current.secrets = source_path(folder, current)
            .and_then(|path| copy_secrets(folder, Some(&path), env_file::parse_saved_copy, &NamedValues::new()).ok());
    }

    if !has_secrets(release) {
        return Ok(());
    }
    let env_file = release.env_file.as_deref();
    let name = copy_secrets(
        folder,
        env_file.map(Path::new),
        env_file::parse,
        &receive_named(release)?,
    )?;
    release.secrets = Some(name);
    Ok(())
}

/// Copies the env file of a release that has no copy. The caller has just seen the member pass its health check with
/// these secrets.
pub(super) fn copy_for_legacy_release(folder: &MemberFolder, release: &Release) -> Result<()> {
    let Some(path) = release.env_file.as_ref().filter(|_| release.secrets.is_none()) else {
        return Ok(());
    };
    let (_, bytes) = read_env_file(Path::new(path), env_file::parse_saved_copy)?;
    save_copy(folder, LEGACY_COPY_NAME, &bytes)
}

/// Deletes the copies that no release needs.
pub(super) fn prune(folder: &MemberFolder, record: &Record) -> Result<()> {
    let with_secrets = || record.releases().filter(|release| has_secrets(release));
    let is_needed = |name: &String| {
        let copy = name.strip_suffix(NAMED_SUFFIX).unwrap_or(name);
        with_secrets().any(|release| release.secrets.as_deref().unwrap_or(LEGACY_COPY_NAME) == copy)
    };

    let names = list_names(&copies_folder(folder)).unwrap_or_default();
    names
        .iter()
        .filter(|name| !is_needed(name))
        .try_for_each(|name| delete(&copies_folder(folder).join(name)))
}
