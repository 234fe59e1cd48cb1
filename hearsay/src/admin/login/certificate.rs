//! Decides whether a new login trusts the certificate of its server.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::client::{Url, certificates};
use crate::error::Error;
use crate::output;
use crate::tls::{Chain, Distrust, Trust};

/// The user's knowledge of the certificate.
#[derive(Debug, clap::Args)]
pub(super) struct Proof {
    /// Accept only certificates of the authorities in this PEM file, in place of the system's.
    #[arg(long, value_name = "FILE", conflicts_with = "fingerprint")]
    ca: Option<PathBuf>,
    /// Accept only the certificate with this SHA-256 fingerprint, which the server's log shows.
    #[arg(long, value_name = "HEX", value_parser = parse_fingerprint)]
    fingerprint: Option<String>,
}

impl Proof {
    /// Returns the trust for a login. `old` is that of the last login to the same server.
    pub(super) async fn establish(self, url: &Url, old: Option<Trust>) -> Result<Trust, Error> {
        if !url.is_https {
            if self.ca.is_some() || self.fingerprint.is_some() {
                return Err(Error::Usage(format!("{url} has no certificate to check: write https://")));
            }
            return Ok(Trust::System);
        }
        let authorities = self.ca.as_deref().map(read_authorities).transpose()?;
        let chain = certificates(url).await?;
        let refused = |reason: Distrust| Error::Failed(format!("cannot use {url}: {reason}"));
        chain.check_period().map_err(refused)?;
        let (found, pinned) = (chain.fingerprint(), Trust::Pinned(chain.own.clone()));
        let passes = |trust: Trust| trust.check(&chain, url.name()).map(|()| trust);
        match (self.fingerprint, authorities, old) {
            (Some(given), ..) if given == found => Ok(pinned),
            (Some(given), ..) => Err(Error::Failed(format!(
                "the certificate of {url} has the fingerprint {found}, not {given}. The password was not sent: compare \
                 both with the server's log"
            ))),
            // A self-signed certificate is its own proof, whatever its names are.
            (None, Some(authorities), _) if authorities.contains(&chain.own) => Ok(pinned),
            (None, Some(authorities), _) => passes(Trust::Authorities(authorities)).map_err(|reason| match reason {
                Distrust::Authority(_) => Error::Failed(format!(
                    "the certificate of {url} is not from an authority in {}: name its root, and let the server \
                     present all intermediate certificates",
                    self.ca.unwrap_or_default().display()
                )),
                reason => refused(reason),
            }),
            (None, None, Some(old @ Trust::Pinned(_))) => {
                passes(old).map(|_| passes(Trust::System).unwrap_or(pinned)).map_err(refused)
            }
            (None, None, Some(old)) => passes(old).map_err(refused),
            (None, None, None) => Ok(passes(Trust::System).unwrap_or_else(|reason| {
                warn(url, &chain, &reason);
                pinned
            })),
        }
    }
}

/// Tells the user that nothing confirms the certificate. Scripts of earlier releases rely on the login to go on.
fn warn(url: &Url, chain: &Chain, reason: &Distrust) {
    let (address, fingerprint) = (url.address(), chain.fingerprint());
    output::complain(format_args!("the fingerprint of {address} is {fingerprint}: compare it with the one in its log"));
    if let Distrust::Name { .. } = reason {
        output::complain(format_args!("warning: {reason}"));
    }
    output::complain(if io::stdin().is_terminal() {
        "warning: no authority confirms this certificate. Enter the password only if the fingerprints are equal"
    } else {
        "warning: the password is sent although nothing confirms this certificate. Add --fingerprint or --ca"
    });
}

fn read_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    base::pem::read_certificates(file).map_err(|error| {
        Error::Usage(format!("--ca {}: {error}. Name a PEM file with an authority's certificate", file.display()))
    })
}

/// Reads a fingerprint in either case, with or without colons, also as `openssl x509 -fingerprint` prints it.
fn parse_fingerprint(text: &str) -> Result<String, String> {
    let digits = text.rsplit('=').next().unwrap_or(text).trim().replace(':', "").to_ascii_uppercase();
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err("a SHA-256 fingerprint has 64 hexadecimal digits: copy it from the server's log".to_owned());
    }
    Ok((0..64).step_by(2).map(|at| &digits[at..at + 2]).collect::<Vec<_>>().join(":"))
}
