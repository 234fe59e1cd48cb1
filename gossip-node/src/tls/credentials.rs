//! Reads an agent's certificate, key and authorities from their files, checks that they work together, and makes the
//! settings of rustls from them.

use std::fmt::{self, Display};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, DnsName, ServerName, TrustAnchor, UnixTime};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{self, ClientConfig, InconsistentKeys, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::trouble::CertificateProblem;
use super::trust::{MemberVerifier, TlsRole};
use super::{ANY_NAME, DEFAULT_NAME};
use crate::{Config, Error, file, os};

/// The size of the largest file that is read, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The settings from which credentials are made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CredentialSettings {
    certificate: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
    name: String,
}

/// The contents of the three files at one moment. It has no `Debug`, because one of them is secret.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct CredentialFiles {
    pub(super) settings: CredentialSettings,
    certificate: Vec<u8>,
    key: Vec<u8>,
    authorities: Vec<u8>,
}

/// The credentials with which an agent proves that it is a member, and recognises other members.
pub(crate) struct Credentials {
    pub(super) files: CredentialFiles,
    chain: Vec<CertificateDer<'static>>,
    pub(super) verifier: Arc<MemberVerifier>,
    pub(super) connector: TlsConnector,
    pub(super) acceptor: TlsAcceptor,
}

impl CredentialSettings {
    /// Returns the settings of a checked configuration, or `None` if it does not use TLS.
    pub(crate) fn from_config(config: &Config) -> Option<Self> {
        Some(Self {
            certificate: config.tls_certificate.clone()?,
            key: config.tls_key.clone()?,
            authorities: config.tls_authorities.clone()?,
            name: config.tls_name.as_deref().unwrap_or(DEFAULT_NAME).to_owned(),
        })
    }

    /// Reads the files, without blocking the runtime.
    pub(super) async fn read_files(self) -> Result<CredentialFiles, Error> {
        let read = move || {
            Ok(CredentialFiles {
                certificate: read_file("tls_certificate", &self.certificate)?,
                key: read_secret_file("tls_key", &self.key)?,
                authorities: read_file("tls_authorities", &self.authorities)?,
                settings: self,
            })
        };
        spawn_blocking(read).await.map_err(|_| Error::Ended)?
    }

    /// Returns the name that members' certificates must have, or `None` if any name will do.
    fn required_name(&self) -> Result<Option<ServerName<'static>>, Error> {
        if self.name == ANY_NAME {
            return Ok(None);
        }

        let name = DnsName::try_from(self.name.clone()).map_err(|_| {
            let reason = format!(
                "{:?} is no DNS name: give a name that all members' certificates have, or {ANY_NAME} for any",
                self.name
            );
            Error::config("tls_name", reason)
        })?;
        Ok(Some(ServerName::DnsName(name)))
    }
}

impl CredentialFiles {
    /// Returns the names of the settings whose files have other contents in `other`.
    pub(super) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let differs = [
            ("tls_certificate", self.certificate != other.certificate),
            ("tls_key", self.key != other.key),
            ("tls_authorities", self.authorities != other.authorities),
        ];
        differs
            .into_iter()
            .filter_map(|(key, differs)| differs.then_some(key))
            .collect()
    }
}

impl Credentials {
    /// Reads and checks the files that `settings` name.
    pub(crate) async fn load(settings: CredentialSettings) -> Result<Self, Error> {
        Self::new(settings.read_files().await?)
    }

    /// Checks the contents of the files. It fails unless an agent with the same files would accept this one.
    pub(super) fn new(files: CredentialFiles) -> Result<Self, Error> {
        #[allow(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but builds with only a C compiler"
        )]
        let provider = Arc::new(ring::default_provider());
        let identity = parse_identity(&files, &provider)?;
        let verifier = Arc::new(parse_verifier(&files, &provider)?);

        let chain = identity.cert.clone();
        let identity = Arc::new(SingleCertAndKey::from(identity));

        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(identity.clone());
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(identity);

        // A resumed session skips the certificates, so it would outlive their expiry.
        client.resumption = Resumption::disabled();
        server.send_tls13_tickets = 0;

        let credentials = Self {
            files,
            chain,
            verifier,
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        };
        credentials.check_own_certificate()?;
        Ok(credentials)
    }

    /// Checks this agent's certificate as other members would now.
    pub(super) fn check_own_certificate(&self) -> Result<(), Error> {
        for role in [TlsRole::Server, TlsRole::Client] {
            self.verifier
                .verify_chain(role, &self.chain, UnixTime::now())
                .map_err(|error| certificate_error(&self.files.settings, &error))?;
        }
        Ok(())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("settings", &self.files.settings)
            .finish_non_exhaustive()
    }
}

