//! A single socket to a Kafka broker. It frames requests, negotiates their versions and logs in with SASL. Only one
//! request is in flight at a time.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use futures_util::FutureExt as _;
use hearsay_service::tls::{self, Stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DescribeConfigsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest,
    ProduceRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion as _, Request, StrBytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;

use super::cluster::ClusterConfig;
use super::sasl::SaslLogin;
use crate::integrations::retry::TransientError;
use crate::secret;

/// The maximum size of a response, in bytes. A broker sends the first batch of a fetch whatever its size, and by
/// default accepts no request above 100 MiB.
const RESPONSE_BYTES_MAX: u32 = 101 << 20;

/// The idle time after which a socket is no longer used, because a firewall may have dropped the connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// A type of request, with the versions of it that may be sent. Each range includes a version that Kafka 2.0 supports,
/// and a version that Kafka 4.0 still supports (KIP-896).
pub(super) trait ApiRequest: Request {
    const NAME: &str;
    const USABLE: RangeInclusive<i16>;
}

macro_rules! apis {
    ($($request:ty: $versions:expr,)*) => {$(
        impl ApiRequest for $request {
            const NAME: &str = stringify!($request);
            const USABLE: RangeInclusive<i16> = $versions;
        }
    )*};
}

apis! {
    ApiVersionsRequest: 0..=0,
    CreateTopicsRequest: 2..=4,
    DescribeConfigsRequest: 1..=2,
    // Version 4 adds transactions, and version 10 adds topics that are compressed with zstd.
    FetchRequest: 4..=10,
    ListOffsetsRequest: 2..=3,
    MetadataRequest: 1..=7,
    ProduceRequest: 3..=8,
    SaslAuthenticateRequest: 0..=1,
    SaslHandshakeRequest: 1..=1,
}

/// An open socket to a broker.
pub(super) struct BrokerSocket {
    stream: Box<dyn Stream>,
    /// The versions that the broker supports, by the API key of the request.
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    /// The correlation ID of the latest request, which the response must repeat.
    correlation_id: i32,
    /// False from the start of a request until its response has been read. If the request fails or is cancelled in
    /// between, the socket cannot be reused.
    is_idle: bool,
    last_used_at: Instant,
    /// The time from which the socket must be replaced, because the broker closes it when its login expires (KIP-368).
    renew_at: Option<Instant>,
}

/// Converts the error code of a response and the broker's explanation into an error. The code 0 means success.
pub(super) fn check_error_code(code: i16, message: Option<&StrBytes>) -> Result<(), TransientError> {
    let Some(error) = ResponseError::try_from_code(code) else {
        return Ok(());
    };
    let message = message
        .filter(|text| !text.is_empty())
        .map_or_default(|text| format!(": {text}"));
    Err(TransientError(anyhow!("{error}{message}")))
}

impl BrokerSocket {
    /// Connects to `broker`, asks for its supported versions, and logs in if the cluster has a login.
    pub(super) async fn open(cluster: &ClusterConfig, broker: &str) -> Result<Self, TransientError> {
        let mut socket = Self {
            stream: tls::connect(broker, cluster.tls.as_ref()).await?,
            versions: BTreeMap::from([(ApiVersionsRequest::KEY, 0..=0)]),
            correlation_id: 0,
            is_idle: true,
            last_used_at: Instant::now(),
            renew_at: None,
        };

        let hint = if cluster.tls.is_none() {
            ". Is it a broker, and does it need TLS, with kafkas://?"
        } else {
            ""
        };
        let response = socket.call(|_| ApiVersionsRequest::default()).await;
        let response = response.map_err(|error| TransientError(anyhow!("{error}{hint}")))?;
        check_error_code(response.error_code, None)?;
        socket.versions = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version..=api.max_version))
            .collect();

        if let Some(login) = &cluster.login {
            let failed = |error| TransientError(anyhow!("cannot log in with {}: {error}", login.mechanism.name()));
            socket.log_in(login).await.map_err(failed)?;
        }

        Ok(socket)
    }

    /// Returns whether the socket can be used for another request. Brokers close idle sockets, so `false` does not
    /// indicate a failure.
    pub(super) fn is_usable(&mut self) -> bool {
        self.is_idle
            && self.last_used_at.elapsed() < IDLE_TIMEOUT
            && self.renew_at.is_none_or(|at| Instant::now() < at)
            // No response is pending, so a read completes only if the socket is closed or has unexpected data.
            && self.stream.read(&mut [0]).now_or_never().is_none()
    }

    /// Sends the request that `build` returns for the highest version that both sides know.
    pub(super) async fn call<R: ApiRequest>(
        &mut self,
        build: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, TransientError> {
        let broker_versions = self.versions.get(&R::KEY);
        let Some(version) = R::USABLE
            .rev()
            .find(|version| broker_versions.is_some_and(|range| range.contains(version)))
        else {
            let name = R::NAME;
            let (min, max) = R::USABLE.into_inner();
            return Err(TransientError(anyhow!(
                "the broker takes no {name} of version {min} to {max}: use Kafka 2 to 4"
            )));
        };

        let malformed =
            |error: &dyn Display| TransientError(anyhow!("{} or its response is malformed: {error}", R::NAME));
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some("hearsay".into()));
        // `exchange` fills these four bytes with the length.
        let mut frame = vec![0; 4];
        header
            .encode(&mut frame, R::header_version(version))
            .map_err(|error| malformed(&error))?;
        build(version)
            .encode(&mut frame, version)
            .map_err(|error| malformed(&error))?;

        self.is_idle = false;
        let mut frame = self.exchange(frame).await?;
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        if header.map_err(|error| malformed(&error))?.correlation_id != self.correlation_id {
            return Err(malformed(&"it belongs to another request"));
        }

        self.is_idle = true;
        self.last_used_at = Instant::now();
        R::Response::decode(&mut frame, version).map_err(|error| malformed(&error))
    }

    /// Writes the length of `frame` into its first four bytes, sends it, and returns the response without its length.
    async fn exchange(&mut self, mut frame: Vec<u8>) -> Result<Bytes, TransientError> {
        let length = u32::try_from(frame.len() - 4).map_err(|_| TransientError(anyhow!("the request is too long")))?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&frame).await?;
        self.stream.flush().await?;

        let closed = || TransientError(anyhow!("the broker has closed the connection"));
        let length = match self.stream.read_u32().await {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Err(closed()),
            length => length?,
        };

        if length > RESPONSE_BYTES_MAX {
            return Err(TransientError(anyhow!(
                "the response claims {length} bytes, more than {RESPONSE_BYTES_MAX}"
            )));
        }

        let mut response = Vec::new();
        (&mut self.stream)
            .take(length.into())
            .read_to_end(&mut response)
            .await?;
        if response.len() < length as usize {
            Err(closed())
        } else {
            Ok(response.into())
        }
    }

    async fn log_in(&mut self, login: &SaslLogin) -> Result<(), TransientError> {
        let handshake = self.call(|_| SaslHandshakeRequest::default().with_mechanism(login.mechanism.name().into()));
        let handshake = handshake.await?;
        let offered: Vec<&str> = handshake.mechanisms.iter().map(StrBytes::as_str).collect();
        check_error_code(
            handshake.error_code,
            Some(&format!("the broker offers [{}]", offered.join(", ")).into()),
        )?;

        let nonce = secret::encode(&secret::generate().map_err(anyhow::Error::from)?);
        let challenge = self.authenticate(login.first_message(&nonce)).await?;
        let proof = login
            .prove(&nonce, &challenge)
            .map_err(|reason| TransientError(anyhow!(reason)))?;
        // Only SCRAM has a proof, because PLAIN ends after the first message.
        if let Some(proof) = proof {
            let confirmation = self.authenticate(proof.message.clone()).await?;
            if !proof.is_confirmed_by(&confirmation) {
                return Err(TransientError(anyhow!("the broker has not confirmed the password")));
            }
        }

        Ok(())
    }

    /// Sends one SASL message and returns the broker's reply.
    async fn authenticate(&mut self, message: String) -> Result<Bytes, TransientError> {
        let sent_at = Instant::now();
        let response = self
            .call(|_| SaslAuthenticateRequest::default().with_auth_bytes(message.into()))
            .await?;
        check_error_code(response.error_code, response.error_message.as_ref())?;

        let lifetime = u64::try_from(response.session_lifetime_ms)
            .ok()
            .filter(|&millis| millis > 0);
        // Replace the socket after three quarters of the login's lifetime.
        self.renew_at = lifetime.and_then(|millis| sent_at.checked_add(Duration::from_millis(millis / 4 * 3)));
        Ok(response.auth_bytes)
    }
}
