//! The command-line client's gRPC connection to one address of a home, called a *path*. The client may have two paths
//! to the same home, so failures distinguish a refusal from an unreachable address.

use std::error::Error as _;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use tokio::time::timeout;
use tokio_rustls::rustls;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Uri};
use tonic::{Code, Request, Status};

use crate::api::proto::home_client::HomeClient;
use crate::api::proto::{Command, DeviceList, Empty, Range, Readings};
use crate::trust::TrustStore;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DEVICES_TIMEOUT: Duration = Duration::from_secs(10);
const HISTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest response message, in bytes.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallFailure {
    /// The home has refused the call, and would do the same on another path.
    #[error("{0}")]
    Refused(String),
    /// The call got no usable answer, so the home may or may not have received it.
    #[error("{0}")]
    Unreachable(String),
}

impl CallFailure {
    /// Combines the failures of both paths. The result is a refusal only if both refused, because an unreachable path
    /// may still have delivered the call.
    pub(super) fn combine(self, second: Self) -> Self {
        match (self, second) {
            (refused @ Self::Refused(_), Self::Refused(_)) => refused,
            (first, second) => Self::Unreachable(format!("{first}; and {second}")),
        }
    }
}

pub(crate) fn parse_url(text: &str) -> Result<Uri> {
    let url = text.trim().parse::<Uri>().ok();
    let url = url.filter(|url| matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some());
    url.context("use https://HOST:PORT, or http://HOST:PORT for a listener on loopback")
}

/// A lazy connection to one address of a home, which the first call opens.
pub(super) struct GrpcPath {
    url: String,
    client: HomeClient<Channel>,
    authorization: AsciiMetadataValue,
}

impl GrpcPath {
    pub(super) fn new(url: &Uri, key: &str, trust: &[PathBuf]) -> Result<Self> {
        let mut endpoint = Endpoint::from(url.clone()).connect_timeout(CONNECT_TIMEOUT);
        if url.scheme_str() == Some("https") {
            let tls = ClientTlsConfig::new().domain_name(url.host().unwrap_or_default().trim_matches(['[', ']']));
            let encrypted = endpoint.tls_config_with_verifier(tls, Arc::new(TrustStore::from_files(trust)?));
            endpoint = encrypted.with_context(|| format!("cannot use TLS for {url}"))?;
        }

        // A key that comes from a file may begin with a byte order mark.
        let authorization = format!("Bearer {}", hearsay_base::text::strip_bom(key).trim()).parse();
        Ok(Self {
            url: url.to_string().trim_end_matches('/').to_owned(),
            client: HomeClient::new(endpoint.connect_lazy()).max_decoding_message_size(RESPONSE_BYTES_MAX),
            authorization: authorization.map_err(|_| anyhow!("--key must be one line of ASCII characters"))?,
        })
    }

    pub(super) async fn devices(&self) -> Result<DeviceList, CallFailure> {
        self.unary(DEVICES_TIMEOUT, self.client.clone().devices(self.request(Empty {})))
            .await
    }

    pub(super) async fn history(&self, range: Range) -> Result<Readings, CallFailure> {
        self.unary(HISTORY_TIMEOUT, self.client.clone().history(self.request(range)))
            .await
    }

    /// Submits a command, and waits for its final state.
    pub(super) async fn set(&self, command: Command) -> Result<Command, CallFailure> {
        let states = self.client.clone().set(self.request(command)).await;
        let mut states = states.map_err(|status| self.classify_failure(&status))?.into_inner();

        // The home has the command now, so no later failure is a refusal.
        loop {
            match states.message().await {
                Ok(Some(command)) if matches!(command.state.as_str(), "accepted" | "sent") => {}
                Ok(Some(command)) => return Ok(command),
                Ok(None) => return Err(CallFailure::Unreachable(format!("{} sent no result", self.url))),
                Err(status) => {
                    return Err(CallFailure::Unreachable(format!(
                        "{}: {}",
                        self.url,
                        root_cause(&status)
                    )));
                }
            }
        }
    }

    /// Wraps a message in a request that carries the key.
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert("authorization", self.authorization.clone());
        request
    }

    /// Awaits a call with a single response, for at most `limit`.
    async fn unary<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, CallFailure> {
        let timed_out = |_| CallFailure::Unreachable(format!("{} does not respond", self.url));
        let result = timeout(limit, call).await.map_err(timed_out)?;
        let response = result.map_err(|status| self.classify_failure(&status))?;
        Ok(response.into_inner())
    }

    /// Classifies a gRPC error, and words it for the user.
    fn classify_failure(&self, status: &Status) -> CallFailure {
        let url = &self.url;
        let cause = root_cause(status);
        match status.code() {
            Code::Unauthenticated => {
                CallFailure::Refused("the key is unknown, revoked or expired: check --key".to_owned())
            }
            Code::InvalidArgument
            | Code::PermissionDenied
            | Code::NotFound
            | Code::AlreadyExists
            | Code::ResourceExhausted => CallFailure::Refused(cause),
            // A status without a source was sent by the server, rather than caused by the connection.
            Code::Unavailable if status.source().is_none() => CallFailure::Unreachable(format!("{url}: {cause}")),
            _ if is_certificate_failure(status) => CallFailure::Unreachable(format!(
                "cannot trust {url}: {cause}. Name its certificate.pem with --trust"
            )),
            _ => CallFailure::Unreachable(format!(
                "cannot reach {url}: {}. Check that the server runs, and use the `grpc` URL that it prints",
                cause.trim_end_matches('.')
            )),
        }
    }
}

/// Returns whether the call failed because TLS did not accept the server's certificate.
fn is_certificate_failure(status: &Status) -> bool {
    // `io::Error::source` skips the error that it wraps, so that error is taken from `get_ref`.
    std::iter::successors(status.source(), |&error| error.source())
        .filter_map(|error| {
            error
                .downcast_ref::<io::Error>()?
                .get_ref()?
                .downcast_ref::<rustls::Error>()
        })
        .any(|error| {
            matches!(
                error,
                rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented
            )
        })
}

/// Returns the message of the innermost error, because people can act on that one.
fn root_cause(status: &Status) -> String {
    let innermost = std::iter::successors(status.source(), |&error| error.source()).last();
    innermost.map_or_else(|| status.message().to_owned(), ToString::to_string)
}
