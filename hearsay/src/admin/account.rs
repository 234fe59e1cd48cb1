//! `hearsay account`: lists, adds, changes and removes the accounts of the control server.

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use hearsay_control::model::account::{ALL, Roles};
use serde::Deserialize;
use serde_json::{Value, json};

use super::login;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum AccountCommand {
    /// Add an account, with a password from standard input.
    Add {
        /// Name of the account.
        name: String,
        /// Role: viewer, operator, admin, or none for an account that only runs the schedules that it is allowed.
        #[arg(long, default_value = "viewer")]
        role: String,
        /// Cluster in which it has the role, or '*' for all. Required if there are several.
        #[arg(long)]
        cluster: Option<String>,
        /// For a program: it has tokens only.
        #[arg(long)]
        no_password: bool,
    },
    /// List accounts.
    Ls,
    /// Change a password, which ends the account's logins and tokens. Unless you are an admin, it asks for the old one.
    Password {
        /// Name of the account.
        name: String,
        /// Leave the account's tokens for programs valid.
        #[arg(long)]
        keep_tokens: bool,
    },
    /// Change the role of an account in a cluster.
    ///
    /// The change is refused if another of its roles would keep the right that it takes away. The last admin of all
    /// clusters with a password can neither lose that role nor be removed.
    Role {
        /// Name of the account.
        name: String,
        /// Role: viewer, operator, admin or none.
        role: String,
        /// The cluster, or '*' for all. Required if there are several, except that `none` then removes every role.
        #[arg(long)]
        cluster: Option<String>,
    },
    /// Let accounts log in again after a restore, with the roles and passwords of the backup.
    #[command(group = clap::ArgGroup::new("accounts").required(true))]
    Confirm {
        /// Names of the accounts.
        #[arg(group = "accounts")]
        names: Vec<String>,
        /// All that are held.
        #[arg(long, group = "accounts")]
        all: bool,
    },
    /// Remove an account with its tokens. Its jobs go on.
    Rm {
        /// Name of the account.
        name: String,
    },
}

/// An account as the server's API lists it.
#[derive(Debug, Deserialize)]
struct Account {
    name: String,
    roles: Roles,
    has_password: bool,
    #[serde(default)]
    held: bool,
}

#[derive(Deserialize)]
struct InCluster {
    cluster: String,
}

impl AccountCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Add { name, role, cluster, no_password } => {
                let mut roles = BTreeMap::new();
                if role != "none" {
                    roles.insert(choose_cluster(client, cluster).await?, role);
                }
                let password = if no_password {
                    None
                } else {
                    Some(login::read_new_password(&name)?)
                };

                let body = json!({ "name": name, "password": password, "roles": roles });
                client.send("POST", "/api/accounts", &body.to_string()).await.map(drop)
            }

            Self::Ls => print_accounts(&client.get("/api/accounts").await?, json),

            Self::Password { name, keep_tokens } => change_password(client, &name, keep_tokens).await,
            Self::Role { name, role, cluster } => change_role(client, &name, role, cluster).await,

            Self::Confirm { mut names, all } => {
                if all {
                    let accounts: Vec<Account> = client.get_json("/api/accounts").await?;
                    names.extend(accounts.into_iter().filter(|it| it.held).map(|it| it.name));
                }
                for name in names {
                    client.send("POST", &format!("{}/confirm", path(&name)), "").await?;
                    output::print(format_args!("confirmed {name}"))?;
                }
                Ok(())
            }

            Self::Rm { name } => client.send("DELETE", &path(&name), "").await.map(drop),
        }
    }
}

fn path(name: &str) -> String {
    format!("/api/accounts/{}", encode(name))
}

/// Returns the cluster that `--cluster` names. The flag may be left out only where it could not narrow anything.
async fn choose_cluster(client: &Client, flag: Option<String>) -> Result<String, Error> {
    if let Some(cluster) = flag {
        return Ok(cluster);
    }

    let hosts: Vec<InCluster> = client.get_json("/api/hosts").await?;
    let clusters = BTreeSet::from_iter(hosts.into_iter().map(|host| host.cluster));
    if clusters.len() > 1 {
        return Err(Error::Usage(format!(
            "there are several clusters ({}): add --cluster NAME, or --cluster '*' for all",
            Vec::from_iter(clusters).join(", ")
        )));
    }
    Ok(ALL.to_owned())
}

async fn change_role(client: &Client, name: &str, role: String, cluster: Option<String>) -> Result<(), Error> {
    let role = (role != "none").then_some(role);
    let mut roles = BTreeMap::new();

    // Without a cluster, the role is to be the account's only one.
    if cluster.is_none() {
        let accounts: Vec<Account> = client.get_json("/api/accounts").await?;
        let present = accounts.into_iter().filter(|account| account.name == name);
        roles.extend(
            present
                .flat_map(|account| account.roles.0.into_keys())
                .map(|cluster| (cluster, None)),
        );
    }
    let cluster = match cluster {
        None if role.is_none() => ALL.to_owned(),
        flag => choose_cluster(client, flag).await?,
    };
    roles.insert(cluster, role);

    let changed = client
        .send("PATCH", &path(name), &json!({ "roles": roles }).to_string())
        .await?;
    let Account { roles, .. } = parse(&changed)?;
    output::warn(format_args!("the roles of {name}: {}", describe_roles(&roles)));
    Ok(())
}

async fn change_password(client: &Client, name: &str, keep_tokens: bool) -> Result<(), Error> {
    let mut body = json!({});
    let caller: Value = client.get_json("/api/whoami").await?;
    if caller["name"] == name && caller["roles"][ALL] != "admin" {
        body["old_password"] = login::read_hidden(&format!("old password of {name}: "), "password")?.into();
    }
    if keep_tokens {
        body["keep_tokens"] = true.into();
    }
    let password = login::read_new_password(name)?;
    body["password"] = password.as_str().into();

    let tokens: Vec<Value> = client.get_json("/api/tokens?limit=1000").await?;
    client.send("PATCH", &path(name), &body.to_string()).await?;
    let is_ended = |token: &&Value| !keep_tokens && token["account"] == name && token["purpose"] == "api";
    if let count @ 1.. = tokens.iter().filter(is_ended).count() {
        output::warn(format_args!(
            "this has ended the tokens of {name} ({count}): `hearsay token add` makes new ones"
        ));
    }

    // The change has ended all logins with the old password, which may include this user's own.
    login::renew(name, &password).await
}

/// Returns a list such as `viewer, operator in web`, or `none`.
pub(super) fn describe_roles(Roles(role_by_cluster): &Roles) -> String {
    if role_by_cluster.is_empty() {
        return "none".to_owned();
    }

    let roles = role_by_cluster.iter().map(|(cluster, role)| match cluster.as_str() {
        ALL => role.name().to_owned(),
        cluster => format!("{} in {cluster}", role.name()),
    });
    roles.collect::<Vec<_>>().join(", ")
}

/// Prints the server's JSON list of accounts, as it is or as a table.
fn print_accounts(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let accounts: Vec<Account> = parse(text)?;
    let row = |Account { name, roles, has_password, held }: Account| {
        let login = if has_password { "password" } else { "tokens" };
        [
            name,
            if held { "HELD" } else { login }.to_owned(),
            describe_roles(&roles),
        ]
    };

    let head = ["ACCOUNT", "LOGIN", "ROLES"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(accounts.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}
