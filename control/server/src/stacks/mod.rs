//! Handles the content of stacks. A stack is a folder of scripts and templates that describes how to run some software
//! as a service.

pub(crate) mod builtin;
pub(crate) mod folder;
#[cfg(test)]
mod kafka_tests;
pub(crate) mod render;
#[cfg(test)]
mod tests;

use hearsay_control::model::digest::Digest;
use sha2::{Digest as _, Sha256};

/// Returns the SHA-256 of `content`.
pub(crate) fn digest(content: &[u8]) -> Digest {
    <[u8; 32]>::from(Sha256::digest(content)).into()
}
