//! Compares the new container of an update with the old one, and completes its configuration with the settings that
//! only the old one has. With `--no-inherit`, the result only names what is dropped.
//!
//! Docker has already parsed the options of both containers, so the comparison works on the JSON that `docker inspect`
//! prints. "The options" are the options of `docker run` that the update gives for the new container.
//!
//! Options override inherited settings separately for each variable, label, mount point and container port, and for
//! each entry of a list such as `--cap-add`. Any other option replaces the whole setting. A network that is named again
//! keeps its aliases, its fixed address and its gateway priority. What the old container had only from its image comes
//! from the new image, and a fixed MAC address is not kept. The server learns only the names of what is inherited.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::options::RunOptions;

/// The settings that an option may set to their default value, with those options. The JSON alone would not show that
/// the user has set them.
const EXPLICIT_SETTINGS: [(&str, &[&str]); 9] = [
    ("RestartPolicy", &["--restart"]),
    ("User", &["--user", "-u"]),
    ("WorkingDir", &["--workdir", "-w"]),
    ("Entrypoint", &["--entrypoint"]),
    ("Cmd", &["--entrypoint"]),
    ("Privileged", &["--privileged"]),
    ("ReadonlyRootfs", &["--read-only"]),
    ("Memory", &["--memory", "-m"]),
    ("LogConfig", &["--log-driver"]),
];

/// The settings that `ContainerComparison::inherit_settings` skips, because they are compared separately or apply to
/// only one container.
const SKIPPED_SETTINGS: [&str; 19] = [
    "AttachStderr",
    "AttachStdin",
    "AttachStdout",
    "Binds",
    "ConsoleSize",
    "ContainerIDFile",
    "Env",
    "ExposedPorts",
    "Hostname",
    "Image",
    "Labels",
    "MacAddress",
    "Mounts",
    "NetworkMode",
    "PortBindings",
    "StdinOnce",
    "Tmpfs",
    "Volumes",
    "VolumesFrom",
];

/// The lists and maps that options add to, rather than replace, as JSON pointers within `HostConfig`.
const CUMULATIVE_SETTINGS: [&str; 12] = [
    "/CapAdd",
    "/CapDrop",
    "/DeviceCgroupRules",
    "/Devices",
    "/DnsSearch",
    "/ExtraHosts",
    "/GroupAdd",
    "/Links",
    "/LogConfig/Config",
    "/SecurityOpt",
    "/Sysctls",
    "/Ulimits",
];

/// The settings that a container has in each of its networks, apart from its aliases, with their descriptions.
const ENDPOINT_SETTINGS: [(&str, &str); 4] = [
    ("IPAMConfig", "fixed address"),
    ("Links", "links"),
    ("DriverOpts", "driver options"),
    ("GwPriority", "gateway priority"),
];

/// The prefixes of labels by which a tool recognises its own containers. These labels are not inherited.
const TOOL_LABEL_PREFIXES: [&str; 2] = ["hearsay.", "com.docker.compose."];

/// The full configuration of a container, as request bodies for Docker's API. It may contain secrets.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ContainerBlueprint {
    /// The body of the request that creates the container.
    pub(super) create: Value,
    /// The further networks to connect afterwards, each with its endpoint settings.
    pub(super) networks: Vec<(String, Value)>,
}

/// The output of `docker inspect` for the old and the new container. Each `_bare` field describes a container of the
/// same image without any options, and so shows which settings are only defaults.
pub(super) struct ContainerComparison<'a> {
    pub(super) old: &'a Value,
    pub(super) old_bare: &'a Value,
    pub(super) new: &'a Value,
    pub(super) new_bare: &'a Value,
    pub(super) options: &'a RunOptions<'a>,
    /// True unless the update has `--no-inherit`. Networks that cannot be inherited are then left out of the additions.
    pub(super) is_inheriting: bool,
}

/// Returns the elements of a JSON array, or nothing for any other value.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns the fields of a JSON object, or nothing for any other value.
fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Appends an item to a JSON array. Any other value counts as an empty array.
fn push_item(list: &mut Value, item: Value) {
    *list = items(list).cloned().chain([item]).collect();
}

