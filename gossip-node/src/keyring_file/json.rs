//! Reads and writes key files in Serf's format: a JSON list of keys in Base64, with the primary key first.

use gossip_core::Keyring;

use super::KeyFileProblem;
use crate::keys::secret;

/// Parses the list, skipping duplicate keys. A syntax error comes with its line number.
pub(super) fn parse(text: &str) -> Result<Keyring, (Option<usize>, KeyFileProblem)> {
    // A fixed message replaces the parser's own, which could quote a secret.
    let syntax = "Serf's key file is a JSON list as in [\"KEY\", \"KEY\"], without comments or a trailing comma";
    let texts: Vec<String> =
        serde_json::from_str(text).map_err(|error| (Some(error.line()), KeyFileProblem::Syntax(syntax)))?;

    let mut keys = Vec::new();
    for (number, text) in (1..).zip(&texts) {
        let key = secret::decode(text).map_err(|reason| (None, KeyFileProblem::Key(number, reason)))?;
        if !keys.contains(&key) {
            keys.push(key);
        }
    }

    // The file has no key ids, so they are derived from the secrets, and two keys may get the same id.
    Keyring::with_shared_ids(&keys).map_err(|error| (None, error.into()))
}

pub(super) fn write(keyring: &Keyring) -> String {
    let keys: serde_json::Value = keyring.keys().iter().map(secret::encode).collect();
    format!("{keys:#}\n")
}
