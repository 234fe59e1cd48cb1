//! The part of Serf's configuration for which [`Config`](crate::Config) has no key.

use std::path::PathBuf;

use gossip_core::Key;

/// Settings that `hearsay agent --serf-config` passes to the library. A reload does not change them.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct SerfSettings {
    /// A key file in place of `keyring`. As under Serf, other users may be able to read it.
    pub keyring_file: Option<PathBuf>,
    /// File to which the tags are saved whenever they are changed.
    pub tags_file: Option<PathBuf>,
    pub(crate) encrypt_key: Option<Key>,
}

impl SerfSettings {
    /// Sets a key in Base64, in place of a key file.
    ///
    /// # Errors
    /// The reason why this is no key. It contains no part of the text.
    #[cfg(feature = "serf")]
    pub fn set_encrypt_key(&mut self, text: &str) -> Result<(), String> {
        self.encrypt_key = Some(crate::keys::secret::decode(text)?);
        Ok(())
    }

    /// Returns the names of the settings whose values differ.
    pub(crate) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let differs = [
            ("keyring_file", self.keyring_file != other.keyring_file),
            ("tags_file", self.tags_file != other.tags_file),
            ("encrypt_key", self.encrypt_key != other.encrypt_key),
        ];
        differs.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}