/// Returns whether a setting is unset. Versions of Docker write that in several ways.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(|field| is_unset(field) || field == "no"),
        _ => [Value::Null, json!(false), json!(0), json!("")].contains(value),
    }
}

fn is_equivalent(a: &Value, b: &Value) -> bool {
    a == b || (is_unset(a) && is_unset(b))
}

/// Returns the key of an entry in one of the `CUMULATIVE_SETTINGS` lists. A new entry replaces an old one with the same
/// key.
fn entry_key(list: &str, entry: &Value) -> String {
    let whole = text(entry);
    let before = |separators: &[char]| text(entry).split(separators).next().unwrap_or_default();
    match list {
        "/CapAdd" | "/CapDrop" => return whole.to_uppercase().trim_start_matches("CAP_").to_owned(),
        "/Devices" => text(&entry["PathInContainer"]),
        "/Ulimits" => text(&entry["Name"]),
        "/ExtraHosts" | "/SecurityOpt" => before(&[':', '=']),
        "/Links" => whole.rsplit([':', '/']).next().unwrap_or_default(),
        _ => whole,
    }
    .to_owned()
}

impl ContainerBlueprint {
    /// Returns the configuration of an existing container, given its output of `docker inspect`.
    pub(super) fn from_inspection(container: &Value) -> Self {
        let mut create = container["Config"].clone();
        create["HostConfig"] = container["HostConfig"].clone();
        if !has_own_hostname(container) {
            create["Hostname"] = json!("");
        }

        let mut blueprint = Self { create, networks: Vec::new() };
        for (name, _) in fields(&container["NetworkSettings"]["Networks"]) {
            blueprint.add_network(container, name);
        }
        blueprint
    }

    /// Like [`from_inspection`](Self::from_inspection), but also reuses the container's anonymous volumes.
    pub(super) fn with_anonymous_volumes(container: &Value) -> Self {
        let mut blueprint = Self::from_inspection(container);
        for mount in items(&container["Mounts"]).filter(|mount| is_anonymous(container, mount)) {
            blueprint.add_mount(container, mount);
        }
        blueprint
    }

    /// Returns the network mode: the name of the first network, or `host`, `none` or `container:ID`.
    fn network_mode(&self) -> &str {
        match text(&self.create["HostConfig"]["NetworkMode"]) {
            "default" => "bridge",
            mode => mode,
        }
    }

    /// Returns the endpoint settings for a network, or `None` if the blueprint does not have that network.
    fn endpoint_mut(&mut self, network: &str) -> Option<&mut Value> {
        let further = self
            .networks
            .iter_mut()
            .find(|(name, _)| name == network)
            .map(|(_, endpoint)| endpoint);
        further.or_else(|| {
            self.create
                .pointer_mut("/NetworkingConfig/EndpointsConfig")?
                .get_mut(network)
        })
    }

    /// Adds one of `container`'s networks, with its aliases and other endpoint settings.
    fn add_network(&mut self, container: &Value, name: &str) {
        let network = &container["NetworkSettings"]["Networks"][name];
        let aliases = items(&network["Aliases"]).filter(|alias| !is_short_id(container, text(alias)));
        let mut endpoint = json!({ "Aliases": Vec::from_iter(aliases) });
        for (key, _) in ENDPOINT_SETTINGS {
            endpoint[key] = network[key].clone();
        }

        if name == self.network_mode() || network["NetworkID"] == self.network_mode() {
            let mode = self.network_mode().to_owned();
            self.create["NetworkingConfig"] = json!({ "EndpointsConfig": { mode: endpoint } });
        } else {
            self.networks.push((name.to_owned(), endpoint));
        }
    }

