//! The token with which a module connects to its provider. The provider's operator issues it as one line of text, which
//! holds the home's login, the provider's addresses and its certificate.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use hearsay_home_core::model::check_id;
use serde::{Deserialize, Serialize};

use super::{decode, encode};
use crate::mqtt::url::BrokerUrl;

/// The start of every token, which names the format and its version. A MessagePack map in Base64 follows.
const PREFIX: &str = "home1_";

/// Everything that a module needs to connect to its provider. It contains a password, and must be kept secret.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Token {
    /// The home's name, which is also the MQTT user name.
    pub(crate) home: String,
    pub(crate) password: String,
    /// MQTT URLs of the provider's sites.
    pub(crate) uplinks: Vec<String>,
    /// The provider's self-signed certificate, which the module pins. Without one, the system's authorities are
    /// trusted.
    pub(crate) certificate: Option<Bytes>,
}

impl Token {
    /// Appends a module's id to the password, so that the provider can refuse the token from other modules. A token
    /// without a certificate stays unchanged, because it is for an external broker, which cannot make that check.
    pub(crate) fn for_module(self, id: &str) -> Self {
        if self.certificate.is_none() {
            self
        } else {
            Self {
                password: format!("{}:{id}", self.password),
                ..self
            }
        }
    }

    /// Returns the provider's URLs, each with the home's login. URLs that cannot be parsed are skipped.
    pub(crate) fn urls(&self) -> Vec<BrokerUrl> {
        let user = Some(self.home.clone());
        let password = Some(self.password.clone().into_bytes());
        let urls = self.uplinks.iter().filter_map(|url| url.parse().ok());
        urls.map(|url| BrokerUrl {
            user: user.clone(),
            password: password.clone(),
            ..url
        })
        .collect()
    }
}

impl Display for Token {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(encode(self)))
    }
}

impl FromStr for Token {
    type Err = &'static str;

    /// Parses a token. Whitespace, quotation marks, `>` and byte order marks are ignored, because email wraps and
    /// quotes lines, and `jq` adds quotation marks.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text: String = text
            .chars()
            .filter(|&character| !character.is_whitespace() && !"\u{feff}\"'>".contains(character))
            .collect();
        let text = text
            .strip_prefix(PREFIX)
            .ok_or("a token starts with home1_: use the `token` from the provider")?;

        let token = URL_SAFE_NO_PAD
            .decode(text)
            .ok()
            .and_then(|bytes| decode::<Self>(&bytes).ok());
        // The first argument of `check_id` only names a field in its error, which is not used here.
        let is_complete = |token: &Self| check_id("", &token.home).is_ok() && !token.urls().is_empty();
        token
            .filter(is_complete)
            .ok_or("the token is incomplete or damaged: copy all of it")
    }
}
