//! Loads and saves an agent's encryption keys, in the place that its configuration names. The methods do blocking file
//! IO.

use std::path::{Path, PathBuf};

use gossip_core::{Key, Keyring};
use hearsay_base::stored::is_missing;
use tracing::warn;

use super::secret::fingerprint;
use crate::keyring_file::{AllowedReaders, KeyFile};
use crate::{Config, file};

/// The place where an agent keeps its keys.
#[derive(Debug, Clone)]
pub(super) enum KeyStore {
    /// A key file, and the policy for its permissions. With `Trusted`, the file must be private.
    File(PathBuf, AllowedReaders),
    /// The key from Serf's setting `encrypt_key`, and the file in the data folder that supersedes it after a change.
    /// The file is named after the key's fingerprint, so that a different `encrypt_key` takes effect again.
    Setting(Key, Option<PathBuf>),
}

impl KeyStore {
    /// Returns the store that the configuration names, or `None` if it names no keys.
    pub(super) fn from_config(config: &Config) -> Option<Self> {
        let serf = &config.serf;
        if let Some(key) = &serf.encrypt_key {
            let saved = config
                .data
                .as_ref()
                .map(|data| data.join(format!("keys-{:016x}.json", fingerprint(key))));
            return Some(Self::Setting(key.clone(), saved));
        }

        let serf_file = serf
            .keyring_file
            .clone()
            .map(|path| Self::File(path, AllowedReaders::Group));
        serf_file.or_else(|| {
            config
                .keyring
                .clone()
                .map(|path| Self::File(path, AllowedReaders::Trusted))
        })
    }

    /// Reads the keys. Logs a warning if a saved file supersedes `encrypt_key`.
    pub(super) fn load(&self) -> Result<Keyring, String> {
        let file = self.read()?;

        if let Self::Setting(key, Some(path)) = self
            && file.keyring.keys() != std::slice::from_ref(key)
        {
            warn!(
                "encrypt_key is superseded by {}, which \"serf keys\" has written",
                path.display()
            );
        }

        Ok(file.keyring)
    }

    /// Checks that a change could be saved: the file must be writable and still hold the keys in use. Returns whether
    /// the file's format stores the ids of keys, which Serf's format does not.
    pub(super) fn check_can_save(&self, in_use: &Keyring) -> Result<bool, String> {
        let path = self.path()?;
        let file = self.read()?;
        file::check_writable(path).map_err(|error| unwritable_message(path, &error))?;
        if file.keyring == *in_use {
            Ok(file.stores_ids())
        } else {
            Err(edited_message(path))
        }
    }

    /// Replaces the keys in use with `new`, durably.
    pub(super) fn save(&self, in_use: &Keyring, new: &Keyring) -> Result<(), String> {
        let path = self.path()?;
        let file = self.read()?;
        // The file has the new keys already if several agents share it.
        if file.keyring != *in_use && file.keyring != *new {
            return Err(edited_message(path));
        }

        let text = file
            .rewrite(new)
            .ok_or_else(|| format!("{} cannot hold this key: take another", path.display()))?;
        file::replace(path, text.as_bytes()).map_err(|error| unwritable_message(path, &error))
    }

    fn read(&self) -> Result<KeyFile, String> {
        let read = match self {
            Self::File(path, _) if path.as_os_str().is_empty() => {
                return Err("the value is empty: name a key file, or remove the setting".to_owned());
            }
            Self::File(path, _) if is_missing(path) && path.to_str().is_some_and(looks_like_key) => {
                return Err("this looks like a key: save it in a file, and name that file".to_owned());
            }
            Self::File(path, readers) => KeyFile::read(path, *readers),
            // Kubernetes makes the files of a data volume accessible to the pod's group.
            Self::Setting(_, Some(path)) if !is_missing(path) => KeyFile::read(path, AllowedReaders::Group),
            Self::Setting(key, _) => return Ok(KeyFile::unsaved(key.clone())),
        };
        read.map_err(|error| error.to_string())
    }

    /// Returns the file to which changed keys are saved.
    fn path(&self) -> Result<&Path, &'static str> {
        match self {
            Self::File(path, _) | Self::Setting(_, Some(path)) => Ok(path),
            Self::Setting(_, None) => Err(
                "it has nowhere to save keys: replace encrypt_key with keyring_file, or add snapshot_path or --data",
            ),
        }
    }
}

/// Returns true if a supposed path looks like a hexadecimal or padded Base64 key, which an error message must not
/// repeat.
fn looks_like_key(text: &str) -> bool {
    let last = text.rsplit(' ').next().unwrap_or(text);
    // A key of 16 or 32 bytes has 24 or 44 characters in Base64, and one of 32 bytes has 64 hexadecimal digits.
    match last.len() {
        24 | 44 => last.ends_with('='),
        len => len == 64 && last.bytes().all(|byte| byte.is_ascii_hexdigit()),
    }
}

fn unwritable_message(path: &Path, error: &std::io::Error) -> String {
    format!(
        "cannot write {}: {error}. Make it writable, or change it at its source and reload",
        path.display()
    )
}

/// Returns the error message for a key file that was edited after the agent read it.
fn edited_message(path: &Path) -> String {
    format!(
        "{} differs from the keys in use: reload that agent first",
        path.display()
    )
}
