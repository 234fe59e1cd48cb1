//! Parses the URL of a PostgreSQL database by the rules of libpq. Parameters that need no special handling are passed
//! on to the driver.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::anyhow;
use percent_encoding::percent_decode_str;
use tokio_postgres::Config;

use super::role::TargetSessionAttrs;
use super::security::TlsSettings;
use super::{HANDSHAKE_TIMEOUT, PostgresError, Result};

/// The parameters that take a list. If one of them is repeated, its values are appended to the list.
const LIST_PARAMETERS: [&str; 3] = ["host", "hostaddr", "port"];

/// The parameters of libpq that are not supported, and are therefore refused.
const UNSUPPORTED_PARAMETERS: [&str; 6] = [
    "require_auth",
    "requirepeer",
    "service",
    "sslcrl",
    "sslcrldir",
    "sslpassword",
];

/// The default folder of the server's Unix socket, as in Debian and Red Hat.
const DEFAULT_SOCKET_FOLDER: &str = "/var/run/postgresql";

/// One of the servers that a URL names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PostgresHost {
    /// A host name, an IP address, or the folder of a Unix socket.
    pub(super) name: String,
    /// The IP address to connect to, once it is known from `hostaddr` or from resolving the name.
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
}

impl PostgresHost {
    /// Returns whether a connection to this server stays on this machine.
    fn is_local(&self) -> bool {
        let address = self.address.or_else(|| self.name.parse().ok());
        self.is_socket()
            || address.map_or(self.name.eq_ignore_ascii_case("localhost"), |address| {
                address.is_loopback()
            })
    }

    pub(super) fn is_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with('/')
    }
}

/// A parsed URL of a database.
pub(super) struct PostgresUrl {
    pub(super) hosts: Vec<PostgresHost>,
    /// The settings that all hosts share.
    pub(super) config: Config,
    pub(super) tls: TlsSettings,
    /// The value of `target_session_attrs`.
    pub(super) target_attrs: TargetSessionAttrs,
    /// The time limit for the handshake with one address.
    pub(super) connect_timeout: Duration,
    /// True if the hosts are tried in random order, as `load_balance_hosts=random` asks.
    pub(super) is_shuffled: bool,
    /// The path of a file with passwords, in the format of `.pgpass`.
    pub(super) passfile: Option<String>,
}

/// The decoded parts of a URL, by the names that they have as parameters, such as `user` and `dbname`. Reading a
/// parameter removes it, and the driver gets the rest.
pub(super) struct UrlParameters(BTreeMap<String, Vec<u8>>);

impl PostgresUrl {
    pub(super) fn parse(url: &str) -> Result<Self> {
        let mut parameters = UrlParameters::from_url(url)?;
        if let Some(name) = UNSUPPORTED_PARAMETERS
            .into_iter()
            .find(|name| parameters.take(name).is_some())
        {
            return Err(PostgresError(anyhow!("the parameter {name} is not supported: omit it")));
        }

        // These two parameters are only validated, since none of the accepted values changes anything.
        parameters.take_choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
        parameters.take_choice("client_encoding", &[("UTF8", ()), ("UTF-8", ()), ("auto", ())])?;

        let connect_timeout = match parameters.take_number("connect_timeout")? {
            None => HANDSHAKE_TIMEOUT,
            Some(0) => Duration::MAX,
            Some(seconds) => Duration::from_secs(seconds),
        };

        let hosts = parameters.take_hosts()?;
        let is_remote = !hosts.iter().all(PostgresHost::is_local);

        Ok(Self {
            hosts,
            tls: TlsSettings::from_parameters(&mut parameters, is_remote)?,
            target_attrs: parameters
                .take_choice("target_session_attrs", &TargetSessionAttrs::NAMES)?
                .unwrap_or(TargetSessionAttrs::Any),
            connect_timeout,
            is_shuffled: parameters.take_choice("load_balance_hosts", &[("disable", false), ("random", true)])?
                == Some(true),
            passfile: parameters.take("passfile"),
            // This field must come last, because it takes all parameters that are left.
            config: parameters.into_config(url.contains("password="))?,
        })
    }

