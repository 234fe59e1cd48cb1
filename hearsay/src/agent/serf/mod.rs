//! Imports Serf's JSON configuration into the settings of `hearsay agent`, so that the agent can replace a Serf agent.
//!
//! The import only fills in what Hearsay's own file, variables and flags have not set. A key that has no effect gets a
//! warning.
//!
//! Hearsay's tags and seeds are added to Serf's, but `tags_file` excludes all other tags, as in Serf. A reload reads
//! the files again, including the key file. Unlike in Serf, it keeps the tags that were set at run time. Changes to
//! addresses, paths, `encrypt_key` and `rpc_auth` need a restart. An agent that SIGTERM ends without a leave exits
//! with 0, where Serf exits with 1.

mod files;
mod unused;

use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use self::files::{KeyLocation, SerfFiles};
use super::settings::Settings;
use crate::error::Error;
use crate::handlers::Handler;

/// Serf's default port for gossip.
const GOSSIP_PORT: &str = "7946";
/// Serf's default port for RPC.
const RPC_PORT: u16 = 7373;

/// The default time for which Serf lists a member that has failed or left. It is also the longest time that Hearsay's
/// protocol allows.
const TOMBSTONE_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// An import in progress. Each method moves one group of Serf's keys from `files` into `settings`.
struct SerfImport<'a> {
    files: SerfFiles,
    /// The agent's settings. Their `config` is for the library `gossip_node`, and their `program` for this program.
    settings: &'a mut Settings,
}

/// Adds the files that `serf_config` names to the settings.
pub(super) fn import(settings: &mut Settings) -> Result<(), Error> {
    let mut files = SerfFiles::default();
    for path in &settings.program.serf_config {
        let added_files = files.add(path)?;
        if added_files == 0 {
            settings.warnings.push(format!(
                "{} contains no file *.json: Serf's defaults apply",
                path.display()
            ));
        }
    }

    let mut import = SerfImport { files, settings };
    import.import_identity()?;
    import.import_addresses()?;
    import.import_encryption_keys()?;
    import.import_protocol()?;
    import.import_process_settings()?;

    for (key, place) in import.files.into_unused_keys() {
        let misspelled = || place.error("this key is not known: write encrypt_key, keyring_file or rpc_auth");
        let reason = unused::reason(&key).ok_or_else(misspelled)?;
        settings.warnings.push(place.no_effect_warning(reason));
    }
    Ok(())
}

