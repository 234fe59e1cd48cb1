//! The control server's database, on SQLite or PostgreSQL. This module opens and migrates it, loads the saved state,
//! and writes changes in transactions. The submodules have the queries for each subject.

pub(crate) mod accounts;
pub(crate) mod artifacts;
pub(crate) mod batches;
mod copying;
mod database;
pub(crate) mod encryption;
mod events;
mod holds;
pub(crate) mod inbox;
mod job_options;
mod jobs;
pub(crate) mod keys;
#[cfg(feature = "postgres")]
mod postgres;
pub(crate) mod preflight;
pub(crate) mod readers;
mod removal;
mod rows;
pub(crate) mod schedules;
pub(crate) mod secrets;
pub(crate) mod services;
mod sqlite;
pub(crate) mod statistics;
pub(crate) mod updates;
pub(crate) mod variables;
pub(crate) mod webhooks;

use anyhow::anyhow;
use hearsay_control::engine::{Effect, Engine, EngineChange, Saved};
use hearsay_control::fleet::{self, Decisions, Fleet};
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::host::Host;
use hearsay_control::model::inventory::Variables;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::{Now, Time};

use database::{Database, SqlRow, SqlValue, params};
pub(crate) use database::{DatabaseLocation, Result, StoreError};
pub(crate) use events::{BatchEnding, EventFilter, HOST_LOST, JobEnding, TASK_EVENTS};
pub(crate) use jobs::{JobFilter, unknown_job};
use rows::{HOST_COLUMNS, read_optional_u64, read_u64, sql_int};

/// The SQL of each migration of the schema, in order. The schema version is the number of migrations applied.
const MIGRATIONS: [&str; 7] = [
    include_str!("0001.sql"),
    include_str!("0002.sql"),
    concat!(include_str!("0003-artifacts.sql"), include_str!("0003-updates.sql")),
    concat!(
        include_str!("0004-batches.sql"),
        include_str!("0004-inbox.sql"),
        include_str!("0004-services.sql")
    ),
    concat!(
        include_str!("0005-secrets.sql"),
        include_str!("0005-schedules.sql"),
        include_str!("0005-webhooks.sql")
    ),
    concat!(
        include_str!("0006-grants.sql"),
        include_str!("0006-secrets.sql"),
        include_str!("0006-tokens.sql"),
        include_str!("0006-webhooks.sql")
    ),
    concat!(include_str!("0007.sql"), include_str!("0007-variables.sql")),
];

/// The first schema version that encrypts secrets.
pub(crate) const FIRST_ENCRYPTED_VERSION: usize = 5;

/// The query for the schema version. It finds no row before the first migration.
const VERSION_QUERY: &str = "SELECT value FROM meta WHERE name = 'schema'";

/// The maximum number of jobs that one call of `Store::delete_expired` deletes.
pub(crate) const CLEANUP_JOBS_MAX: usize = 100;

/// A connection to the database.
pub(crate) struct Store(Database);

/// A change to the database.
pub(crate) enum StoreWrite {
    /// A change that the engine decided.
    Engine(EngineChange),
    /// A change to updates, components or batches.
    Fleet(fleet::FleetChange),
    /// A change to stacks or services.
    Service(services::ServiceTableChange),
    /// Erases a job that has ended.
    RemoveJob(JobId),
    /// A change to accounts or tokens.
    Access(accounts::AccessChange),
    /// A change to artifacts.
    Artifact(artifacts::ArtifactChange),
    /// The items of a batch that is about to start, and the time at which they are saved.
    BatchList(Vec<batches::ListChunk>, Time),
    /// A change to the server's read and write positions in external services, or an answer to a message from one.
    Inbox(inbox::InboxChange),
    /// A change to a schedule, with the numbers of the events about it.
    Schedule(Box<(crate::schedules::Schedule, schedules::ScheduleChange)>, Vec<u64>),
    /// A change to webhooks.
    Webhook(webhooks::WebhookChange),
    /// Consumes one use of the join token with this hash.
    UseToken(String),
    /// Records the time at which the token with this hash was last used.
    TokenLastUse(String, Time),
    /// A change to named secrets.
    Secret(secrets::SecretChange),
    /// Replaces the variables of the host with this name.
    Variables(String, Variables),
}

impl From<fleet::Save> for StoreWrite {
    fn from(save: fleet::Save) -> Self {
        match save {
            fleet::Save::Engine(change) => Self::Engine(change),
            fleet::Save::Fleet(change) => Self::Fleet(change),
            fleet::Save::Service(change) => Self::Service(services::ServiceTableChange::Fleet(change)),
        }
    }
}

