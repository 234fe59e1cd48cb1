//! Stores accounts, their roles and tokens, and builds the SQL conditions that decide what an account may see.
//!
//! The arguments of the functions that build conditions are SQL expressions, such as `?1` or `task.host`, not values.
//! A role in the cluster `ALL`, which is `*`, applies to all clusters. The key of a removed host is kept in the table
//! `token`, with the purpose `removed`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hearsay_control::engine::{Problem, Refusal};
use hearsay_control::model::account::{ALL, Role, Roles};
use hearsay_control::model::event;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use serde::Serialize;

use super::database::{Database, SqlRow, params};
use super::rows::{self, read_name, read_optional_u64, read_u64, sql_int};
use super::{Result, Store, Token, TokenPurpose};

/// A change to accounts or tokens.
#[derive(Debug, Clone)]
pub(crate) enum AccessChange {
    AddAccount {
        name: String,
        /// The hash of the password. Without a password, the account can only use tokens.
        password: Option<String>,
        roles: Roles,
        at: Time,
    },
    EditAccount {
        name: String,
        /// The hash of a new password. Setting one revokes the account's logins.
        password: Option<String>,
        /// True if a new password leaves the account's tokens for programs valid.
        keeps_tokens: bool,
        /// The new roles by cluster. `None` removes the role in that cluster, and other clusters are unaffected.
        roles: BTreeMap<String, Option<Role>>,
    },
    RemoveAccount(String),
    AddToken(Token),
    /// Adds a program's token that has a name for people.
    AddNamedToken(Token, String),
    /// Adds the token of a login. `password` is the hash that was verified, and must still be the account's.
    LogIn {
        token: Token,
        password: Option<String>,
        /// The address of the caller.
        from: IpAddr,
    },
    RemoveToken(u64),
    /// Releases an account that a restore has held.
    ConfirmAccount(String),
    /// Releases a token that a restore has held.
    ConfirmToken(u64),
}

/// An account.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Account"))]
pub(crate) struct AccountRow {
    pub(crate) name: String,
    /// Role by cluster. `*` means all clusters.
    pub(crate) roles: Roles,
    pub(crate) has_password: bool,
    pub(crate) created_at: Time,
    /// True from a restore until an admin confirms the account.
    pub(crate) held: bool,
}

/// A token, without its secret.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Token"))]
pub(crate) struct TokenRow {
    pub(crate) id: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["login", "api", "join"])))]
    purpose: String,
    pub(crate) account: Option<String>,
    cluster: Option<String>,
    host: Option<String>,
    uses_left: Option<u64>,
    expires_at: Time,
    name: Option<String>,
    pub(crate) last_used_at: Option<Time>,
    /// True from a restore until an admin confirms the token.
    held: bool,
    #[serde(skip)]
    pub(crate) hash: String,
}

/// The columns that `read_token_row` reads.
const TOKEN_COLUMNS: &str =
    "id, purpose, account, cluster, host, uses_left, expires_at, name, last_used_at, hash, is_held";

/// Returns an SQL condition that holds if the account sees all clusters.
pub(super) fn sees_all(account: &str) -> String {
    format!("EXISTS (SELECT 1 FROM permission WHERE account = {account} AND cluster = '{ALL}')")
}

/// Returns an SQL expression for the cluster of a host. That is the last cluster for a removed host, and `ALL` for an
/// unknown host.
pub(super) fn cluster_of_host(host: &str) -> String {
    format!(
        "coalesce((SELECT cluster FROM host AS home WHERE home.name = {host}),
           (SELECT cluster FROM token WHERE purpose = 'removed' AND token.host = {host} ORDER BY id DESC LIMIT 1), '{ALL}')"
    )
}

/// Returns an SQL expression for the cluster in which the current row of `task` or `event` happened.
fn cluster_of_row(table: &str) -> String {
    format!(
        "coalesce({table}.former_cluster, {})",
        cluster_of_host(&format!("{table}.host"))
    )
}

/// Returns an SQL condition that holds if the account has a role in the host's own cluster.
pub(super) fn sees_host(account: &str, host: &str) -> String {
    sees_cluster(account, &cluster_of_host(host))
}

fn sees_cluster(account: &str, cluster: &str) -> String {
    format!("EXISTS (SELECT 1 FROM permission WHERE account = {account} AND permission.cluster = {cluster})")
}

