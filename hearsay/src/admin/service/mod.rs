//! Implements `hearsay service`, which runs software such as ZooKeeper or Redis on hosts.

mod client;
mod follow;
mod logs;
mod request;
mod show;

use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::{Client, encode};
use crate::error::Error;
use request::{ContentFlags, OldDataFlag, OperationFlags, expand_hosts, parse_pairs, parse_roles};
use show::ServiceStatus;
pub(super) use show::warn_of_members;

pub(super) const EXAMPLES: &str = "\
Examples:
  hearsay service add zk --stack zookeeper --on h1,h2,h3 --set client_port=12181
  hearsay service add fs --stack hdfs --package hadoop.tar.gz --role namenode=h1 --role datanode=all
  hearsay service set zk tick_time=1000 --dry-run
  hearsay service client fs --into conf
  hearsay service revert zk 1
  hearsay service stop zk --on h3
  hearsay service replace zk h1 h4
  hearsay service promote cache h2";

/// A service that exists.
#[derive(Debug, clap::Args)]
pub(crate) struct ServiceSelector {
    /// Name of the service.
    name: String,
    /// Its cluster, if several have a service of this name.
    #[arg(long)]
    cluster: Option<String>,
}

// The arguments that every operation on an existing service takes.
#[derive(Debug, clap::Args)]
pub(crate) struct OperationArguments {
    #[command(flatten)]
    service: ServiceSelector,
    // These flags say how the operation runs, and whether the command waits for it.
    #[command(flatten)]
    manner: OperationFlags,
}

