//! Reads the TLS parameters of a PostgreSQL URL, such as `sslmode` and `sslrootcert`, with the meaning that they have
//! in libpq, and builds a TLS connector from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::version::{TLS12, TLS13};

use super::tls::PostgresTlsConnector;
use super::url::UrlParameters;
use super::verify::LibpqVerifier;
use super::{PostgresError, Result};
use crate::certificate::crypto_provider;

/// The value of `sslrootcert` that selects the system's certificate authorities.
const SYSTEM_ROOTS: &str = "system";

/// Values of `sslmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TlsMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const TLS_MODES: [(&str, TlsMode); 6] = [
    ("disable", TlsMode::Disable),
    ("allow", TlsMode::Allow),
    ("prefer", TlsMode::Prefer),
    ("require", TlsMode::Require),
    ("verify-ca", TlsMode::VerifyCa),
    ("verify-full", TlsMode::VerifyFull),
];

/// The names of the TLS versions, each with its minor version.
const TLS_VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// The values of a parameter that is off or on.
const BOOLEAN_VALUES: [(&str, bool); 2] = [("0", false), ("1", true)];

/// The TLS settings of a URL.
#[derive(Clone)]
pub(super) struct TlsSettings {
    pub(super) mode: TlsMode,
    /// True if the mode is `verify-full` only because the server is on another machine.
    pub(super) is_verified_by_default: bool,
    /// The value of `sslrootcert`.
    roots: Option<String>,
    /// The files of the client's certificate and key.
    client_files: Option<(String, String)>,
    /// The allowed minor versions of TLS 1.
    versions: std::ops::RangeInclusive<u8>,
    /// True if the handshake sends the server's name (SNI), as `sslsni` asks.
    sends_sni: bool,
}

impl TlsSettings {
    /// Takes the TLS parameters out of `parameters`, and checks that they fit together.
    ///
    /// Unlike in libpq, a server on another machine must prove its name by default, since it gets the password.
    pub(super) fn from_parameters(parameters: &mut UrlParameters, is_remote: bool) -> Result<Self> {
        let roots = parameters.take("sslrootcert");
        let is_system = roots.as_deref() == Some(SYSTEM_ROOTS);
        let chosen_mode = parameters.take_choice("sslmode", &TLS_MODES)?;
        let mode = chosen_mode.unwrap_or(if is_system || is_remote {
            TlsMode::VerifyFull
        } else {
            TlsMode::Prefer
        });
        if is_system && mode != TlsMode::VerifyFull {
            return Err(PostgresError(anyhow!("sslrootcert=system needs sslmode=verify-full")));
        }

        let certificate = parameters.take("sslcert");
        let key = parameters.take("sslkey");
        if certificate.is_some() != key.is_some() {
            return Err(PostgresError(anyhow!(
                "give both sslcert=FILE and sslkey=FILE, which may be the same file"
            )));
        }

        // This parameter is accepted and ignored, because PostgreSQL servers no longer compress.
        parameters.take_choice("sslcompression", &BOOLEAN_VALUES)?;
        // The numbers are minor versions. rustls has only TLS 1.2 and 1.3, so the maximum must be one of these.
        let oldest = parameters
            .take_choice("ssl_min_protocol_version", &TLS_VERSIONS)?
            .unwrap_or(2);
        let newest = parameters
            .take_choice("ssl_max_protocol_version", &TLS_VERSIONS[2..])?
            .unwrap_or(3);
        let sends_sni = parameters.take_choice("sslsni", &BOOLEAN_VALUES)?.unwrap_or(true);

        Ok(Self {
            mode,
            is_verified_by_default: chosen_mode.is_none() && is_remote && !is_system,
            roots,
            client_files: certificate.zip(key),
            versions: oldest..=newest,
            sends_sni,
        })
    }

    /// Builds the TLS connector. It reads the certificate files on each call, so that they can be renewed without a
    /// restart.
    pub(super) fn connector(&self) -> Result<PostgresTlsConnector> {
        let versions = [(2, &TLS12), (3, &TLS13)]
            .into_iter()
            .filter(|(minor, _)| self.versions.contains(minor));
        let versions: Vec<_> = versions.map(|(_, version)| version).collect();
        let config = ClientConfig::builder_with_provider(crypto_provider()).with_protocol_versions(&versions);
        let config = config.map_err(|error| PostgresError(anyhow!("cannot set up TLS: {error}")))?;

        // Only `verify-full` also checks the server's name.
        let verifier = Arc::new(LibpqVerifier::new(
            self.load_authorities()?,
            self.mode == TlsMode::VerifyFull,
        ));
        let mut config = config
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        if let Some((certificate, key)) = self.client_files.as_ref().filter(|_| self.mode != TlsMode::Disable) {
            config.client_auth_cert_resolver =
                crate::tls::read_client_identity(certificate, key).map_err(PostgresError)?;
        }

        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = self.sends_sni;
        Ok(PostgresTlsConnector::new(config))
    }

    /// Loads the trusted certificate authorities. `None` means that the server's certificate is not checked.
    fn load_authorities(&self) -> Result<Option<Vec<CertificateDer<'static>>>> {
        let default_file = || Some(std::env::home_dir()?.join(".postgresql/root.crt")).filter(|file| file.exists());
        let file = match self.roots.as_deref() {
            _ if self.mode == TlsMode::Disable => return Ok(None),
            Some(SYSTEM_ROOTS) => return Ok(Some(hearsay_base::pem::system_authorities())),
            named => named.map(PathBuf::from).or_else(default_file),
        };

        if file.is_none() && self.is_verified_by_default {
            return Ok(Some(hearsay_base::pem::system_authorities()));
        }
        if file.is_none() && self.mode >= TlsMode::VerifyCa {
            return Err(PostgresError(anyhow!(
                "this sslmode needs an authority: add sslrootcert=FILE or sslrootcert=system"
            )));
        }
        file.as_deref().map(read_authorities).transpose()
    }
}

fn read_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    crate::tls::read_trusted_certificates(file).map_err(|error| {
        PostgresError(anyhow!(
            "sslrootcert {}: {error}. Name a PEM file with the database's authority",
            file.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::super::url::PostgresUrl;
    use super::*;

    fn read(query: &str) -> Result<TlsSettings> {
        PostgresUrl::parse(&format!("postgres://localhost/d?{query}")).map(|url| url.tls)
    }

    #[test]
    fn other_parameters_imply_a_mode() {
        for (query, mode) in [
            ("", TlsMode::Prefer),
            ("sslrootcert=system", TlsMode::VerifyFull),
            ("ssl=true", TlsMode::Require),
        ] {
            assert_eq!(read(query).unwrap().mode, mode, "{query}");
        }
    }

    #[test]
    fn mistakes_do_not_weaken_the_check() {
        for (query, reason) in [
            ("sslmode=verify_full", "is none of disable"),
            ("sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
            (
                "sslmode=require&sslrootcert=/no/such/file",
                "sslrootcert /no/such/file: ",
            ),
            ("sslmode=verify-ca&sslrootcert=/dev/null", "no certificate in it"),
            ("sslmod=require", "unknown option `sslmod`"),
            ("sslmode=", "is none of disable"),
            ("sslcert=/dev/null", "give both"),
            ("sslcert=/no/file&sslkey=/dev/null", "client certificate /no/file: "),
        ] {
            let error = read(query)
                .and_then(|security| security.connector())
                .err()
                .expect(query);
            assert!(error.to_string().contains(reason), "{query}: {error}");
        }
    }
}
