//! Queries of the database that all processes of a provider share, which holds secrets, homes and commands.
//!
//! Besides secrets, the table `home_secrets` holds notes.

mod commands;
mod deletion;
mod dump;
pub(super) mod notes;

use hearsay_home_core::model::settings::Settings;
use hearsay_home_core::model::settings::{REPLACED_MAX, ReplacedSettings};
use serde::de::DeserializeOwned;

use super::catalog::{Catalog, LiveMarker};
use super::sql::{Sql, SqlError, SqlRow, Statement, cells};
use crate::problem::Problem;

/// A home's record, without its settings and the descriptions of its points.
#[derive(Debug, Clone)]
pub(super) struct Home {
    pub(super) name: String,
    /// The id under which its history is stored. A later home with the same name has another id.
    pub(super) id: String,
    /// The name of the store that has its history.
    pub(super) region: String,
    /// The hash of the password in its module's token. It is empty while the home is being deleted.
    pub(super) password_hash: String,
    /// The version of its settings.
    pub(super) version: i64,
    /// The last message of its module that has been applied to its catalogue of points.
    pub(super) marker: LiveMarker,
    pub(super) is_suspended: bool,
    /// The level of the settings that its module has last announced, or 0 if it has never connected.
    pub(super) level: u32,
}

impl Home {
    /// Fails while the home is suspended.
    pub(super) fn check_active(&self) -> Result<(), Problem> {
        let detail = "the operator has suspended this home. Its module still works at home, and keeps its readings. \
            An owner can still revoke keys";
        if self.is_suspended {
            Err(Problem::new(403, "home suspended", detail))
        } else {
            Ok(())
        }
    }
}

/// Expands to a query for the columns of [`Home`], followed by `$rest`. The first column that `$rest` adds has the
/// index 9.
macro_rules! homes {
    ($rest:literal) => {
        concat!(
            "SELECT name, id, region, password_hash, version, catalog_boot, catalog_n,
            (SELECT secret FROM home_secrets AS notes WHERE notes.name = 'suspended/' || home_homes.id),
            (SELECT secret FROM home_secrets AS notes WHERE notes.name = 'level/' || home_homes.id)",
            $rest
        )
    };
}

#[derive(Clone)]
pub(super) struct Database(pub(super) Sql);

impl Database {
    /// Creates the tables if they are missing.
    pub(super) async fn create_tables(&self) -> Result<(), Problem> {
        // `registry` is the name under which the version of these tables is recorded.
        self.0.ensure_schema("registry", include_str!("schema.sql")).await
    }

    /// Returns whether a PostgreSQL database already has the provider's tables.
    pub(super) async fn exists_in_postgres(&self) -> Result<bool, Problem> {
        let rows = self
            .0
            .read("SELECT to_regclass('home_secrets')::text", cells![])
            .await?;
        Ok(rows.iter().any(|row| row.maybe_text(0).is_some()))
    }

    pub(super) async fn secret(&self, name: &str) -> Result<Option<String>, Problem> {
        let rows = self
            .0
            .read("SELECT secret FROM home_secrets WHERE name = ?1", cells![name])
            .await?;
        Ok(rows.first().map(|row| row.text(0)))
    }

