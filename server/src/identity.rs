//! Key and certificate of the server. Agents trust this certificate only, so it stays for ever.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use control::session::token::SERVER_NAME;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::Error;
use crate::certificate::Certificate;

/// Key and certificate.
pub(crate) struct Identity {
    /// Both as PEM.
    pub(crate) pem: String,
    pub(crate) certificate: Certificate,
}

impl Identity {
    /// Reads the identity from its file, or makes it if there is no file. A new certificate is also valid for
    /// `host`.
    pub(crate) fn open(path: &Path, host: Option<&str>) -> Result<Self, Error> {
        let wrong = |problem: String| Error(format!("{}: {problem}", path.display()));
        if is_missing(path) {
            let pem = new(host).map_err(|error| wrong(format!("cannot make a certificate: {error}")))?;
            write_secret(path, &pem)?;
        }
        let unreadable = |problem: &str| {
            wrong(format!("{problem}: restore it from a backup, or delete it and enrol all hosts again"))
        };
        let pem = fs::read_to_string(path).map_err(|error| unreadable(&error.to_string()))?;
        let certificate = Certificate::new(pem.as_bytes(), pem.as_bytes(), "key and certificate");
        let certificate = certificate.map_err(|error| unreadable(&error.0))?;
        Ok(Self { pem, certificate })
    }
}

fn new(host: Option<&str>) -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let names: Vec<_> = [SERVER_NAME].into_iter().chain(host).map(str::to_owned).collect();
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, SERVER_NAME);
    let certificate = params.self_signed(&key)?;
    let sections = [Pem::new("PRIVATE KEY", key.serialized_der()), Pem::new("CERTIFICATE", certificate.der().to_vec())];
    Ok(pem::encode_many_config(&sections, EncodeConfig::new().set_line_ending(LineEnding::LF)))
}

/// Returns whether a path is certainly absent. A dangling link, or a path that cannot be examined, is not.
pub(crate) fn is_missing(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Writes a file that only its owner may read. It is there as a whole, or not at all.
pub(crate) fn write_secret(path: &Path, text: &str) -> Result<(), Error> {
    let new = path.with_extension("new");
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    write().map_err(|error| Error(format!("cannot write {}: {error}", path.display())))
}
