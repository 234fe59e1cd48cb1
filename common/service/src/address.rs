//! Parses the URLs of outside services such as Kafka, Redis and NATS. A URL may contain a password, so no error message
//! repeats the URL.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail};
use percent_encoding::percent_decode_str;

use crate::Error;

/// A parsed URL of the form `SCHEME[s]://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]…][/PATH][?NAME=VALUE&…]`, or a list
/// of such URLs that are separated by commas.
pub struct ServiceAddress {
    /// True if the scheme ends in the `s` that asks for TLS.
    pub is_tls: bool,
    /// The user name and the password. The user name may be empty.
    pub login: Option<(String, String)>,
    /// The `HOST:PORT` of each server. There is at least one.
    pub servers: Vec<String>,
    /// The path, which is either empty, or begins with a slash and does not end with one.
    pub path: String,
    /// The parameters after the `?`.
    pub options: BTreeMap<String, String>,
}

impl ServiceAddress {
    /// Parses a URL or a list of URLs. `scheme` is the expected scheme without the `s`, `ports` are the default ports
    /// without and with TLS, and `known` has the names of the allowed options.
    pub fn parse(url: &str, scheme: &str, ports: [u16; 2], known: &[&str]) -> Result<Self, Error> {
        let mut addresses = split_urls(url)
            .into_iter()
            .map(|url| Self::parse_one(url, scheme, ports, known));
        let first = addresses.next().context("the URL is empty")??;
        Ok(addresses.try_fold(first, |merged, next| merged.merge(next?))?)
    }

    /// Merges the next URL of a list into this address. A login, a path or an option in any of the URLs applies to all
    /// servers, so the URLs must not contradict each other.
    fn merge(mut self, next: Self) -> Result<Self> {
        let differences = [
            ("scheme", self.is_tls != next.is_tls),
            (
                "login",
                self.login.is_some() && next.login.is_some() && self.login != next.login,
            ),
            (
                "path",
                !self.path.is_empty() && !next.path.is_empty() && self.path != next.path,
            ),
            (
                "options",
                next.options
                    .iter()
                    .any(|(name, new)| self.options.get(name).is_some_and(|old| old != new)),
            ),
        ];
        if let Some((part, _)) = differences.into_iter().find(|&(_, differs)| differs) {
            bail!("all servers of a list need the same {part}");
        }

        self.servers.extend(next.servers);
        self.options.extend(next.options);
        Ok(Self {
            login: self.login.or(next.login),
            path: if self.path.is_empty() { next.path } else { self.path },
            ..self
        })
    }

    fn parse_one(url: &str, scheme: &str, ports: [u16; 2], known_options: &[&str]) -> Result<Self> {
        let wrong_scheme = || anyhow!("the URL must begin with {scheme}:// or, for TLS, {scheme}s://");
        let (given_scheme, rest) = url.trim().split_once("://").ok_or_else(wrong_scheme)?;
        let is_tls = match given_scheme.to_ascii_lowercase().strip_prefix(scheme) {
            Some("") => false,
            Some("s") => true,
            _ => return Err(wrong_scheme()),
        };

        // Each server of a list may repeat the first server's login. Remove these repetitions.
        let rest = rest.split_once('@').map_or_else(
            || rest.to_owned(),
            |(login, _)| rest.replace(&format!(",{login}@"), ","),
        );
        let rest = rest.as_str();

        // Split off the login before anything else, because a password that is not percent-encoded may contain any of
        // the other separators.
        let (login, rest) = rest
            .rsplit_once('@')
            .map_or((None, rest), |(login, rest)| (Some(login), rest));
        let login = login.map(|login| {
            let (user, password) = login.split_once(':').context("write the login as USER:PASSWORD@")?;
            anyhow::Ok((percent_decode(user)?, percent_decode(password)?))
        });

        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (servers, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let default_port = ports[usize::from(is_tls)];
        let servers = servers
            .split(',')
            .map(|text| normalise_server(text, default_port))
            .collect::<Option<_>>()
            .context("write each server as HOST:PORT, with a port up to 65535")?;

        let mut options = BTreeMap::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let unknown_option = || {
                anyhow!(
                    "the URL has an unknown option: those after `?` are {}=",
                    known_options.join("=, ")
                )
            };
            let (name, value) = option
                .split_once('=')
                .filter(|(name, _)| known_options.contains(name))
                .ok_or_else(unknown_option)?;
            options.insert(name.to_owned(), percent_decode(value)?);
        }
        let tls_option = ["ca", "cert", "key"]
            .into_iter()
            .find(|&name| options.contains_key(name));
        if !is_tls && let Some(name) = tls_option {
            bail!("`{name}=` needs TLS: begin the URL with {scheme}s://");
        }

        Ok(Self {
            is_tls,
            login: login.transpose()?,
            servers,
            path: path.trim_end_matches('/').to_owned(),
            options,
        })
    }
}

