//! Verifies the TLS certificate of a PostgreSQL server by libpq's rules.
//!
//! These rules accept more than those of the web. The recipes in PostgreSQL's manual depend on that, because they
//! create certificates of X.509 version 1, certificates that are their own authority, and certificates with only a
//! common name.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::{AnyRef, Decode as _, Encode as _};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::{Certificate, Version};

use crate::certificate::crypto_provider;

/// A verifier for the certificate of a PostgreSQL server.
#[derive(Debug)]
pub(super) struct LibpqVerifier {
    /// The trusted certificate authorities. With `None`, every certificate is accepted.
    authorities: Option<Vec<CertificateDer<'static>>>,
    /// True if the certificate must also be valid for the host's name, as with `sslmode=verify-full`.
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl LibpqVerifier {
    pub(super) fn new(authorities: Option<Vec<CertificateDer<'static>>>, checks_name: bool) -> Self {
        Self {
            authorities,
            checks_name,
            algorithms: crypto_provider().signature_verification_algorithms,
        }
    }

    /// Returns whether `authority` has signed `certificate` directly, without an intermediate certificate.
    fn has_signed(&self, authority: &Certificate, certificate: &Certificate) -> bool {
        let issuer = authority.tbs_certificate();
        let signed = certificate.tbs_certificate();
        let key = issuer.subject_public_key_info();
        let is_same_algorithm = |known: &[u8], named: &AlgorithmIdentifierOwned| {
            named
                .to_der()
                .is_ok_and(|named| AnyRef::from_der(&named).is_ok_and(|named| named.value() == known))
        };

        let Ok(message) = signed.to_der() else { return false };
        let public_key = key.subject_public_key.raw_bytes();
        let signature = certificate.signature().raw_bytes();
        issuer.subject() == signed.issuer()
            && self.algorithms.all.iter().any(|algorithm| {
                is_same_algorithm(&algorithm.public_key_alg_id(), &key.algorithm)
                    && is_same_algorithm(&algorithm.signature_alg_id(), certificate.signature_algorithm())
                    && algorithm.verify_signature(public_key, &message, signature).is_ok()
            })
    }
}

impl ServerCertVerifier for LibpqVerifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };

        let refuse = |problem: String| Err(Error::General(format!("its certificate {problem}")));
        let certificate = match Certificate::from_der(der) {
            Ok(certificate) => certificate,
            Err(error) => return refuse(format!("cannot be read: {error}")),
        };

        if !is_valid_at(&certificate, now) {
            let from = certificate.tbs_certificate().validity().not_before;
            let to = certificate.tbs_certificate().validity().not_after;
            return refuse(format!("is valid only from {from} to {to}"));
        }

        let issuer = certificate.tbs_certificate().issuer();
        if authorities.iter().any(|authority| authority == der) {
            // The certificate is itself one of the authorities, so it is trusted as it is.
        } else if certificate.tbs_certificate().version() == Version::V1 {
            // rustls cannot read X.509 version 1, so the signature is checked here.
            let mut authorities = authorities
                .iter()
                .filter_map(|authority| Certificate::from_der(authority).ok());
            if !authorities.any(|authority| is_valid_at(&authority, now) && self.has_signed(&authority, &certificate)) {
                return refuse(format!(
                    "is not from an authority in sslrootcert: add its issuer, {issuer}"
                ));
            }
        } else {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(authorities.iter().cloned());
            let verified = ParsedCertificate::try_from(der).and_then(|parsed| {
                verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)
            });
            if let Err(error) = verified {
                return refuse(format!(
                    "is not from an authority in sslrootcert, but from {issuer} ({error})"
                ));
            }
        }

        let host = name.to_str();
        let names = certificate_names(&certificate, &host);
        if self.checks_name && !names.iter().any(|name| name_matches(name, &host)) {
            let names = Vec::from_iter(names).join(", ");
            return refuse(format!(
                "is not for {host}, but for {names:?}: use such a host, or sslmode=verify-ca"
            ));
        }

        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Pass only the public key if possible, because rustls cannot read a certificate of X.509 version 1.
        let public_key = Certificate::from_der(certificate)
            .and_then(|parsed| parsed.tbs_certificate().subject_public_key_info().to_der());
        match public_key {
            Ok(key) => verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms),
            Err(_) => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns whether `now` is within the certificate's period of validity.
