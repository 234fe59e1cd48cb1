//! Formats and parses join tokens. A join token is the text that `hearsay host add` prints, with everything that a
//! machine needs to enrol at the control server as a host.
//!
//! ```text
//! hearsay1:10.0.0.1:7481:SECRET.CERTIFICATE.7482
//!          server        base64url          port of the server in the gossip network, if it is a member
//! ```

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

/// The name in the certificate of every server. An agent expects this name, whichever address it connects to.
pub const SERVER_NAME: &str = "hearsay";

/// A join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The address of the server, as `HOST:PORT`. An IPv6 address is in brackets.
    pub server: String,
    /// Proof that the machine may become a host.
    pub secret: Vec<u8>,
    /// The only certificate that the agent accepts, as DER.
    pub certificate: Vec<u8>,
    /// The server's port in the gossip network, if the server is a member of that network.
    pub gossip_port: Option<u16>,
}

impl JoinToken {
    /// Returns the secret in base64url, as the enrolment request carries it.
    #[must_use]
    pub fn secret_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(&self.secret)
    }

    /// Returns the certificate as PEM.
    #[must_use]
    pub fn certificate_pem(&self) -> String {
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(&self.certificate)
        )
    }

    /// Returns the server's address in the gossip network, or `None` if the token has no gossip port.
    #[must_use]
    pub fn gossip_address(&self) -> Option<String> {
        let (host, _) = self.server.rsplit_once(':')?;
        self.gossip_port.map(|port| format!("{host}:{port}"))
    }

    /// Returns the token that a host should use if it enrolled with `enrolled` and is now given this token. Returns
    /// `None` if this token is for another enrolment. Only the secret and the certificate are compared, so that the
    /// server can move to another address.
    ///
    /// If the server used the same port for sessions and gossip, it is assumed to do so at its new address too, unless
    /// this token names a new gossip port.
    #[must_use]
    pub fn succeeding(&self, enrolled: &Self) -> Option<Self> {
        let had_one_port = enrolled.gossip_port.is_some() && enrolled.gossip_port == enrolled.session_port();
        let keeps_one_port = had_one_port && self.gossip_port == enrolled.gossip_port;
        let gossip_port = if keeps_one_port {
            self.session_port()
        } else {
            self.gossip_port
        };

        (self.secret == enrolled.secret && self.certificate == enrolled.certificate)
            .then(|| Self { gossip_port, ..self.clone() })
    }

    /// Returns the port for sessions, which is part of `server`.
    fn session_port(&self) -> Option<u16> {
        self.server.rsplit_once(':')?.1.parse().ok()
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "hearsay1:{}:{}.{}",
            self.server,
            self.secret_text(),
            URL_SAFE_NO_PAD.encode(&self.certificate)
        )?;
        self.gossip_port.map_or(Ok(()), |port| write!(f, ".{port}"))
    }
}

impl fmt::Debug for JoinToken {
    /// Shows only the server's address, so that the secret is never logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken")
            .field("server", &self.server)
            .finish_non_exhaustive()
    }
}

impl FromStr for JoinToken {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        parse_token(text.trim()).context(
            "the join token is incomplete or wrong: copy the whole text that `hearsay host add` shows, from \
             `hearsay1:` on",
        )
    }
}

fn parse_token(text: &str) -> Option<JoinToken> {
    let (server, rest) = text.strip_prefix("hearsay1:")?.rsplit_once(':')?;
    let (host, port) = server.rsplit_once(':')?;

    let is_host =
        !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || c.is_control() || "/@?#".contains(c));
    if !is_host || port.parse::<u16>().is_err() {
        return None;
    }

    let mut parts = rest.split('.');
    let secret = URL_SAFE_NO_PAD
        .decode(parts.next()?)
        .ok()
        .filter(|secret| !secret.is_empty())?;
    let certificate = URL_SAFE_NO_PAD
        .decode(parts.next()?)
        .ok()
        .filter(|certificate| !certificate.is_empty())?;
    let gossip_port = parts.next().map(str::parse).transpose().ok()?;
    parts.next().is_none().then(|| JoinToken {
        server: server.to_owned(),
        secret,
        certificate,
        gossip_port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_as_they_were_written() {
        for (server, gossip_port, gossip) in [
            ("10.0.0.1:7481", Some(7482), Some("10.0.0.1:7482")),
            ("[fd00::1]:7481", Some(7482), Some("[fd00::1]:7482")),
            ("server.example:7481", None, None),
        ] {
            let token = JoinToken {
                server: server.to_owned(),
                secret: vec![1, 255],
                certificate: vec![48, 250],
                gossip_port,
            };
            assert_eq!(token.to_string().parse::<JoinToken>().unwrap(), token);
            assert_eq!(token.gossip_address().as_deref(), gossip);
            assert!(!format!("{token:?}").contains(&token.secret_text()));
        }
    }

    #[test]
    fn a_token_with_another_address_belongs_to_the_same_enrolment() {
        let token = |text: &str| format!("hearsay1:{text}").parse::<JoinToken>().unwrap();
        for (enrolled, given, seed) in [
            ("a:1:AQID.MIIB.1", "b:2:AQID.MIIB.1", Some("b:2")),
            ("a:1:AQID.MIIB.1", "b:2:AQID.MIIB.3", Some("b:3")),
            ("a:1:AQID.MIIB.4", "b:2:AQID.MIIB.4", Some("b:4")),
            ("a:1:AQID.MIIB.1", "a:1:AQIE.MIIB.1", None),
            ("a:1:AQID.MIIB.1", "a:1:AQID.MIIC.1", None),
        ] {
            let successor = token(given).succeeding(&token(enrolled));
            assert_eq!(
                successor.map(|token| token.gossip_address().unwrap()).as_deref(),
                seed,
                "{given}"
            );
        }
    }

    #[test]
    fn parts_of_tokens_are_refused() {
        let token = "hearsay1:10.0.0.1:7481:AQID.MIIB.7482";
        assert!(token.parse::<JoinToken>().is_ok());

        for wrong in [
            "",
            "10.0.0.1:7481:AQID.MIIB",
            "hearsay1:10.0.0.1:7481:AQID",
            "hearsay1:10.0.0.1:AQID.MIIB",
            "hearsay1:10.0.0.1:99999:AQID.MIIB",
            "hearsay1:a b:7481:AQID.MIIB",
            "hearsay1::7481:AQID.MIIB",
            "hearsay1:10.0.0.1:7481:.MIIB",
            "hearsay1:10.0.0.1:7481:AQID.MI*B",
            "hearsay1:10.0.0.1:7481:AQID.MIIB.x",
            "hearsay1:10.0.0.1:7481:AQID.MIIB.1.2",
        ] {
            assert!(wrong.parse::<JoinToken>().is_err(), "{wrong}");
        }
    }
}
