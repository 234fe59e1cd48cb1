//! The server code that module and provider share. It opens the listeners of the REST and gRPC APIs, handles signals,
//! and prints the line that says that the server is ready.

use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use axum::Router;
use hearsay_service::certificate::Certificate;
use hearsay_service::listener;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::info;

use crate::api::{grpc, web};
use crate::mqtt::url::BrokerUrl;

/// Options of the two APIs.
#[derive(clap::Args)]
pub(crate) struct ApiOptions {
    /// Address of the web UI and the REST API; uses TLS outside loopback
    #[arg(
        long,
        env = "HEARSAY_HOME_HTTP",
        value_name = "IP:PORT",
        default_value = "0.0.0.0:7490"
    )]
    http: SocketAddr,
    /// Address of the gRPC API; uses TLS outside loopback
    #[arg(
        long,
        env = "HEARSAY_HOME_GRPC",
        value_name = "IP:PORT",
        default_value = "0.0.0.0:7491"
    )]
    grpc: SocketAddr,
    /// Certificate chain (PEM) for both APIs, in place of the self-signed one
    ///
    /// Restart after you renew it. The self-signed one has the names localhost and hearsay. A provider's port for
    /// modules always uses the self-signed one, which their tokens pin.
    #[arg(
        long,
        env = "HEARSAY_HOME_CERTIFICATE",
        value_name = "FILE",
        requires = "certificate_key"
    )]
    certificate: Option<PathBuf>,
    /// Private key (PEM) of that certificate
    #[arg(
        long,
        env = "HEARSAY_HOME_CERTIFICATE_KEY",
        value_name = "FILE",
        requires = "certificate"
    )]
    certificate_key: Option<PathBuf>,
    /// Serve both APIs without TLS, for a reverse proxy on another machine
    ///
    /// The proxy must not buffer /api/stream, and needs HTTP/2 for gRPC.
    #[arg(long, env = "HEARSAY_HOME_PLAIN_HTTP", conflicts_with = "certificate")]
    #[arg(value_parser = crate::flags::bool_parser())]
    plain_http: bool,
}

impl ApiOptions {
    /// Serves the REST API in a task until `stop` completes. `self_signed` is the server's self-signed certificate, and
    /// `capacity` is the maximum number of connections.
    pub(crate) async fn serve_rest(
        &self,
        self_signed: &Certificate,
        router: Router,
        capacity: usize,
        stop: impl Future<Output = ()> + Send + 'static,
        tasks: &mut JoinSet<()>,
    ) -> Result<Endpoint> {
        let certificate = self.choose_certificate(self.http, self_signed)?;
        let (socket, address) = bind(self.http, "--http").await?;
        let endpoint = Endpoint::web(address, certificate.as_ref());
        let certificate = certificate.map(|certificate| watch::channel(certificate).1);
        // The second router serves plain HTTP on a TLS listener: it redirects `/` to HTTPS, and refuses the rest.
        tasks.spawn(listener::serve_until(
            socket,
            certificate,
            router,
            Some(web::plain_http_router()),
            capacity,
            stop,
        ));
        Ok(endpoint)
    }

    pub(crate) async fn serve_grpc(
        &self,
        self_signed: &Certificate,
        backend: impl grpc::GrpcBackend,
        stop: impl Future<Output = ()> + Send + 'static,
        tasks: &mut JoinSet<()>,
    ) -> Result<Endpoint> {
        let certificate = self.choose_certificate(self.grpc, self_signed)?;
        let (socket, address) = bind(self.grpc, "--grpc").await?;
        let endpoint = Endpoint::web(address, certificate.as_ref());
        tasks.spawn(grpc::serve(socket, certificate, backend, stop));
        Ok(endpoint)
    }

    /// Returns the certificate for a listener at `address`, or `None` if the listener uses no TLS.
    fn choose_certificate(&self, address: SocketAddr, self_signed: &Certificate) -> Result<Option<Certificate>> {
        let files = self.certificate.clone().zip(self.certificate_key.clone());
        Ok(Certificate::choose(
            address,
            files.as_ref(),
            self.plain_http,
            self_signed,
        )?)
    }

    /// Logs the fingerprint with which people can check a self-signed certificate.
    pub(crate) fn log_fingerprint(&self, http: &Endpoint) {
        if let Some(fingerprint) = http.fingerprint.as_ref().filter(|_| self.certificate.is_none()) {
            info!("browsers warn about the self-signed certificate. Its SHA-256 fingerprint is {fingerprint}");
        }
    }
}

/// Listens at an address that `flag` has set. Returns the listener and its actual address, whose port the system may
/// have chosen.
pub(crate) async fn bind(address: SocketAddr, flag: &str) -> Result<(TcpListener, SocketAddr)> {
    listener::bind(address)
        .await
        .map_err(|error| anyhow!("{error} with {flag}"))
}

/// Installs signal handlers, raises the limit on open files, and makes new files private. Returns a future that
/// completes at SIGTERM or SIGINT.
pub(crate) fn prepare_process() -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).context("cannot start");
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;

    // The usual soft limit on open files is too low for a thousand connections.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });

    // The history of a home must stay private, even in a folder that other users can read.
    umask(Mode::RWXG | Mode::RWXO);

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Prints the line that says that the server is ready: a JSON object with the URL of each listener.
pub(crate) fn print_ready_line(endpoints: &[(&str, &Endpoint)]) {
    let field =
        |(name, endpoint): &(&str, &Endpoint)| format!("\"{name}\":{}", serde_json::Value::from(&*endpoint.url));
    let fields: Vec<_> = endpoints.iter().map(field).collect();
    // A failed write is ignored, because the server is useful even if nobody reads its output.
    let _ = writeln!(io::stdout(), "{{{}}}", fields.join(","));
}

/// The URLs of one of this process's listeners, or of an external MQTT broker.
pub(crate) struct Endpoint {
    /// The URL for clients on this machine.
    pub(crate) url: String,
    /// The URLs for clients on other machines. It is empty unless the listener is bound to all addresses.
    pub(crate) remote_urls: Vec<String>,
    /// The fingerprint of the certificate, for an API that uses TLS.
    fingerprint: Option<String>,
}

impl Endpoint {
    fn web(address: SocketAddr, certificate: Option<&Certificate>) -> Self {
        let fingerprint = certificate.map(Certificate::fingerprint);
        Self {
            fingerprint,
            ..Self::new(if certificate.is_some() { "https" } else { "http" }, address)
        }
    }

    pub(crate) fn external(url: &BrokerUrl) -> Self {
        Self {
            url: url.to_string(),
            remote_urls: Vec::new(),
            fingerprint: None,
        }
    }

    pub(crate) fn new(scheme: &str, address: SocketAddr) -> Self {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
        let ips = interfaces
            .filter(|interface| interface.is_oper_up() && !interface.is_loopback())
            .map(|interface| interface.ip());
        let ips = ips.filter(|ip| address.ip().is_unspecified() && ip.is_ipv4());
        let remote_urls = ips.map(|ip| format!("{scheme}://{ip}:{}", address.port())).collect();
        Self {
            url: format!("{scheme}://{}", local_address(address)),
            remote_urls,
            fingerprint: None,
        }
    }

    /// Returns the URLs that other machines can use or, if there are none, the URL for this machine.
    pub(crate) fn public_urls(&self) -> &[String] {
        if self.remote_urls.is_empty() {
            std::slice::from_ref(&self.url)
        } else {
            &self.remote_urls
        }
    }
}

/// Returns the address at which this machine reaches a listener.
pub(crate) fn local_address(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}
