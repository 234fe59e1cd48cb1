//! Creates and loads a server's identity, which is its private key and its self-signed certificate. The agents on hosts
//! trust only this certificate, so it is never renewed.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use hearsay_base::stored::is_missing;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::Error;
use crate::certificate::Certificate;
use crate::folder::write_secret;

/// The name in every certificate that a server creates for itself.
pub const SERVER_NAME: &str = "hearsay";

/// A server's private key and its self-signed certificate.
pub struct Identity {
    /// The key and the certificate as PEM.
    pub pem: String,
    /// The key and the certificate, ready to accept TLS connections.
    pub certificate: Certificate,
}

impl Identity {
    /// Reads the identity from its file, and first creates that file if it is missing. A new certificate is also valid
    /// for the name `host`.
    ///
    /// `after_loss` completes the error message for a damaged file: it tells the user what to do after deleting the
    /// file.
    pub fn open(path: &Path, host: Option<&str>, after_loss: &str) -> Result<Self, Error> {
        let file_error = |problem: String| Error(anyhow!("{}: {problem}", path.display()));
        if is_missing(path) {
            let pem = generate_pem(host).map_err(|error| file_error(format!("cannot make a certificate: {error}")))?;
            write_secret(path, &pem)?;
        }

        let unreadable = |problem: &str| {
            file_error(format!(
                "{problem}: restore it from a backup, or delete it and {after_loss}"
            ))
        };
        let pem = fs::read(path).map_err(|error| unreadable(&error.to_string()))?;
        Self::from_pem(hearsay_base::pem::normalise(&pem)).map_err(|error| unreadable(&error.to_string()))
    }

    /// Creates a new identity without saving it. The certificate is also valid for the name `host`.
    pub fn generate(host: Option<&str>) -> Result<Self, Error> {
        let pem = generate_pem(host).context("cannot make a certificate")?;
        Self::from_pem(pem)
    }

    /// Parses a PEM text that has both the key and its certificate.
    pub fn from_pem(pem: String) -> Result<Self, Error> {
        let certificate = Certificate::new(pem.as_bytes(), pem.as_bytes(), "key and certificate")?;
        Ok(Self { pem, certificate })
    }

    /// Returns the certificate without the key, as PEM.
    pub fn public_pem(&self) -> String {
        let section = Pem::new("CERTIFICATE", self.certificate.der.to_vec());
        pem::encode_config(&section, EncodeConfig::new().set_line_ending(LineEnding::LF))
    }
}

/// Generates a key and a self-signed certificate for `SERVER_NAME` and `host`, and returns both as PEM.
fn generate_pem(host: Option<&str>) -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let names: Vec<_> = [SERVER_NAME].into_iter().chain(host).map(str::to_owned).collect();
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, SERVER_NAME);
    let certificate = params.self_signed(&key)?;

    let sections = [
        Pem::new("PRIVATE KEY", key.serialized_der()),
        Pem::new("CERTIFICATE", certificate.der().to_vec()),
    ];
    Ok(pem::encode_many_config(
        &sections,
        EncodeConfig::new().set_line_ending(LineEnding::LF),
    ))
}
