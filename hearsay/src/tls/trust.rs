//! Decides which server certificates the command line accepts.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use sha2::{Digest as _, Sha256};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};

/// The system's certificate authorities, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. They are loaded on first use,
/// because reading them takes longer than a request.
static SYSTEM_AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(hearsay_base::pem::system_authorities);

/// The rule by which a server's certificate is accepted. No rule accepts a certificate outside its period of validity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Trust {
    /// One of the system's authorities must have issued the certificate for the server's name.
    System,
    /// One of these authorities must have issued the certificate for the server's name.
    Authorities(Vec<CertificateDer<'static>>),
    /// The server must present this certificate, or a renewal of it: see [`CertificateChain::matches_pin`].
    Pinned(CertificateDer<'static>),
}

/// The certificates that a server presents.
#[derive(Debug)]
pub(crate) struct CertificateChain {
    /// The server's own (end-entity) certificate.
    pub(crate) leaf: CertificateDer<'static>,
    issuers: Vec<CertificateDer<'static>>,
}

/// The reason why a certificate is not accepted. In the messages, "it" is the server.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CertificateError {
    #[error("its certificate expired at {}: renew it, and reload the server or its proxy", format_date(*.0))]
    Expired(UnixTime),
    #[error("its certificate is not valid before {}: check this machine's clock", format_date(*.0))]
    NotYetValid(UnixTime),
    #[error(
        "its certificate is not for {name}, but for {}: use such a name",
        format_names(names)
    )]
    WrongName { name: String, names: Vec<String> },
    #[error(
        "its certificate, {0}, is not from a trusted authority. Log in with --ca FILE, or with --fingerprint if the \
         server's log shows the same"
    )]
    UnknownAuthority(String),
    #[error(
        "it has a new certificate, {0}, with another key and no known authority. If the server's log shows the same, \
         log in again with --fingerprint; or name the authority's file in SSL_CERT_FILE"
    )]
    Changed(String),
    #[error("its certificate cannot be used ({0}): issue a server certificate of X.509 version 3")]
    Unusable(Error),
}

fn format_date(time: UnixTime) -> impl std::fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.as_secs()))
}

fn format_names(names: &[String]) -> String {
    if names.is_empty() {
        "no DNS name".to_owned()
    } else {
        names.join(", ")
    }
}

impl Trust {
    /// Checks the certificates that a server has presented. `name` is the server's DNS name or IP address.
    pub(crate) fn check(&self, chain: &CertificateChain, name: &str) -> Result<(), CertificateError> {
        chain.check_validity_period()?;
        match self {
            Self::System => chain.check_issued(&SYSTEM_AUTHORITIES, name),
            Self::Authorities(authorities) => chain.check_issued(authorities, name),
            Self::Pinned(pinned) if chain.matches_pin(pinned, name) => Ok(()),
            Self::Pinned(_) => Err(CertificateError::Changed(chain.fingerprint())),
        }
    }
}