/// The rows that the engine and the fleet need after a start.
pub(crate) struct LoadedState {
    saved: Saved,
    fleet: fleet::Saved,
    /// The hosts that have not been reported as lost since their last session.
    pub(crate) expected_hosts: Vec<String>,
}

impl LoadedState {
    pub(crate) fn into_fleet(self, now: Now) -> Fleet {
        Fleet::resume(now, Engine::load(now, self.saved), self.fleet)
    }
}

/// A secret that a client or a host presents. The database stores only its hash.
#[derive(Debug, Clone)]
pub(crate) struct Token {
    pub(crate) hash: String,
    pub(crate) purpose: TokenPurpose,
    pub(crate) expires_at: Time,
}

/// The purpose of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TokenPurpose {
    /// The token of a login, whose holder acts as the account.
    Login { account: String },
    /// A token for a program. It acts as the account, but may neither change accounts nor create tokens.
    Api { account: String },
    /// A token with which a machine enrols as a host. If `host` is set, the machine replaces the host of that name.
    Join {
        cluster: String,
        host: Option<String>,
        uses_left: u64,
    },
    /// The key of a host that has been removed.
    Removed,
}

/// Parses the row of [`VERSION_QUERY`].
fn parse_version(row: &SqlRow) -> Result<usize> {
    let text: String = row.get(0)?;
    text.parse()
        .map_err(|_| StoreError::Other(anyhow!("its schema version {text:?} is not a number")))
}

/// Returns the migrations that a database of this version needs. Fails if the database is newer than this program.
fn pending_migrations(place: &DatabaseLocation, version: usize) -> anyhow::Result<&'static [&'static str]> {
    let newer = || anyhow!("a newer version of this program has written {place}: install that version");
    MIGRATIONS.get(version..).ok_or_else(newer)
}

impl Store {
    /// Opens the server's database for writing, and migrates it to the current schema version.
    pub(crate) fn open(place: &DatabaseLocation) -> anyhow::Result<Self> {
        let unusable = |error: StoreError| anyhow!("cannot use the database {place}: {error}");
        let mut store = Self(Database::open(place).map_err(unusable)?);
        let version = store.schema_version().map_err(unusable)?;
        let migrations = pending_migrations(place, version)?;
        store.migrate(version, migrations).map_err(unusable)?;
        store.0.start_encrypting().map_err(unusable)?;
        Ok(store)
    }

    /// Opens the same database for reading only.
    pub(crate) fn open_reader(place: &DatabaseLocation) -> Result<Self> {
        Database::open_reader(place).map(Self)
    }

    /// Fails if the connection is lost. A lost connection is never re-established.
    pub(crate) fn check_connection(&self) -> Result<()> {
        self.0.check_connection()
    }

    /// Removes the remains of deleted values from the database's files, as far as that is possible without delay.
    pub(crate) fn purge_deleted(&self) {
        self.0.purge_deleted();
    }

    /// Returns the schema version, which is 0 for a new database. Creates the table `meta` if it is missing.
    fn schema_version(&self) -> Result<usize> {
        self.0
            .execute_script("CREATE TABLE IF NOT EXISTS meta (name TEXT PRIMARY KEY, value TEXT NOT NULL)")?;
        let version = self.query_one(VERSION_QUERY, &[], |row| {
            parse_version(row).map_err(|error| StoreError::Other(anyhow!("{error}. Restore it from a backup")))
        })?;
        Ok(version.unwrap_or(0))
    }

    /// Applies `migrations` to a database of `version`, each in its own transaction. An existing SQLite database is
    /// copied first.
    fn migrate(&self, version: usize, migrations: &[&str]) -> Result<()> {
        if version > 0 && !migrations.is_empty() {
            self.0.save_migration_copy(version)?;
        }

        for (version, statements) in (version + 1..).zip(migrations) {
            self.0.transaction(|| {
                self.0.execute_script(statements)?;
                let sql = "INSERT INTO meta VALUES ('schema', ?1) ON CONFLICT (name) DO UPDATE SET value = ?1";
                self.0.execute(sql, params![version.to_string()])
            })?;
        }
        Ok(())
    }

