//! Reads and creates the secrets in the data folder of a module. A provider uses some of these file names and helpers
//! for its own folder.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Result, anyhow};
use hearsay_base::stored::is_missing;
use hearsay_service::folder::write_secret;
use hearsay_service::identity::Identity;
use hearsay_service::secret;

pub(crate) const OWNER_KEY_FILE: &str = "owner-key";
pub(crate) const MQTT_PASSWORD_FILE: &str = "mqtt-password";
/// The file with the module's TLS identity, which is its private key and its certificate.
const IDENTITY_FILE: &str = "identity.pem";
/// The file with the public certificate, for clients to trust.
pub(crate) const CERTIFICATE_FILE: &str = "certificate.pem";

/// The file in a provider's folder that holds the provider's REST address on this machine.
pub(crate) const URL_FILE: &str = "url";

/// The files that a backup includes.
pub(crate) const SECRET_FILES: [&str; 3] = [OWNER_KEY_FILE, MQTT_PASSWORD_FILE, IDENTITY_FILE];

/// The minimum length of a key that an owner may choose. Keys must be long because their hashes have no salt, and
/// guesses are not throttled.
pub(crate) const KEY_LENGTH_MIN: usize = 16;

/// The secrets of a module.
pub(crate) struct ModuleSecrets {
    pub(crate) owner_key: String,
    pub(crate) mqtt_password: String,
    pub(crate) identity: Identity,
}

impl ModuleSecrets {
    /// Reads the secrets, and creates those that are missing.
    pub(crate) fn open(data: &Path) -> Result<Self> {
        let host_name = Some("localhost");
        let advice_after_deletion = "give clients the new certificate.pem";
        let identity = Identity::open(&data.join(IDENTITY_FILE), host_name, advice_after_deletion)?;
        let path = data.join(CERTIFICATE_FILE);
        let public = identity.public_pem();
        if fs::read_to_string(&path).ok().as_ref() != Some(&public) {
            write_secret(&path, &public)?;
        }

        let owner_key = read_or_create_secret(&data.join(OWNER_KEY_FILE), KEY_LENGTH_MIN)?;
        Ok(Self {
            owner_key,
            mqtt_password: read_or_create_secret(&data.join(MQTT_PASSWORD_FILE), 1)?,
            identity,
        })
    }
}

/// Returns whether no module has ever completed a start in the folder. The identity file shows this, because it is
/// written after the database.
pub(crate) fn is_new(data: &Path) -> bool {
    is_missing(&data.join(IDENTITY_FILE))
}

/// Fails if the folder contains the file `database`, which shows that it belongs to the other `kind` of server (module
/// or provider).
pub(crate) fn refuse_foreign_folder(data: &Path, database: &str, kind: &str) -> Result<()> {
    if is_missing(&data.join(database)) {
        return Ok(());
    }
    Err(anyhow!(
        "{} is the folder of a {kind}: name another with --data",
        data.display()
    ))
}

/// Saves a text that is about to be replaced in a new file `NAME.replaced-N`, unless one of those files already holds
/// the same text. Returns the path of the file that holds it.
pub(crate) fn save_replaced(data: &Path, name: &str, text: &str) -> Result<PathBuf> {
    let mut number = 0;
    loop {
        number += 1;
        let path = data.join(format!("{name}.replaced-{number}"));
        if is_missing(&path) {
            write_secret(&path, text)?;
            return Ok(path);
        }
        if read_text(&path).is_ok_and(|kept| kept == text) {
            return Ok(path);
        }
    }
}

/// Returns 128 random bits in hexadecimal, which is safe in URLs, arguments and the forms of devices.
pub(crate) fn random_hex() -> Result<String> {
    Ok(format!("{:032x}", u128::from_le_bytes(secret::generate()?)))
}

/// Reads a secret's file, which the owner may have written with any editor.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    Ok(hearsay_base::text::decode(&fs::read(path)?)?)
}

/// Returns the secret in a file, after creating the file with a random secret if it is missing.
pub(crate) fn read_or_create_secret(path: &Path, min_length: usize) -> Result<String> {
    if is_missing(path) {
        write_secret(path, &format!("{}\n", random_hex()?))?;
    }

    let invalid = |problem: String| anyhow!("{}: {problem}. Delete it to get a new secret", path.display());
    let text = read_text(path).map_err(|error| invalid(error.to_string()))?;
    let secret = text.trim();
    if secret.len() < min_length || !secret.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Err(invalid(format!(
            "it must be one line of {min_length} or more printable ASCII characters"
        )));
    }
    Ok(secret.to_owned())
}
