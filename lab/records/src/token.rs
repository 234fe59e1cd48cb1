//! Lets the master and a node prove to each other that they belong to the same run.
//!
//! The master generates a random token and passes it to its nodes in the environment variable [`VARIABLE`], because
//! other users can read the command line of a process but not its environment. The token itself is never sent. Each
//! side sends a random number, and the other answers with a hash of the token and both numbers.

use hmac::{Hmac, KeyInit as _, Mac as _};
use rustix::rand::{GetRandomFlags, getrandom};
use sha2::{Digest, Sha256};

/// The environment variable in which a node receives the token.
pub const VARIABLE: &str = "HEARSAY_TOKEN";

/// A random number that the other side has to answer.
pub type Challenge = [u8; 16];

/// The answer to a [`Challenge`].
pub type Proof = [u8; 32];

/// Secret of one run.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

/// The side that proves that it knows the token. The side is part of the hash, so one side cannot reuse the other's
/// proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The master.
    Master = 0,
    /// A node.
    Node = 1,
}

impl Token {
    /// Generates a new random token.
    #[must_use]
    pub fn random() -> Self {
        Self(hex::encode(challenge()))
    }

    /// Creates a token from a secret that the user shares between the master and its nodes.
    #[must_use]
    pub fn new(secret: String) -> Self {
        Self(secret)
    }

    /// Returns the token in the environment of this process, if there is one.
    #[must_use]
    pub fn from_environment() -> Option<Self> {
        std::env::var_os(VARIABLE).map(|token| Self(token.to_string_lossy().into_owned()))
    }

    /// Returns the secret text, which is the value to put into the environment variable.
    #[must_use]
    pub fn secret(&self) -> &str {
        &self.0
    }

    /// Returns the proof of `side`, given the challenges of the node and of the master.
    #[must_use]
    pub fn prove(&self, side: Side, node: &Challenge, master: &Challenge) -> Proof {
        // Nodes of earlier releases compute this hash, so it cannot be changed to an HMAC. A length extension attack
        // does not apply, because everything after the token has a fixed length.
        let hash = Sha256::new().chain_update(&self.0).chain_update([side as u8]);
        hash.chain_update(node).chain_update(master).finalize().into()
    }

    /// Returns HMAC-SHA-256 over a message, with this token as the key.
    pub(crate) fn authenticate(&self, message: &[u8]) -> Hmac<Sha256> {
        Hmac::new_from_slice(self.0.as_bytes())
            .expect("HMAC takes a key of any length")
            .chain_update(message)
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token")
    }
}

/// Returns a new challenge from the operating system's random number generator.
///
/// # Panics
/// If the kernel has no random numbers. Linux has had them since version 3.17.
#[must_use]
pub fn challenge() -> Challenge {
    let mut random = [0; 16];
    let filled = getrandom(&mut random, GetRandomFlags::empty()).expect("Linux has random numbers since 3.17");
    assert_eq!(filled, random.len(), "the kernel fills short buffers as a whole");
    random
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_authenticated_as_in_test_case_2_of_rfc_4231() {
        let tag = Token::new("Jefe".to_owned())
            .authenticate(b"what do ya want for nothing?")
            .finalize()
            .into_bytes();
        let tag = hex::encode(tag);
        assert_eq!(tag, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
    }

    #[test]
    fn a_proof_holds_for_one_side_one_token_and_one_pair_of_challenges() {
        let token = Token::random();
        let a = challenge();
        let b = challenge();
        let proof = token.prove(Side::Node, &a, &b);
        assert_eq!(proof, token.clone().prove(Side::Node, &a, &b));

        for other in [
            token.prove(Side::Master, &a, &b),
            token.prove(Side::Node, &b, &a),
            token.prove(Side::Node, &a, &challenge()),
            Token::random().prove(Side::Node, &a, &b),
        ] {
            assert_ne!(proof, other);
        }

        assert!(!format!("{token:?}").contains(token.secret()));
    }
}