    /// Applies all writes in one transaction.
    pub(crate) fn write(&mut self, writes: &[StoreWrite]) -> Result<()> {
        if writes.is_empty() {
            return Ok(());
        }

        self.0.transaction(|| {
            writes.iter().try_for_each(|write| match write {
                StoreWrite::Engine(change) => rows::write(&self.0, change),
                StoreWrite::BatchList(chunks, at) => chunks
                    .iter()
                    .try_for_each(|chunk| batches::write_chunk(&self.0, chunk, *at)),
                StoreWrite::Fleet(change) => updates::write(&self.0, change),
                StoreWrite::Service(change) => services::write(&self.0, change),
                StoreWrite::RemoveJob(job) => removal::erase_job(&self.0, *job),
                StoreWrite::Access(change) => accounts::write(&self.0, change),
                StoreWrite::Artifact(change) => artifacts::write(&self.0, change),
                StoreWrite::Inbox(change) => inbox::write(&self.0, change),
                StoreWrite::Schedule(change, events) => schedules::write(&self.0, &change.0, &change.1, events),
                StoreWrite::Webhook(change) => webhooks::write(&self.0, change),
                StoreWrite::Secret(change) => secrets::write(&self.0, change),
                StoreWrite::Variables(host, variables) => variables::write(&self.0, host, variables),
                StoreWrite::TokenLastUse(hash, at) => self.0.execute(
                    "UPDATE token SET last_used_at = ?2 WHERE hash = ?1",
                    params![hash, sql_int(at.0)],
                ),
                StoreWrite::UseToken(hash) => self.0.execute(
                    "UPDATE token SET uses_left = uses_left - 1 WHERE hash = ?1",
                    params![hash],
                ),
            })
        })
    }

    /// Takes the fleet's pending decisions, and returns the writes to save and the effects to carry out.
    ///
    /// If the fleet first needs waiting items of a batch, this reads them from the database and passes them in.
    pub(crate) fn drain_fleet(&self, fleet: &mut Fleet, now: Now) -> Result<(Vec<StoreWrite>, Vec<Effect>)> {
        loop {
            match fleet.drain() {
                Ok(Decisions { saves, effects, .. }) => {
                    let writes = saves.into_iter().map(StoreWrite::from).collect();
                    return Ok((writes, effects));
                }
                Err(wanted) => {
                    let items = self.wanted_items(&wanted)?;
                    fleet.handle_input(now, fleet::Input::Items(wanted, items));
                }
            }
        }
    }

    /// Deletes events and updates from before `cutoff`, up to `CLEANUP_JOBS_MAX` jobs that ended before `cutoff`, and
    /// tokens that expired before `now`. Returns the numbers of the deleted jobs.
    ///
    /// The newest rows always stay, because the engine continues its numbering from them.
    pub(crate) fn delete_expired(&mut self, cutoff: Time, now: Time) -> Result<Vec<JobId>> {
        self.0.transaction(|| {
            let sql = "SELECT id FROM job WHERE batch_id IS NULL AND ended_at < ?1 AND id < (SELECT max(id) FROM job)
                       ORDER BY id LIMIT ?2";
            let jobs: Vec<JobId> = self.query_all(
                sql,
                params![sql_int(cutoff.0), sql_int(CLEANUP_JOBS_MAX as u64)],
                |row| read_u64(row, 0),
            )?;
            for &job in &jobs {
                self.0.execute("DELETE FROM job WHERE id = ?1", params![sql_int(job)])?;
            }

            updates::delete_expired(&self.0, cutoff)?;
            services::delete_expired(&self.0, cutoff)?;

            let sql = "DELETE FROM event WHERE at < ?1 AND id < (SELECT max(id) FROM event)";
            self.0.execute(sql, params![sql_int(cutoff.0)])?;
            self.0
                .execute("DELETE FROM token WHERE expires_at < ?1", params![sql_int(now.0)])?;
            Ok(jobs)
        })
    }

    fn query_all<T>(&self, sql: &str, params: &[SqlValue], read: impl Fn(&SqlRow) -> Result<T>) -> Result<Vec<T>> {
        self.0.query_all(sql, params, read)
    }

    fn query_one<T>(&self, sql: &str, params: &[SqlValue], read: impl Fn(&SqlRow) -> Result<T>) -> Result<Option<T>> {
        self.0.query_one(sql, params, read)
    }

