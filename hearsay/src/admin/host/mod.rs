//! `hearsay host`: lists, shows, adds, labels, moves and removes the hosts of the control server.

pub(super) mod ansible;
mod show;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Subcommand;
use hearsay_control::model::host::ClonedKey;
use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{import, label, target};
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// List hosts.
    Ls {
        /// Choice of hosts, as for `hearsay exec`.
        #[arg(long, default_value = "")]
        on: String,
        /// Print a dynamic inventory for Ansible, with the groups and the variables.
        ///
        /// A label X=true is the group X, any other label k=v is the group k_v, and the cluster is cluster_NAME.
        #[arg(long)]
        ansible: bool,
    },
    /// Show a host with its labels, its variables, its machine and its software.
    Show {
        /// Name of the host.
        name: String,
    },
    /// Print the commands that make a machine a host. Its shell can read them: hearsay host add | ssh root@h4 sh
    ///
    /// They contain a join token. Whoever has it can add a machine, which gets the jobs for `all` and the key of the
    /// gossip network. A host that is replaced keeps its labels, and its open tasks fail. It can be replaced only
    /// within its cluster.
    Add {
        /// Name of the host, which it takes over if there is one. Default: any new name.
        name: Option<String>,
        /// Cluster of the host. Default: that of the host that it replaces, or "default".
        #[arg(long)]
        cluster: Option<String>,
        /// Number of machines that can use it.
        #[arg(long, default_value_t = 1)]
        uses: u32,
        /// Time for which it can be used.
        #[arg(long, default_value = "1h", value_name = "TIME")]
        valid: String,
        /// Reach it by SSH, such as root@db1, with nothing installed on it. The commands are then for another machine.
        /// A login other than root needs sudo without a password for `--user`, root's files and `reboot`.
        #[arg(long, value_name = "DESTINATION", requires = "name", conflicts_with = "uses")]
        #[arg(value_parser = crate::destination::check)]
        ssh: Option<String>,
    },
    /// Add, remove or replace the labels of hosts.
    Label(label::HostLabelArguments),
    /// Move a host to another cluster. It keeps its labels, and its agent goes on running.
    ///
    /// It needs the role admin in both clusters. It is refused while the host has an open job or batch, or a member of
    /// a service. The host's earlier jobs stay with their cluster.
    Move {
        /// Name of the host.
        name: String,
        /// Its new cluster.
        #[arg(long)]
        cluster: String,
    },
    /// Turn the groups of an Ansible inventory into labels GROUP=true, and store its variables.
    ///
    /// A host also gets the labels of its groups' parents. No host is enrolled. Hosts are matched by name, then by
    /// `ansible_host`, and then by their gossip address. ansible.cfg is not read. The groups all,
    /// ungrouped, address, cluster and slots give no label, nor does a group whose name is not valid for one.
    ///
    /// Nothing changes if a host has one of the labels with another value, or would get more than 64 labels. A label is
    /// removed only if the inventory still has both the host and the group, unless --prune is given.
    ///
    /// A host of the inventory gets exactly the variables that Ansible gives it, also from `group_vars` and `host_vars`
    /// beside the inventory. Passwords for connections and what Vault has encrypted are left out.
    ///
    /// With --json, the result has `hosts`, `not_enrolled` and `skipped_groups`. Each of `hosts` has `host`, `alias`,
    /// `added`, `removed`, `kept` and `variables`, and `error` if its change has failed. `variables` has the names
    /// that are `added`, `changed` and `removed`.
    Import(import::HostImportArguments),
    /// Remove a host. Its tasks fail, and its agent ends their commands.
    ///
    /// The machine keeps the key of the gossip network. Replace that key if you no longer trust the machine.
    Rm {
        /// Name of the host.
        name: String,
    },
}

/// A host as the server's API lists it.
#[derive(Debug, Deserialize)]
struct Host {
    name: String,
    cluster: String,
    labels: BTreeMap<String, String>,
    /// The agent's report about its host, such as the operating system and the agent's version.
    facts: Value,
    /// True if the host's agent has a session with the server.
    connected: bool,
    /// Whether gossip considers the host alive, or `None` if that is unknown.
    alive: Option<bool>,
    gossip_address: String,
    clone: Option<ClonedKey>,
    enrolled_at: Time,
    seen_at: Time,
}

impl Host {
    fn gossip_state(&self) -> &'static str {
        match self.alive {
            Some(true) => "alive",
            Some(false) => "dead",
            None if self.facts["ssh"].is_string() => "by ssh",
            None => "unknown",
        }
    }

    fn session_state(&self) -> String {
        match (self.connected, self.seen_at) {
            (true, _) if self.clone.is_some() => "connected, CLONED".to_owned(),
            (true, _) => "connected".to_owned(),
            (false, Time(0)) => "never".to_owned(),
            (false, Time(seen)) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                let seconds = now.saturating_sub(Duration::from_millis(seen)).as_secs();
                format!("lost {} ago", humantime::format_duration(Duration::from_secs(seconds)))
            }
        }
    }

    fn agent_version(&self) -> &str {
        match self.facts["agent"].as_str() {
            // All releases before 0.1.4 report this number.
            Some("0.1.0") => "<0.1.4",
            reported => reported.unwrap_or_default(),
        }
    }

    /// Returns the labels as `KEY=VALUE`, separated by commas.
    fn label_list(&self) -> String {
        let labels = self.labels.iter().map(|(key, value)| format!("{key}={value}"));
        labels.collect::<Vec<_>>().join(",")
    }
}

