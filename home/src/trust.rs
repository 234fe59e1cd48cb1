//! Decides which server certificates the TLS clients trust, and starts TLS on their connections.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, anyhow};
use hearsay_service::certificate::crypto_provider;
use hearsay_service::identity::SERVER_NAME;
use hearsay_service::tls::{Stream, read_trusted_certificates};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

/// A certificate verifier that trusts pinned certificates and certificate authorities.
///
/// The self-signed certificate of a module or a provider has the fixed name `SERVER_NAME`, because their addresses
/// change. Such a certificate is pinned: it is accepted at any address, but is not an authority for other certificates.
#[derive(Debug)]
pub(crate) struct TrustStore {
    pinned: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Starts TLS on connections.
#[derive(Clone)]
pub(crate) struct Connector(pub(crate) Arc<ClientConfig>);

impl TrustStore {
    /// Trusts `certificates` in addition to the system's authorities. Certificates with the fixed name of a module or
    /// provider are pinned, and the others become authorities.
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let (pinned, authorities): (Vec<_>, Vec<_>) = certificates.into_iter().partition(|certificate| {
            let name = ServerName::try_from(SERVER_NAME)
                .ok()
                .zip(ParsedCertificate::try_from(certificate).ok());
            name.is_some_and(|(name, parsed)| verify_server_name(&parsed, &name).is_ok())
        });

        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(hearsay_base::pem::system_authorities());
        roots.add_parsable_certificates(authorities);
        Self {
            pinned,
            roots,
            algorithms: crypto_provider().signature_verification_algorithms,
        }
    }

    /// Trusts one certificate only.
    pub(crate) fn pinned(certificate: &[u8]) -> Self {
        Self {
            pinned: vec![certificate.to_vec().into()],
            roots: RootCertStore::empty(),
            algorithms: crypto_provider().signature_verification_algorithms,
        }
    }

    /// Trusts the certificates in the files of `--trust`, in addition to the system's authorities.
    pub(crate) fn from_files(files: &[PathBuf]) -> Result<Self> {
        let certificates: Result<Vec<_>, _> = files.iter().map(|file| read_certificates(file)).collect();
        Ok(Self::new(certificates?.concat()))
    }

    pub(crate) fn into_connector(self) -> io::Result<Connector> {
        let config = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
        let config = config
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self));
        Ok(Connector(Arc::new(config.with_no_client_auth())))
    }
}

impl ServerCertVerifier for TrustStore {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.pinned.contains(certificate) {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Connector {
    /// Performs the TLS handshake with `host` on an open connection.
    pub(crate) async fn handshake(&self, host: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(
            TlsConnector::from(Arc::clone(&self.0)).connect(name, stream).await?,
        ))
    }
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    read_trusted_certificates(file).map_err(|error| {
        anyhow!(
            "cannot use --trust {}: {error}. Name a PEM file with a certificate",
            file.display()
        )
    })
}
