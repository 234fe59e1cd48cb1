//! Defines the heartbeat: a URL that a home's module calls regularly. The monitoring service behind it tells the
//! household when the calls stop, which a module without power cannot do itself.

use http::Uri;
use serde::{Deserialize, Serialize};

use super::channel::parse_secret_url;
use super::{DAY, Error, invalid};

/// The shortest time between two calls, in milliseconds.
const INTERVAL_MIN: i64 = 10_000;

/// A URL that the module calls at its start and then regularly, so that a monitoring service notices when it stops. It
/// makes no call while it cannot write to its database or has no broker. A failed call is repeated within 30 s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Heartbeat {
    /// An http or https URL, which gets a GET. It is a secret, because anyone who knows it can pretend that the module
    /// works.
    url: String,
    /// The time between two calls in milliseconds, from 10 seconds to a day. The default is a minute.
    #[serde(default = "default_interval")]
    #[cfg_attr(feature = "schema", schemars(range(min = INTERVAL_MIN, max = DAY)))]
    pub interval: i64,
}

impl Heartbeat {
    /// Validates and returns the URL. Errors never include it.
    pub fn url(&self) -> Result<Uri, Error> {
        parse_secret_url("url", &self.url)
    }

    pub fn check(&self) -> Result<(), Error> {
        self.url()?;
        if !(INTERVAL_MIN..=DAY).contains(&self.interval) {
            let remedy = format!("use milliseconds, from {INTERVAL_MIN} (10 seconds) to {DAY} (a day)");
            return Err(invalid("interval", remedy));
        }
        Ok(())
    }
}

fn default_interval() -> i64 {
    60_000
}
