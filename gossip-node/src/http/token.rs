//! Access control for the agent's HTTP API on TCP.
//!
//! The metrics and health checks are open to everybody, and other machines get nothing else. Local clients need a
//! bearer token, because a browser on this machine may run anybody's web page. A host name that such a page has pointed
//! at this machine (DNS rebinding) is refused as well.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use rand::TryRng as _;
use rand::rngs::SysRng;
use subtle::ConstantTimeEq as _;

use super::listener::PeerInfo;
use super::{Problem, page};
use crate::Error;

/// The prefix of the `Authorization` header's value. It is matched case-insensitively.
const BEARER_PREFIX: &str = "Bearer ";

/// The secret that callers on TCP send.
#[derive(Clone)]
pub(super) struct Token(Arc<str>);

impl Token {
    /// Validates the given token, or generates a random one.
    pub(super) fn new(given: Option<String>) -> Result<Self, Error> {
        let generate = || -> Result<String, Error> {
            let mut bytes = [0; 16];
            SysRng
                .try_fill_bytes(&mut bytes)
                .map_err(|error| Error::config("token", error.to_string()))?;
            Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
        };
        let token = given.map_or_else(generate, Ok)?;

        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::config(
                "token",
                "it must be printable ASCII without spaces, as from openssl rand -hex 16",
            ));
        }

        Ok(Self(token.into()))
    }

    /// Returns the URL of the agent's web page. The token is in the fragment, which browsers do not send, so it reaches
    /// no log.
    pub(super) fn page_url(&self, mut address: SocketAddr) -> String {
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        format!("http://{address}/#{}", self.0)
    }

    /// Returns true if the headers carry this token. The comparison takes constant time.
    fn authorizes(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes);
        let Some((scheme, given)) = given.and_then(|value| value.split_at_checked(BEARER_PREFIX.len())) else {
            return false;
        };
        scheme.eq_ignore_ascii_case(BEARER_PREFIX.as_bytes()) && given.ct_eq(self.0.as_bytes()).into()
    }
}

/// The middleware that lets a request pass, or responds with 401 or 403.
pub(super) async fn check_access(
    State(token): State<Token>,
    ConnectInfo(PeerInfo { is_local }): ConnectInfo<PeerInfo>,
    request: Request,
    next: Next,
) -> Response {
    match token.refusal(is_local, request.uri().path(), request.headers()) {
        Some(problem) if problem.status == 401 => ([(header::WWW_AUTHENTICATE, "Bearer")], problem).into_response(),
        Some(problem) => problem.into_response(),
        None => next.run(request).await,
    }
}

impl Token {
    /// Returns the reason for refusing a request, or `None` if it may pass. `is_local` is true for a client on this
    /// machine.
    fn refusal(&self, is_local: bool, path: &str, headers: &HeaderMap) -> Option<Problem> {
        if ["/metrics", "/healthz", "/readyz"].contains(&path) {
            return None;
        }

        if !is_local {
            let detail = "other machines get /metrics, /healthz and /readyz only: ask on the agent's own machine";
            return Some(Problem::new(403, "another machine", detail));
        }

        if !is_host_literal(headers) {
            return Some(Problem::new(403, "another host", "name the agent by its address or localhost").at("Host"));
        }

        if !page::is_page_file(path) && !self.authorizes(headers) {
            let detail = "send the header \"Authorization: Bearer TOKEN\": `hearsay page` prints the token behind #";
            return Some(Problem::new(401, "no valid token", detail).at("Authorization"));
        }

        None
    }
}

/// Returns true if the `Host` header is an IP address or `localhost`. A foreign web page that uses DNS rebinding sends
/// its own host name instead.
fn is_host_literal(headers: &HeaderMap) -> bool {
    let host = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok())
        .unwrap_or_default();
    let name = host
        .rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()))
        .map_or(host, |(name, _)| name);
    name.eq_ignore_ascii_case("localhost") || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_with_the_token_gets_the_api() {
        let token = Token::new(Some("secret".to_owned())).unwrap();
        let here = true;
        let there = false;
        for (is_local, host, authorization, path, status) in [
            (here, "127.0.0.1:7402", "Bearer secret", "/api/self", None),
            (here, "localhost:7402", "Bearer secret", "/api/self", None),
            (here, "[::1]:7402", "Bearer secret", "/api/self", None),
            (here, "127.0.0.1:7402", "", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "Bearer secreT", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "Bearer secret1", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "Bearer ", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "secret", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "bearer secret", "/api/self", None),
            (here, "127.0.0.1:7402", "Secret secret", "/api/self", Some(401)),
            (here, "127.0.0.1:7402", "", "//api/self", Some(401)),
            (here, "127.0.0.1:7402", "", "/", None),
            (here, "127.0.0.1:7402", "", "/metrics", None),
            (here, "evil.example:7402", "Bearer secret", "/api/self", Some(403)),
            (here, "evil.example", "", "/", Some(403)),
            (here, "", "", "/", Some(403)),
            (here, "h1:7402", "", "/metrics", None),
            (there, "h1:7402", "", "/metrics", None),
            (there, "h1:7402", "", "/healthz", None),
            (there, "10.0.0.1:7402", "Bearer secret", "/api/self", Some(403)),
            (there, "10.0.0.1:7402", "", "/", Some(403)),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, host.parse().unwrap());
            headers.insert(header::AUTHORIZATION, authorization.parse().unwrap());

            let refused = token.refusal(is_local, path, &headers).map(|problem| problem.status);
            assert_eq!(refused, status, "{is_local} {host} {authorization:?} {path}");
        }
    }

    #[test]
    fn a_drawn_token_is_new_each_time_and_a_given_one_must_fit_into_a_header() {
        let draw = || Token::new(None).unwrap().0;
        assert_eq!(draw().len(), 32);
        assert_ne!(draw(), draw());

        for text in ["", "a b", "a\nb", "ä"] {
            assert!(Token::new(Some(text.to_owned())).is_err(), "{text:?}");
        }

        let page = Token::new(Some("secret".to_owned()))
            .unwrap()
            .page_url("0.0.0.0:7402".parse().unwrap());
        assert_eq!(page, "http://127.0.0.1:7402/#secret");
    }
}