    /// Saves a secret. An existing secret of that name is overwritten only if `replaces` is set. Returns the secret
    /// that is in force afterwards.
    pub(super) async fn save_secret(&self, name: &str, secret: &str, replaces: bool) -> Result<String, Problem> {
        let sql = "INSERT INTO home_secrets VALUES (?1, ?2) ON CONFLICT (name)
            DO UPDATE SET secret = CASE WHEN ?3 = 1 THEN ?2 ELSE home_secrets.secret END RETURNING secret";
        let upsert = Statement::Required(sql, cells![name, secret, i64::from(replaces)]);
        let rows = self.0.write(vec![upsert]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    pub(super) async fn home(&self, name: &str) -> Result<Option<Home>, Problem> {
        let sql = homes!(" FROM home_homes WHERE name = ?1");
        let rows = self.0.read(sql, cells![name]).await?;
        Ok(rows.first().map(home_from_row))
    }

    pub(super) async fn homes(&self) -> Result<Vec<Home>, Problem> {
        let rows = self.0.read(homes!(" FROM home_homes ORDER BY name"), cells![]).await?;
        Ok(rows.iter().map(home_from_row).collect())
    }

    /// Returns the home that has a key with this hash, and its settings.
    pub(super) async fn home_of_key(&self, hash: &str) -> Result<Option<(Home, Settings)>, Problem> {
        let sql = homes!(", settings FROM home_keys JOIN home_homes ON name = home WHERE hash = ?1");
        let rows = self.0.read(sql, cells![hash]).await?;
        rows.first()
            .map(|row| Ok((home_from_row(row), self.parse_json(row, 9)?)))
            .transpose()
    }

    pub(super) async fn settings(&self, name: &str) -> Result<Option<Settings>, Problem> {
        let rows = self
            .0
            .read("SELECT settings FROM home_homes WHERE name = ?1", cells![name])
            .await?;
        rows.first().map(|row| self.parse_json(row, 0)).transpose()
    }

    /// Returns the descriptions of a home's points, and the marker of the last message applied to them. Both are empty
    /// for an unknown home.
    pub(super) async fn catalog(&self, name: &str) -> Result<(LiveMarker, Catalog), Problem> {
        let rows = self
            .0
            .read(homes!(", catalog FROM home_homes WHERE name = ?1"), cells![name])
            .await?;
        match rows.first() {
            Some(row) => Ok((home_from_row(row).marker, self.parse_json(row, 9)?)),
            None => Ok(Default::default()),
        }
    }

    /// Creates a home. Returns false if its name is taken.
    pub(super) async fn add_home(&self, home: &Home) -> Result<bool, Problem> {
        // The columns are name, id, region, password_hash, version, catalog_boot, catalog_n, settings and catalog.
        let sql =
            "INSERT INTO home_homes VALUES (?1, ?2, ?3, ?4, 0, '', 0, ?5, '{}') ON CONFLICT DO NOTHING RETURNING name";
        let cells = cells![
            &home.name,
            &home.id,
            &home.region,
            &home.password_hash,
            &Settings::default().to_json()?
        ];
        Ok(!self.0.write(vec![Statement::One(sql, cells)]).await?.is_empty())
    }

    /// Binds a home's token to the first module that uses it. Returns whether the token belongs to `module`.
    pub(super) async fn claim_token(&self, home: &Home, module: &str) -> Result<bool, Problem> {
        let name = claim_note_name(home);
        let holder = match self.secret(&name).await? {
            Some(holder) => holder,
            None => {
                let replaces = false;
                self.save_secret(&name, module, replaces).await?
            }
        };
        Ok(holder == module)
    }

    pub(super) async fn set_suspended(&self, home: &Home, is_suspended: bool) -> Result<(), Problem> {
        let name = format!("suspended/{}", home.id);
        let resume = || Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![&name]);
        let change = if is_suspended { upsert_note(&name, "") } else { resume() };
        self.commit(vec![lock_home(home), change]).await
    }

    /// Saves `home.level`.
    pub(super) async fn save_level(&self, home: &Home) -> Result<(), Problem> {
        let note = upsert_note(&level_note_name(home), &home.level.to_string());
        self.commit(vec![lock_home(home), note]).await
    }

    /// Tests for the health check that the database commits writes, using the locks and rights that a command needs.
    pub(super) async fn test_write(&self, now: i64) -> Result<(), Problem> {
        let no_ops = [
            "SELECT name FROM home_keys JOIN home_homes ON name = home WHERE hash = ''",
            "INSERT INTO home_commands SELECT * FROM home_commands WHERE home = ''",
        ];
        let statements = no_ops.into_iter().map(|sql| Statement::One(sql, cells![]));
        self.0
            .write(
                statements
                    .chain([upsert_note("health/tested", &now.to_string())])
                    .collect(),
            )
            .await
            .map(drop)
    }

    /// Replaces the password hash of a home's token, and releases the old token's binding to a module.
    pub(super) async fn set_password(&self, home: &Home, hash: &str) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET password_hash = ?3 WHERE name = ?1 AND id = ?2 RETURNING name";
        let update = Statement::Required(sql, cells![&home.name, &home.id, hash]);
        let release = Statement::One(
            "DELETE FROM home_secrets WHERE name = ?1",
            cells![&claim_note_name(home)],
        );
        self.0.write(vec![update, release]).await.map(drop)
    }

