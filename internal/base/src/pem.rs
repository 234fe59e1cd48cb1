//! Reads certificates and private keys in PEM format, whatever encoding and line endings an editor saved them with.
//!
//! An error says only what is wrong. The caller adds the file name and the remedy, because they depend on the setting
//! that names the file.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{env, fs};

use rustls_pki_types::pem::{self, PemObject as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::text;

/// Reads all [`certificates`] of a file.
pub fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    certificates(&fs::read(file)?)
}

/// Returns all certificates in their order. It is an error if there is none.
pub fn certificates(bytes: &[u8]) -> io::Result<Vec<CertificateDer<'static>>> {
    let parsed: Vec<_> = CertificateDer::pem_slice_iter(normalise(bytes).as_bytes())
        .collect::<Result<_, _>>()
        .map_err(invalid_data)?;
    if parsed.is_empty() {
        Err(invalid_data("there is no certificate in it"))
    } else {
        Ok(parsed)
    }
}

/// Returns the first private key.
pub fn key(bytes: &[u8]) -> io::Result<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(normalise(bytes).as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => invalid_data("there is no unencrypted key"),
        error => invalid_data(error),
    })
}

/// Converts PEM to UTF-8 with LF line endings and without byte order marks, so that any parser can read it.
pub fn normalise(bytes: &[u8]) -> String {
    // Comments may have any encoding. A chain that `cat` has joined has a byte order mark for each of its files.
    text::decode_lossy(bytes).replace(text::BYTE_ORDER_MARK, "")
}

/// Returns the system's trusted certificate authorities, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR` if either is
/// set. Anything unreadable is skipped.
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    let file = env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let folders = env::var_os("SSL_CERT_DIR").unwrap_or_default();
    let folders: Vec<_> = env::split_paths(&folders)
        .filter(|folder| !folder.as_os_str().is_empty())
        .collect();

    // `rustls_native_certs` honours these variables too, but would skip a certificate that follows a byte order mark.
    if file.is_none() && folders.is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        authorities_in(file, &folders)
    }
}

/// Returns the distinct readable certificates in `file` and in the files of `folders`.
fn authorities_in(file: Option<PathBuf>, folders: &[PathBuf]) -> Vec<CertificateDer<'static>> {
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
    let files = entries
        .map(|entry| entry.path())
        .filter(|path| path.is_file())
        .chain(file);

    let mut authorities = Vec::new();
    for bytes in files.flat_map(fs::read) {
        authorities.extend(CertificateDer::pem_reader_iter(normalise(&bytes).as_bytes()).flatten());
    }

    // An OpenSSL certificate folder has each certificate under several names.
    authorities.sort_unstable_by(|one, other| one.as_ref().cmp(other.as_ref()));
    authorities.dedup();
    authorities
}

fn invalid_data(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(label: &str, base64: &str) -> String {
        format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n")
    }

    /// Returns the text as a Windows editor may save it: with a byte order mark and CRLF line endings.
    fn as_windows(text: &str) -> String {
        format!("\u{feff}{}", text.replace('\n', "\r\n"))
    }

    #[test]
    fn a_chain_and_its_key_are_the_same_however_they_were_saved() {
        let sections = [
            section("CERTIFICATE", "AQ=="),
            section("CERTIFICATE", "Ag=="),
            section("PRIVATE KEY", "Aw=="),
        ];
        let plain = sections.concat();

        for bytes in [
            plain.clone().into_bytes(),
            as_windows(&plain).into_bytes(),
            sections.map(|section| as_windows(&section)).concat().into_bytes(),
            as_windows(&plain).encode_utf16().flat_map(u16::to_le_bytes).collect(),
            [b"friendlyName: M\xfcller\n", plain.as_bytes()].concat(),
        ] {
            assert_eq!(
                certificates(&bytes).unwrap(),
                [vec![1].into(), vec![2].into()],
                "{}",
                bytes.escape_ascii()
            );
            assert_eq!(key(&bytes).unwrap().secret_der(), [3]);
        }
    }

    #[test]
    fn a_missing_or_damaged_section_is_an_error() {
        let encrypted = section("ENCRYPTED PRIVATE KEY", "Aw==");
        assert_eq!(
            certificates(encrypted.as_bytes()).unwrap_err().to_string(),
            "there is no certificate in it"
        );
        assert_eq!(
            key(encrypted.as_bytes()).unwrap_err().to_string(),
            "there is no unencrypted key"
        );
        assert!(certificates((section("CERTIFICATE", "AQ==") + &section("CERTIFICATE", "?")).as_bytes()).is_err());
    }

    #[test]
    fn the_authorities_of_the_environment_are_those_that_can_be_read() {
        let folder = tempfile::tempdir().unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, as_windows(&section("CERTIFICATE", "AQ=="))).unwrap();
        fs::write(
            folder.path().join("a"),
            section("CERTIFICATE", "?") + &section("CERTIFICATE", "Ag=="),
        )
        .unwrap();
        fs::write(folder.path().join("b"), as_windows(&section("CERTIFICATE", "Aw=="))).unwrap();
        fs::copy(&file, folder.path().join("c")).unwrap();

        let found = authorities_in(
            Some(file.path().into()),
            &[folder.path().join("missing"), folder.path().into()],
        );
        assert_eq!(found, [1, 2, 3].map(|byte| vec![byte].into()));
    }
}
