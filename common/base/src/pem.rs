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

/// The problem and the remedy for a key that rustls cannot use with ring.
pub const UNSUPPORTED_KEY: &str = "the key is damaged, or of an unsupported kind. Use ECDSA on P-256 or P-384, \
                                   Ed25519, or RSA with 2048 to 4096 bits";

/// Reads all [`certificates`] of a file.
pub fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    certificates(&fs::read(file)?)
}

/// Returns all certificates in their order. It is an error if there is none, or if one would be skipped.
pub fn certificates(bytes: &[u8]) -> io::Result<Vec<CertificateDer<'static>>> {
    check_markers(bytes)?;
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
    check_markers(bytes)?;
    PrivateKeyDer::from_pem_slice(normalise(bytes).as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => invalid_data("there is no unencrypted key"),
        error => invalid_data(error),
    })
}

/// Converts PEM to UTF-8 with LF line endings and without byte order marks, so that any parser can read it.
pub fn normalise(bytes: &[u8]) -> String {
    separate_markers(&decode(bytes))
}

fn decode(bytes: &[u8]) -> String {
    let text = if text::is_utf_16(bytes) {
        text::decode(bytes).unwrap_or_default()
    } else {
        // PEM is ASCII. The comments around it are never used, and so may have any encoding.
        text::unify_line_ends(&String::from_utf8_lossy(bytes))
    };

    // A chain that `cat` has joined has a byte order mark for each of its files.
    text.replace(text::BYTE_ORDER_MARK, "")
}

/// Restores the line break between two sections that `cat` has joined, if the first file had no final line end.
fn separate_markers(text: &str) -> String {
    text.replace("----------BEGIN ", "-----\n-----BEGIN ")
}

/// Fails, with the number of the line, at a section that the parser would skip in silence or cannot finish.
fn check_markers(bytes: &[u8]) -> io::Result<()> {
    let mut open: Option<(usize, String)> = None;
    let cut_off = |begin| invalid_data(format!("the section that begins in line {begin} is cut off"));

    for (number, line) in (1..).zip(decode(bytes).lines()) {
        for part in separate_markers(line).lines() {
            let label_after = |start| part.trim_end().strip_prefix(start)?.strip_suffix("-----");
            let resembles_marker = ["--BEGIN", "--END", "BEGIN CERTIFICATE"]
                .iter()
                .any(|text| part.contains(text));

            match (label_after("-----BEGIN "), label_after("-----END "), &open) {
                (Some(_), _, Some((begin, _))) => return Err(cut_off(begin.to_owned())),
                (Some(label @ ("TRUSTED CERTIFICATE" | "X509 CERTIFICATE" | "PKCS7")), ..) => {
                    return Err(invalid_data(format!(
                        "line {number} begins a {label}, and not a plain CERTIFICATE"
                    )));
                }
                (Some(label), ..) => open = Some((number, label.to_owned())),
                (_, Some(label), Some((_, begun))) if label == begun => open = None,
                _ if resembles_marker && !part.starts_with('#') => {
                    return Err(invalid_data(format!(
                        "line {number} has a damaged or misplaced BEGIN or END marker"
                    )));
                }
                _ => {}
            }
        }
    }

    open.map_or(Ok(()), |(begin, _)| Err(cut_off(begin)))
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
            plain.replace("-----\n-----", "----------").into_bytes(),
            plain.replace("-----\n-----", "-----\u{feff}-----").into_bytes(),
            ["# -----BEGIN CERTIFICATE-----\n", &plain].concat().into_bytes(),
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
    fn a_certificate_that_would_be_skipped_is_an_error_with_its_line() {
        let first = section("CERTIFICATE", "AQ==");
        let second = section("CERTIFICATE", "Ag==");

        for (rest, part) in [
            (format!("  {second}"), "line 4 has a damaged"),
            (format!("subject=new{second}"), "line 4 has a damaged"),
            (second.replace("-----", "—–"), "line 4 has a damaged"),
            (
                second.replace("-----BEGIN CERTIFICATE-----\n", ""),
                "line 5 has a damaged",
            ),
            (section("TRUSTED CERTIFICATE", "Ag=="), "line 4 begins a TRUSTED"),
            (second[..33].to_owned(), "in line 4 is cut off"),
            (second[..33].to_owned() + &first, "in line 4 is cut off"),
        ] {
            let error = certificates((first.clone() + &rest).as_bytes()).unwrap_err();
            assert!(error.to_string().contains(part), "{rest}: {error}");
        }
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
