//! Parses and formats the URL at which the command line reaches the API of a control server.

use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use std::str::FromStr;

use anyhow::{Context, Result, anyhow, bail};
use hyper::Uri;

/// A URL of the form `http[s]://HOST[:PORT][/PATH]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Url {
    pub(crate) is_https: bool,
    /// The host's name or IP address. An IPv6 address is enclosed in brackets.
    host: String,
    pub(crate) port: u16,
    /// The prefix of all routes, if the server is behind a proxy. It is either empty, or begins with a slash and does
    /// not end with one.
    pub(crate) path: String,
}

impl Url {
    /// Returns the host without the brackets of an IPv6 address, which is the form that DNS and certificates use.
    pub(crate) fn server_name(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns `HOST:PORT`.
    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Returns `HOST:PORT/PATH`, for messages.
    pub(crate) fn address_with_path(&self) -> String {
        self.address() + &self.path
    }

    /// Returns the value of the header `Host`.
    pub(super) fn authority(&self) -> String {
        if self.port == default_port(self.is_https) {
            self.host.clone()
        } else {
            self.address()
        }
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.server_name().parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

impl Display for Url {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "http{}://{}{}",
            if self.is_https { "s" } else { "" },
            self.authority(),
            self.path
        )
    }
}

impl FromStr for Url {
    type Err = anyhow::Error;

    /// Parses a URL. A text without a scheme means HTTP, and must have a port.
    fn from_str(text: &str) -> Result<Self> {
        let has_scheme = text.contains("://");
        let uri = if has_scheme {
            text.parse()
        } else {
            format!("http://{text}").parse()
        };
        let uri: Uri = uri.map_err(|_| anyhow!("it is not a URL"))?;

        let is_https = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => bail!("its scheme is neither http nor https"),
        };

        let (Some(authority), Some(host @ [_, ..])) = (uri.authority(), uri.host().map(str::as_bytes)) else {
            bail!("it has no host");
        };
        if authority.as_str().contains('@') {
            bail!("it has a user, which belongs in --name");
        }
        if uri.query().is_some() {
            bail!("it has a query");
        }

        let port = match &authority.as_str()[host.len()..] {
            "" if has_scheme => default_port(is_https),
            "" => bail!("it has neither a scheme nor a port"),
            _ => authority
                .port_u16()
                .filter(|&port| port > 0)
                .context("its port is not a number from 1 to 65535")?,
        };

        let path = uri.path().trim_end_matches('/').to_owned();
        Ok(Self {
            is_https,
            host: authority.host().to_ascii_lowercase(),
            port,
            path,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_paths_are_optional() {
        for (text, url, place) in [
            ("https://Example.org", "https://example.org", "example.org:443"),
            (
                "HTTPS://example.org:443/a/b/",
                "https://example.org/a/b",
                "example.org:443/a/b",
            ),
            ("http://example.org/#/jobs", "http://example.org", "example.org:80"),
            ("127.0.0.1:7480", "http://127.0.0.1:7480", "127.0.0.1:7480"),
            ("https://[::1]:7480/", "https://[::1]:7480", "[::1]:7480"),
            ("https://[::1]", "https://[::1]", "[::1]:443"),
        ] {
            let parsed: Url = text.parse().unwrap();
            assert_eq!(
                (parsed.to_string().as_str(), parsed.address_with_path().as_str()),
                (url, place)
            );
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "h1",
            "ftp://h1:1",
            "https://",
            "http://:1",
            "http://h1:0",
            "http://h1:70000",
            "http://u@h1",
            "h1:1?a",
        ] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }
}