fn is_valid_at(certificate: &Certificate, now: UnixTime) -> bool {
    let validity = certificate.tbs_certificate().validity();
    let [from, to] = [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
    (from..=to).contains(&now.as_secs())
}

/// Returns the names in a certificate against which `host` is matched. These are the subject alternative names, and
/// also the common name if no alternative name is of the same kind as `host` (DNS name or IP address).
fn certificate_names(certificate: &Certificate, host: &str) -> BTreeSet<String> {
    let signed = certificate.tbs_certificate();
    let Ok(alternatives) = signed.get_extension::<SubjectAltName>() else {
        return BTreeSet::new();
    };

    let mut dns = Vec::new();
    let mut ips = Vec::new();
    for name in alternatives.into_iter().flat_map(|(_, names)| names.0) {
        match name {
            GeneralName::DnsName(name) => dns.push(name.to_string()),
            GeneralName::IpAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes.as_bytes()).map(IpAddr::from);
                let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes.as_bytes()).map(IpAddr::from));
                ips.extend(ip.map(|ip| ip.to_string()));
            }
            _ => {}
        }
    }

    let names_of_same_kind = if host.parse::<IpAddr>().is_ok() { &ips } else { &dns };
    if names_of_same_kind.is_empty() {
        let common_name = signed.subject().common_name().ok().flatten();
        dns.extend(common_name.map(|name| name.value().into_owned()));
    }
    dns.into_iter().chain(ips).collect()
}

/// Returns whether a name in a certificate matches the host. A leading `*` stands for exactly one label.
fn name_matches(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    fn authority() -> (CertificateDer<'static>, Issuer<'static, KeyPair>) {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate().unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params.self_signed(&key).unwrap().into(), Issuer::new(params, key))
    }

    fn issue(issuer: &Issuer<'_, KeyPair>, names: &[&str], until: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>()).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common");
        params.not_after = date_time_ymd(until, 1, 1);
        params.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().into()
    }

    fn accepts(verifier: &LibpqVerifier, certificate: &CertificateDer<'_>, host: &str) -> bool {
        verifier
            .verify_server_cert(certificate, &[], &host.try_into().unwrap(), &[], UnixTime::now())
            .is_ok()
    }

    #[test]
    fn names_are_matched_as_by_libpq() {
        let (root, issuer) = authority();
        let verifier = LibpqVerifier::new(Some(vec![root]), true);

        for (names, host, expected) in [
            (&["db.example.org"][..], "DB.example.org", true),
            (&["db.example.org"], "common", false),
            (&[], "common", true),
            (&["10.0.0.1"], "common", true),
            (&["10.0.0.1", "fd00::1"], "fd00::1", true),
            (&["10.0.0.1"], "10.0.0.2", false),
            (&["*.example.org"], "db.example.org", true),
            (&["*.example.org"], "a.db.example.org", false),
            (&["*.example.org"], "example.org", false),
        ] {
            assert_eq!(
                accepts(&verifier, &issue(&issuer, names, 3000), host),
                expected,
                "{names:?} {host}"
            );
        }
    }

    #[test]
    fn an_authority_vouches_only_for_its_own_valid_certificates() {
        let (root, issuer) = authority();
        let (other, _) = authority();
        let valid = issue(&issuer, &["db"], 3000);
        let expired = issue(&issuer, &["db"], 2020);
        let [right, wrong] = [&root, &other].map(|root| LibpqVerifier::new(Some(vec![root.clone()]), false));

        assert!(accepts(&right, &valid, "any") && accepts(&right, &root, "any"));
        assert!(!accepts(&right, &expired, "db") && !accepts(&wrong, &valid, "db"));
        assert!(accepts(&LibpqVerifier::new(None, false), &expired, "any"));

        let [root, other, valid] = [root, other, valid].map(|der| Certificate::from_der(&der).unwrap());
        assert!(right.has_signed(&root, &valid) && !right.has_signed(&other, &valid));
    }
}
