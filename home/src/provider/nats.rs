//! Connects the provider to NATS. It turns the URL of `--nats` into a client that survives the loss of a server, and
//! repeats requests that such a loss leaves unanswered.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use async_nats::{Auth, AuthError, Client, ConnectOptions, Event, ServerAddr};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hearsay_service::address::{self, ServiceAddress};
use hearsay_service::tls;
use nkeys::KeyPair;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::limits::LimitCounters;

/// The interval between pings. The client leaves a server that has sent nothing for three intervals.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for a handshake. After a loss, the client may first retry the server that it has just left, both by name
/// and by address, so a failover can spend this time twice.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval between the repeats of a request. Two of three copies may be lost, so a request needs dozens of repeats
/// within its timeout of 4 s.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Returns a client that connects in the background, and reconnects after each loss. The shared string holds the latest
/// reason why the client was not connected.
pub(super) async fn connect(url: &str, limits: &LimitCounters) -> Result<(Client, Arc<Mutex<String>>)> {
    let address = parse_urls(url)?;
    let servers: Result<Vec<ServerAddr>, _> = address.servers.iter().map(|server| server.parse()).collect();

    let last_error = Arc::new(Mutex::new("no connection".to_owned()));
    let is_tls = address.is_tls;
    let counters = limits.clone();
    let callback_error = Arc::clone(&last_error);
    let mut options = auth_options(&address)?
        .name("hearsay-home")
        .retry_on_initial_connect()
        .ping_interval(PING_INTERVAL)
        .connection_timeout(HANDSHAKE_TIMEOUT)
        .reconnect_delay_callback(|attempts| Duration::from_millis(100 * attempts.saturating_sub(1).min(10) as u64))
        .event_callback(move |event| {
            if !matches!(event, Event::Connected | Event::Draining | Event::Closed) {
                let reason = describe_event(&event, is_tls);
                // Trouble with the bus is counted and logged in the same way as an exceeded limit.
                counters.count_exceeded_limit(
                    "bus",
                    format_args!("the message bus (NATS): {reason}. Check it and --nats"),
                );
                *callback_error.lock() = reason;
            }
            async {}
        });
    if let Some(config) = tls::client_config(&address)? {
        options = options
            .require_tls(true)
            .tls_client_config(Arc::unwrap_or_clone(config));
    }

    let client = options.connect(servers?).await;
    Ok((client?, last_error))
}

/// Sends a request, and repeats it until any copy gets a response. The repeats are needed because a NATS cluster keeps
/// delivering a share of a queue group's messages to the former clients of an unresponsive server.
///
/// `repeats` holds the delay before the first repeat, and a semaphore that limits how many requests are repeated at a
/// time, so that repeats do not multiply an overload. With `None`, the request is sent only once.
pub(super) async fn hedge<F: Future>(repeats: Option<(Duration, &Semaphore)>, send: impl Fn() -> F) -> F::Output {
    let Some((mut delay, repeat_permits)) = repeats else {
        return send().await;
    };

    let mut copies = FuturesUnordered::from_iter([send()]);
    let mut permit = None;
    loop {
        if let Ok(Some(response)) = timeout(delay, copies.next()).await {
            return response;
        }

        delay = delay.min(REPEAT_INTERVAL);
        permit = permit.or_else(|| repeat_permits.try_acquire().ok());
        if permit.is_some() {
            copies.push(send());
        }
    }
}

/// Parses a list of NATS URLs, after rewriting two conventions of NATS for the common address parser: the scheme for
/// TLS is `tls`, and a login without a colon is a token.
fn parse_urls(list: &str) -> Result<ServiceAddress> {
    let normalise = |url: &str| {
        let Some((scheme, rest)) = url.split_once("://") else {
            return url.to_owned();
        };
        let scheme = if scheme.eq_ignore_ascii_case("tls") {
            "natss"
        } else {
            scheme
        };
        // The list may repeat the login before each host.
        let with_one_login = rest
            .split_once('@')
            .map(|(login, _)| rest.replace(&format!(",{login}@"), ","));
        let rest = with_one_login.as_deref().unwrap_or(rest);
        let is_token = rest.rsplit_once('@').is_some_and(|(login, _)| !login.contains(':'));
        format!("{scheme}://{}{rest}", if is_token { ":" } else { "" })
    };

    let list = Vec::from_iter(address::split_urls(list).into_iter().map(normalise)).join(",");
    let plain_and_tls_ports = [4222; 2];
    ServiceAddress::parse(&list, "nats", plain_and_tls_ports, &["ca", "cert", "key", "creds"])
        .map_err(|reason| anyhow!(format!("{reason:#}").replace("natss:", "tls:")))
}

