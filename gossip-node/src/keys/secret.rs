//! Converts between Serf's keys, which have 16, 24 or 32 bytes and no id, and the protocol's keys, which have 32 bytes
//! and an id.
//!
//! A short key is padded with a constant. It thus keeps its original strength, fits into a key file of either format,
//! and can be listed as it was given. The padding and the fingerprint are part of the wire protocol, so they must never
//! change.

use gossip_core::Key;
use gossip_core::keyring::KEY_LEN;
use siphasher::sip::SipHasher24;

/// The padding for keys of 16, 24 and 32 bytes.
const PADDINGS: [&[u8]; 3] = [b"hearsay/128-bit.", b"/192-bit", b""];

/// Returns a hash that identifies a secret without revealing it.
pub(crate) fn fingerprint(key: &Key) -> u64 {
    let (head, tail) = key.secret().split_first_chunk().expect("a key has more than 16 bytes");
    SipHasher24::new_with_key(head).hash(tail)
}

/// Derives an id from a key's secret, for formats that store no ids. Two secrets may get the same id.
pub(crate) fn derived_id(key: &Key) -> u8 {
    fingerprint(key).to_le_bytes()[0]
}

/// Pads a secret of 16, 24 or 32 bytes, and returns it as a key with its derived id.
pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Key, String> {
    let padded = PADDINGS
        .iter()
        .find_map(|padding| <[u8; KEY_LEN]>::try_from([bytes, padding].concat()).ok());
    let secret = padded.ok_or_else(|| {
        format!(
            "a key has 16, 24 or 32 bytes, not {}: make one with \"serf keygen\"",
            bytes.len()
        )
    })?;
    if secret == [0; KEY_LEN] {
        return Err("the key consists of zeros: make one with \"serf keygen\"".to_owned());
    }

    Ok(Key::new(derived_id(&Key::new(0, secret)), secret))
}

#[cfg(feature = "serf")]
pub(crate) use text::{decode, encode};

#[cfg(feature = "serf")]
mod text {
    use base64::Engine as _;
    use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
    use gossip_core::Key;

    /// A lenient Base64 codec, which accepts at least everything that Go's decoder does.
    const BASE64: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new()
            .with_decode_allow_trailing_bits(true)
            .with_decode_padding_mode(DecodePaddingMode::Indifferent),
    );

    /// Decodes a key from Base64. The error contains no part of the key.
    pub(crate) fn decode(text: &str) -> Result<Key, String> {
        let bytes = BASE64
            .decode(text.trim())
            .map_err(|_| "a key is in Base64: make one with \"serf keygen\"")?;
        super::from_bytes(&bytes)
    }

    /// Returns the secret in Base64, without the constant that was appended to a short key.
    pub(crate) fn encode(key: &Key) -> String {
        let bare = super::PADDINGS
            .iter()
            .find_map(|padding| key.secret().strip_suffix(*padding));
        BASE64.encode(bare.unwrap_or(key.secret()))
    }
}

#[cfg(all(test, feature = "serf"))]
mod tests {
    use super::*;

    #[test]
    fn keys_of_all_lengths_come_back_and_keep_their_ids() {
        let texts = [
            "AAECAwQFBgcICQoLDA0ODw==",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYX",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=",
        ];
        let keys = texts.map(|text| decode(text).unwrap());

        assert_eq!(keys.each_ref().map(encode), texts);
        assert_eq!(keys.each_ref().map(Key::id), [99, 20, 186]);

        assert!(decode("AAEC").unwrap_err().contains("not 3"));
        assert!(decode("pass word").unwrap_err().contains("Base64"));
        assert!(from_bytes(&[0; 32]).unwrap_err().contains("zeros"));
    }
}