    /// Adds one of `container`'s mounts. It replaces an anonymous volume at the same destination.
    fn add_mount(&mut self, container: &Value, mount: &Value) {
        let source_config = &container["HostConfig"];
        let host_config = &mut self.create["HostConfig"];
        let destination = &mount["Destination"];
        host_config["Mounts"] = items(&host_config["Mounts"])
            .filter(|spec| spec["Target"] != *destination)
            .cloned()
            .collect();

        if let Some(bind) = items(&source_config["Binds"]).find(|bind| is_bind_at(bind, destination)) {
            push_item(&mut host_config["Binds"], bind.clone());
        } else if let Some(spec) = items(&source_config["Mounts"]).find(|spec| spec["Target"] == *destination) {
            let mut spec = spec.clone();
            if mount["Type"] == "volume" {
                spec["Source"] = mount["Name"].clone();
            }
            push_item(&mut host_config["Mounts"], spec);
        } else {
            let mode = if mount["RW"] == false { ":ro" } else { "" };
            let bind = format!("{}:{}{mode}", mount_source(mount), text(destination));
            push_item(&mut host_config["Binds"], bind.into());
        }
    }
}

/// Returns whether a name is the container's short id, which Docker uses as the default host name and as an alias.
fn is_short_id(container: &Value, name: &str) -> bool {
    name.len() == 12 && text(&container["Id"]).starts_with(name)
}

/// Returns whether somebody has chosen the container's host name. A container that shares the network of the host or of
/// another container gets its name from there.
fn has_own_hostname(container: &Value) -> bool {
    let name = text(&container["Config"]["Hostname"]);
    let settings = &container["HostConfig"];
    let is_shared = text(&settings["NetworkMode"]).starts_with("container:") || settings["NetworkMode"] == "host";
    !name.is_empty() && !is_short_id(container, name) && !is_shared && settings["UTSMode"] != "host"
}

/// Returns the name of a volume, or the host's path for any other mount.
fn mount_source(mount: &Value) -> &str {
    text(&mount[if mount["Type"] == "volume" { "Name" } else { "Source" }])
}

/// Returns whether an entry of `Binds`, such as `SOURCE:DESTINATION:ro`, has this destination.
fn is_bind_at(bind: &Value, destination: &Value) -> bool {
    text(bind)
        .split(':')
        .nth(1)
        .is_some_and(|path| std::path::Path::new(path) == text(destination))
}

/// Returns whether a mount is an anonymous volume: it has a random name, and no option of the container asks for it.
pub(super) fn is_anonymous(container: &Value, mount: &Value) -> bool {
    let settings = &container["HostConfig"];
    let name = mount_source(mount);
    let is_named = items(&settings["Binds"]).any(|bind| is_bind_at(bind, &mount["Destination"]))
        || items(&settings["Mounts"]).any(|spec| spec["Source"] == name);
    let is_random = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());

    mount["Type"] == "volume" && is_random && !is_named && is_unset(&settings["VolumesFrom"])
}

/// Something that only the old container has. It includes no value that may be secret.
pub(super) enum InheritedItem {
    /// The name of an environment variable.
    Variable(String),
    /// The key of a label.
    Label(String),
    /// The description of anything else, such as "the network front".
    Other(String),
}

impl fmt::Display for InheritedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) => write!(f, "the variable {name}"),
            Self::Label(key) => write!(f, "the label {key}"),
            Self::Other(description) => f.write_str(description),
        }
    }
}