/// Returns an SQL condition that holds if the account sees all hosts of a job.
pub(super) fn sees_job(account: &str, job: &str) -> String {
    let sees_all = sees_all(account);
    let sees_host = sees_cluster(account, &cluster_of_row("task"));
    format!(
        "({sees_all} OR EXISTS (SELECT 1 FROM task WHERE job_id = {job})
           AND NOT EXISTS (SELECT 1 FROM task WHERE job_id = {job} AND NOT {sees_host}))"
    )
}

/// Returns an SQL condition that holds if the account sees the current row of `event`. It must see the event's host or,
/// for an event without a host, its job, batch or schedule.
pub(super) fn sees_event(account: &str) -> String {
    let sees_all = sees_all(account);
    let sees_host = sees_cluster(account, &cluster_of_row("event"));
    let job_is_visible = sees_job(account, "event.job_id");
    let batch_is_visible = super::batches::sees_batch_event(account);
    let subject = format!(
        "{job_is_visible} OR {batch_is_visible} OR {}",
        super::schedules::sees_schedule_event(account)
    );
    format!("({sees_all} OR event.host IS NOT NULL AND {sees_host} OR event.host IS NULL AND ({subject}))")
}

impl Store {
    /// Returns the clusters in which a job has run, with [`ALL`] for a host that is no longer known. The list is empty
    /// if the job does not exist.
    pub(crate) fn clusters_of_job(&self, id: JobId) -> Result<Vec<String>> {
        self.clusters_of_tasks(id, &cluster_of_row("task"))
    }

    /// Returns the clusters that a job's hosts are in now.
    pub(crate) fn present_clusters_of_job(&self, id: JobId) -> Result<Vec<String>> {
        self.clusters_of_tasks(id, &cluster_of_host("task.host"))
    }

    fn clusters_of_tasks(&self, id: JobId, cluster: &str) -> Result<Vec<String>> {
        let sql = format!("SELECT DISTINCT {cluster} FROM task WHERE job_id = ?1");
        self.query_all(&sql, params![sql_int(id)], |row| row.get(0))
    }

    /// Returns the account with this name, or with `None` all accounts, sorted by name.
    pub(crate) fn accounts(&self, name: Option<&str>) -> Result<Vec<AccountRow>> {
        let sql = "SELECT name, password, created_at, is_held FROM account WHERE ?1 IS NULL OR name = ?1 ORDER BY name";
        let read = |row: &SqlRow| {
            let has_password = row.get::<Option<String>>(1)?.is_some();
            Ok(AccountRow {
                name: row.get(0)?,
                roles: Roles::default(),
                has_password,
                created_at: Time(read_u64(row, 2)?),
                held: read_u64(row, 3)? != 0,
            })
        };
        let mut accounts = self.query_all(sql, params![name], read)?;

        for account in &mut accounts {
            account.roles = self.roles(&account.name)?;
        }
        Ok(accounts)
    }

    pub(crate) fn roles(&self, account: &str) -> Result<Roles> {
        let sql = "SELECT cluster, role FROM permission WHERE account = ?1";
        let roles = self.query_all(sql, params![account], |row| Ok((row.get(0)?, read_name(row, 1)?)))?;
        Ok(Roles(roles.into_iter().collect()))
    }

    /// Returns the valid tokens that belong to an account or that it may revoke as an admin, the newest first.
    pub(crate) fn tokens(&self, account: &str, before: Option<u64>, limit: u64, now: Time) -> Result<Vec<TokenRow>> {
        let sql = format!(
            "SELECT {TOKEN_COLUMNS} FROM token
             WHERE id < ?2 AND purpose <> 'removed' AND expires_at > ?4 AND (uses_left IS NULL OR uses_left > 0) AND (account = ?1
               OR EXISTS (SELECT 1 FROM permission WHERE permission.account = ?1 AND role = 'admin'
                          AND (permission.cluster = '*' OR permission.cluster = token.cluster)))
             ORDER BY id DESC LIMIT ?3"
        );
        let before = before.map_or(i64::MAX, sql_int);
        self.query_all(
            &sql,
            params![account, before, sql_int(limit), sql_int(now.0)],
            read_token_row,
        )
    }

    /// Returns the token with this hash, as the API shows it.
    pub(crate) fn token_row(&self, hash: &str) -> Result<Option<TokenRow>> {
        let sql = format!("SELECT {TOKEN_COLUMNS} FROM token WHERE hash = ?1");
        self.query_one(&sql, params![hash], read_token_row)
    }

    pub(crate) fn clusters_with_hosts(&self) -> Result<Vec<String>> {
        self.query_all("SELECT DISTINCT cluster FROM host", &[], |row| row.get(0))
    }

