//! Key and certificate of the server. Agents trust this certificate only, so it stays for ever.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::session::token::SERVER_NAME;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::Error;
use crate::api::listener::Tls;

/// Key and certificate.
pub(crate) struct Identity {
    /// Both as PEM.
    pub(crate) pem: String,
    /// The certificate as DER.
    pub(crate) certificate: Vec<u8>,
}

impl Identity {
    /// Reads the identity from its file, or makes it if there is no file.
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let wrong = |problem: String| Error(format!("{}: {problem}", path.display()));
        if is_missing(path) {
            let pem = new().map_err(|error| wrong(format!("cannot make a certificate: {error}")))?;
            write_secret(path, &pem)?;
        }
        let unreadable = |problem: &str| {
            wrong(format!("{problem}: restore it from a backup, or delete it and enrol all hosts again"))
        };
        let pem = fs::read_to_string(path).map_err(|error| unreadable(&error.to_string()))?;
        let certificate = certificate(&pem).ok_or_else(|| unreadable("there is no certificate in it"))?;
        Tls::new(pem.as_bytes(), pem.as_bytes(), "key and certificate").map_err(|error| unreadable(&error.0))?;
        Ok(Self { pem, certificate })
    }
}

fn new() -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new([SERVER_NAME.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, SERVER_NAME);
    let certificate = params.self_signed(&key)?;
    Ok(section("PRIVATE KEY", key.serialized_der()) + &section("CERTIFICATE", certificate.der()))
}

fn section(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

/// Returns the certificate of a PEM text as DER.
fn certificate(pem: &str) -> Option<Vec<u8>> {
    let (_, rest) = pem.split_once("-----BEGIN CERTIFICATE-----")?;
    let (text, _) = rest.split_once("-----END CERTIFICATE-----")?;
    STANDARD.decode(text.split_whitespace().collect::<String>()).ok()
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
