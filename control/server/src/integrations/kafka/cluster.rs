//! Parses a `kafka://` URL into the settings for a Kafka cluster: its brokers, TLS, the login and the names of the
//! topics.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use hearsay_service::address::ServiceAddress;
use hearsay_service::tls;
use tokio_rustls::rustls::ClientConfig;

use super::sasl::{SaslLogin, SaslMechanism};

/// The maximum length of the prefix of topic names. The limit exists because the prefix is part of a message's default
/// idempotency key.
const PREFIX_MAX: usize = 128;

/// The four topics. The server reads `Tasks` and `Commands`, and writes `Status` and `Logs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Tasks,
    Commands,
    Status,
    Logs,
}

/// The brokers of a Kafka cluster, and the settings for connecting to them.
#[derive(Clone)]
pub(crate) struct ClusterConfig {
    pub(super) brokers: Vec<String>,
    prefix: String,
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) login: Option<SaslLogin>,
}

impl Topic {
    pub(super) const ALL: [Self; 4] = [Self::Tasks, Self::Commands, Self::Status, Self::Logs];
}

impl ClusterConfig {
    pub(crate) fn parse(url: &str) -> Result<Self> {
        let plain_port = 9092;
        let tls_port = 9093;
        // The last argument lists the options that the URL may have.
        let address = ServiceAddress::parse(url, "kafka", [plain_port, tls_port], &["prefix", "ca", "sasl"])?;
        ensure!(
            address.path.is_empty(),
            "the URL has a path: the topics have fixed names, which ?prefix= extends"
        );

        let prefix = address.options.get("prefix").cloned().unwrap_or_default();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if prefix.len() > PREFIX_MAX || !prefix.bytes().all(is_allowed) {
            bail!("`prefix=` may have up to {PREFIX_MAX} letters, digits, `.`, `_` and `-`");
        }

        let find_mechanism = |name: &String| {
            SaslMechanism::ALL
                .into_iter()
                .find(|known| known.name().eq_ignore_ascii_case(name))
        };
        let login = match (address.options.get("sasl").map(find_mechanism), address.login.clone()) {
            (None, None) => None,
            (Some(Some(mechanism)), Some((user, password))) => Some(SaslLogin { mechanism, user, password }),
            _ => bail!("a login needs USER:PASSWORD@ and ?sasl=plain, scram-sha-256 or scram-sha-512"),
        };

        Ok(Self {
            tls: tls::client_config(&address)?,
            brokers: address.servers,
            prefix,
            login,
        })
    }

    pub(super) fn topic_name(&self, topic: Topic) -> String {
        let name = match topic {
            Topic::Tasks => "tasks",
            Topic::Commands => "admin_commands",
            Topic::Status => "status",
            Topic::Logs => "logs",
        };
        format!("{}{name}", self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_needs_its_mechanism() {
        let cluster = ClusterConfig::parse("kafka://ci:p%40ss@b1,b2:1?sasl=SCRAM-SHA-512&prefix=ops.").unwrap();
        assert_eq!(cluster.brokers, ["b1:9092", "b2:1"]);
        assert_eq!(cluster.topic_name(Topic::Commands), "ops.admin_commands");
        assert!(
            cluster
                .login
                .is_some_and(|it| it.mechanism == SaslMechanism::ScramSha512 && it.password == "p@ss")
        );

        for url in [
            "kafka://ci:x@b1",
            "kafka://b1?sasl=plain",
            "kafka://ci:x@b1?sasl=gssapi",
        ] {
            assert!(
                format!("{:#}", ClusterConfig::parse(url).err().unwrap()).contains("a login needs"),
                "{url}"
            );
        }
    }
}