    /// Returns the name of the database, which defaults to the name of the user.
    pub(super) fn database(&self) -> &str {
        self.config.get_dbname().or(self.config.get_user()).unwrap_or_default()
    }
}

impl UrlParameters {
    /// Splits a URL into its parameters. A parameter in the query takes precedence over the same part before the query,
    /// except that the hosts in the query are added to the hosts before it.
    fn from_url(url: &str) -> Result<Self> {
        let rest = ["postgres://", "postgresql://"]
            .into_iter()
            .find_map(|scheme| url.strip_prefix(scheme));
        let rest =
            rest.ok_or_else(|| PostgresError(anyhow!("use a URL such as postgres://USER:PASSWORD@HOST/NAME")))?;
        let (login, rest) = rest
            .split_once('@')
            .filter(|(login, _)| !has_query(login))
            .unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));

        if rest.contains('@') && !rest.contains("://") {
            return Err(PostgresError(anyhow!(
                "write the login once, before the first host, and an `@` in it as %40"
            )));
        }
        if rest.contains("://") {
            return Err(PostgresError(anyhow!(
                "write the scheme once: postgres://USER:PASSWORD@HOST,HOST/NAME"
            )));
        }

        let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(split_port).unzip();
        let hosts = hosts.join(",");
        let ports = ports.join(",");

        let mut parameters = BTreeMap::<_, Vec<u8>>::new();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let pair = parameter.split_once('=').filter(|(name, _)| is_parameter_name(name));
            let pair = pair.ok_or_else(|| PostgresError(anyhow!("write each parameter after `?` as NAME=VALUE")))?;
            let (name, value) = if pair == ("ssl", "true") {
                ("sslmode", "require")
            } else {
                pair
            };
            let earlier = parameters.remove(name).filter(|_| LIST_PARAMETERS.contains(&name));
            let earlier = earlier.into_iter().flat_map(|list| list.into_iter().chain(*b","));
            parameters.insert(name.to_owned(), earlier.chain(percent_decode_str(value)).collect());
        }

        // If the query has `host`, libpq would drop the hosts before the query. Released versions of Hearsay try those
        // hosts first, so they are kept.
        if !hosts.is_empty() && parameters.contains_key("host") {
            for (name, first) in [("host", &hosts), ("port", &ports)] {
                if let Some(list) = parameters.get_mut(name) {
                    list.splice(..0, percent_decode_str(first).chain(*b","));
                }
            }
        }

        let parts = [
            ("user", user),
            ("password", password),
            ("dbname", database),
            ("host", &hosts),
            ("port", &ports),
        ];
        for (name, value) in parts {
            parameters
                .entry(name.to_owned())
                .or_insert_with(|| percent_decode_str(value).collect());
        }

        // An empty value counts as missing, except for `sslmode`, where it is an error. Otherwise an unset variable in
        // `sslmode=$MODE` would turn off the check of certificates.
        parameters.retain(|name, value| !value.is_empty() || name == "sslmode");
        Ok(Self(parameters))
    }

    /// Removes a parameter, and returns its value.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0
            .remove(name)
            .map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    /// Removes a parameter whose value must be one of the words in `choices`, in any letter case. Returns the value
    /// that belongs to the word, or `None` if the parameter is missing.
    pub(super) fn take_choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let Some(given) = self.take(name) else { return Ok(None) };
        let chosen = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given));
        chosen.map(|&(_, value)| Some(value)).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|&(word, _)| word).collect();
            PostgresError(anyhow!("{name} {given:?} is none of {}", words.join(", ")))
        })
    }

    /// Removes a parameter whose value must be a whole number, and returns the number. A negative number counts as 0.
    fn take_number(&mut self, name: &str) -> Result<Option<u64>> {
        let number = self.take(name).map(|text| text.trim().parse::<i32>()).transpose();
        let number = number.map_err(|_| PostgresError(anyhow!("{name} must be a whole number, without a unit")))?;
        Ok(number.map(|number| number.try_into().unwrap_or(0)))
    }

    /// Removes the parameters `host`, `hostaddr` and `port`, and combines their lists into servers.
    fn take_hosts(&mut self) -> Result<Vec<PostgresHost>> {
        let lists = LIST_PARAMETERS.map(|name| self.take(name));
        let [names, addresses, ports] = lists
            .each_ref()
            .map(|list| Vec::from_iter(list.iter().flat_map(|text| text.split(','))));

        let count = names.len().max(addresses.len()).max(1);
        if [names.len(), addresses.len()]
            .iter()
            .any(|length| ![0, count].contains(length))
        {
            return Err(PostgresError(anyhow!("give one hostaddr for each host")));
        }
        if ![0, 1, count].contains(&ports.len()) {
            return Err(PostgresError(anyhow!("give one port for all hosts, or one for each")));
        }

        let host = |index: usize| {
            // A single port applies to all hosts, and an empty entry counts as missing.
            let [name, address, port] = [&names, &addresses, &ports]
                .map(|list| list.get(index).or(list.first()).filter(|text| !text.is_empty()));
            let address = address.map(|address| address.parse::<IpAddr>()).transpose();
            let address = address.map_err(|_| PostgresError(anyhow!("hostaddr must be an IP address")))?;
            let port = port.map_or(Some(5432), |port| port.parse().ok().filter(|&port| port > 0));
            let port =
                port.ok_or_else(|| PostgresError(anyhow!("write each host as HOST:PORT, with a port up to 65535")))?;
            let name = name
                .map(|&name| name.to_owned())
                .or_else(|| address.map(|address| address.to_string()));
            Ok(PostgresHost {
                name: name.unwrap_or_else(|| DEFAULT_SOCKET_FOLDER.to_owned()),
                address,
                port,
            })
        };

        (0..count).map(host).collect()
    }

    /// Converts the remaining parameters into the driver's settings. The driver refuses unknown parameters.
    fn into_config(mut self, has_password_parameter: bool) -> Result<Config> {
        let default_name = || {
            format!(
                "process {} on {}",
                std::process::id(),
                rustix::system::uname().nodename().to_string_lossy()
            )
        };
        let name = self
            .take("application_name")
            .or(self.take("fallback_application_name"))
            .unwrap_or_else(default_name);

        // The driver has another unit for `tcp_user_timeout`, and calls `keepalives_count` `keepalives_retries`.
        let user_timeout = Duration::from_millis(self.take_number("tcp_user_timeout")?.unwrap_or(10_000));
        let probes = self
            .take_number("keepalives_count")?
            .filter(|&count| count > 0)
            .unwrap_or(3);
        let password = self.0.remove("password");

        let mut text = format!("keepalives_idle=10 keepalives_interval=5 keepalives_retries={probes}");
        for (name, value) in &self.0 {
            let escaped = String::from_utf8_lossy(value).replace('\\', r"\\").replace('\'', r"\'");
            text += &format!(" {name}='{escaped}'");
        }

        let mut config: Config = match text.parse() {
            // The driver's error quotes the parameter, which may be the rest of a password that has a `&`.
            Err(_) if has_password_parameter => {
                let reason = "a parameter after `?` is unknown or invalid. Write an `&` in a password as %26";
                return Err(PostgresError(anyhow!(reason)));
            }
            parsed => parsed?,
        };
        config.application_name(name).tcp_user_timeout(user_timeout);
        if let Some(password) = password {
            config.password(password);
        }
        Ok(config)
    }
}

