//! The basic types that every part of the protocol uses: addresses, members, events and keys.

pub(crate) mod address;
pub(crate) mod event;
#[cfg(feature = "keyring")]
pub mod keyring;
pub(crate) mod member;
