//! Parses and displays the URL of an MQTT broker, such as the value of `--broker`.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use url::{ParseError, Position, Url};

/// A URL of the form `mqtt://USER:PASSWORD@HOST:PORT`, or with `mqtts` for TLS. It is displayed without user and
/// password.
#[derive(Clone)]
pub(crate) struct BrokerUrl {
    pub(crate) tls: bool,
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Vec<u8>>,
}

impl FromStr for BrokerUrl {
    type Err = &'static str;

    fn from_str(url: &str) -> Result<Self, Self::Err> {
        let (tls, rest) = match url.trim().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("mqtt") => (false, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("mqtts") => (true, rest),
            _ => return Err("it must start with mqtt:// or mqtts://"),
        };

        // A password may have a `/` or `#` that is not percent-encoded, at which the parser would end the host.
        let (login, address) = rest
            .rsplit_once('@')
            .map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (host, port) = parse_address(address)?;

        let mut login_parts = login
            .into_iter()
            .flat_map(|login| login.splitn(2, ':'))
            .map(percent_decode_str);
        let user = login_parts.next().map(|user| user.decode_utf8_lossy().into_owned());
        let password = login_parts.next().map(Iterator::collect);

        Ok(Self {
            tls,
            host,
            port: port.unwrap_or(if tls { 8883 } else { 1883 }),
            user,
            password,
        })
    }
}

/// Parses `HOST` or `HOST:PORT`.
fn parse_address(address: &str) -> Result<(String, Option<u16>), &'static str> {
    let wrong_host = "its host must be a name, an IPv4 address, or an IPv6 address in brackets";
    let url = Url::parse(&format!("mqtt://{}", address.trim_end_matches('/'))).map_err(|error| match error {
        ParseError::InvalidPort => "its port must be a number up to 65535",
        _ => wrong_host,
    })?;

    let host = url.host_str().filter(|_| url[Position::AfterPort..].is_empty());
    Ok((host.ok_or(wrong_host)?.trim_matches(['[', ']']).to_owned(), url.port()))
}

impl Display for BrokerUrl {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "mqtts" } else { "mqtt" };
        let Self { host, port, .. } = self;
        if host.contains(':') {
            write!(f, "{scheme}://[{host}]:{port}")
        } else {
            write!(f, "{scheme}://{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_write_them() {
        for (text, shown, user, password) in [
            ("mqtt://hub", "mqtt://hub:1883", None, None),
            ("MQTTS://hub/\r", "mqtts://hub:8883", None, None),
            ("mqtt://[::1]", "mqtt://[::1]:1883", None, None),
            ("mqtt://me@[::1]:9", "mqtt://[::1]:9", Some("me"), None),
            (
                "mqtt://a%40b:p@s:/#%25@hub:1",
                "mqtt://hub:1",
                Some("a@b"),
                Some(&b"p@s:/#%"[..]),
            ),
        ] {
            let url: BrokerUrl = text.parse().unwrap();
            assert_eq!(
                (&*url.to_string(), url.user.as_deref(), url.password.as_deref()),
                (shown, user, password)
            );
        }

        for text in [
            "hub:1883",
            "ws://hub",
            "mqtt://",
            "mqtt://hub:x",
            "mqtt://::1",
            "mqtt://hub/path",
            "mqtt://a:b@",
        ] {
            assert!(text.parse::<BrokerUrl>().is_err(), "{text}");
        }
    }
}
