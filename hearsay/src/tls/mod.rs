//! Opens the TLS connections from the command line to the control server.

mod trust;

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, OtherError, SignatureScheme};

pub(crate) use trust::{CertificateChain, CertificateError, Trust};

/// Performs the TLS handshake with the server whose DNS name or IP address is `name`. If `trust` is `None`, any
/// certificate is accepted.
pub(crate) async fn handshake(stream: TcpStream, name: &str, trust: Option<Trust>) -> io::Result<TlsStream<TcpStream>> {
    let provider = Arc::new(crypto_provider());
    let verifier = Arc::new(TrustVerifier {
        trust,
        name: name.to_owned(),
        provider: Arc::clone(&provider),
    });
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();

    // A server whose name is not a valid DNS name can still have a pinned certificate. Its IP address then stands in
    // for the name, and an address is not sent in the handshake.
    let name = ServerName::try_from(name.to_owned()).or_else(|_| stream.peer_addr().map(|peer| peer.ip().into()))?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

/// Explains a handshake that has failed with a TLS error. Returns `None` for any other I/O error, after which a retry
/// may succeed.
pub(crate) fn explain_tls_error(error: &io::Error) -> Option<String> {
    Some(match error.get_ref()?.downcast_ref()? {
        Error::Other(OtherError(reason)) => reason.to_string(),
        Error::InvalidMessage(_) => "it does not speak HTTPS. Does the address begin with http://?".to_owned(),
        error @ Error::AlertReceived(_) => format!("it refuses HTTPS ({error}). Has it a certificate for this name?"),
        error => format!("HTTPS fails: {error}"),
    })
}

#[allow(
    deprecated,
    reason = "rustls deprecates ring, but gRPC brings it, and a second crypto provider would take long to compile"
)]
fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Replaces rustls's check of the server's certificate with that of a `Trust`. The signatures of the handshake are
/// verified as usual.
#[derive(Debug)]
struct TrustVerifier {
    /// `None` accepts any certificate.
    trust: Option<Trust>,
    /// The server's DNS name or IP address.
    name: String,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for TrustVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.trust {
            let checked = trust.check(&CertificateChain::from_parts(leaf, issuers), &self.name);
            checked.map_err(|distrust| Error::Other(OtherError(Arc::new(distrust))))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