fn read_file(setting: &'static str, path: &Path) -> Result<Vec<u8>, Error> {
    let read = || {
        let mut bytes = Vec::new();
        file::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("it is longer than {FILE_BYTES_MAX} bytes")));
        }
        Ok(bytes)
    };

    read().map_err(|error| file_error(setting, path, &error, "Name a PEM file that the agent's user may read"))
}

/// Like [`read_file`], but refuses a file with which every user of the machine could become a member.
fn read_secret_file(setting: &'static str, path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = read_file(setting, path)?;
    if hearsay_base::pem::key(&bytes).is_ok() && file::open(path).is_ok_and(|file| os::is_public(&file)) {
        return Err(file_error(
            setting,
            path,
            &"every user can read it",
            "Run chmod 600, or 640",
        ));
    }
    Ok(bytes)
}

/// Parses the certificate and the key, and checks that they belong together.
fn parse_identity(files: &CredentialFiles, provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
    let settings = &files.settings;
    let chain = hearsay_base::pem::certificates(&files.certificate).map_err(|error| {
        let remedy = "Name a complete PEM file with this agent's certificate";
        file_error("tls_certificate", &settings.certificate, &error, remedy)
    })?;

    let key_error = |problem: &dyn Display| {
        let remedy = "Name a complete PEM file with this agent's key, without a passphrase";
        file_error("tls_key", &settings.key, problem, remedy)
    };
    let key = hearsay_base::pem::key(&files.key).map_err(|error| key_error(&error))?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|_| unsupported_key_error("tls_key", settings.key.display()))?;

    let identity = CertifiedKey::new(chain, key);
    match identity.keys_match() {
        Ok(()) => Ok(identity),
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            let problem = format!(
                "it is not the key of the first certificate in {}",
                settings.certificate.display()
            );
            Err(file_error(
                "tls_key",
                &settings.key,
                &problem,
                "Replace both files together",
            ))
        }
        Err(error) => Err(certificate_error(settings, &error)),
    }
}

fn parse_verifier(files: &CredentialFiles, provider: &Arc<CryptoProvider>) -> Result<MemberVerifier, Error> {
    let invalid = |problem: &dyn Display| {
        let remedy = "Name a complete PEM file with the certificates of the authorities";
        file_error("tls_authorities", &files.settings.authorities, problem, remedy)
    };

    let mut authorities = RootCertStore::empty();
    let certificates = hearsay_base::pem::certificates(&files.authorities).map_err(|error| invalid(&error))?;
    for (number, certificate) in (1..).zip(certificates) {
        authorities
            .add(certificate)
            .map_err(|_| invalid(&format_args!("its certificate number {number} is damaged")))?;
    }

    // Such an authority would seem to be trusted, yet none of its certificates could be verified.
    if let Some(index) = authorities
        .roots
        .iter()
        .position(|root| !has_supported_key(root, provider))
    {
        let place = format!(
            "{}, certificate number {}",
            files.settings.authorities.display(),
            index + 1
        );
        return Err(unsupported_key_error("tls_authorities", place));
    }

    MemberVerifier::new(authorities, files.settings.required_name()?, provider).map_err(|error| invalid(&error))
}

/// Returns true if some algorithm of the provider verifies signatures by this authority's kind of key.
fn has_supported_key(authority: &TrustAnchor<'_>, provider: &CryptoProvider) -> bool {
    // The key's description begins with the identifier of its algorithm: a tag, a length of one byte, and the contents.
    let [_, len, rest @ ..] = authority.subject_public_key_info.as_ref() else {
        return false;
    };
    let identifier = rest.get(..usize::from(*len));
    let mut algorithms = provider.signature_verification_algorithms.all.iter();
    algorithms.any(|algorithm| Some(algorithm.public_key_alg_id().as_ref()) == identifier)
}

fn unsupported_key_error(setting: &'static str, place: impl Display) -> Error {
    Error::config(setting, format!("{place}: {}", hearsay_base::pem::UNSUPPORTED_KEY))
}

fn certificate_error(settings: &CredentialSettings, error: &rustls::Error) -> Error {
    let problem = CertificateProblem::from_error(error);
    let path = settings.certificate.display();
    Error::config("tls_certificate", format!("{path} {problem}: {}", problem.remedy()))
}

fn file_error(setting: &'static str, path: &Path, problem: &dyn Display, remedy: &str) -> Error {
    Error::config(setting, format!("{}: {problem}. {remedy}", path.display()))
}
