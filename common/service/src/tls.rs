//! Opens TCP connections to outside services, with or without TLS, and builds the TLS settings that their URLs ask for.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, InconsistentKeys, RootCertStore};

use super::address::ServiceAddress;
use crate::Error;
use crate::certificate::crypto_provider;

/// The time limit for name resolution, TCP and TLS together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection, which may be encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Returns the TLS settings for an address, or `None` if it does not use TLS. The settings trust the authorities in the
/// file that the option `ca=` names, or else those of the system. The options `cert=` and `key=` name the client's
/// certificate and key.
pub fn client_config(address: &ServiceAddress) -> Result<Option<Arc<ClientConfig>>, Error> {
    client_config_with_hint(address, "?ca=FILE")
}

/// Like [`client_config`], for a service whose authorities are not named in its URL. If the system has no authorities,
/// the error suggests `ca_option`.
pub fn client_config_with_hint(address: &ServiceAddress, ca_option: &str) -> Result<Option<Arc<ClientConfig>>, Error> {
    if !address.is_tls {
        return Ok(None);
    }

    let mut roots = RootCertStore::empty();
    if let Some(path) = address.options.get("ca") {
        let ca_error =
            |problem: &dyn Display| anyhow!("ca={path}: {problem}. Name a PEM file with an authority's certificate");
        let certificates = hearsay_base::pem::read_certificates(path.as_ref()).map_err(|error| ca_error(&error))?;
        add_authorities(&mut roots, certificates).map_err(|problem| ca_error(&problem))?;
    } else if roots
        .add_parsable_certificates(hearsay_base::pem::system_authorities())
        .0
        == 0
    {
        return Err(
            anyhow!("this system has no certificate authorities: install ca-certificates, or add {ca_option}").into(),
        );
    }

    let mut config = config_with_roots(roots)?;
    match (address.options.get("cert"), address.options.get("key")) {
        (Some(certificate), Some(key)) => {
            Arc::make_mut(&mut config).client_auth_cert_resolver = read_client_identity(certificate, key)?;
        }
        (None, None) => {}
        _ => return Err(anyhow!("give both cert=FILE and key=FILE, which may be the same file").into()),
    }

    Ok(Some(config))
}

/// Reads the PEM files of a client's certificate and key.
pub(crate) fn read_client_identity(certificate: &str, key: &str) -> Result<Arc<SingleCertAndKey>> {
    let chain = hearsay_base::pem::read_certificates(certificate.as_ref());
    let chain = chain.map_err(|error| anyhow!("client certificate {certificate}: {error}. Name a PEM file"))?;

    let key_error =
        |problem: &dyn Display| anyhow!("client key {key}: {problem}. Name a PEM file without a passphrase");
    let private_key = std::fs::read(key)
        .and_then(|bytes| hearsay_base::pem::key(&bytes))
        .map_err(|error| key_error(&error))?;
    let signing_key = crypto_provider()
        .key_provider
        .load_private_key(private_key)
        .map_err(|_| anyhow!("client key {key}: {}", hearsay_base::pem::UNSUPPORTED_KEY))?;
    let pair = CertifiedKey::new(chain, signing_key);

    // Only a definite mismatch is refused here. Other errors are left to the server, because rustls cannot read X.509
    // version 1, which `openssl x509 -req` creates.
    if pair.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        bail!("the client key {key} does not belong to the certificate {certificate}");
    }

    Ok(Arc::new(pair.into()))
}

/// Returns TLS settings that trust only the authorities in a PEM text.
pub fn config_trusting(pem: &[u8]) -> Result<Arc<ClientConfig>, Error> {
    let certificates = hearsay_base::pem::certificates(pem).map_err(anyhow::Error::new)?;
    let mut roots = RootCertStore::empty();
    add_authorities(&mut roots, certificates)?;
    Ok(config_with_roots(roots)?)
}

/// Reads the certificates to trust from a PEM file. Fails if one of them is damaged, because a verifier would skip it.
pub fn read_trusted_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = hearsay_base::pem::read_certificates(file).map_err(anyhow::Error::new)?;
    add_authorities(&mut RootCertStore::empty(), certificates.clone())?;
    Ok(certificates)
}

/// Adds all certificates of a file as authorities, or names the first one that cannot be read.
fn add_authorities(roots: &mut RootCertStore, certificates: Vec<CertificateDer<'_>>) -> Result<()> {
    (1..).zip(certificates).try_for_each(|(number, certificate)| {
        let added = roots.add(certificate);
        added.map_err(|_| anyhow!("its certificate number {number} is damaged"))
    })
}

fn config_with_roots(roots: RootCertStore) -> Result<Arc<ClientConfig>> {
    let config = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let config = config.context("cannot set up TLS")?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// Connects to a server at `HOST:PORT`, with TLS if `tls` has settings.
pub async fn connect(server: &str, tls: Option<&Arc<ClientConfig>>) -> io::Result<Box<dyn Stream>> {
    let connect = async {
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;

        let Some(tls) = tls else {
            return Ok(Box::new(stream) as Box<dyn Stream>);
        };
        let host = server
            .rsplit_once(':')
            .map_or(server, |(host, _)| host)
            .trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(
            TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?,
        ))
    };

    let too_slow = |_| {
        Err(io::Error::other(format!(
            "no connection within {} s",
            CONNECT_TIMEOUT.as_secs()
        )))
    };
    timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(too_slow)
}
