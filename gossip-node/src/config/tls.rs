//! Checks that the settings for gossip over TLS fit together. The module `tls` reads the files that they name.

use crate::{Config, Error};

/// The lowest limit of connections. An agent talks to several members in each protocol period.
const CONNECTIONS_MIN: usize = 2;

impl Config {
    /// Returns true if the agent gossips over TLS. It assumes that the settings have been checked.
    pub(crate) const fn uses_tls(&self) -> bool {
        self.tls_certificate.is_some()
    }

    /// Fails unless TLS is configured completely or not at all, so that a forgotten setting never means cleartext.
    pub(super) fn check_tls(&self) -> Result<(), Error> {
        let files = [
            ("tls_certificate", self.tls_certificate.is_some()),
            ("tls_key", self.tls_key.is_some()),
            ("tls_authorities", self.tls_authorities.is_some()),
        ];
        let options = [
            ("tls_name", self.tls_name.is_some()),
            ("tls_connections", self.tls_connections.is_some()),
        ];
        let Some((given, _)) = files.into_iter().chain(options).find(|&(_, is_set)| is_set) else {
            return Ok(());
        };

        if !cfg!(feature = "tls") {
            return Err(Error::config(
                given,
                "this program lacks the feature tls of gossip-node",
            ));
        }
        if let Some((missing, _)) = files.into_iter().find(|&(_, is_set)| !is_set) {
            let reason = format!("{given} is set, so this is needed too: name a PEM file, or set nothing for TLS");
            return Err(Error::config(missing, reason));
        }
        if self.tls_connections.is_some_and(|max| max < CONNECTIONS_MIN) {
            return Err(Error::config(
                "tls_connections",
                format!("it must be at least {CONNECTIONS_MIN}"),
            ));
        }
        Ok(())
    }
}
