//! Builds the SASL messages for logging in to a Kafka broker with PLAIN (RFC 4616) or SCRAM (RFC 5802). This module
//! does no IO.
//!
//! Like Kafka, and unlike the RFCs, it does not normalise names and passwords.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};

/// The maximum number of hash iterations that a broker may demand. Apache's broker allows 16,384.
const ITERATIONS_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

#[derive(Clone)]
pub(super) struct SaslLogin {
    pub(super) mechanism: SaslMechanism,
    pub(super) user: String,
    pub(super) password: String,
}

/// The client's second message in SCRAM, which proves that it knows the password.
pub(super) struct ScramProof {
    pub(super) message: String,
    /// The response expected from a broker that also knows the password.
    server_signature: String,
}

impl SaslMechanism {
    pub(super) const ALL: [Self; 3] = [Self::Plain, Self::ScramSha256, Self::ScramSha512];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

impl SaslLogin {
    /// Returns the client's first message.
    pub(super) fn first_message(&self, nonce: &str) -> String {
        match self.mechanism {
            SaslMechanism::Plain => format!("\0{}\0{}", self.user, self.password),
            SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => format!("n,,{}", self.first_message_bare(nonce)),
        }
    }

    /// Returns SCRAM's first message without its header: the escaped user name and the nonce.
    fn first_message_bare(&self, nonce: &str) -> String {
        format!("n={},r={nonce}", self.user.replace('=', "=3D").replace(',', "=2C"))
    }

    /// Computes the answer to the broker's challenge, its response to the first message. Returns `None` for PLAIN,
    /// which has no second message.
    pub(super) fn prove(&self, nonce: &str, challenge: &[u8]) -> Result<Option<ScramProof>, &'static str> {
        let (mac, kdf) = match self.mechanism {
            SaslMechanism::Plain => return Ok(None),
            SaslMechanism::ScramSha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            SaslMechanism::ScramSha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        };

        let challenge = str::from_utf8(challenge).unwrap_or_default();
        let field = |name| challenge.split(',').find_map(|field| field.strip_prefix(name));
        let nonces = field("r=")
            .filter(|value| value.starts_with(nonce))
            .ok_or("its challenge lacks our nonce")?;
        let salt = field("s=")
            .and_then(|value| STANDARD.decode(value).ok())
            .ok_or("its challenge has no salt")?;
        let iterations = field("i=").and_then(|value| value.parse::<NonZeroU32>().ok());
        let iterations = iterations
            .filter(|value| value.get() <= ITERATIONS_MAX)
            .ok_or("it asks for too many iterations")?;

        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes()).as_ref().to_vec();
        let mut salted_password = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(kdf, iterations, &salt, self.password.as_bytes(), &mut salted_password);

        // `biws` is `n,,`, the header of the first message, in base64.
        let reply = format!("c=biws,r={nonces}");
        let client_key = sign(&salted_password, "Client Key");
        let auth_message = format!("{},{challenge},{reply}", self.first_message_bare(nonce));
        let stored_key = digest::digest(mac.digest_algorithm(), &client_key);
        let client_signature = sign(stored_key.as_ref(), &auth_message);
        let proof: Vec<u8> = client_key.iter().zip(client_signature).map(|(a, b)| a ^ b).collect();
        let server_key = sign(&salted_password, "Server Key");

        Ok(Some(ScramProof {
            message: format!("{reply},p={}", STANDARD.encode(proof)),
            server_signature: format!("v={}", STANDARD.encode(sign(&server_key, &auth_message))),
        }))
    }
}

impl ScramProof {
    /// Returns whether the broker's final response proves that the broker knows the password too.
    pub(super) fn is_confirmed_by(&self, response: &[u8]) -> bool {
        response.split(|&byte| byte == b',').next() == Some(self.server_signature.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(mechanism: SaslMechanism, user: &str) -> SaslLogin {
        SaslLogin {
            mechanism,
            user: user.to_owned(),
            password: "pencil".to_owned(),
        }
    }

    /// The expected values are from Python's `hashlib` and `hmac`.
    #[test]
    fn both_sides_prove_that_they_know_the_password() {
        for (mechanism, proof, signature) in [
            (
                SaslMechanism::ScramSha256,
                "TwBuP1bLv36zXAQgKSWL8ckp8vVn6dsADmJM1JtsyXI=",
                "9qETYYQRQftib+GGztgtLajsWPvZzPxMrhIwIuJhYjE=",
            ),
            (
                SaslMechanism::ScramSha512,
                "201q0yl4/9w+EP+EDfANxr1UBEoLg+dU66Y6sQ4NeIoNKi0yKQ318I59PlAuXzP+3zxBj0ApF2z5gXxAfXYAqw==",
                "0SVX2iDTJ++13YloGI5s64oUj82Nqe+xfVoeuefk/qn0vWpxbTKSovSA6TzMMbtjYVBHm2Cy/gAjz7KflAcfiQ==",
            ),
        ] {
            let login = login(mechanism, "a=b,c");
            assert_eq!(login.first_message("ours"), "n,,n=a=3Db=2Cc,r=ours");
            let answer = login.prove("ours", b"r=ourstheirs,s=c2FsdA==,i=4096").unwrap().unwrap();
            assert_eq!(answer.message, format!("c=biws,r=ourstheirs,p={proof}"));
            assert!(answer.is_confirmed_by(format!("v={signature}").as_bytes()));
            assert!(!answer.is_confirmed_by(format!("v={proof}").as_bytes()) && !answer.is_confirmed_by(b""));
        }
    }

    #[test]
    fn a_wrong_challenge_gets_no_proof() {
        for (challenge, reason) in [
            (&b"r=theirs,s=c2FsdA==,i=4096"[..], "nonce"),
            (b"\xff", "nonce"),
            (b"r=ours1,s=?,i=4096", "salt"),
            (b"r=ours1,s=c2FsdA==,i=0", "iterations"),
            (b"r=ours1,s=c2FsdA==,i=4000000000", "iterations"),
        ] {
            assert!(
                login(SaslMechanism::ScramSha256, "ci")
                    .prove("ours", challenge)
                    .err()
                    .unwrap()
                    .contains(reason)
            );
        }
    }
}