/// The server's response with a join token, which lets a machine enrol as a host.
#[derive(Debug, Deserialize)]
struct JoinToken {
    token: String,
}

impl HostCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Ls { on, ansible: true } => {
                ansible::print(client, &parse::<Vec<Host>>(&fetch_hosts(client, &on).await?)?).await
            }
            Self::Ls { on, ansible: false } => print_hosts(&fetch_hosts(client, &on).await?, json),
            Self::Show { name } => show::run(client, &name, json).await,
            Self::Add { name, cluster, uses, valid, ssh } => {
                let mut body = json!({ "cluster": cluster, "uses": uses, "valid": valid });
                if let Some(name) = &name {
                    body["host"] = name.as_str().into();
                }
                let text = client.send("POST", "/api/join-tokens", &body.to_string()).await?;
                if json {
                    return output::print_json(&text);
                }

                let JoinToken { token } = parse(&text)?;
                if let (Some(name), Some(destination)) = (&name, ssh) {
                    return output::print(commands_for_ssh(name, &destination, &token, &valid));
                }

                // The commands append to `host.env`, which keeps the host's other settings: of two assignments, systemd
                // takes the later one.
                //
                // The name is set explicitly, because the machine may call itself otherwise, such as h4.example.org. It
                // needs no escaping, because the server has checked it.
                let variable = name
                    .as_ref()
                    .map_or_default(|name| format!("echo 'HEARSAY_NAME={name}' >> /etc/hearsay/host.env\n"));
                let flag = name.map_or_default(|name| format!(" --name {name}"));

                output::print(format_args!(
                    "# On the new host, as root. It works for {valid}.\n\
                     (umask 077; printf '\\n%s\\n' 'HEARSAY_SERVER={token}' >> /etc/hearsay/host.env)\n\
                     {variable}systemctl disable --now hearsay-agent\n\
                     systemctl enable hearsay-host && systemctl restart hearsay-host\n\
                     # Without systemd, paste the value of HEARSAY_SERVER into: hearsay agent --data DIR{flag} --server -"
                ))
            }

            Self::Label(arguments) => arguments.run(client).await,

            Self::Move { name, cluster } => {
                let path = format!("/api/hosts/{}/move", encode(&name));
                let text = client
                    .send("POST", &path, &json!({ "cluster": cluster }).to_string())
                    .await?;
                if json {
                    output::print_json(&text)
                } else {
                    output::print(format_args!("{name} is in the cluster {cluster}"))
                }
            }

            Self::Import(arguments) => arguments.run(client, json).await,

            Self::Rm { name } => {
                client
                    .send("DELETE", &format!("/api/hosts/{}", encode(&name)), "")
                    .await?;
                // This warns of each service that still has a member on the removed host.
                super::service::warn_of_members(client, &name).await;
                Ok(())
            }
        }
    }
}

/// Returns the shell commands that start an agent which manages a host over SSH from another machine. The commands
/// first test the SSH login in the way that the agent will use it.
fn commands_for_ssh(name: &str, destination: &str, token: &str, valid: &str) -> String {
    format!(
        "# As root on a machine that has hearsay, and a key for {destination}. It works for {valid}.\n\
         ssh -n -o BatchMode=yes -o StrictHostKeyChecking=yes '{destination}' true &&\n\
         (umask 077; mkdir -p /etc/hearsay/ssh &&\n\
         printf '%s\\n' '' 'HEARSAY_SSH={destination}' 'HEARSAY_SERVER={token}' >> /etc/hearsay/ssh/{name}.env) &&\n\
         systemctl enable hearsay-ssh@{name}.service && systemctl restart hearsay-ssh@{name}.service\n\
         # Without systemd, paste the value of HEARSAY_SERVER into:\n\
         # hearsay agent --ssh '{destination}' --name {name} --data DIR --server -"
    )
}

/// Returns the JSON of the chosen hosts. An empty `on` chooses all.
async fn fetch_hosts(client: &Client, on: &str) -> Result<String, Error> {
    let filter = if on.is_empty() {
        String::new()
    } else {
        // Each `@FILE` is replaced by the hosts that it lists. The empty path stands for the working directory.
        format!("?on={}", encode(&target::expand_host_files(on, Path::new(""))?))
    };
    client.get(&format!("/api/hosts{filter}")).await
}

fn print_hosts(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let hosts: Vec<Host> = parse(text)?;
    let row = |host: &Host| {
        [
            host.name.clone(),
            host.cluster.clone(),
            host.gossip_state().to_owned(),
            host.session_state(),
            output::escape(host.facts["system"].as_str().unwrap_or_default()),
            output::escape(host.agent_version()),
            output::escape(&host.label_list()),
        ]
    };

    let head = ["HOST", "CLUSTER", "GOSSIP", "SESSION", "SYSTEM", "VERSION", "LABELS"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(hosts.iter().map(row)).collect();
    output::print(output::table(&rows))?;

    let mut clones = hosts
        .iter()
        .filter_map(|host| Some(host.clone.as_ref()?.describe(&host.name)));
    clones.try_for_each(output::print)
}
