//! The configuration of an agent: its settings, how they are parsed from flags and environment variables, and how they
//! become the configuration of the protocol in `gossip-core`.

mod size;
mod tls;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::ParseIntError;
use std::path::PathBuf;
use std::time::Duration;

use gossip_core::ClusterTag;
use gossip_core::protocol::{Preset, Protocol};
use serde::Deserialize;
use serde::de::IntoDeserializer as _;
use serde::de::value::Error as ValueError;

use crate::{Error, Tags};

/// The default port of an agent, and of a seed whose address has no port.
pub const PORT: u16 = 7400;

/// The name and the description of one setting of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Key {
    /// The setting's name, which is also the name of its field.
    pub name: &'static str,
    /// The setting's description, in one or more sentences.
    pub about: &'static str,
}

/// Returns the part of `text` before the first empty one of the `lines` that it consists of.
const fn first_paragraph(text: &'static str, mut lines: &[&str]) -> &'static str {
    let mut length = 0;
    while let [line, rest @ ..] = lines
        && !line.is_empty()
    {
        length += line.len();
        lines = rest;
    }
    text.split_at(length).0.trim_ascii()
}

/// Generates three things from one list of fields: the `Config` struct, `Config::KEYS` with each field's doc comment as
/// its description, and `Config::differences`.
///
/// The description is only the first paragraph, which a program's help shows. The reference of the settings has all.
///
/// `=> "path"` after a field's type names a custom function that deserialises the field.
macro_rules! keys {
    ($($(#[doc = $about:literal])+ $name:ident: $type:ty $(=> $read:literal)?,)+) => {
        /// The configuration of an agent. Every value is optional. In a file the keys are the names of the fields.
        #[derive(Debug, Clone, Default, PartialEq, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(default, deny_unknown_fields)]
        #[non_exhaustive]
        pub struct Config {
            $($(#[doc = $about])+ $(#[serde(deserialize_with = $read)])? pub $name: $type,)+
            #[doc(hidden)]
            #[serde(skip)]
            pub serf: crate::SerfSettings,
        }

        impl Config {
            /// All keys with their descriptions, for flags and documentation.
            pub const KEYS: &'static [Key] =
                &[$(Key { name: stringify!($name), about: first_paragraph(concat!($($about),+), &[$($about),+]) }),+];

            /// Returns the names of the keys whose values differ.
            pub(crate) fn differences(&self, other: &Self) -> Vec<&'static str> {
                let differs = [$((stringify!($name), self.$name != other.$name)),+];
                differs.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
            }
        }
    };
}

keys! {
    /// The name by which others find this agent, 1 to 63 bytes. Without one they see its address.
    ///
    /// `hearsay agent` takes the name of the machine by default. A member is identified by its address, so a call by
    /// name fails while two live members have that name.
    name: Option<String>,
    /// The address to listen at: an IP address, interface, subnet or host name, with or without :PORT, or only :PORT.
    /// Default: port 7400 at the address from which the first seed is reached, or else the default route. An agent
    /// without seeds, keys, TLS and open stays on 127.0.0.1:7399.
    ///
    /// Examples are `10.0.0.1`, `eth0:7946`, `10.0.0.0/8` and `[fd00::/64]:7946`. With `0.0.0.0`, `[::]` or only a
    /// port, the agent listens at all addresses, and advertises the default one. The members of a cluster all use IPv4
    /// or all use IPv6. A change needs a restart.
    bind: Option<String>,
    /// The address at which others reach this agent, if it is not the one to listen at, as behind a port mapping. It
    /// has the forms of bind. Without a port it has the bound one.
    ///
    /// It cannot be `0.0.0.0` or `[::]`. If it is one of the machine's own addresses, an agent without `bind` listens
    /// there. A change needs a restart.
    advertise: Option<String>,
    /// The members to join through, separated by commas: HOST, HOST:PORT or dnssrv+NAME. Without a port, 7400 and the
    /// bound port are tried. All hosts can have the same list.
    ///
    /// In a file, write a list. The agent resolves the names again after pauses of up to 30 s, even when it has
    /// members, and calls at most 64 addresses. A reload keeps the seeds that were added at run time.
    join: Vec<String>,
    /// The tags that all members see, as in rack=7,zone=b.
    ///
    /// In a file, write a table, whose values may have commas. All tags together have at most 512 bytes, of which each
    /// takes two more than its name and value. A reload changes only the tags that have changed in the file.
    tags: Tags,
    /// The file with the keys that seal datagrams. Each line has an id (0 to 255) and 64 hexadecimal digits. The first
    /// key seals, all of them open. Serf's JSON list of keys works too. The file belongs to the user of the agent and
    /// is private, or to root and may be readable by a group.
    ///
    /// `hearsay keygen` prints such a line, and a reload reads the file again. On a read-only mount, root's file may be
    /// readable by everybody, with a warning. An agent that cannot read the file does not start. Give each cluster a
    /// key of its own. While an open cluster gets its first key, the file ends with the line `plain sent` or
    /// `plain accepted`.
    keyring: Option<PathBuf>,
    /// If true, the agent may run beyond loopback without keys or TLS. Anybody who reaches it can then join, read all
    /// state and trigger handlers. Default: false.
    open: bool,
    /// The name of the network. Agents of different networks ignore each other.
    ///
    /// By default there is none. A change needs a restart.
    network: Option<String>,
    /// The settings of the protocol: a preset (lan, wan, local) and the values that differ from it.
    ///
    /// In a file, write the name of a preset, or a table. The default is `lan`. A preset in a flag or a variable
    /// replaces the file's whole table.
    protocol: Protocol,
    /// The folder for what a restarted agent needs to find the others again without seeds. It serves one agent.
    ///
    /// The agent does not start if it cannot write the folder, or if another agent uses it. It renames a snapshot that
    /// it cannot read to `snapshot.unreadable-N`, and joins through its seeds. By default nothing is stored, but the
    /// Debian package uses `/var/lib/hearsay/agent`. A change needs a restart.
    data: Option<PathBuf>,
    /// The seed of the protocol's random numbers, for experiments. Default: drawn at the start.
    ///
    /// A change needs a restart.
    seed: Option<u64>,
    /// The keys and values that this agent has before it meets any member, as in service/web=10.0.0.1:80.
    ///
    /// In a file, write a table. The flag replaces that table as a whole. A key has 1 to 255 bytes without control
    /// characters, and an agent has at most 10,000 keys. A change needs a restart.
    initial_state: BTreeMap<String, String>,
    /// If true, the state of a member that is dead or has left stays readable until it is forgotten. Default: false.
    ///
    /// Lists mark such entries as `departed`, and they count towards `state_memory`. They are dropped after
    /// `tombstone_lifetime`, or when a new process takes the member's address. An agent that joins after the departure
    /// does not get them. A change needs a restart.
    keep_departed_state: bool,
    /// The most bytes of this agent's own state, keys and values. Default: 64KiB, at most 1MiB.
    ///
    /// A write beyond it is refused. A change needs a restart.
    state_max: Option<usize> => "size::deserialize",
    /// The most memory for the state of all other members, in bytes. Default: 64MiB.
    ///
    /// It counts keys and values, 192 bytes for each key, and 1 KiB for each member. Deleted keys can double a member's
    /// share. At the limit, the agent first drops the state of dead members, and then leaves out that of a live one. A
    /// change needs a restart.
    state_memory: Option<usize> => "size::deserialize",
    /// If true, the agent accepts long messages over TCP, at the port number at which it gossips. Default: false.
    ///
    /// Only the receiver of a long message needs it. A change needs a restart.
    long_messages: bool,
    /// The name of the member that may begin the cluster. If no seed responds, that one counts as joined and synced
    /// after 4.5 protocol periods. All hosts can have the same value.
    ///
    /// This lets the first pod of a StatefulSet become ready. It also holds if all other members have left, but not
    /// while the agent knows dead members. By default there is none. A change needs a restart.
    first_member: Option<String>,
    /// If true, the members in the snapshot count as seeds, even if this agent now has another address. The agent is
    /// then not ready until it has found a member. It needs data. Default: false.
    ///
    /// Without it, an agent at a new address sets the snapshot aside, so that a copy of a machine does not join the
    /// original's cluster. With it, up to 32 members and seeds of the snapshot are called until one responds, and
    /// recent events may be delivered a second time. To begin a new cluster instead, delete the snapshot. A change
    /// needs a restart.
    join_from_snapshot: bool,
    /// If true, an agent that is alone moves to the address from which its seeds are reached, if they could not be
    /// resolved or reached when it chose its address. Default: false.
    ///
    /// It moves by restarting itself, which forgets the tags and seeds that were set at run time. A change needs a
    /// restart.
    follow_seed_route: bool,
    /// The PEM file with this agent's certificate, followed by any intermediates. With it, the agent gossips over TCP
    /// with mutual TLS in place of UDP, as all other members must. Changes to the three TLS files are noticed.
    ///
    /// It needs `tls_key` and `tls_authorities`. A reload can change the three paths, but turning TLS on or off needs a
    /// restart.
    tls_certificate: Option<PathBuf>,
    /// The PEM file with the private key of this agent's certificate, without a passphrase.
    tls_key: Option<PathBuf>,
    /// The PEM file with the certificates of the authorities that issue the members' certificates.
    tls_authorities: Option<PathBuf>,
    /// The DNS name that the certificate of every member must have, or * to admit all certificates of the authorities.
    /// Default: hearsay.internal.
    ///
    /// A certificate has it in `subjectAltName`.
    tls_name: Option<String>,
    /// The most TLS connections that are kept open in each direction. A larger cluster works, but needs more
    /// handshakes. Default: 256.
    ///
    /// It is at least 2. At the limit, the connection that was used least recently closes. A change needs a restart.
    tls_connections: Option<usize>,
}

impl Config {
    /// Returns the configuration of an agent that listens at [`bind`](Self::bind).
    #[must_use]
    pub fn new(bind: impl Into<String>) -> Self {
        Self { bind: Some(bind.into()), ..Self::default() }
    }

    /// Adds a member to join through, HOST or HOST:PORT.
    #[must_use]
    pub fn join(mut self, seed: impl Into<String>) -> Self {
        self.join.push(seed.into());
        self
    }

    /// Sets the setting `key` from the text of a flag or environment variable.
    ///
    /// For `protocol`, the text is the name of a preset. A program that accepts more detailed protocol settings has to
    /// write them to [`protocol`](Self::protocol) itself.
    ///
    /// # Errors
    /// [`Error::Config`] if the key is unknown or the text cannot be parsed.
    pub fn set(&mut self, key: &'static str, text: &str) -> Result<(), Error> {
        let invalid = |reason: String| Error::config(key, reason);
        let not_a_number = |_: ParseIntError| invalid(format!("{text:?} is not a whole number"));
        let parse_size = || size::parse(text).map_err(invalid);
        let parse_bool = || {
            text.parse()
                .map_err(|_| invalid(format!("{text:?} is neither true nor false")))
        };
        let parse_pair = |part: &str| {
            let (key, value) = part.split_once('=').ok_or_else(|| {
                let remedy = if text.contains(',') {
                    format!(
                        ": commas separate the pairs, so put a value with a comma below [{key}] in the settings file"
                    )
                } else {
                    String::new()
                };
                invalid(format!("{part:?} is not KEY=VALUE{remedy}"))
            })?;
            Ok((key.to_owned(), value.to_owned()))
        };
        let parse_pairs = || split_list(text).map(parse_pair).collect::<Result<_, Error>>();

        match key {
            "name" => self.name = Some(text.to_owned()),
            "bind" => self.bind = Some(text.to_owned()),
            "advertise" => self.advertise = Some(text.to_owned()),
            "join" => self.join = split_list(text).map(str::to_owned).collect(),
            "first_member" => self.first_member = Some(text.to_owned()),
            "tags" => self.tags = parse_pairs()?,
            "keyring" => self.keyring = Some(text.into()),
            "open" => self.open = parse_bool()?,
            "network" => self.network = Some(text.to_owned()),
            "protocol" => {
                let preset = Preset::deserialize(text.into_deserializer());
                let preset = preset.map_err(|error: ValueError| invalid(error.to_string()))?;
                self.protocol = Protocol { preset, ..Protocol::default() };
            }
            "data" => self.data = Some(text.into()),
            "seed" => self.seed = Some(text.parse().map_err(not_a_number)?),
            "state_max" => self.state_max = Some(parse_size()?),
            "state_memory" => self.state_memory = Some(parse_size()?),
            "initial_state" => self.initial_state = parse_pairs()?,
            "keep_departed_state" => self.keep_departed_state = parse_bool()?,
            "long_messages" => self.long_messages = parse_bool()?,
            "join_from_snapshot" => self.join_from_snapshot = parse_bool()?,
            "follow_seed_route" => self.follow_seed_route = parse_bool()?,
            "tls_certificate" => self.tls_certificate = Some(text.into()),
            "tls_key" => self.tls_key = Some(text.into()),
            "tls_authorities" => self.tls_authorities = Some(text.into()),
            "tls_name" => self.tls_name = Some(text.to_owned()),
            "tls_connections" => self.tls_connections = Some(text.parse().map_err(not_a_number)?),
            _ => return Err(invalid("there is no such key".to_owned())),
        }

        Ok(())
    }

    /// Builds the configuration for `gossip-core`. It starts from the preset, adds the defaults that an agent needs,
    /// and lets explicit settings override both.
    pub(crate) fn core_config(&self) -> Result<gossip_core::Config, Error> {
        if self.long_messages && !cfg!(feature = "long-messages") {
            return Err(Error::config(
                "long_messages",
                "this program lacks the feature long-messages of gossip-node",
            ));
        }

        if self.join_from_snapshot && self.data.is_none() {
            return Err(Error::config(
                "join_from_snapshot",
                "there is no snapshot without a folder for it: set data",
            ));
        }
        self.check_tls()?;

        let mut protocol = self.protocol.clone();
        // An agent keeps an index of the members' names, and the network coordinates of up to 1,024 members.
        protocol.name_index.get_or_insert(true);
        protocol.coordinates_max.get_or_insert(1024);
        // With the preset's one minute, a dead host would vanish from the member list before anybody has seen it.
        protocol.tombstone_lifetime.get_or_insert(Duration::from_secs(3600));

        let mut config = protocol.config().map_err(|reason| Error::config("protocol", reason))?;
        if let Some(network) = &self.network {
            config.cluster = ClusterTag::from_name(network);
        }
        Ok(config)
    }
}

/// Splits a comma-separated list into its trimmed, non-empty items.
fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// Returns true if text that stands for one `KEY=VALUE` may be meant as a list, as the setting `tags` takes it. That
/// holds for `a=b,c=d` and `a=b,`, but not for `zones=a,b`.
#[must_use]
pub fn looks_like_tag_list(text: &str) -> bool {
    text.split_once(',')
        .is_some_and(|(_, rest)| rest.contains('=') || rest.trim().is_empty())
}

/// Parses `IP` or `IP:PORT`, using the default port if none is given. An IPv6 address with a port must be in brackets.
pub(crate) fn parse_address(text: &str) -> Option<SocketAddr> {
    let ip = || text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    text.parse().ok().or_else(|| Some(SocketAddr::new(ip()?, PORT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_can_be_set_from_a_text_and_changes_only_itself() {
        for key in Config::KEYS {
            let text = match key.name {
                "tags" | "initial_state" => "rack=7, zone=b",
                "protocol" => "wan",
                "seed" | "state_max" | "state_memory" | "tls_connections" => "7",
                "open" | "long_messages" | "keep_departed_state" | "join_from_snapshot" | "follow_seed_route" => "true",
                _ => "a,b",
            };

            let mut config = Config::default();
            config.set(key.name, text).unwrap();
            assert_eq!(config.differences(&Config::default()), [key.name]);
            assert!(
                key.about.ends_with('.') && !key.about.contains("A change needs"),
                "{key:?}"
            );
        }

        let mut config = Config::default();
        for (key, text, part) in [
            ("tags", "rack", "tags: \"rack\" is not KEY=VALUE"),
            (
                "tags",
                "zones=a,b",
                "tags: \"b\" is not KEY=VALUE: commas separate the pairs, so put a value with a comma below [tags] in \
                 the settings file",
            ),
            ("seed", "many", "seed: \"many\" is not a whole number"),
            (
                "protocol",
                "moon",
                "protocol: unknown variant `moon`, expected one of `lan`",
            ),
            ("colour", "red", "colour: there is no such key"),
        ] {
            let error = config.set(key, text).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
        assert_eq!(config, Config::default());
    }

    #[test]
    fn addresses_need_no_port() {
        for (text, address) in [
            ("10.0.0.1", Some("10.0.0.1:7400")),
            ("10.0.0.1:1", Some("10.0.0.1:1")),
            ("::1", Some("[::1]:7400")),
            ("[::1]", Some("[::1]:7400")),
            ("[::1]:1", Some("[::1]:1")),
            ("localhost", None),
            ("", None),
        ] {
            assert_eq!(
                parse_address(text),
                address.map(|address| address.parse().unwrap()),
                "{text}"
            );
        }
    }

    #[test]
    fn what_a_plan_says_about_the_protocol_comes_first() {
        let mut config = Config::default();
        let core = config.core_config().unwrap();
        assert_eq!(
            (core.name_index, core.coordinates_max, core.tombstone_lifetime.as_secs()),
            (true, 1024, 3600)
        );

        config.protocol.coordinates_max = Some(0);
        config.network = Some("blue".to_owned());
        let core = config.core_config().unwrap();
        assert_eq!((core.coordinates_max, core.cluster), (0, ClusterTag::from_name("blue")));

        config.protocol.fanout = Some(gossip_core::protocol::FanoutLaw(gossip_core::Fanout::Fixed(65)));
        assert!(
            config
                .core_config()
                .unwrap_err()
                .to_string()
                .starts_with("protocol: fanout must be")
        );
    }
}