    /// Loads the state that the engine and the fleet need after a start.
    pub(crate) fn load(&self) -> Result<LoadedState> {
        let jobs = self
            .all_open_jobs()?
            .into_iter()
            .filter_map(|id| self.job(id).transpose())
            .collect::<Result<_>>()?;

        let max_id = |sql| {
            self.query_one(sql, &[], |row| read_optional_u64(row, 0))
                .map(|last| last.flatten().unwrap_or(0))
        };
        let last_job = max_id("SELECT max(id) FROM job")?;
        let last_event = max_id("SELECT max(id) FROM event")?;
        let saved = Saved { hosts: self.hosts()?, jobs, last_job, last_event };

        let (batches, last_batch) = self.open_batches()?;
        let fleet = fleet::Saved {
            updates: self.open_updates()?,
            components: self.components()?,
            services: self.services()?,
            operations: self.open_operations()?,
            batches,
            last_batch,
            secrets: self.secrets_with_values()?,
        };

        Ok(LoadedState {
            saved,
            fleet,
            expected_hosts: self.expected_hosts()?,
        })
    }

    pub(crate) fn hosts(&self) -> Result<Vec<Host>> {
        self.query_all(
            &format!("SELECT {HOST_COLUMNS} FROM host ORDER BY name"),
            &[],
            rows::read_host,
        )
    }

    pub(crate) fn cluster_of(&self, host: &str) -> Result<Option<String>> {
        self.query_one("SELECT cluster FROM host WHERE name = ?1", params![host], |row| {
            row.get(0)
        })
    }

    /// Returns the name of the host whose key has this hash.
    pub(crate) fn host_of_key(&self, hash: &str) -> Result<Option<String>> {
        self.query_one("SELECT name FROM host WHERE key_hash = ?1", params![hash], |row| {
            row.get(0)
        })
    }

    /// Returns the token with this hash, unless it is held.
    pub(crate) fn token(&self, hash: &str) -> Result<Option<Token>> {
        let sql = format!(
            "SELECT purpose, account, cluster, host, uses_left, expires_at FROM token WHERE hash = ?1 AND NOT {}",
            holds::TOKEN_IS_HELD
        );
        self.query_one(&sql, params![hash], |row| {
            let purpose = match row.get::<String>(0)?.as_str() {
                "login" => TokenPurpose::Login { account: row.get(1)? },
                "api" => TokenPurpose::Api { account: row.get(1)? },
                "join" => {
                    let uses_left = read_optional_u64(row, 4)?.unwrap_or(0);
                    TokenPurpose::Join { cluster: row.get(2)?, host: row.get(3)?, uses_left }
                }
                _ => TokenPurpose::Removed,
            };
            Ok(Token {
                hash: hash.to_owned(),
                purpose,
                expires_at: Time(read_u64(row, 5)?),
            })
        })
    }

    /// Returns the hash of an account's password, or `None` if the account does not exist or has no password.
    pub(crate) fn password_hash(&self, account: &str) -> Result<Option<String>> {
        let password = self.query_one(
            "SELECT password FROM account WHERE name = ?1",
            params![account],
            |row| row.get(0),
        )?;
        Ok(password.flatten())
    }

    /// Returns whether there is an account.
    pub(crate) fn has_accounts(&self) -> Result<bool> {
        Ok(self
            .query_one("SELECT name FROM account LIMIT 1", &[], |_| Ok(()))?
            .is_some())
    }

    /// Makes an account an admin of all clusters that can log in at once, and adds it if it is missing. `password` is
    /// the hash of its new password.
    pub(crate) fn add_admin(&mut self, name: &str, password: &str, now: Time) -> Result<()> {
        self.0.transaction(|| {
            let sql = "INSERT INTO account (name, password, created_at) VALUES (?1, ?2, ?3)
                       ON CONFLICT (name) DO UPDATE SET password = excluded.password, is_held = 0";
            self.0.execute(sql, params![name, password, sql_int(now.0)])?;
            accounts::write_role(&self.0, name, ALL, Some(Role::Admin))
        })
    }
}

#[cfg(test)]
#[path = "../../tests/support/database.rs"]
mod test_database;

#[cfg(test)]
mod tests {
    use hearsay_control::engine::{Input, Request, Submission};

    use super::*;

