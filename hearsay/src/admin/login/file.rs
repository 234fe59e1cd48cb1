//! Reads and writes the TOML file in which `hearsay login` saves the access to a control server. The format has two
//! versions:
//!
//! | key | version 1, without the key `version` | version 2 |
//! |---|---|---|
//! | `server` | `HOST:PORT`; HTTPS if there is a certificate | a URL |
//! | `certificate` | the pinned one, as base64 | the same |
//! | `authorities` | | those of `--ca`, as base64. With neither key, the system's authorities apply. |
//!
//! Version 1 is written where it suffices, so that token files for programs also work on machines with an older
//! release.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_base::stored;
use serde::{Deserialize, Serialize};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::client::Url;
use crate::error::Error;
use crate::tls::Trust;

/// The newest version of the format.
const FORMAT_VERSION: i64 = 2;

/// The access to a server: its address, how its certificate is checked, and an account with its token.
#[derive(Debug, PartialEq)]
pub(super) struct Login {
    pub(super) url: Url,
    pub(super) trust: Trust,
    pub(super) account: String,
    pub(super) token: String,
}

/// A login as its file stores it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredLogin {
    version: Option<i64>,
    server: String,
    certificate: Option<String>,
    authorities: Option<Vec<String>>,
    account: String,
    token: String,
}

impl Login {
    /// Reads a login, or returns `None` if its file is missing or blank.
    pub(super) fn read_if_present(path: &Path) -> Result<Option<Self>, Error> {
        let text = stored::read_edited(path).map_err(anyhow::Error::from);
        text.and_then(|text| text.as_deref().map(Self::parse).transpose())
            .map_err(|problem| {
                Error::Failed(format!(
                    "cannot read {}: {problem:#}. Move it away and log in again, or name another file with \
                     HEARSAY_LOGIN",
                    path.display()
                ))
            })
    }

    fn parse(text: &str) -> Result<Self> {
        let error_message = |error: toml::de::Error| anyhow!("{}", error.message());
        let table: toml::Table = text.parse().map_err(error_message)?;
        // The version is checked first, because a newer file may have keys that `StoredLogin` would refuse.
        if let Some(version) = table
            .get("version")
            .and_then(toml::Value::as_integer)
            .filter(|&version| version > FORMAT_VERSION)
        {
            bail!("it has version {version}, which needs a newer release of this program");
        }

        let StoredLogin {
            server, certificate, authorities, account, token, ..
        } = table.try_into().map_err(error_message)?;
        let decode = |text: &String| {
            let bytes = STANDARD.decode(text).context("the certificate of the login");
            bytes.map(CertificateDer::from)
        };
        let trust = match (&certificate, &authorities) {
            (None, None) => Trust::System,
            (Some(pinned), None) => Trust::Pinned(decode(pinned)?),
            (None, Some(authorities)) => Trust::Authorities(authorities.iter().map(decode).collect::<Result<_, _>>()?),
            (Some(_), Some(_)) => bail!("it has both a certificate and authorities"),
        };

        let mut url: Url = server
            .parse()
            .with_context(|| format!("{server:?} is no address of a server"))?;
        // Version 1 has no scheme in `server`, so a certificate implies HTTPS.
        url.is_https |= trust != Trust::System;

        ensure!(
            token.bytes().all(|byte| byte.is_ascii_graphic()),
            "its token is damaged"
        );
        Ok(Self { url, trust, account, token })
    }

    /// Returns the content of the login's file, in the oldest version that can express it.
    pub(super) fn to_toml(&self) -> Result<String, Error> {
        let (certificate, authorities) = match &self.trust {
            Trust::System => (None, None),
            Trust::Pinned(pinned) => (Some(STANDARD.encode(pinned)), None),
            Trust::Authorities(certificates) => (
                None,
                Some(certificates.iter().map(|der| STANDARD.encode(der)).collect()),
            ),
        };

        let fits_version_1 = self.url.path.is_empty() && self.url.is_https == certificate.is_some();
        let (version, server) = if fits_version_1 {
            (None, self.url.address())
        } else {
            (Some(FORMAT_VERSION), self.url.to_string())
        };
        let stored = StoredLogin {
            version,
            server,
            certificate,
            authorities,
            account: self.account.clone(),
            token: self.token.clone(),
        };
        toml::to_string(&stored).map_err(Error::failed)
    }

    /// Writes the file, which only its owner can read.
    pub(super) fn save(&self, path: &Path) -> Result<(), Error> {
        let text = self.to_toml()?;
        let folder = path.parent().unwrap_or(Path::new("."));
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            hearsay_base::atomic::write(path, text.as_bytes())
        };
        write().map_err(|error: io::Error| Error::Failed(format!("cannot write {}: {error}", path.display())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_login_is_read_as_it_was_written_also_as_windows_saves_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let certificate = || CertificateDer::from(vec![48, 1]);
        for (url, trust, is_version_1) in [
            ("http://h1:7480", Trust::System, true),
            ("https://h1", Trust::Pinned(certificate()), true),
            ("http://h1/a", Trust::System, false),
            ("https://h1", Trust::System, false),
            ("https://h1/a", Trust::Pinned(certificate()), false),
            (
                "https://[::1]:7",
                Trust::Authorities(vec![certificate(), certificate()]),
                false,
            ),
        ] {
            let login = Login {
                url: url.parse().unwrap(),
                trust,
                account: "a".to_owned(),
                token: "t".to_owned(),
            };
            let text = login.to_toml().unwrap();
            assert_eq!(!text.starts_with("version = 2\n"), is_version_1, "{text}");

            assert_eq!(Login::parse(&text).unwrap(), login);

            let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            for bytes in [
                windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                windows.into_bytes(),
            ] {
                std::fs::write(&file, bytes).unwrap();
                assert_eq!(Login::read_if_present(file.path()).unwrap().as_ref(), Some(&login));
            }
        }
    }

    #[test]
    fn a_newer_version_is_named() {
        assert!(format!("{:#}", Login::parse("version = 3\nnew = 1").unwrap_err()).contains("version 3"));
    }
}