/// Returns whether a text could be the name of a parameter.
fn is_parameter_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
}

/// Returns whether the text before the URL's first `@` already contains a query, so that the `@` belongs to a parameter
/// and does not end a login. A password may also have a slash or a question mark, so a query must look like `/…?NAME=`.
fn has_query(text: &str) -> bool {
    let query = text.split_once('/').and_then(|(_, path)| path.split_once('?'));
    query
        .and_then(|(_, query)| query.split_once('='))
        .is_some_and(|(name, _)| is_parameter_name(name))
}

/// Splits `HOST:PORT` or `[ADDRESS]:PORT` into the host and the port. A missing port is an empty string.
fn split_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

/// Returns the password from the first matching line in the text of a `passfile`. `wanted` has the host, the port, the
/// database and the user, in this order.
pub(super) fn find_password(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().find_map(|line| {
        let mut fields = vec![String::new()];
        let mut characters = line.chars();
        while let Some(character) = characters.next() {
            match character {
                ':' => fields.push(String::new()),
                '\\' => fields.last_mut()?.push(characters.next().unwrap_or('\\')),
                other => fields.last_mut()?.push(other),
            }
        }

        let matches = fields
            .iter()
            .zip(wanted)
            .all(|(field, wanted)| field == "*" || field == wanted);
        // The password follows the four fields that were compared.
        fields.into_iter().nth(4).filter(|_| matches)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_have_the_meaning_and_the_units_of_libpq() {
        let query = "connect_timeout=2&tcp_user_timeout=1500&keepalives_count=9&application_name=x&options=-c%20a='b'";
        let PostgresUrl { config, connect_timeout, .. } =
            PostgresUrl::parse(&format!("postgres://u:a?b/%ff@h/d?{query}")).unwrap();
        assert_eq!(
            (
                connect_timeout.as_secs(),
                config.get_tcp_user_timeout().unwrap().as_millis()
            ),
            (2, 1500)
        );
        assert_eq!(
            (config.get_keepalives_retries(), config.get_application_name()),
            (Some(9), Some("x"))
        );
        assert_eq!(
            (config.get_password(), config.get_options()),
            (Some(&b"a?b/\xff"[..]), Some("-c a='b'"))
        );
        assert_eq!(
            PostgresUrl::parse("postgres://h/d?user=a@b").unwrap().config.get_user(),
            Some("a@b")
        );
    }

    #[test]
    fn only_a_server_on_another_machine_must_prove_its_name_by_default() {
        let is_verified = |rest: &str| {
            let url = PostgresUrl::parse(&format!("postgres://u:secret@{rest}")).unwrap();
            url.tls.mode == super::super::security::TlsMode::VerifyFull
        };

        assert_eq!(["db/d", "10.0.0.1/d", "localhost,db/d"].map(is_verified), [true; 3]);
        let exempt = [
            "localhost/d",
            "127.0.0.2/d",
            "[::1]/d",
            "/d?host=/run",
            "db/d?sslmode=prefer",
        ];
        assert_eq!(exempt.map(is_verified), [false; 5]);
    }

    #[test]
    fn mistakes_are_named_without_the_password() {
        for (rest, reason) in [
            ("secret@h/d", "as %40"),
            ("a,postgres://u:secret@b/d", "the scheme once"),
            ("h:0/d", "a port up to"),
            ("a,b/d?port=1,2,3", "one port for all"),
            ("a,b/d?hostaddr=::1", "one hostaddr"),
            ("h/d?secret", "NAME=VALUE"),
            ("h/d?connect_timeout=2s", "whole number"),
            ("h/d?target_session_attrs=master", "none of any, read-write"),
            ("h/d?gssencmode=require", "none of disable"),
            ("h/d?sslpassword=secret", "not supported"),
        ] {
            let error = PostgresUrl::parse(&format!("postgres://u:secret@{rest}"))
                .err()
                .expect(rest)
                .to_string();
            assert!(error.contains(reason) && !error.contains("secret"), "{rest}: {error}");
        }
    }

    #[test]
    fn any_short_mix_of_separators_gives_hosts_or_an_error_without_the_password() {
        let pieces = [
            "a", "ü", "7", ",", ":", "@", "/", "?", "&", "[", "]", "%", "'", "?host=", "&port=", "=",
        ];
        for number in 0..pieces.len().pow(4) {
            let rest: String = (0..4)
                .map(|place| pieces[number / pieces.len().pow(place) % pieces.len()])
                .collect();
            match PostgresUrl::parse(&format!("postgres://u:secret@{rest}")) {
                Ok(url) => assert!(
                    !url.hosts.is_empty() && url.config.get_password() == Some(b"secret"),
                    "{rest}"
                ),
                Err(reason) => assert!(!reason.to_string().contains("secret"), "{rest}: {reason}"),
            }
        }
    }

    #[test]
    fn the_first_matching_line_has_the_password() {
        let text = "# h:*:*:u:no\nh:1:*:u:other\nh:*\nh:*:d:u:a\\:b\\\\\r\n*:*:*:*:last";
        assert_eq!(find_password(text, ["h", "5432", "d", "u"]).unwrap(), "a:b\\");
        assert_eq!(find_password(text, ["h", "5432", "d", "v"]).unwrap(), "last");
    }
}