impl CertificateChain {
    /// Builds a chain from certificates in the order in which a server sends them. Returns `None` if there are none.
    pub(crate) fn new(certificates: &[CertificateDer<'_>]) -> Option<Self> {
        certificates
            .split_first()
            .map(|(leaf, issuers)| Self::from_parts(leaf, issuers))
    }

    pub(super) fn from_parts(leaf: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> Self {
        let copy = |certificate: &CertificateDer<'_>| certificate.clone().into_owned();
        Self {
            leaf: copy(leaf),
            issuers: issuers.iter().map(copy).collect(),
        }
    }

    /// Returns the fingerprint of the server's own certificate, as the server's log shows it.
    pub(crate) fn fingerprint(&self) -> String {
        Sha256::digest(&self.leaf)
            .iter()
            .map(|byte| format!("{byte:02X}"))
            .collect::<Vec<_>>()
            .join(":")
    }

    /// Fails if the server's certificate has expired or is not yet valid.
    pub(crate) fn check_validity_period(&self) -> Result<(), CertificateError> {
        // webpki checks the period before it looks for an issuer, so this works without any authorities.
        match verify(&self.parse_leaf()?, &[], &[], UnixTime::now()) {
            Err(Error::CertExpired { not_after, .. }) => Err(CertificateError::Expired(not_after)),
            Err(Error::CertNotValidYet { not_before, .. }) => Err(CertificateError::NotYetValid(not_before)),
            _ => Ok(()),
        }
    }

    /// Fails unless one of the authorities has issued the server's certificate for `name`.
    fn check_issued(&self, authorities: &[CertificateDer<'_>], name: &str) -> Result<(), CertificateError> {
        let leaf = self.parse_leaf()?;
        match verify(&leaf, authorities, &self.issuers, UnixTime::now()) {
            Ok(()) if is_valid_for_name(&leaf, name) => Ok(()),
            Ok(()) => Err(CertificateError::WrongName {
                name: name.to_owned(),
                names: leaf.valid_dns_names().map(str::to_owned).collect(),
            }),
            Err(_) => Err(CertificateError::UnknownAuthority(self.fingerprint())),
        }
    }

    /// Returns whether the server's certificate is the pinned one or an acceptable renewal of it.
    ///
    /// A certificate with the same public key is always accepted. One with a new key must be for the same server, and
    /// must come either from one of the system's authorities or from the issuer of the pinned certificate. That issuer
    /// can be verified only if the server includes it in its chain.
    fn matches_pin(&self, pinned: &CertificateDer<'_>, name: &str) -> bool {
        let (Ok(leaf), Ok(old)) = (self.parse_leaf(), EndEntityCert::try_from(pinned)) else {
            return false;
        };
        if leaf.subject_public_key_info() == old.subject_public_key_info() {
            return true;
        }

        // A login may reach the server by an IP address or through a tunnel, so that `name` is in no certificate. It is
        // then enough to have all DNS names of the pinned certificate, unless that is self-signed and its names prove
        // nothing.
        let has_old_names = old.issuer() != old.subject()
            && old.valid_dns_names().next().is_some()
            && old
                .valid_dns_names()
                .all(|old| leaf.valid_dns_names().any(|new| new.eq_ignore_ascii_case(old)));

        let now = UnixTime::now();
        // No intermediates are allowed here. `issuer` comes from the server, and anybody can issue an intermediate that
        // links the true issuer's key to their own.
        let issued_both = |issuer| {
            let issuer = std::slice::from_ref(issuer);
            verify(&leaf, issuer, &[], now).is_ok() && verify(&old, issuer, &[], valid_from(&old)).is_ok()
        };

        (is_valid_for_name(&leaf, name) || has_old_names)
            && (self.issuers.iter().any(issued_both) || verify(&leaf, &SYSTEM_AUTHORITIES, &self.issuers, now).is_ok())
    }

    fn parse_leaf(&self) -> Result<EndEntityCert<'_>, CertificateError> {
        EndEntityCert::try_from(&self.leaf).map_err(CertificateError::Unusable)
    }
}

/// Verifies that a server certificate is valid at `time` and leads to one of the authorities. It does not check the
/// server's name.
fn verify(
    certificate: &EndEntityCert<'_>,
    authorities: &[CertificateDer<'_>],
    intermediates: &[CertificateDer<'_>],
    time: UnixTime,
) -> Result<(), Error> {
    let anchors: Vec<TrustAnchor<'_>> = authorities
        .iter()
        .filter_map(|authority| anchor_from_trusted_cert(authority).ok())
        .collect();
    let algorithms = super::crypto_provider().signature_verification_algorithms.all;
    let usage = KeyUsage::server_auth();
    certificate
        .verify_for_usage(algorithms, &anchors, intermediates, time, usage, None, None)
        .map(drop)
}

/// Returns whether a certificate is valid for this DNS name or IP address.
fn is_valid_for_name(certificate: &EndEntityCert<'_>, name: &str) -> bool {
    ServerName::try_from(name).is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
}

/// Returns the beginning of a certificate's period of validity.
fn valid_from(certificate: &EndEntityCert<'_>) -> UnixTime {
    // Verifying the certificate at the Unix epoch fails with an error that contains the date.
    let epoch = UnixTime::since_unix_epoch(Duration::ZERO);
    match verify(certificate, &[], &[], epoch) {
        Err(Error::CertNotValidYet { not_before, .. }) => not_before,
        _ => epoch,
    }
}