impl ContainerComparison<'_> {
    /// Returns the new container's configuration, completed with everything that only the old one has, and the list of
    /// these additions.
    pub(super) fn merge(&self) -> (ContainerBlueprint, Vec<InheritedItem>) {
        let mut blueprint = ContainerBlueprint::from_inspection(self.new);
        let others = |descriptions: Vec<String>| descriptions.into_iter().map(InheritedItem::Other);

        let mut additions = Vec::new();
        additions.extend(others(self.inherit_mounts(&mut blueprint)));
        additions.extend(others(self.inherit_ports(&mut blueprint)));
        additions.extend(self.inherit_variables_and_labels(&mut blueprint));
        additions.extend(others(self.inherit_networks(&mut blueprint)));
        additions.extend(others(self.inherit_endpoints(&mut blueprint)));
        additions.extend(others(self.inherit_settings(&mut blueprint)));
        additions.extend(others(self.inherit_list_entries(&mut blueprint)));

        (blueprint, additions)
    }

    /// Adds the old tmpfs mounts, volumes and bind mounts whose paths the options leave free.
    fn inherit_mounts(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let is_taken = |path: &str| {
            !self.new["HostConfig"]["Tmpfs"][path].is_null()
                || items(&self.new["Mounts"])
                    .any(|mount| mount["Destination"] == path && !is_anonymous(self.new, mount))
        };

        let mut descriptions = Vec::new();
        let old_tmpfs = &self.old["HostConfig"]["Tmpfs"];
        for (path, options) in fields(old_tmpfs).filter(|(path, _)| !is_taken(path)) {
            blueprint.create["HostConfig"]["Tmpfs"][path] = options.clone();
            descriptions.push(format!("the tmpfs at {path}"));
        }

        for mount in items(&self.old["Mounts"]) {
            let path = text(&mount["Destination"]);
            if !is_taken(path) && old_tmpfs[path].is_null() {
                blueprint.add_mount(self.old, mount);
                let what = if mount["Type"] == "volume" { "volume" } else { "mount" };
                descriptions.push(format!("the {what} {} at {path}", mount_source(mount)));
            }
        }
        descriptions
    }

    /// Adds the old published and exposed ports, unless the options use the same container port or host port.
    fn inherit_ports(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let new_bindings = &self.new["HostConfig"]["PortBindings"];
        let mut descriptions = Vec::new();
        for (port, bindings) in fields(&self.old["HostConfig"]["PortBindings"]) {
            let protocol = port.rsplit('/').next().unwrap_or_default();
            let taken_ports: Vec<&Value> = fields(new_bindings)
                .filter(|(other, _)| other.ends_with(protocol))
                .flat_map(|(_, others)| items(others))
                .map(|binding| &binding["HostPort"])
                .filter(|host_port| !is_unset(host_port))
                .collect();

            // If the options publish a container port, none of its old bindings is inherited.
            if !new_bindings[port].is_null() {
                continue;
            }
            for binding in items(bindings).filter(|binding| !taken_ports.contains(&&binding["HostPort"])) {
                push_item(
                    &mut blueprint.create["HostConfig"]["PortBindings"][port],
                    binding.clone(),
                );
                blueprint.create["ExposedPorts"][port] = json!({});
                descriptions.push(format!("the port {}:{port}", text(&binding["HostPort"])));
            }
        }

        for (port, _) in fields(&self.old["Config"]["ExposedPorts"]) {
            let is_lacking = self.old_bare["Config"]["ExposedPorts"][port].is_null()
                && self.old["HostConfig"]["PortBindings"][port].is_null()
                && blueprint.create["ExposedPorts"][port].is_null();
            if is_lacking && !blueprint.network_mode().starts_with("container:") {
                blueprint.create["ExposedPorts"][port] = json!({});
                descriptions.push(format!("the exposed port {port}"));
            }
        }
        descriptions
    }

    /// Adds the old environment variables and labels, unless they came from the old image or the options set them.
    fn inherit_variables_and_labels(&self, blueprint: &mut ContainerBlueprint) -> Vec<InheritedItem> {
        let non_default = |container: &Value, bare: &Value| -> Vec<String> {
            let is_non_default = |variable: &&Value| items(&bare["Config"]["Env"]).all(|default| default != *variable);
            items(&container["Config"]["Env"])
                .filter(is_non_default)
                .map(|entry| text(entry).to_owned())
                .collect()
        };
        let name = |variable: &str| variable.split('=').next().unwrap_or_default().to_owned();

        let given = non_default(self.new, self.new_bare);
        let given = given
            .iter()
            .map(String::as_str)
            .chain(self.options.values(&["-e", "--env"]));
        let given = Vec::from_iter(given.map(name));

        let mut additions = Vec::new();
        for variable in non_default(self.old, self.old_bare)
            .into_iter()
            .filter(|entry| !given.contains(&name(entry)))
        {
            let environment = &mut blueprint.create["Env"];
            *environment = items(environment)
                .filter(|other| name(text(other)) != name(&variable))
                .cloned()
                .collect();
            additions.push(InheritedItem::Variable(name(&variable)));
            push_item(environment, variable.into());
        }

        for (key, value) in fields(&self.old["Config"]["Labels"]) {
            let is_non_default = *value != self.old_bare["Config"]["Labels"][key];
            let is_given = self.new["Config"]["Labels"][key] != self.new_bare["Config"]["Labels"][key];
            if is_non_default && !is_given && !TOOL_LABEL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
                blueprint.create["Labels"][key] = value.clone();
                additions.push(InheritedItem::Label(key.to_owned()));
            }
        }
        additions
    }

    /// Adds the old networks, and takes over the old network mode if the options name no network.
    fn inherit_networks(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let old = ContainerBlueprint::from_inspection(self.old);
        let mut descriptions = Vec::new();
        // These modes cannot be combined with any other network.
        let is_exclusive = |mode: &str| matches!(mode, "host" | "none") || mode.starts_with("container:");
        let is_given = !self.options.networks().is_empty();
        let mut new_networks = &self.new["NetworkSettings"]["Networks"];

        if !is_given && old.network_mode() != blueprint.network_mode() {
            blueprint.create["HostConfig"]["NetworkMode"] = old.network_mode().into();
            blueprint.create["NetworkingConfig"] = Value::Null;
            new_networks = &Value::Null;
            descriptions
                .extend(is_exclusive(old.network_mode()).then(|| format!("the network {}", old.network_mode())));
        }

        if is_exclusive(old.network_mode()) {
            return descriptions;
        }
        for (name, _) in
            fields(&self.old["NetworkSettings"]["Networks"]).filter(|(name, _)| new_networks[name].is_null())
        {
            // The default network is not inherited if the options now name a network, because it only stood in for one.
            let is_replaced_default = is_given && name == "bridge" && old.network_mode() == "bridge";
            if !is_replaced_default {
                if !is_exclusive(blueprint.network_mode()) {
                    blueprint.add_network(self.old, name);
                } else if self.is_inheriting {
                    continue;
                }
                descriptions.push(format!("the network {name}"));
            }
        }
        descriptions
    }

    /// Adds the old aliases and `ENDPOINT_SETTINGS` to the networks that both containers have.
    fn inherit_endpoints(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let mut descriptions = Vec::new();
        for (network, old) in fields(&self.old["NetworkSettings"]["Networks"]) {
            let Some(new) = blueprint.endpoint_mut(network) else {
                continue;
            };
            for alias in items(&old["Aliases"]).filter(|alias| !is_short_id(self.old, text(alias))) {
                if items(&new["Aliases"]).all(|other| other != alias) {
                    push_item(&mut new["Aliases"], alias.clone());
                    descriptions.push(format!("the alias {} in the network {network}", text(alias)));
                }
            }

            for (key, what) in ENDPOINT_SETTINGS {
                if is_unset(&new[key]) && !is_unset(&old[key]) {
                    new[key] = old[key].clone();
                    descriptions.push(format!("the {what} in the network {network}"));
                }
            }
        }
        descriptions
    }

    /// Adds the old entries of the `CUMULATIVE_SETTINGS` lists and maps, unless the options have an entry with the same
    /// key.
    fn inherit_list_entries(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let old = &self.old["HostConfig"];
        let given = &self.new["HostConfig"];
        let mut descriptions = Vec::new();
        let keys = |settings: &Value, list| {
            Vec::from_iter(
                settings
                    .pointer(list)
                    .into_iter()
                    .flat_map(items)
                    .map(|entry| entry_key(list, entry)),
            )
        };
        let capabilities = [keys(given, "/CapAdd"), keys(given, "/CapDrop")].concat();

        for list in CUMULATIVE_SETTINGS {
            let settings = &mut blueprint.create["HostConfig"];
            let is_other_driver = list.starts_with("/Log") && settings["LogConfig"]["Type"] != old["LogConfig"]["Type"];
            let mut taken = keys(settings, list);
            let setting = list.split('/').nth(1).unwrap_or_default();
            let Some((old, new)) = old.pointer(list).zip(settings.pointer_mut(list)) else {
                continue;
            };

            if list.starts_with("/Cap") {
                taken.extend_from_slice(&capabilities);
                // An inherited `CapAdd` must not undo a `CapDrop` in the options, nor the other way round. So a
                // capability that the options name only in the other list is removed from this one.
                let given_in_list = keys(given, list);
                let is_kept = |entry: &&Value| {
                    let key = entry_key(list, entry);
                    given_in_list.contains(&key) || !capabilities.contains(&key)
                };
                *new = items(new).filter(is_kept).cloned().collect();
            }

            for entry in items(old).filter(|entry| !taken.contains(&entry_key(list, entry))) {
                push_item(new, entry.clone());
                descriptions.push(format!("{} in the setting {setting}", entry_key(list, entry)));
            }
            for (key, value) in fields(old).filter(|_| !is_other_driver) {
                if new[key].is_null() {
                    new[key] = value.clone();
                    descriptions.push(format!("{key} in the setting {setting}"));
                }
            }
        }
        descriptions
    }

    /// Adds all remaining settings in which the old container differs from its image's defaults, unless the options set
    /// them.
    fn inherit_settings(&self, blueprint: &mut ContainerBlueprint) -> Vec<String> {
        let mut descriptions = Vec::new();
        let is_explicit = |key: &str| {
            EXPLICIT_SETTINGS
                .iter()
                .any(|(setting, flags)| *setting == key && !self.options.values(flags).is_empty())
                || (key == "Cmd" && !self.options.command.is_empty())
        };

        for part in ["Config", "HostConfig"] {
            for (key, value) in fields(&self.old[part]).filter(|(key, _)| !SKIPPED_SETTINGS.contains(&key.as_str())) {
                let is_given = is_explicit(key) || !is_equivalent(&self.new[part][key], &self.new_bare[part][key]);
                let is_lacking =
                    !is_equivalent(value, &self.old_bare[part][key]) && !is_equivalent(value, &self.new[part][key]);
                if is_lacking && !is_given {
                    let settings = if part == "Config" {
                        &mut blueprint.create
                    } else {
                        &mut blueprint.create[part]
                    };
                    settings[key] = value.clone();
                    descriptions.push(format!("the setting {key}"));
                }
            }
        }

        let is_shared = blueprint.network_mode().starts_with("container:");
        if has_own_hostname(self.old) && !has_own_hostname(self.new) && !is_shared {
            blueprint.create["Hostname"] = self.old["Config"]["Hostname"].clone();
            descriptions.push("the setting Hostname".to_owned());
        }
        descriptions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the JSON of a container with an anonymous volume at `/data`, whose name repeats the character `volume`.
    fn container(volume: char, variables: &[&str], settings: &Value, networks: &Value) -> Value {
        json!({
            "Id": "0123456789abcdef",
            "Config": { "Hostname": "0123456789ab", "Env": variables },
            "HostConfig": settings,
            "Mounts": [{ "Type": "volume", "Name": volume.to_string().repeat(64), "Destination": "/data", "RW": true }],
            "NetworkSettings": { "Networks": networks },
        })
    }

    #[test]
    fn only_what_somebody_has_set_and_the_options_leave_out_is_inherited() {
        let usual = json!({ "NetworkMode": "default", "RestartPolicy": { "Name": "no" } });
        let bridge = json!({ "bridge": {} });
        let ports = json!({ "80/tcp": [{ "HostPort": "8080" }], "81/tcp": [{ "HostPort": "8081" }] });
        let settings = json!({ "NetworkMode": "front", "RestartPolicy": { "Name": "always" }, "PortBindings": ports });
        let networks = json!({ "front": { "Aliases": ["0123456789ab", "www"] }, "back": { "GwPriority": 9 } });
        let old = container('a', &["VERSION=1", "KEY=secret", "MODE=old"], &settings, &networks);
        let mut new = container('b', &["VERSION=2", "MODE=new"], &usual, &bridge);
        new["HostConfig"]["PortBindings"] = json!({ "90/tcp": [{ "HostPort": "8081" }] });
        let [old_bare, new_bare] =
            ["VERSION=1", "VERSION=2"].map(|version| container('c', &[version], &usual, &bridge));

        let merge = |arguments: &[&str]| {
            let arguments = Vec::from_iter(arguments.iter().map(ToString::to_string));
            let options = &RunOptions::parse(&arguments);
            ContainerComparison {
                old: &old,
                old_bare: &old_bare,
                new: &new,
                new_bare: &new_bare,
                options,
                is_inheriting: true,
            }
            .merge()
        };

        let (ContainerBlueprint { create, networks }, additions) = merge(&[]);
        let names = Vec::from_iter(additions.iter().map(ToString::to_string));
        let volume = format!("the volume {} at /data", "a".repeat(64));
        let rest = [
            "the port 8080:80/tcp",
            "the variable KEY",
            "the network back",
            "the network front",
        ];
        assert_eq!(names, [&[&*volume][..], &rest, &["the setting RestartPolicy"]].concat());
        assert_eq!(create["Env"], json!(["VERSION=2", "MODE=new", "KEY=secret"]));
        assert_eq!(
            create["HostConfig"]["Binds"],
            json!([format!("{}:/data", "a".repeat(64))])
        );
        assert_eq!(
            create["NetworkingConfig"]["EndpointsConfig"]["front"]["Aliases"],
            json!(["www"])
        );
        assert_eq!((&create["Hostname"], networks.len()), (&json!(""), 1));
        assert_eq!(networks[0].1["GwPriority"], 9);

        assert_eq!(
            merge(&["--restart", "no"]).0.create["HostConfig"]["RestartPolicy"]["Name"],
            "no"
        );
    }

    #[test]
    fn options_add_to_inherited_lists_and_to_a_network_that_they_name_again() {
        let settings = json!({
            "NetworkMode": "front", "CapAdd": ["NET_ADMIN", "SYS_PTRACE"], "ExtraHosts": ["a:10.0.0.1", "b:10.0.0.2"],
            "LogConfig": { "Type": "local", "Config": { "max-size": "1m" } },
        });
        let networks =
            json!({ "front": { "Aliases": ["www"], "GwPriority": 9, "IPAMConfig": { "IPv4Address": "10.0.0.50" } } });
        let mut old = container('a', &[], &settings, &networks);
        old["Config"]["ExposedPorts"] = json!({ "999/tcp": {} });

        let settings = json!({
            "NetworkMode": "front", "CapAdd": null, "CapDrop": ["CAP_SYS_PTRACE"], "ExtraHosts": ["b:10.0.0.3"],
            "LogConfig": { "Type": "local", "Config": { "max-file": "2" } },
        });
        let new = container('b', &[], &settings, &json!({ "front": { "Aliases": ["extra"] } }));
        let bare = &container('c', &[], &json!({}), &json!({}));

        let arguments = ["--network=front".to_owned()];
        let options = &RunOptions::parse(&arguments);
        let (ContainerBlueprint { create, .. }, additions) = ContainerComparison {
            old: &old,
            old_bare: bare,
            new: &new,
            new_bare: bare,
            options,
            is_inheriting: true,
        }
        .merge();
        let names = Vec::from_iter(additions.iter().map(ToString::to_string));

        let expected = [
            "the exposed port 999/tcp",
            "the alias www in the network front",
            "the fixed address in the network front",
            "the gateway priority in the network front",
            "the setting CapAdd",
            "a in the setting ExtraHosts",
            "max-size in the setting LogConfig",
        ];
        assert_eq!(names[1..], expected);
        let settings = &create["HostConfig"];
        let front = &create["NetworkingConfig"]["EndpointsConfig"]["front"];
        assert_eq!(
            (&front["Aliases"], &front["IPAMConfig"]),
            (&json!(["extra", "www"]), &networks["front"]["IPAMConfig"])
        );
        assert_eq!(settings["CapAdd"], json!(["NET_ADMIN"]));
        assert_eq!(settings["ExtraHosts"], json!(["b:10.0.0.3", "a:10.0.0.1"]));
        assert_eq!(
            settings["LogConfig"]["Config"],
            json!({ "max-file": "2", "max-size": "1m" })
        );
    }
}
