//! Decides whether `hearsay login` trusts the TLS certificate of the control server, and how later commands will check
//! it: against certificate authorities, or by pinning that one certificate.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::client::{Url, fetch_certificates};
use crate::error::Error;
use crate::output;
use crate::tls::{CertificateChain, CertificateError, Trust};

/// The user's knowledge of the certificate.
#[derive(Debug, clap::Args)]
pub(super) struct TrustFlags {
    /// Accept only certificates of the authorities in this PEM file, in place of the system's.
    #[arg(long, value_name = "FILE", conflicts_with = "fingerprint")]
    ca: Option<PathBuf>,
    /// Accept only the certificate with this SHA-256 fingerprint, which the server's log shows.
    ///
    /// The login also accepts its renewals: a certificate with the same key, and one for the same server from the same
    /// issuer or from one of the system's authorities. --ca with an authority rules out the last.
    #[arg(long, value_name = "HEX", value_parser = parse_fingerprint)]
    fingerprint: Option<String>,
}

impl TrustFlags {
    /// Checks the server's certificate, and returns the rule of trust to save in the login. `old_trust` is the rule
    /// of the previous login to the same server, if there is one.
    pub(super) async fn establish_trust(self, url: &Url, old_trust: Option<Trust>) -> Result<Trust, Error> {
        if !url.is_https {
            if self.ca.is_some() || self.fingerprint.is_some() {
                return Err(Error::Usage(format!(
                    "{url} has no certificate to check: write https://"
                )));
            }
            return Ok(Trust::System);
        }

        let authorities = self.ca.as_deref().map(read_authorities).transpose()?;
        let chain = fetch_certificates(url).await?;
        let refused = |reason: CertificateError| Error::Failed(format!("cannot use {url}: {reason}"));
        chain.check_validity_period().map_err(refused)?;

        let found = chain.fingerprint();
        let pinned = Trust::Pinned(chain.leaf.clone());
        let verify = |trust: Trust| trust.check(&chain, url.server_name()).map(|()| trust);
        match (self.fingerprint, authorities, old_trust) {
            (Some(given), ..) if given == found => Ok(pinned),
            (Some(given), ..) => Err(Error::Failed(format!(
                "the certificate of {url} has the fingerprint {found}, not {given}. The password was not sent: compare \
                 both with the server's log"
            ))),
            // If the `--ca` file contains the server's own certificate, as with a self-signed one, that certificate is
            // pinned, whatever names it has.
            (None, Some(authorities), _) if authorities.contains(&chain.leaf) => Ok(pinned),
            (None, Some(authorities), _) => verify(Trust::Authorities(authorities)).map_err(|reason| match reason {
                CertificateError::UnknownAuthority(_) => Error::Failed(format!(
                    "the certificate of {url} is not from an authority in {}: name its root, and let the server \
                     present all intermediate certificates",
                    self.ca.unwrap_or_default().display()
                )),
                reason => refused(reason),
            }),
            // The pinned certificate must still match. If the system's authorities also confirm it, they replace the
            // pin.
            (None, None, Some(old_trust @ Trust::Pinned(_))) => verify(old_trust)
                .map(|_| verify(Trust::System).unwrap_or(pinned))
                .map_err(refused),
            (None, None, Some(old_trust)) => verify(old_trust).map_err(refused),
            (None, None, None) => {
                verify(Trust::System).or_else(|reason| ask_to_compare(url, &chain, &reason).map(|()| pinned))
            }
        }
    }
}

/// Asks the person at the terminal to compare the fingerprint of a certificate that nothing confirms. Fails without a
/// terminal, where the password would be sent before anybody has looked.
fn ask_to_compare(url: &Url, chain: &CertificateChain, reason: &CertificateError) -> Result<(), Error> {
    let address = url.address();
    let fingerprint = chain.fingerprint();
    output::warn(format_args!(
        "the fingerprint of {address} is {fingerprint}: compare it with the one in its log"
    ));
    if let CertificateError::WrongName { .. } = reason {
        output::warn(reason);
    }

    if !io::stdin().is_terminal() {
        let message = "nothing confirms this certificate, so the password was not sent: add --fingerprint or --ca";
        return Err(Error::Failed(message.to_owned()));
    }
    output::warn("no authority confirms this certificate. Enter the password only if the fingerprints are equal");
    Ok(())
}

fn read_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let refuse = |problem: String| {
        Error::Usage(format!(
            "--ca {}: {problem}. Name a PEM file with an authority's certificate",
            file.display()
        ))
    };

    let authorities = hearsay_base::pem::read_certificates(file).map_err(|error| refuse(error.to_string()))?;
    let is_damaged = |certificate| webpki::anchor_from_trusted_cert(certificate).is_err();
    match authorities.iter().position(is_damaged) {
        Some(index) => Err(refuse(format!("its certificate number {} is damaged", index + 1))),
        None => Ok(authorities),
    }
}

/// Parses a fingerprint in either letter case, with or without colons, or as `openssl x509 -fingerprint` prints it.
/// Returns it in upper case with colons.
fn parse_fingerprint(text: &str) -> Result<String> {
    let digits = text
        .rsplit('=')
        .next()
        .unwrap_or(text)
        .trim()
        .replace(':', "")
        .to_ascii_uppercase();
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        bail!("a SHA-256 fingerprint has 64 hexadecimal digits: copy it from the server's log");
    }
    Ok((0..64)
        .step_by(2)
        .map(|at| &digits[at..at + 2])
        .collect::<Vec<_>>()
        .join(":"))
}