    /// Writes a job that has ended without tasks, as the engine creates it for a host that does not exist.
    fn add_job(store: &mut Store, at: u64) {
        let now = Now {
            wall: Time(at),
            steady: std::time::Duration::from_millis(at),
        };
        let mut fleet = store.load().unwrap().into_fleet(now);
        let job = r#"{"stage":[{"on":"h1","wait":"0s","exec":{"command":["true"]}}]}"#;
        let job = serde_json::from_str(job).unwrap();
        // The request has no idempotency key, and so no `former` job with that key.
        let submission = Submission {
            author: "olga".to_owned(),
            job,
            key: None,
            former: None,
            follows: Vec::new(),
        };
        fleet.handle_input(now, Input::Request { id: 1, request: Request::Submit(submission) });
        fleet.handle_input(now, Input::Timeout);

        let (writes, _) = store.drain_fleet(&mut fleet, now).unwrap();
        store.write(&writes).unwrap();
    }

    #[test]
    fn old_rows_go_and_numbers_go_on() {
        let folder = tempfile::tempdir().unwrap();
        let mut store =
            Store::open(&DatabaseLocation::new(test_database::url(folder.path()), folder.path()).unwrap()).unwrap();
        store.add_admin("admin", "", Time(1)).unwrap();

        let host = Host {
            name: "h1".to_owned(),
            cluster: "web".to_owned(),
            machine: "m".to_owned(),
            key_hash: "k".to_owned(),
            labels: [("role".to_owned(), "front".to_owned())].into(),
            facts: String::new(),
            next_order: 1,
            seen_order: 0,
            gossip_address: String::new(),
            enrolled_at: Time(1),
            seen_at: Time(1),
            clone: None,
        };
        let other = Host {
            name: "H2".to_owned(),
            machine: "n".to_owned(),
            key_hash: "l".to_owned(),
            ..host.clone()
        };
        let hosts = [other, host];
        store
            .write(&hosts.clone().map(|host| StoreWrite::Engine(EngineChange::Host(host))))
            .unwrap();
        assert_eq!(store.hosts().unwrap(), hosts, "in the order of bytes");

        for at in [10, 20, 30] {
            add_job(&mut store, at);
        }

        assert_eq!(store.delete_expired(Time(25), Time(25)).unwrap(), [1, 2]);
        // Without a host and a stage, `task` looks for a task of the job's only host.
        assert!(store.job(2).unwrap().is_none() && store.task(2, None, None).unwrap().is_none());
        assert!(
            store
                .events(&EventFilter::default(), 100, "admin")
                .unwrap()
                .iter()
                .all(|event| event.job == Some(3))
        );

        // The newest rows stay, however old they are.
        assert_eq!(store.delete_expired(Time(1000), Time(1000)).unwrap(), [0; 0]);
        add_job(&mut store, 2000);
        assert_eq!(
            store
                .jobs(&JobFilter::default(), 10, "admin")
                .unwrap()
                .iter()
                .map(|job| job.id)
                .collect::<Vec<_>>(),
            [4, 3]
        );
    }

    /// Verifying a password takes a moment, during which the password may be changed.
    #[test]
    fn an_old_password_opens_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut store =
            Store::open(&DatabaseLocation::new(test_database::url(folder.path()), folder.path()).unwrap()).unwrap();
        store.add_admin("admin", "new", Time(1)).unwrap();
        let is_refused = |account: &str, password: &str| {
            let purpose = TokenPurpose::Login { account: account.to_owned() };
            let token = Token { hash: "h".to_owned(), purpose, expires_at: Time(9) };
            store
                .refuse_access_change(&accounts::AccessChange::LogIn {
                    token,
                    password: Some(password.to_owned()),
                    from: [127, 0, 0, 1].into(),
                })
                .unwrap()
                .is_some()
        };

        assert!(is_refused("admin", "old") && is_refused("nobody", "new") && !is_refused("admin", "new"));
    }

    #[test]
    fn a_copy_stays_when_the_tables_change() {
        let folder = tempfile::tempdir().unwrap();
        let place = DatabaseLocation::new(None, folder.path()).unwrap();
        let old_version = MIGRATIONS.len();
        let store = Store::open(&place).unwrap();

        store
            .migrate(old_version, &["ALTER TABLE host ADD COLUMN rack TEXT"])
            .unwrap();
        assert_eq!(store.schema_version().unwrap(), old_version + 1);
        assert!(
            Store::open(&place)
                .err()
                .unwrap()
                .to_string()
                .contains("a newer version")
        );

        // The migration has left a copy of the database, named after the old version.
        drop(store);
        std::fs::rename(
            folder.path().join(format!("hearsay.db.{old_version}")),
            folder.path().join("hearsay.db"),
        )
        .unwrap();
        assert_eq!(Store::open(&place).unwrap().schema_version().unwrap(), old_version);
    }
}