    /// Returns the reason why a change is impossible. With `None`, the change cannot make the transaction fail.
    pub(crate) fn refuse_access_change(&self, change: &AccessChange) -> Result<Option<Refusal>> {
        let refuse = |problem, detail| Ok(Some(Refusal::new(problem, detail)));
        let missing = |name: &str| {
            let detail = format!("there is no account {name}: `hearsay account ls` lists the accounts");
            refuse(Problem::Missing, detail)
        };
        let exists = |name: &str| self.accounts(Some(name)).map(|found| !found.is_empty());

        match change {
            AccessChange::AddAccount { name, .. } if exists(name)? => refuse(
                Problem::Conflict,
                format!("there is an account {name} already: choose another name"),
            ),
            AccessChange::EditAccount { name, .. }
            | AccessChange::RemoveAccount(name)
            | AccessChange::ConfirmAccount(name)
                if !exists(name)? =>
            {
                missing(name)
            }
            AccessChange::AddToken(Token { purpose: TokenPurpose::Api { account }, .. })
            | AccessChange::AddNamedToken(Token { purpose: TokenPurpose::Api { account }, .. }, _)
                if !exists(account)? =>
            {
                missing(account)
            }
            AccessChange::LogIn {
                token: Token { purpose: TokenPurpose::Login { account }, .. },
                password,
                ..
            } if self.password_hash(account)? != *password => refuse(
                Problem::Conflict,
                format!("{account} has a new password: log in with that one"),
            ),
            AccessChange::RemoveAccount(name) if self.is_last_admin(name)? => refuse_last_admin(name),
            AccessChange::EditAccount { name, roles, .. }
                if roles.get(ALL).is_some_and(|role| *role != Some(Role::Admin)) && self.is_last_admin(name)? =>
            {
                refuse_last_admin(name)
            }
            AccessChange::EditAccount { name, roles, .. } => match self.roles(name)?.overruling(roles) {
                Some((cluster, role)) => refuse(Problem::Conflict, describe_remaining_role(name, role, &cluster)),
                None => Ok(None),
            },
            _ => Ok(None),
        }
    }

    /// Returns whether `name` is the only account that can log in with a password and manage accounts.
    fn is_last_admin(&self, name: &str) -> Result<bool> {
        let sql = "SELECT name FROM account JOIN permission ON permission.account = name
             WHERE cluster = '*' AND role = 'admin' AND password IS NOT NULL AND is_held = 0";
        let admins: Vec<String> = self.query_all(sql, &[], |row| row.get(0))?;
        Ok(admins == [name])
    }
}

fn read_token_row(row: &SqlRow) -> Result<TokenRow> {
    Ok(TokenRow {
        id: read_u64(row, 0)?,
        purpose: row.get(1)?,
        account: row.get(2)?,
        cluster: row.get(3)?,
        host: row.get(4)?,
        uses_left: read_optional_u64(row, 5)?,
        expires_at: Time(read_u64(row, 6)?),
        name: row.get(7)?,
        last_used_at: read_optional_u64(row, 8)?.map(Time),
        hash: row.get(9)?,
        held: read_u64(row, 10)? != 0,
    })
}

fn describe_remaining_role(name: &str, role: Role, cluster: &str) -> String {
    let role = role.name();
    let place = if cluster == ALL { "all clusters" } else { cluster };
    format!(
        "{name} would remain {role} through the role in {place}, so nothing was changed. Lower that role too with \
         `hearsay account role {name} ROLE --cluster '{cluster}'`, or take all roles away with `hearsay account role \
         {name} none`"
    )
}

fn refuse_last_admin(name: &str) -> Result<Option<Refusal>> {
    let detail = format!("{name} is the last admin of all clusters with a password: make another one first");
    Ok(Some(Refusal::new(Problem::Conflict, detail)))
}