// The arguments of `hearsay service add`.
#[derive(Debug, clap::Args)]
pub(crate) struct ServiceAddArguments {
    /// Name of the service.
    name: String,
    /// The stack: NAME, or NAME=VERSION.
    #[arg(long)]
    stack: String,
    /// Hosts, as for `hearsay exec`. A role with a maximum takes the first ones, and each other role gets the rest.
    #[arg(long, value_name = "HOSTS", required_unless_present = "role")]
    on: Option<String>,
    /// The hosts of one role.
    #[arg(long, value_name = "ROLE=HOSTS")]
    role: Vec<String>,
    /// An optional role that the service should not get by default.
    #[arg(long, value_name = "ROLE")]
    without: Vec<String>,
    /// Choose only among the hosts of this cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// A setting. `hearsay stack show` lists them.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// A service that this one needs.
    #[arg(long = "use", value_name = "SERVICE")]
    uses: Vec<String>,
    #[command(flatten)]
    content: ContentFlags,
    #[command(flatten)]
    old_data: OldDataFlag,
    #[command(flatten)]
    manner: OperationFlags,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ServiceSetArguments {
    #[command(flatten)]
    plain: OperationArguments,
    /// Settings. The others keep their values. Some stacks pass conf.NAME=VALUE to their software as it is.
    #[arg(value_name = "NAME=VALUE", required_unless_present_any = ["unset", "stack", "package", "env_file", "secret"])]
    settings: Vec<String>,
    /// Give a setting its default again.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Another version of its stack: NAME for the latest, or NAME=VERSION.
    #[arg(long)]
    stack: Option<String>,
    #[command(flatten)]
    content: ContentFlags,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Install and start a service. After a failure, the same command continues.
    ///
    /// The software is installed on all hosts first. Then the members start role by role, and must stay healthy.
    /// Nothing is undone after a failure.
    Add(ServiceAddArguments),
    /// List the services.
    Ls {
        /// Only those of this cluster.
        #[arg(long)]
        cluster: Option<String>,
    },
    /// Print the members of a service. Exits with 1 unless each is healthy, or stopped as wanted.
    ///
    /// A member is `unhealthy` if it has exited, has lost its storage, or has failed two checks in a row. It is
    /// `unknown` while its host is not connected, and for up to twelve checks after its start. It is `inconsistent` if
    /// init.sh did not finish, or if the host's record is unreadable.
    ///
    /// A line `unsafe:` names settings that may lose or expose data, and does not change the exit code. A service is
    /// stale, and needs a restart, if a service that it uses has changed, or if a member runs with outdated files.
    Status(ServiceSelector),
    /// Print the settings.
    Settings {
        #[command(flatten)]
        service: ServiceSelector,
        /// A settings version. Default: the current one.
        version: Option<u32>,
    },
    /// Change settings, one member at a time, and roll back if one fails.
    ///
    /// Only members whose files or secrets differ are restarted, and a stopped service stays stopped. With another
    /// version of the stack, settings that you never set take that version's defaults.
    ///
    /// Ctrl-C cancels the change, which is then rolled back. The command does not wait for a rollback that needs an
    /// absent host, or a member that the service cannot spare. The server continues it later, unless `rm`, a `stop` of
    /// all members or an operation with --force abandons it.
    Set(ServiceSetArguments),
    /// Bring back the content of an earlier settings version, as `set` would.
    Revert {
        #[command(flatten)]
        plain: OperationArguments,
        /// The settings version. `hearsay service history` lists them.
        version: u32,
    },
    /// Restart all members, one at a time.
    Restart {
        #[command(flatten)]
        plain: OperationArguments,
        /// Only the members on these hosts.
        #[arg(long, value_name = "HOSTS")]
        on: Option<String>,
    },
    /// Start the members that do not run, except those that are kept down.
    Start {
        #[command(flatten)]
        plain: OperationArguments,
        /// Only the members on these hosts, even if they are kept down. They get all changes that they have missed.
        #[arg(long, value_name = "HOSTS")]
        on: Option<String>,
        #[command(flatten)]
        old_data: OldDataFlag,
    },
    /// Stop all members, or keep some down.
    ///
    /// Nothing starts a member that is kept down, or changes its data: no operation, no rollback and no reboot. It is
    /// left out of the metrics. Other operations do not need its host, except for `rm`. `shrink`, `replace` and
    /// `promote` still apply to it.
    Stop {
        #[command(flatten)]
        plain: OperationArguments,
        /// Only the members on these hosts, each when the service can spare it. They stay down until `start --on`.
        #[arg(long, value_name = "HOSTS")]
        on: Option<String>,
    },
    /// Add members.
    ///
    /// Nothing is undone after a failure, so repeat the command. A new member that has failed is shown as joining, and
    /// `shrink` takes it out again.
    ///
    /// ZooKeeper's clients do not learn of new servers, so give them the new list from `hearsay service client`.
    Grow {
        #[command(flatten)]
        plain: OperationArguments,
        /// The new hosts of one role.
        #[arg(long, value_name = "ROLE=HOSTS", required = true)]
        role: Vec<String>,
        #[command(flatten)]
        old_data: OldDataFlag,
    },
    /// Take members out, also those of a failed `grow` or of a lost host. Their data is set aside on their hosts.
    ///
    /// A healthy member leaves only when the service can spare it. The member of an absent host is stopped when that
    /// host connects again. If the host was removed, stop the member yourself.
    Shrink {
        #[command(flatten)]
        plain: OperationArguments,
        /// The hosts whose members leave.
        #[arg(long, value_name = "HOSTS", required_unless_present = "role")]
        on: Option<String>,
        /// The hosts that leave one role, and keep their others.
        #[arg(long, value_name = "ROLE=HOSTS")]
        role: Vec<String>,
    },
    /// Move the members of one host to another. They get their data from the other members.
    ///
    /// The new host joins first. The old one leaves first if its member is not healthy and its role has a leave.sh,
    /// because a dead member burdens a quorum.
    Replace {
        #[command(flatten)]
        plain: OperationArguments,
        /// The host that leaves. It may be dead.
        old: String,
        /// The host that joins.
        new: String,
        #[command(flatten)]
        old_data: OldDataFlag,
    },
    /// Make a replica the primary, planned or after the primary's death. The former one becomes a replica.
    ///
    /// A promotion that may lose writes needs --accept-loss. It needs --force if another replica has more data, if too
    /// few replicas respond, or if the primary may still be serving but does not hand over. Repeat a promotion that was
    /// interrupted or has ended as INCONSISTENT.
    Promote {
        #[command(flatten)]
        plain: OperationArguments,
        /// The host of the replica.
        host: String,
    },
    /// Print the settings with which clients reach a service.
    Client(client::ServiceClientArguments),
    /// Print the password that was generated for a service.
    ///
    /// This needs the role operator. The password is the named secret CLUSTER.SERVICE.password, which stays after `rm`.
    Password(ServiceSelector),
    /// Print the last output of the members.
    ///
    /// This runs as a job, and needs the role operator.
    Logs(logs::ServiceLogsArguments),
    /// List the operations and settings versions, the newest first.
    History(ServiceSelector),
    /// Wait for the latest operation, and exit with 1 unless it succeeds.
    Follow(ServiceSelector),
    /// Stop and remove a service. Its storage stays on the hosts.
    ///
    /// So do the installed packages, but the settings versions are deleted. A later `add` under this name needs
    /// --old-data.
    Rm(OperationArguments),
}

impl ServiceSelector {
    /// Returns the path of the service in the API. Without `--cluster`, it asks the server which cluster has the
    /// service.
    async fn resolve_path(&self, client: &Client) -> Result<String, Error> {
        let path = |cluster: &str| format!("/api/services/{}/{}", encode(cluster), encode(&self.name));
        let Self { name, cluster } = self;
        hearsay_control::model::text::check_name("the service", name).map_err(Error::usage)?;
        if let Some(cluster) = cluster {
            return Ok(path(cluster));
        }

        let services: Vec<ServiceStatus> = client.get_json("/api/services").await?;
        let clusters: Vec<&str> = services
            .iter()
            .filter(|service| service.name == *name)
            .map(|service| service.cluster.as_str())
            .collect();
        match clusters[..] {
            [cluster] => Ok(path(cluster)),
            [] => Err(Error::Failed(format!(
                "there is no service {name}: `hearsay service ls` lists the services"
            ))),
            _ => Err(Error::Failed(format!(
                "{} have a service {name}: use --cluster",
                clusters.join(" and ")
            ))),
        }
    }
}

impl ServiceCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        // Each command that starts an operation yields the arguments that all operations take, its route and its body.
        let (common, route, body) = match self {
            Self::Add(arguments) => return arguments.run(client, json).await,
            Self::Ls { cluster } => return show::print_list(client, cluster.as_deref(), json).await,
            Self::Status(service) => {
                return show::print_status(client, &service.resolve_path(client).await?, json).await;
            }
            Self::History(service) => {
                return show::print_history(client, &service.resolve_path(client).await?, json).await;
            }
            Self::Settings { service, version } => {
                return show::print_settings(client, &service.resolve_path(client).await?, version, json).await;
            }
            Self::Follow(service) => {
                let status: ServiceStatus = client.get_json(&service.resolve_path(client).await?).await?;
                let id = status.operation.map_or(0, |operation| operation.id);
                // Without `Interrupts`, a signal ends only this command and does not cancel the operation.
                let interrupts = None;
                return follow::run(client, id, json, interrupts).await;
            }

            Self::Set(ServiceSetArguments { plain: common, settings, unset, stack, content }) => {
                let mut settings = parse_pairs(&settings, "a setting is NAME=VALUE")?;
                if let Some(name) = unset.iter().find(|name| settings.contains_key(*name)) {
                    return Err(Error::Usage(format!("{name:?} is both set and unset: choose one")));
                }
                settings.extend(unset.into_iter().map(|name| (name, json!(null))));

                // A wrong name must be found before a large package is uploaded.
                common.service.resolve_path(client).await?;
                let body = json!({ "settings": settings, "stack": stack });
                (common, "settings", content.add_to(client, body).await?)
            }

            Self::Revert { plain: common, version } => (common, "revert", json!({ "version": version })),
            Self::Grow { plain: common, role, old_data } => {
                (common, "grow", old_data.add_to(json!({ "roles": parse_roles(&role)? })))
            }
            Self::Shrink { plain: common, on, role } => (
                common,
                "shrink",
                json!({ "on": expand_hosts(on)?, "roles": parse_roles(&role)? }),
            ),
            Self::Replace { plain: common, old, new, old_data } => {
                (common, "replace", old_data.add_to(json!({ "old": old, "new": new })))
            }
            Self::Promote { plain: common, host } => (common, "promote", json!({ "host": host })),
            Self::Client(arguments) => return arguments.run(client, json).await,
            Self::Password(service) => {
                return client::print_password(client, &service.resolve_path(client).await?, json).await;
            }
            Self::Logs(logs) => return logs.run(client, json).await,
            Self::Restart { plain: common, on } => (common, "restart", hosts_body(on)?),
            Self::Start { plain: common, on, old_data } => (common, "start", old_data.add_to(hosts_body(on)?)),
            Self::Stop { plain: common, on } => (common, "stop", hosts_body(on)?),
            Self::Rm(common) => (common, "remove", json!({})),
        };

        let path = format!("{}/{route}", common.service.resolve_path(client).await?);
        let method = if route == "settings" { "PUT" } else { "POST" };
        common.manner.run(client, (method, &path), body, json).await
    }
}

/// Returns the body of a request that `--on` may limit to some hosts. Without the flag it lacks the field, which older
/// servers would refuse.
fn hosts_body(on: Option<String>) -> Result<Value, Error> {
    Ok(expand_hosts(on)?.map_or(json!({}), |on| json!({ "on": on })))
}

impl ServiceAddArguments {
    async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            name,
            stack,
            on,
            role,
            without,
            old_data,
            cluster,
            set,
            uses,
            content,
            manner: flags,
        } = self;
        let on = expand_hosts(on)?;
        let mut body = json!({
            "name": name, "stack": stack, "on": on, "roles": parse_roles(&role)?, "cluster": cluster, "uses": uses,
            "settings": parse_pairs(&set, "a setting is NAME=VALUE")?,
        });
        if !without.is_empty() {
            body["without"] = without.into();
        }

        let body = content.add_to(client, old_data.add_to(body)).await?;
        flags.run(client, ("POST", "/api/services"), body, json).await
    }
}
