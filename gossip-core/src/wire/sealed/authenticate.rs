//! Authenticates the messages that drivers exchange outside the gossip protocol.
//!
//! The authentication code consists of the key's id and the SipHash-2-4-128 of the message. It needs no nonce, so it
//! does not depend on addresses or counters.

use chacha20::hchacha;
use chacha20poly1305::aead::array::Array;
use siphasher::sip128::SipHasher24;
use zeroize::Zeroize;

use crate::model::keyring::{Key, Keyring};

/// The input from which the authentication key is derived. It cannot collide with the input for a sender's encryption
/// key, which begins with the length of an address and so never with 255.
const KEY_DERIVATION_LABEL: [u8; 16] = *b"\xffhearsay drivers";

impl Keyring {
    /// Returns an authentication code for a message of a driver, made with the first key. It neither hides the message
    /// nor prevents its replay.
    #[must_use]
    pub fn authenticate(&self, message: &[u8]) -> [u8; 17] {
        self.keys()
            .first()
            .map_or([0; 17], |key| authentication_code(key, message))
    }

    /// Returns true if [`authenticate`](Self::authenticate) made `code` for `message` with any of these keys.
    #[must_use]
    pub fn is_authentic(&self, message: &[u8], code: &[u8]) -> bool {
        self.keys()
            .iter()
            .filter(|key| code.first() == Some(&key.id()))
            .any(|key| {
                let expected = authentication_code(key, message);
                // The comparison takes constant time, so that it does not reveal the position of the first difference.
                let difference = expected
                    .iter()
                    .zip(code)
                    .fold(0, |sum, (a, b)| core::hint::black_box(sum | (a ^ b)));
                // A keyring that was deserialised has no secrets, and must accept nothing.
                self.has_secrets() && code.len() == expected.len() && difference == 0
            })
    }
}

fn authentication_code(key: &Key, message: &[u8]) -> [u8; 17] {
    let mut derived = hchacha::<chacha20::R20>(&Array(*key.secret()), &Array(KEY_DERIVATION_LABEL));
    let hash = SipHasher24::new_with_key(&derived.0.as_chunks().0[0]).hash(message);
    derived.as_mut_slice().zeroize();

    let mut code = [key.id(); 17];
    code[1..].copy_from_slice(&hash.as_bytes());
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_valid_for_its_message_and_key_only() {
        let code = Keyring::new(&[Key::new(1, [1; 32])]).unwrap().authenticate(b"hello");
        let rotated = Keyring::new(&[Key::new(2, [2; 32]), Key::new(1, [1; 32])]).unwrap();

        assert!(rotated.is_authentic(b"hello", &code) && !rotated.is_authentic(b"hellp", &code));
        assert!((0..code.len()).all(|len| !rotated.is_authentic(b"hello", &code[..len])));
        assert!(
            !Keyring::new(&[Key::new(1, [2; 32])])
                .unwrap()
                .is_authentic(b"hello", &code)
        );
    }
}