impl AccessChange {
    /// Returns the kind and the detail of the event that records this change. The driver describes a login
    /// itself.
    pub(crate) fn event(&self) -> Option<(&'static str, String)> {
        let describe_roles = |roles: &mut dyn Iterator<Item = (&String, Option<Role>)>| {
            let roles = roles.map(|(cluster, role)| format!("{} in {cluster}", role.map_or("nothing", Role::name)));
            roles.collect::<Vec<_>>().join(", ")
        };

        let (what, detail) = match self {
            Self::AddAccount { name, roles, .. } => {
                let roles = describe_roles(&mut roles.0.iter().map(|(cluster, role)| (cluster, Some(*role))));
                (event::ACCOUNT_ADDED, format!("{name}: {roles}"))
            }
            Self::EditAccount { name, password, roles, .. } => {
                let roles = describe_roles(&mut roles.iter().map(|(cluster, role)| (cluster, *role)));
                let password = password.as_ref().map(|_| "new password".to_owned());
                let parts: Vec<String> = password
                    .into_iter()
                    .chain(Some(roles).filter(|roles_text| !roles_text.is_empty()))
                    .collect();
                (event::ACCOUNT_CHANGED, format!("{name}: {}", parts.join(", ")))
            }
            Self::RemoveAccount(name) => (event::ACCOUNT_REMOVED, name.clone()),
            Self::AddNamedToken(Token { purpose: TokenPurpose::Api { account }, .. }, name) => {
                (event::TOKEN_ADDED, format!("for {account}, named {name}"))
            }
            Self::AddToken(token) | Self::AddNamedToken(token, _) => match &token.purpose {
                TokenPurpose::Api { account } => (event::TOKEN_ADDED, format!("for {account}")),
                TokenPurpose::Join { cluster, host: None, .. } => {
                    (event::TOKEN_ADDED, format!("for new hosts in the cluster {cluster}"))
                }
                TokenPurpose::Join { cluster, host: Some(host), .. } => (
                    event::TOKEN_ADDED,
                    format!("for the host {host} in the cluster {cluster}"),
                ),
                TokenPurpose::Login { .. } | TokenPurpose::Removed => return None,
            },
            Self::LogIn { .. } => return None,
            Self::RemoveToken(id) => (event::TOKEN_REMOVED, format!("token {id}")),
            Self::ConfirmAccount(name) => (event::ACCOUNT_CHANGED, format!("{name}: confirmed after a restore")),
            Self::ConfirmToken(id) => (event::TOKEN_ADDED, format!("token {id}, confirmed after a restore")),
        };

        Some((what, detail))
    }
}

pub(super) fn write(database: &Database, change: &AccessChange) -> Result<()> {
    match change {
        AccessChange::AddAccount { name, password, roles, at } => {
            database.execute(
                "INSERT INTO account (name, password, created_at) VALUES (?1, ?2, ?3)",
                params![name, password, sql_int(at.0)],
            )?;
            for (cluster, role) in &roles.0 {
                write_role(database, name, cluster, Some(*role))?;
            }
        }
        AccessChange::EditAccount { name, password, keeps_tokens, roles } => {
            if let Some(password) = password {
                database.execute(
                    "UPDATE account SET password = ?2 WHERE name = ?1",
                    params![name, password],
                )?;
                let sql = "DELETE FROM token WHERE account = ?1 AND (purpose = 'login' OR ?2 = 0)";
                database.execute(sql, params![name, i64::from(*keeps_tokens)])?;
            }
            for (cluster, role) in roles {
                write_role(database, name, cluster, *role)?;
            }
        }
        AccessChange::RemoveAccount(name) => database.execute("DELETE FROM account WHERE name = ?1", params![name])?,
        AccessChange::AddToken(token) | AccessChange::LogIn { token, .. } => rows::write_token(database, token)?,
        AccessChange::AddNamedToken(token, name) => {
            rows::write_token(database, token)?;
            database.execute("UPDATE token SET name = ?2 WHERE hash = ?1", params![token.hash, name])?;
        }
        AccessChange::RemoveToken(id) => {
            // Record the highest token number before a row is deleted, because older releases did not save it.
            let increment = 0;
            rows::advance_token_id(database, increment)?;
            database.execute("DELETE FROM token WHERE id = ?1", params![sql_int(*id)])?;
        }
        AccessChange::ConfirmAccount(name) => {
            database.execute("UPDATE account SET is_held = 0 WHERE name = ?1", params![name])?;
        }
        AccessChange::ConfirmToken(id) => {
            database.execute("UPDATE token SET is_held = 0 WHERE id = ?1", params![sql_int(*id)])?;
        }
    }
    Ok(())
}

pub(super) fn write_role(database: &Database, account: &str, cluster: &str, role: Option<Role>) -> Result<()> {
    database.execute(
        "DELETE FROM permission WHERE account = ?1 AND cluster = ?2",
        params![account, cluster],
    )?;
    if let Some(role) = role {
        database.execute(
            "INSERT INTO permission VALUES (?1, ?2, ?3)",
            params![account, cluster, role.name()],
        )?;
    }
    Ok(())
}