impl SerfImport<'_> {
    /// Imports the agent's name, role and tags.
    fn import_identity(&mut self) -> Result<(), Error> {
        self.copy_setting("node_name", "name")?;
        let mut tags = self.files.take_tags()?;
        if let Some(key) = ["encrypt_key", "keyring_file", "rpc_auth"]
            .iter()
            .find(|key| tags.contains_key(**key))
        {
            let reason = "is inside \"tags\", where it protects nothing and all members see it: move it out";
            return Err(Error::Usage(format!("serf_config: {key} {reason}")));
        }
        tags.extend(
            self.files
                .take_string("role")?
                .map(|(_, role)| ("role".to_owned(), role)),
        );

        let config = &mut self.settings.config;
        let source = if tags.is_empty() {
            "Hearsay's setting tags is"
        } else {
            "tags or a role are"
        };
        // Hearsay's own tags override Serf's tags of the same name.
        tags.append(&mut config.tags);
        if let Some((place, path)) = self.files.take_string("tags_file")? {
            if !tags.is_empty() {
                return Err(place.error(format!("{source} set as well: move the tags into that file")));
            }
            tags = files::read_tags(Path::new(&path))?;
            config.serf.tags_file = Some(path.into());
        }

        config.tags = tags;
        Ok(())
    }

    /// Imports the addresses for gossip, the seeds, and the settings of the RPC server.
    fn import_addresses(&mut self) -> Result<(), Error> {
        let bind = self
            .take_unless_overridden("bind", "bind")?
            .map_or_default(|(_, bind)| bind);
        let (mut host, port) = split_host_port(&bind);
        match self.take_unless_overridden("interface", "bind")? {
            Some((_, interface)) if host == "0.0.0.0" => host = interface,
            Some((place, _)) => self
                .settings
                .warnings
                .push(place.no_effect_warning("bind names an address")),
            None => {}
        }

        // If Hearsay's own `bind` has no port, it gets Serf's default port too, like the other members with this
        // configuration.
        let (host, port) = self
            .settings
            .config
            .bind
            .as_deref()
            .map_or((host, port), split_host_port);
        self.settings.config.bind = Some(format!("{host}:{}", port.unwrap_or(GOSSIP_PORT)));
        self.copy_setting("advertise", "advertise")?;

        for (_, seed) in [self.files.take_list("start_join")?, self.files.take_list("retry_join")?].concat() {
            // Serf allows a seed of the form NAME/ADDRESS. Only the address is used.
            let seed = seed.split_once('/').map_or(&*seed, |(_, address)| address).to_owned();
            if !self.settings.config.join.contains(&seed) {
                self.settings.config.join.push(seed);
            }
        }
        self.import_rpc()
    }

    /// Imports the address and the token of the RPC server.
    fn import_rpc(&mut self) -> Result<(), Error> {
        let address = self.take_unless_overridden("rpc_addr", "serf_rpc")?;
        let program = &mut self.settings.program;
        program.rpc_auth = self.files.take_string("rpc_auth")?.map(|(_, token)| token);

        if let Some((place, text)) = address {
            let address = resolve_rpc_address(&text)
                .map_err(|error| place.error(format!("{text:?} is not HOST:PORT: {error}")))?;
            if !address.ip().is_loopback() && program.rpc_auth.is_none() && program.token.is_none() {
                return Err(place.error(format!(
                    "other machines reach {address}: set rpc_auth, or use 127.0.0.1"
                )));
            }
            program.serf_rpc = Some(address);
        }

        program.serf_rpc.get_or_insert(([127, 0, 0, 1], RPC_PORT).into());
        Ok(())
    }

    /// Imports the encryption key or the keyring file. At most one source of keys may be set.
    fn import_encryption_keys(&mut self) -> Result<(), Error> {
        let config = &mut self.settings.config;
        match (
            self.files.take_string("encrypt_key")?,
            self.files.take_string("keyring_file")?,
        ) {
            (None, None) => {}
            (Some((place, _)), Some(_)) => return Err(place.error("keyring_file is set as well: remove one of them")),
            (Some((place, _)), _) | (_, Some((place, _))) if config.keyring.is_some() => {
                return Err(place.error("Hearsay's setting keyring is set as well: remove one of them"));
            }
            (Some((place, key)), None) => config
                .serf
                .set_encrypt_key(&key)
                .map_err(|reason| place.error(reason))?,
            (None, Some((_, path))) => config.serf.keyring_file = Some(path.into()),
        }
        Ok(())
    }

    /// Imports the protocol's profile, the time for which former members are listed, and `disable_coordinates`.
    fn import_protocol(&mut self) -> Result<(), Error> {
        self.copy_setting("profile", "protocol")?;
        let failed = self.take_duration("reconnect_timeout")?;
        let left = self.take_duration("tombstone_timeout")?;
        let Settings { config, warnings, .. } = &mut *self.settings;
        // Serf has separate times for failed members and for members that have left, but Hearsay has only one.
        let wanted = failed
            .as_ref()
            .or(left.as_ref())
            .map_or(TOMBSTONE_LIFETIME, |(_, time)| *time);
        let lifetime = *config
            .protocol
            .tombstone_lifetime
            .get_or_insert(wanted.min(TOMBSTONE_LIFETIME));
        for (place, _) in [failed, left]
            .into_iter()
            .flatten()
            .filter(|(_, time)| *time != lifetime)
        {
            let lifetime = humantime::format_duration(lifetime);
            warnings.push(place.differs_warning(format!("members that failed or left are all listed for {lifetime}")));
        }

        // A `coordinates_max` of 0 switches network coordinates off.
        if let Some(place) = self.files.take_if_true("disable_coordinates")?
            && *config.protocol.coordinates_max.get_or_insert(0) != 0
        {
            warnings.push(overridden_warning(&place, "protocol"));
        }
        Ok(())
    }

    /// Imports the log level, the snapshot's place, the reactions to signals, and the event handlers.
    fn import_process_settings(&mut self) -> Result<(), Error> {
        if let Some((place, level)) = self.take_unless_overridden("log_level", "log")? {
            self.settings.program.log = match level.to_lowercase().as_str() {
                "err" => "error".to_owned(),
                level @ ("trace" | "debug" | "info" | "warn" | "error") => level.to_owned(),
                _ => return Err(place.error(format!("{level:?} is none of trace, debug, info, warn, err"))),
            };
        }

        if let Some((_, path)) = self.take_unless_overridden("snapshot_path", "data")? {
            // A separate path leaves Serf's own snapshot untouched, so that the user can go back to Serf.
            self.settings.config.data = Some(format!("{path}.hearsay").into());
        }

        let program = &mut self.settings.program;
        let leaves = self.files.take_if_true("leave_on_terminate")?;
        if !self.settings.explicit_keys.contains("leave_on_terminate") {
            program.leave_on_terminate = leaves.is_some();
        }
        if let Some(place) = leaves
            && !program.leave_on_terminate
        {
            self.settings
                .warnings
                .push(overridden_warning(&place, "leave_on_terminate"));
        }

        program.replay_on_join = self.files.take_if_true("replay_on_join")?.is_some();
        program.skip_leave_on_interrupt = self.files.take_if_true("skip_leave_on_interrupt")?.is_some();
        for (place, text) in self.files.take_list("event_handlers")? {
            let handlers = Handler::parse(&text).map_err(|reason| place.error(reason))?;
            program.event_handlers.extend(handlers);
        }
        Ok(())
    }

    /// Returns the value of Serf's `key` and the place that sets it. If Hearsay's `setting` overrides the key, it adds
    /// a warning and returns `None`.
    fn take_unless_overridden(&mut self, key: &str, setting: &str) -> Result<Option<(KeyLocation, String)>, Error> {
        let mut text = self.files.take_string(key)?;
        if let Some((place, _)) = text.take_if(|_| self.settings.explicit_keys.contains(setting)) {
            self.settings.warnings.push(overridden_warning(&place, setting));
        }
        Ok(text)
    }

    /// Copies the value of Serf's `key` to Hearsay's `setting`, unless that setting was given too.
    fn copy_setting(&mut self, key: &str, setting: &'static str) -> Result<(), Error> {
        let Some((place, text)) = self.take_unless_overridden(key, setting)? else {
            return Ok(());
        };
        self.settings.set(setting, &text).map_err(|reason| place.error(reason))
    }

    /// Reads the duration in Serf's `key`. Returns `None` if the key is missing or zero, since zero stands for the
    /// default.
    fn take_duration(&mut self, key: &str) -> Result<Option<(KeyLocation, Duration)>, Error> {
        let Some((place, text)) = self.files.take_string(key)? else {
            return Ok(None);
        };
        let time = humantime::parse_duration(&text);
        let time = time.map_err(|_| place.error(format!("{text:?} is no duration such as 30s or 24h")))?;
        Ok((!time.is_zero()).then_some((place, time)))
    }
}