    /// Replaces the settings of a home, and records the entries in `lost` as replaced. Fails if the settings have
    /// changed since `home` was read, or if another home has one of the keys.
    pub(super) async fn save_settings(
        &self,
        home: &Home,
        settings: &Settings,
        json: &str,
        lost: Option<&ReplacedSettings>,
    ) -> Result<(), SqlError> {
        let update = "UPDATE home_homes SET version = ?4, settings = ?5
            WHERE name = ?1 AND id = ?2 AND version = ?3 RETURNING name";
        let keys = settings.keys.keys().map(|hash| cells![hash, &home.name]).collect();
        let mut statements = vec![
            Statement::Required(
                update,
                cells![&home.name, &home.id, home.version, settings.version, json],
            ),
            Statement::One("DELETE FROM home_keys WHERE home = ?1", cells![&home.name]),
            // `{rows}` expands to one row for each key, with its hash and its home.
            Statement::Many("INSERT INTO home_keys {rows}", keys),
        ];

        if let Some(lost) = lost {
            let earlier = self
                .replaced_settings(home)
                .await
                .map_err(|problem| SqlError::Other(problem.detail))?;
            let newest: Vec<_> = std::iter::once(lost).chain(&earlier).take(REPLACED_MAX).collect();
            statements.push(upsert_note(
                &replaced_note_name(home),
                &serde_json::json!(newest).to_string(),
            ));
        }

        self.0.try_write(statements).await.map(drop)
    }

    /// Returns the entries that the provider lost when a module's settings replaced its own, newest first.
    pub(super) async fn replaced_settings(&self, home: &Home) -> Result<Vec<ReplacedSettings>, Problem> {
        let sql = "SELECT secret FROM home_secrets WHERE name = ?1";
        let rows = self.0.read(sql, cells![&replaced_note_name(home)]).await?;
        rows.first()
            .map_or_else(|| Ok(Vec::new()), |row| self.parse_json(row, 0))
    }

    /// Replaces a home's catalogue of points and its marker. Fails unless the stored marker is still `old`.
    pub(super) async fn save_catalog(
        &self,
        name: &str,
        old: &LiveMarker,
        new: &LiveMarker,
        json: &str,
    ) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET catalog_boot = ?4, catalog_n = ?5, catalog = ?6
            WHERE name = ?1 AND catalog_boot = ?2 AND catalog_n = ?3 RETURNING name";
        let cells = cells![name, &old.boot_id, old.sequence, &new.boot_id, new.sequence, json];
        self.0.write(vec![Statement::Required(sql, cells)]).await.map(drop)
    }

    /// Parses the JSON in a column.
    fn parse_json<T: DeserializeOwned>(&self, row: &SqlRow, column: usize) -> Result<T, Problem> {
        let parsed = serde_json::from_str(row.maybe_text(column).unwrap_or_default());
        parsed.map_err(|error| {
            self.0
                .report_failure(SqlError::Other(format!("it has damaged JSON: {error}")))
        })
    }
}

/// Returns the name of the note that holds the id of the module to which the home's token is bound.
fn claim_note_name(home: &Home) -> String {
    format!("module/{}", home.password_hash)
}

/// Returns the name of the note that holds the home's replaced settings.
fn replaced_note_name(home: &Home) -> String {
    format!("replaced/{}", home.id)
}

/// Returns the name of the note that holds the level of the home's module.
fn level_note_name(home: &Home) -> String {
    format!("level/{}", home.id)
}

/// Returns a statement that only locks the home's row, so that a note that follows cannot outlive the home.
fn lock_home(home: &Home) -> Statement {
    let sql = "UPDATE home_homes SET id = ?2 WHERE name = ?1 AND id = ?2 RETURNING name";
    Statement::Required(sql, cells![&home.name, &home.id])
}

/// Returns the statement that saves `text` as the note `name`.
fn upsert_note(name: &str, text: &str) -> Statement {
    let sql = "INSERT INTO home_secrets VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET secret = ?2";
    Statement::One(sql, cells![name, text])
}

/// Reads a home from a row of a `homes!` query.
fn home_from_row(row: &SqlRow) -> Home {
    Home {
        name: row.text(0),
        id: row.text(1),
        region: row.text(2),
        password_hash: row.text(3),
        version: row.int(4),
        marker: LiveMarker { boot_id: row.text(5), sequence: row.int(6) },
        is_suspended: row.maybe_text(7).is_some(),
        level: row.maybe_text(8).and_then(|level| level.parse().ok()).unwrap_or(0),
    }
}
