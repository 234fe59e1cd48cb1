//! Tells programs and people where a module listens.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use server_base::certificate::Certificate;
use tracing::info;

use super::Options;
use crate::folder::{MQTT_PASSWORD, OWNER_KEY, Secrets};
use crate::mqtt::embedded::USER;
use crate::mqtt::url::BrokerUrl;

/// A listener, or an existing broker.
pub(super) struct Endpoint {
    /// URL on this machine.
    url: String,
    /// URLs for other machines, if it listens on all addresses.
    outside: Vec<String>,
    fingerprint: Option<String>,
}

impl Endpoint {
    pub(super) fn web(address: SocketAddr, certificate: Option<&Certificate>) -> Self {
        let fingerprint = certificate.map(Certificate::fingerprint);
        Self { fingerprint, ..Self::new(if certificate.is_some() { "https" } else { "http" }, address) }
    }

    pub(super) fn embedded(address: SocketAddr) -> Self {
        Self::new("mqtt", address)
    }

    pub(super) fn external(url: &BrokerUrl) -> Self {
        Self { url: url.to_string(), outside: Vec::new(), fingerprint: None }
    }

    fn new(scheme: &str, address: SocketAddr) -> Self {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
        let ips = interfaces.filter(|it| it.is_oper_up() && !it.is_loopback()).map(|it| it.ip());
        let ips = ips.filter(|ip| address.ip().is_unspecified() && ip.is_ipv4());
        let outside = ips.map(|ip| format!("{scheme}://{ip}:{}", address.port())).collect();
        Self { url: format!("{scheme}://{}", local(address)), outside, fingerprint: None }
    }
}

/// Returns the address at which this machine reaches a listener.
pub(super) fn local(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}

/// The addresses of a module that is ready.
pub(super) struct Ready {
    pub(super) http: Endpoint,
    pub(super) grpc: Endpoint,
    pub(super) mqtt: Endpoint,
}

impl Ready {
    pub(super) fn announce(&self, options: &Options, secrets: &Secrets) {
        let Self { http, grpc, mqtt } = self;
        // Logs are kept and copied, so only a person at a terminal sees the key.
        let shows_key = io::stderr().is_terminal();
        let key = if shows_key { &secrets.owner_key } else { "KEY" };
        for url in [&http.url].into_iter().chain(&http.outside) {
            info!("web UI: {url}/#{key}");
        }
        if !shows_key {
            info!("KEY is in {}", options.data.join(OWNER_KEY).display());
        }
        if let Some(fingerprint) = http.fingerprint.as_ref().filter(|_| options.certificate.is_none()) {
            info!("browsers warn about the self-signed certificate. Its SHA-256 fingerprint is {fingerprint}");
        }
        if options.broker.is_none() {
            let urls = if mqtt.outside.is_empty() { mqtt.url.clone() } else { mqtt.outside.join(" or ") };
            let file = options.data.join(MQTT_PASSWORD);
            info!("devices connect to {urls} as user `{USER}`, with the password in {}", file.display());
        }
        let [http, grpc, mqtt] = [http, grpc, mqtt].map(|endpoint| serde_json::Value::from(endpoint.url.as_str()));
        // The module is useful without a reader.
        let _ = writeln!(io::stdout(), r#"{{"http":{http},"grpc":{grpc},"mqtt":{mqtt}}}"#);
    }
}
