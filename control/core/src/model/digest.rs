//! The SHA-256 digests that name artifacts, which are the files that the server stores for its hosts.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::text;

/// The SHA-256 of a file, as 64 hexadecimal digits in lower case. It is safe as a file name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(
        rename = "Sha256",
        description = "The name of an artifact: the SHA-256 of its content."
    )
)]
#[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-fA-F]{64}$")))]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    /// Returns the digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the hash.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 32] {
        hex::FromHex::from_hex(&self.0).expect("the digits are checked")
    }
}

impl From<[u8; 32]> for Digest {
    fn from(hash: [u8; 32]) -> Self {
        Self(hex::encode(hash))
    }
}

impl FromStr for Digest {
    type Err = anyhow::Error;

    fn from_str(digits: &str) -> Result<Self> {
        if digits.len() != 64 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            let shown = text::clean(digits, 80);
            bail!("{shown:?} is not a SHA-256: write the 64 digits that `hearsay artifact add` prints");
        }
        Ok(Self(digits.to_ascii_lowercase()))
    }
}

impl TryFrom<String> for Digest {
    type Error = anyhow::Error;

    fn try_from(digits: String) -> Result<Self> {
        digits.parse()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
