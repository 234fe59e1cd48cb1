//! `hearsay account`: lists, adds, changes and removes the accounts of the control server.

use std::collections::BTreeMap;

use clap::Subcommand;
use control::model::account::{ALL, Roles};
use serde::Deserialize;
use serde_json::json;

use super::login;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum AccountCommand {
    /// Add an account, with a password from standard input.
    Add {
        name: String,
        /// Role: viewer, operator, admin, or none for an account that only runs the schedules that it is allowed.
        #[arg(long, default_value = "viewer")]
        role: String,
        /// Cluster in which it has the role. Default: all.
        #[arg(long, default_value = ALL, hide_default_value = true)]
        cluster: String,
        /// For a program: it has tokens only.
        #[arg(long)]
        no_password: bool,
    },
    /// List accounts.
    Ls,
    /// Change a password, which ends all logins with the old one.
    Password { name: String },
    /// Change the role of an account in a cluster.
    Role {
        name: String,
        /// Role: viewer, operator, admin or none.
        role: String,
        /// The cluster. Default: the role that it has in all clusters.
        #[arg(long, default_value = ALL, hide_default_value = true)]
        cluster: String,
    },
    /// Remove an account with its tokens. Its jobs go on.
    Rm { name: String },
}

/// An account as the server's API lists it.
#[derive(Debug, Deserialize)]
struct Account {
    name: String,
    roles: Roles,
    has_password: bool,
}

impl AccountCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let path = |name: &str| format!("/api/accounts/{}", encode(name));
        match self {
            Self::Add { name, role, cluster, no_password } => {
                let password = if no_password {
                    None
                } else {
                    Some(login::read_new_password(&name)?)
                };

                let roles = BTreeMap::from_iter((role != "none").then_some((cluster, role)));
                let body = json!({ "name": name, "password": password, "roles": roles });
                client.send("POST", "/api/accounts", &body.to_string()).await.map(drop)
            }

            Self::Ls => print_accounts(&client.get("/api/accounts").await?, json),

            Self::Password { name } => {
                let password = login::read_new_password(&name)?;
                client
                    .send("PATCH", &path(&name), &json!({ "password": password }).to_string())
                    .await?;
                // The change has ended all logins with the old password, which may include this user's own.
                login::renew(&name, &password).await
            }

            Self::Role { name, role, cluster } => {
                let role = (role != "none").then_some(role);
                let roles = BTreeMap::from([(cluster, role)]);
                client
                    .send("PATCH", &path(&name), &json!({ "roles": roles }).to_string())
                    .await
                    .map(drop)
            }

            Self::Rm { name } => client.send("DELETE", &path(&name), "").await.map(drop),
        }
    }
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
    let row = |Account { name, roles, has_password }: Account| {
        [
            name,
            if has_password { "password" } else { "tokens" }.to_owned(),
            describe_roles(&roles),
        ]
    };

    let head = ["ACCOUNT", "LOGIN", "ROLES"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(accounts.into_iter().map(row)).collect();
    output::print(output::table(&rows))
}
