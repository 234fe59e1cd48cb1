//! The layouts in which agents put names into events, queries and metadata.
//!
//! The protocol treats payloads and metadata as opaque bytes. The agents of `gossip-node` and of the program `hearsay`
//! give them these layouts, in which `len` and `count` are one byte each, and all text is UTF-8:
//!
//! ```text
//!   event      len name | payload
//!   query      len name | count | len addressee | … | payload               a count of 0: to all
//!   metadata   len name | len key | len value | len key | len value | …     a length of 0: no name
//! ```
//! [`Node::broadcast`](crate::Node::broadcast), [`Node::query`](crate::Node::query) and
//! [`NodeBuilder`](crate::NodeBuilder) write these layouts, and this module reads them. Messages and answers have no
//! layout.
//!
//! ```
//! let bytes = gossip_core::frame::encode_event("deploy", b"v2")?;
//! assert_eq!(gossip_core::frame::decode_event(&bytes), Some(("deploy", &b"v2"[..])));
//! # Ok::<(), gossip_core::CommandError>(())
//! ```

use alloc::vec::Vec;

use crate::api::CommandError;

/// A query as agents encode it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Query<'a> {
    /// The query's name.
    pub name: &'a str,
    /// The names or addresses of the members that are asked, or nothing if all are. An empty text may follow them, and
    /// then the addresses of the same members.
    pub addressees: Vec<&'a str>,
    /// Bytes for the application.
    pub payload: &'a [u8],
}

impl Query<'_> {
    /// Returns true if the query asks the member with this name. For a member without a name, pass its address as text.
    ///
    /// A query for many chosen members spreads by gossip, so it also arrives at members that should ignore it.
    #[must_use]
    pub fn asks(&self, member: &str) -> bool {
        self.addressees.is_empty() || self.addressees.contains(&member)
    }
}

/// Returns the bytes of an event.
///
/// # Errors
/// [`CommandError::TextTooLong`] if the name has more than 255 bytes.
pub fn encode_event(name: &str, payload: &[u8]) -> Result<Vec<u8>, CommandError> {
    let mut bytes = Vec::with_capacity(1 + name.len() + payload.len());
    put_text(&mut bytes, name)?;
    bytes.extend_from_slice(payload);
    Ok(bytes)
}

/// Returns the name and the payload of an event, or `None` if the bytes do not have that layout.
#[must_use]
pub fn decode_event(mut bytes: &[u8]) -> Option<(&str, &[u8])> {
    let name = take_text(&mut bytes)?;
    Some((name, bytes))
}

/// Returns the bytes of a query. Without addressees, it asks all members.
///
/// # Errors
/// [`CommandError::TextTooLong`] if the name or an addressee has more than 255 bytes, and
/// [`CommandError::TooManyAddressees`] for more than 255 addressees.
pub fn encode_query(name: &str, addressees: &[&str], payload: &[u8]) -> Result<Vec<u8>, CommandError> {
    let count = u8::try_from(addressees.len()).map_err(|_| CommandError::TooManyAddressees { max: u8::MAX.into() })?;

    let mut bytes = Vec::new();
    put_text(&mut bytes, name)?;
    bytes.push(count);
    for addressee in addressees {
        put_text(&mut bytes, addressee)?;
    }

    bytes.extend_from_slice(payload);
    Ok(bytes)
}

/// Returns the parts of a query, or `None` if the bytes do not have that layout.
#[must_use]
pub fn decode_query(mut bytes: &[u8]) -> Option<Query<'_>> {
    let name = take_text(&mut bytes)?;
    let count = *bytes.split_off_first()?;
    let addressees = (0..count).map(|_| take_text(&mut bytes)).collect::<Option<_>>()?;
    Some(Query { name, addressees, payload: bytes })
}

/// Returns the metadata of a member with this name and these tags. The name may be empty.
///
/// # Errors
/// [`CommandError::TextTooLong`] if the name has more than 63 bytes, or a key or value more than 255.
pub fn encode_metadata(name: &str, tags: &[(&str, &str)]) -> Result<Vec<u8>, CommandError> {
    let max = crate::members::names::NAME_LEN_MAX;
    if name.len() > max {
        return Err(CommandError::TextTooLong { len: name.len(), max });
    }

    let mut bytes = Vec::new();
    put_text(&mut bytes, name)?;
    for (key, value) in tags {
        put_text(&mut bytes, key)?;
        put_text(&mut bytes, value)?;
    }
    Ok(bytes)
}

/// Returns the keys and values of the tags in a member's metadata, up to the first that is malformed.
///
/// If the name and the tags of an agent take more than 256 bytes, its metadata have only the shortest tags.
pub fn decode_tags(mut metadata: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    if take_text(&mut metadata).is_none() {
        metadata = &[];
    }

    core::iter::from_fn(move || Some((take_text(&mut metadata)?, take_text(&mut metadata)?))).fuse()
}

/// Appends a text with its length in one byte.
fn put_text(bytes: &mut Vec<u8>, text: &str) -> Result<(), CommandError> {
    let too_long = CommandError::TextTooLong { len: text.len(), max: u8::MAX.into() };
    bytes.push(u8::try_from(text.len()).map_err(|_| too_long)?);
    bytes.extend_from_slice(text.as_bytes());
    Ok(())
}

/// Removes a text and its length from the front of `bytes`. Returns `None` if it is truncated or not UTF-8.
fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let len = usize::from(*bytes.split_off_first()?);
    core::str::from_utf8(bytes.split_off(..len)?).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_layouts_have_their_documented_bytes() {
        assert_eq!(encode_event("deploy", b"v2").unwrap(), b"\x06deployv2");
        assert_eq!(encode_query("load", &["n2"], b"?").unwrap(), b"\x04load\x01\x02n2?");

        let metadata = encode_metadata("n1", &[("old", ""), ("rack", "7")]).unwrap();
        assert_eq!(metadata, b"\x02n1\x03old\x00\x04rack\x017");
        assert!(decode_tags(&metadata).eq([("old", ""), ("rack", "7")]));
    }

    #[test]
    fn a_query_asks_all_members_or_those_that_it_lists() {
        let asks = |addressees: &[&str]| {
            let bytes = encode_query("load", addressees, b"").unwrap();
            decode_query(&bytes).unwrap().asks("n2")
        };

        assert!(asks(&[]) && asks(&["n1", "n2"]) && !asks(&["n1", "n20"]));
    }

    #[test]
    fn a_text_that_is_too_long_is_refused_with_its_limit() {
        let long = "n".repeat(256);
        assert_eq!(
            encode_event(&long, b""),
            Err(CommandError::TextTooLong { len: 256, max: 255 })
        );
        assert_eq!(
            encode_metadata(&long[..64], &[]),
            Err(CommandError::TextTooLong { len: 64, max: 63 })
        );
    }

    proptest! {
        #[test]
        fn whatever_is_decoded_encodes_to_the_same_bytes(
            bytes in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..24),
        ) {
            if let Some((name, payload)) = decode_event(&bytes) {
                prop_assert_eq!(&encode_event(name, payload).unwrap(), &bytes);
            }
            if let Some(query) = decode_query(&bytes) {
                prop_assert_eq!(&encode_query(query.name, &query.addressees, query.payload).unwrap(), &bytes);
            }
            prop_assert!(decode_tags(&bytes).count() <= bytes.len() / 2);
        }
    }
}
