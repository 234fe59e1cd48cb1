//! Reads the TLS parameters of a PostgreSQL URL, such as `sslmode` and `sslrootcert`, with the meaning that they have
//! in libpq, and builds a TLS connector from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::version::{TLS12, TLS13};

use super::tls::Connector;
use super::url::Parameters;
use super::verify::Verifier;
use super::{Failure, Result};
use crate::certificate::provider;

/// The value of `sslrootcert` that selects the system's certificate authorities.
const SYSTEM: &str = "system";

/// Values of `sslmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: [(&str, Mode); 6] = [
    ("disable", Mode::Disable),
    ("allow", Mode::Allow),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("verify-ca", Mode::VerifyCa),
    ("verify-full", Mode::VerifyFull),
];

/// The names of the TLS versions, each with its minor version.
const VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// The values of a parameter that is off or on.
const SWITCH: [(&str, bool); 2] = [("0", false), ("1", true)];

/// The TLS settings of a URL.
#[derive(Clone)]
pub(super) struct Security {
    pub(super) mode: Mode,
    /// The value of `sslrootcert`.
    roots: Option<String>,
    /// The files of the client's certificate and key.
    identity: Option<(String, String)>,
    /// The allowed minor versions of TLS 1.
    versions: std::ops::RangeInclusive<u8>,
    /// True if the handshake sends the server's name (SNI), as `sslsni` asks.
    sends_name: bool,
}

impl Security {
    /// Takes the TLS parameters out of `parameters`, and checks that they fit together.
    pub(super) fn read(parameters: &mut Parameters) -> Result<Self> {
        let roots = parameters.take("sslrootcert");
        let is_system = roots.as_deref() == Some(SYSTEM);
        let mode =
            parameters
                .choose("sslmode", &MODES)?
                .unwrap_or(if is_system { Mode::VerifyFull } else { Mode::Prefer });
        if is_system && mode != Mode::VerifyFull {
            return Err(Failure("sslrootcert=system needs sslmode=verify-full".to_owned()));
        }

        let certificate = parameters.take("sslcert");
        let key = parameters.take("sslkey");
        if certificate.is_some() != key.is_some() {
            return Err(Failure(
                "give both sslcert=FILE and sslkey=FILE, which may be the same file".to_owned(),
            ));
        }

        // This parameter is accepted and ignored, because PostgreSQL servers no longer compress.
        parameters.choose("sslcompression", &SWITCH)?;
        let oldest = parameters.choose("ssl_min_protocol_version", &VERSIONS)?.unwrap_or(2);
        let newest = parameters
            .choose("ssl_max_protocol_version", &VERSIONS[2..])?
            .unwrap_or(3);
        let sends_sni = parameters.choose("sslsni", &SWITCH)?.unwrap_or(true);

        Ok(Self {
            mode,
            roots,
            identity: certificate.zip(key),
            versions: oldest..=newest,
            sends_name: sends_sni,
        })
    }

    /// Builds the TLS connector. It reads the certificate files on each call, so that they can be renewed without a
    /// restart.
    pub(super) fn connector(&self) -> Result<Connector> {
        let versions = [(2, &TLS12), (3, &TLS13)]
            .into_iter()
            .filter(|(minor, _)| self.versions.contains(minor));
        let versions: Vec<_> = versions.map(|(_, version)| version).collect();
        let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&versions);
        let config = config.map_err(|error| Failure(format!("cannot set up TLS: {error}")))?;

        let verifier = Arc::new(Verifier::new(self.authorities()?, self.mode == Mode::VerifyFull));
        let mut config = config
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        if let Some((certificate, key)) = self.identity.as_ref().filter(|_| self.mode != Mode::Disable) {
            config.client_auth_cert_resolver = crate::tls::identity(certificate, key).map_err(Failure)?;
        }

        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = self.sends_name;
        Ok(Connector::new(config))
    }

    /// Loads the trusted certificate authorities. `None` means that the server's certificate is not checked.
    fn authorities(&self) -> Result<Option<Vec<CertificateDer<'static>>>> {
        let default_file = || Some(std::env::home_dir()?.join(".postgresql/root.crt")).filter(|file| file.exists());
        let file = match self.roots.as_deref() {
            _ if self.mode == Mode::Disable => return Ok(None),
            Some(SYSTEM) => return Ok(Some(base::pem::system_authorities())),
            named => named.map(PathBuf::from).or_else(default_file),
        };

        if file.is_none() && self.mode >= Mode::VerifyCa {
            return Err(Failure(
                "this sslmode needs an authority: add sslrootcert=FILE or sslrootcert=system".into(),
            ));
        }
        file.as_deref().map(read_authorities).transpose()
    }
}

fn read_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    base::pem::read_certificates(file).map_err(|error| {
        Failure(format!(
            "sslrootcert {}: {error}. Name a PEM file with the database's authority",
            file.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::super::url::Url;
    use super::*;

    fn read(query: &str) -> Result<Security> {
        Url::parse(&format!("postgres://h/d?{query}")).map(|url| url.security)
    }

    #[test]
    fn other_parameters_imply_a_mode() {
        for (query, mode) in [
            ("", Mode::Prefer),
            ("sslrootcert=system", Mode::VerifyFull),
            ("ssl=true", Mode::Require),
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
            assert!(error.0.contains(reason), "{query}: {error}");
        }
    }
}