/// Splits a list of URLs at each comma that is followed by a scheme.
pub fn split_urls(list: &str) -> Vec<&str> {
    let is_scheme =
        |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'+');

    let mut urls = Vec::new();
    let mut start = 0;
    for (comma, _) in list.match_indices(',') {
        let after_comma = list[comma + 1..].trim_start();
        if after_comma
            .split_once("://")
            .is_some_and(|(scheme, _)| is_scheme(scheme))
        {
            urls.push(list[start..comma].trim());
            start = comma + 1;
        }
    }

    urls.push(list[start..].trim());
    urls
}

fn percent_decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(Into::into)
        .map_err(|_| anyhow!("the URL has a `%` that does not encode UTF-8: write `%` as %25"))
}

/// Validates one server, and returns it as `HOST:PORT`, with `default_port` if it names none. Returns `None` if the
/// server is not valid.
fn normalise_server(text: &str, default_port: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|&port: &u16| port > 0)?),
        None => (text, default_port),
    };

    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        }
    };
    is_host.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<ServiceAddress, Error> {
        ServiceAddress::parse(url, "kafka", [9092, 9093], &["prefix", "ca"])
    }

    #[test]
    fn all_parts_are_read() {
        let address = parse("KAFKAS://ci:a%40/b?@b1,[::1]:1,[::2]/x/?ca=/a%20b.pem&prefix=p.").unwrap();
        assert_eq!(
            (address.is_tls, address.login),
            (true, Some(("ci".to_owned(), "a@/b?".to_owned())))
        );
        assert_eq!(
            (address.servers.join(" ").as_str(), address.path.as_str()),
            ("b1:9093 [::1]:1 [::2]:9093", "/x")
        );
        assert_eq!(
            (address.options["ca"].as_str(), address.options["prefix"].as_str()),
            ("/a b.pem", "p.")
        );
    }

    #[test]
    fn a_list_may_repeat_the_scheme_and_the_login() {
        for rest in [
            "u:p,q@a,kafka://u:p,q@b",
            "u:p,q@a, kafka://b",
            "a,kafka://u:p,q@b",
            "u:p,q@a,u:p,q@b",
        ] {
            let ServiceAddress { servers, login, .. } = parse(&format!("kafka://{rest}")).unwrap();
            assert_eq!(
                (servers.join(" ").as_str(), login.unwrap().1.as_str()),
                ("a:9092 b:9092", "p,q"),
                "{rest}"
            );
        }
    }

    #[test]
    fn no_error_repeats_a_password() {
        for url in [
            "u:secret@b1",
            "redis://u:secret@b1",
            "kafka://u:secret",
            "kafka://secret@b1",
            "kafka://u:secret%ff@b1",
            "kafka://u:secret@",
            "kafka://u:secret@b1:0",
            "kafka://u:secret@b1,",
            "kafka://u:secret@b1,kafka://u:other@b2",
            "kafkas://u:secret@b1,kafka://b2",
            "kafka://b1?password=secret",
            "kafka://u:secret@b1?ca=x",
        ] {
            assert!(!parse(url).err().expect(url).to_string().contains("secret"), "{url}");
        }
    }
}