/// Returns the warning for a key of Serf that Hearsay's `setting` overrides.
fn overridden_warning(place: &KeyLocation, setting: &str) -> String {
    place.no_effect_warning(format_args!("Hearsay's own setting {setting} overrides it"))
}

/// Splits `HOST`, `HOST:PORT` or `:PORT` into host and port. A bare IPv6 address gets brackets, and an empty host
/// becomes `0.0.0.0`.
fn split_host_port(address: &str) -> (String, Option<&str>) {
    let (host, port) = match address.rsplit_once(':') {
        _ if address.parse::<Ipv6Addr>().is_ok() => return (format!("[{address}]"), None),
        Some((host, port)) if !port.contains([']', '/']) => (host, Some(port)),
        _ => (address, None),
    };
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    (host.to_owned(), port)
}

/// Resolves the address of the RPC server, whose port is optional. IPv4 is preferred, as it is in Serf.
fn resolve_rpc_address(address: &str) -> std::io::Result<SocketAddr> {
    let (host, port) = split_host_port(address);
    let found = format!("{host}:{}", port.unwrap_or(&RPC_PORT.to_string())).to_socket_addrs()?;
    found
        .min_by_key(SocketAddr::is_ipv6)
        .ok_or_else(|| std::io::Error::other("the name has no address"))
}