/// Returns the options that authenticate with a token, a password or a credentials file, as the address specifies.
fn auth_options(address: &ServiceAddress) -> Result<ConnectOptions> {
    Ok(match (address.login.clone(), address.options.get("creds").cloned()) {
        (Some(_), Some(_)) => bail!("give either a login or creds=FILE"),
        (Some((user, token)), None) if user.is_empty() => ConnectOptions::with_token(token),
        (Some((user, password)), None) => ConnectOptions::with_user_and_password(user, password),
        (None, Some(file)) => {
            // A trial signature reports an unusable file now, before the first connection.
            sign_challenge(&file, &[])?;
            ConnectOptions::with_auth_callback(move |nonce| {
                std::future::ready(sign_challenge(&file, &nonce).map_err(|error| AuthError::new(format!("{error:#}"))))
            })
        }
        (None, None) => ConnectOptions::new(),
    })
}

/// Signs a server's challenge with the seed in a credentials file. The file is read each time, because the JWT in it
/// expires and is renewed.
fn sign_challenge(file: &str, nonce: &[u8]) -> Result<Auth> {
    let creds_error =
        |problem: String| anyhow!("creds={file}: {problem}. Name a credentials file, or one with an NKey seed");
    let text = std::fs::read_to_string(file).map_err(|error| creds_error(error.to_string()))?;
    let line_starting_with = |start| {
        text.trim_start_matches('\u{feff}')
            .lines()
            .map(str::trim)
            .find(|line| line.starts_with(start))
    };
    // The NKey seed of a user starts with `SU`.
    let key = line_starting_with("SU").and_then(|seed| KeyPair::from_seed(seed).ok());
    let key = key.ok_or_else(|| creds_error("it has no valid seed of a user".to_owned()))?;

    let mut auth = Auth::new();
    auth.signature = Some(key.sign(nonce).map_err(|error| creds_error(error.to_string()))?);
    // A JWT starts with `eyJ`, which is the start of a JSON object in Base64.
    auth.jwt = line_starting_with("eyJ").map(str::to_owned);
    auth.nkey = auth.jwt.is_none().then(|| key.public_key());
    Ok(auth)
}

/// Describes an event of the client for the operator. The client reports both a refused connection and an untrusted
/// certificate as "IO error".
fn describe_event(event: &Event, is_tls: bool) -> String {
    match event
        .to_string()
        .trim_start_matches("client error: ")
        .trim_start_matches("nats: ")
    {
        "IO error" if is_tls => "no connection, or its certificate is not trusted (?ca=FILE)".to_owned(),
        "IO error" => "no connection".to_owned(),
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_tokens_are_read() {
        for (url, login) in [
            ("nats://a:4222,nats://b:4222", None),
            ("tls://u:p@a, TLS://u:p@b?ca=x", Some("u:p")),
            ("nats://t@a:4222,nats://t@b", Some(":t")),
            ("nats://t@a:4222,t@b", Some(":t")),
            ("nats://:t@a,b", Some(":t")),
        ] {
            let address = parse_urls(url).unwrap();
            assert_eq!(address.servers, ["a:4222", "b:4222"], "{url}");
            assert_eq!(
                address
                    .login
                    .map(|(user, secret)| format!("{user}:{secret}"))
                    .as_deref(),
                login,
                "{url}"
            );
        }

        assert!(parse_urls("a:4222").err().unwrap().to_string().ends_with("tls://"));
    }

    #[tokio::test]
    async fn a_lost_request_is_repeated_if_there_is_room() {
        let sent = std::cell::Cell::new(0);
        let interval = Duration::from_millis(1);
        let send = || async {
            if sent.replace(sent.get() + 1) < 3 {
                std::future::pending::<()>().await;
            }
        };

        assert!(
            timeout(20 * interval, hedge(Some((interval, &Semaphore::new(0))), send))
                .await
                .is_err()
        );
        assert_eq!(sent.get(), 1);

        hedge(Some((interval, &Semaphore::new(1))), send).await;
        assert_eq!(sent.get(), 4);
    }

    #[test]
    fn credentials_sign_a_challenge() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let key = KeyPair::new_user();
        let answer = |text: &str| {
            std::fs::write(&file, text).unwrap();
            sign_challenge(file.path().to_str().unwrap(), b"nonce")
        };

        let auth = answer(&format!("---\r\neyJ.a.b\r\n---\r\n{}\r\n", key.seed().unwrap())).unwrap();
        key.verify(b"nonce", &auth.signature.unwrap()).unwrap();
        assert_eq!((auth.jwt.as_deref(), auth.nkey), (Some("eyJ.a.b"), None));

        assert_eq!(answer(&key.seed().unwrap()).unwrap().nkey, Some(key.public_key()));

        for damaged in ["", "SU", "SUAA", &key.seed().unwrap()[..40]] {
            assert!(answer(damaged).err().unwrap().to_string().contains("no valid seed"));
        }
    }
}
