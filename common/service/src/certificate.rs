//! Loads and checks the TLS certificate and private key with which a server serves its API.

use std::fmt::{self, Debug, Display, Formatter};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, anyhow};
use sha2::{Digest as _, Sha256};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{self, CertificateError, RootCertStore, ServerConfig};
use tracing::warn;

use crate::Error;

/// A certificate with its private key, ready to accept TLS connections.
#[derive(Clone)]
pub struct Certificate {
    pub(crate) acceptor: TlsAcceptor,
    /// The first certificate of the chain.
    pub der: CertificateDer<'static>,
}

impl Certificate {
    /// Chooses the certificate for an API that listens at `http`. Returns `None` if the API should use plain HTTP.
    ///
    /// `files` are the paths of a certificate and a key that the user has given. `self_signed` is the server's own
    /// certificate, which is the default on any address except loopback.
    pub fn choose(
        http: SocketAddr,
        files: Option<&(PathBuf, PathBuf)>,
        plain_http: bool,
        self_signed: &Self,
    ) -> Result<Option<Self>, Error> {
        match files {
            Some(_) if plain_http => Err(Error(anyhow!(
                "--plain-http and --certificate exclude each other: omit one"
            ))),
            Some((file, key)) => {
                let certificate = Self::open(file, key)?;
                // An expired or not yet valid certificate causes only a warning. The agents on the managed hosts
                // trust the self-signed certificate instead, so their work can go on.
                if let Err(problem) = certificate.check_validity_period(file) {
                    warn!("{problem}");
                }
                Ok(Some(certificate))
            }
            None if http.ip().is_loopback() => Ok(None),
            None if plain_http => {
                warn!("the API at {http} is not encrypted: let only the proxy reach it");
                Ok(None)
            }
            None => Ok(Some(self_signed.clone())),
        }
    }

    /// Parses a certificate chain and its key from PEM. `origin` says in error messages where they came from.
    pub fn new(certificates: &[u8], key: &[u8], origin: &str) -> Result<Self, Error> {
        let invalid = |error: &dyn Display| Error(anyhow!("{origin}: {error}. Both must be PEM, and belong together"));
        let chain = hearsay_base::pem::certificates(certificates).map_err(|error| invalid(&error))?;
        let der = chain[0].clone();
        let key = hearsay_base::pem::key(key).map_err(|error| invalid(&error))?;
        if crypto_provider()
            .key_provider
            .load_private_key(key.clone_key())
            .is_err()
        {
            return Err(Error(anyhow!("{origin}: {}", hearsay_base::pem::UNSUPPORTED_KEY)));
        }

        let config = ServerConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
        let config = config
            .and_then(|config| config.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| invalid(&error))?;
        Ok(Self { acceptor: Arc::new(config).into(), der })
    }

    fn open(certificate: &Path, key: &Path) -> Result<Self, Error> {
        let read = |path: &Path| {
            std::fs::read(path)
                .with_context(|| format!("cannot read {}", path.display()))
                .map_err(Error)
        };
        let origin = format!("certificate {}, key {}", certificate.display(), key.display());
        Self::new(&read(certificate)?, &read(key)?, &origin)
    }

    /// Reads the files of a certificate and its key. Fails if the certificate has expired, or is not valid yet.
    pub fn open_valid(file: &Path, key: &Path) -> Result<Self, Error> {
        let certificate = Self::open(file, key)?;
        certificate.check_validity_period(file)?;
        Ok(certificate)
    }

    /// Fails if the certificate has expired, or is not valid yet. `file` names it in the error message.
    fn check_validity_period(&self, file: &Path) -> Result<(), Error> {
        // rustls checks the period of validity before it looks for an issuer, so an empty store of roots is enough. All
        // other errors are ignored below.
        let verified = ParsedCertificate::try_from(&self.der).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(&parsed, &RootCertStore::empty(), &[], UnixTime::now(), &[])
        });

        let format_time = |time: UnixTime| {
            let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.as_secs()));
            time.to_string().replace('T', " ").replace('Z', " UTC")
        };
        let problem = match verified {
            Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
                format!("expired at {}: renew it", format_time(not_after))
            }
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. })) => {
                format!(
                    "is not valid before {}: check this machine's clock",
                    format_time(not_before)
                )
            }
            _ => return Ok(()),
        };
        Err(Error(anyhow!("the certificate {} {problem}", file.display())))
    }

    /// Returns an acceptor that offers no application protocol.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }

    /// Returns an acceptor that offers HTTP/2 through ALPN, which gRPC clients require.
    pub fn http2_acceptor(&self) -> TlsAcceptor {
        let mut config = ServerConfig::clone(self.acceptor.config());
        config.alpn_protocols = vec![b"h2".to_vec()];
        Arc::new(config).into()
    }

    /// Returns the fingerprint, as browsers and `openssl x509 -fingerprint -sha256` show it.
    pub fn fingerprint(&self) -> String {
        Sha256::digest(&self.der)
            .iter()
            .map(|byte| format!("{byte:02X}"))
            .collect::<Vec<_>>()
            .join(":")
    }
}

impl Debug for Certificate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificate").field(&self.fingerprint()).finish()
    }
}

/// Returns the provider of cryptography for TLS.
#[allow(
    deprecated,
    reason = "rustls deprecates ring, but gRPC brings it, and a second crypto provider would take long to compile"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
