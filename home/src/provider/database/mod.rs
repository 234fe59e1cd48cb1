//! The database that all processes of a provider share: secrets, homes and commands.

mod commands;
mod deletion;
pub(super) mod notes;

use gossip_node::http::Problem;
use serde::de::DeserializeOwned;

use super::catalog::{Catalog, Marker};
use super::sql::{Failure, Row, Sql, Statement, cells};
use crate::model::reconcile::{REPLACED_MAX, Replaced};
use crate::model::settings::Settings;
use crate::uplink::first_level;

/// A home without its settings and points.
#[derive(Debug, Clone)]
pub(super) struct Home {
    pub(super) name: String,
    /// Names its history. A later home with the same name has another.
    pub(super) id: String,
    pub(super) region: String,
    pub(super) password_hash: String,
    /// Version of its settings.
    pub(super) version: i64,
    pub(super) marker: Marker,
    /// The level that its module last announced.
    pub(super) level: u32,
    pub(super) is_suspended: bool,
}

impl Home {
    /// Fails while the home is suspended.
    pub(super) fn check_active(&self) -> Result<(), Problem> {
        let detail = "the operator has suspended this home. Its module still works at home, and keeps its readings";
        if self.is_suspended { Err(Problem::new(403, "home suspended", detail)) } else { Ok(()) }
    }
}

/// Returns a query for the columns of [`Home`].
macro_rules! homes {
    ($rest:literal) => {
        concat!(
            "SELECT name, id, region, password_hash, version, catalog_boot, catalog_n,
            (SELECT secret FROM home_secrets AS notes WHERE notes.name = 'level/' || home_homes.id),
            (SELECT secret FROM home_secrets AS notes WHERE notes.name = 'suspended/' || home_homes.id)",
            $rest
        )
    };
}

#[derive(Clone)]
pub(super) struct Database(pub(super) Sql);

impl Database {
    pub(super) async fn prepare(&self) -> Result<(), Problem> {
        self.0.prepare("registry", include_str!("schema.sql")).await
    }

    pub(super) async fn exists_in_postgres(&self) -> Result<bool, Problem> {
        let rows = self.0.read("SELECT to_regclass('home_secrets')::text", cells![]).await?;
        Ok(rows.iter().any(|row| row.maybe_text(0).is_some()))
    }

    pub(super) async fn secret(&self, name: &str) -> Result<Option<String>, Problem> {
        let rows = self.0.read("SELECT secret FROM home_secrets WHERE name = ?1", cells![name]).await?;
        Ok(rows.first().map(|row| row.text(0)))
    }

    /// Saves a secret. Unless it `replaces` an existing one, that one stays. Returns the one that is in force.
    pub(super) async fn save_secret(&self, name: &str, secret: &str, replaces: bool) -> Result<String, Problem> {
        let sql = "INSERT INTO home_secrets VALUES (?1, ?2) ON CONFLICT (name)
            DO UPDATE SET secret = CASE WHEN ?3 = 1 THEN ?2 ELSE home_secrets.secret END RETURNING secret";
        let rows = self.0.write(vec![Statement::Required(sql, cells![name, secret, i64::from(replaces)])]).await?;
        Ok(rows.iter().map(|row| row.text(0)).collect())
    }

    pub(super) async fn home(&self, name: &str) -> Result<Option<Home>, Problem> {
        Ok(self.0.read(homes!(" FROM home_homes WHERE name = ?1"), cells![name]).await?.first().map(home))
    }

    pub(super) async fn homes(&self) -> Result<Vec<Home>, Problem> {
        Ok(self.0.read(homes!(" FROM home_homes ORDER BY name"), cells![]).await?.iter().map(home).collect())
    }

    /// Returns the home that has a key with this hash.
    pub(super) async fn home_of_key(&self, hash: &str) -> Result<Option<(Home, Settings)>, Problem> {
        let sql = homes!(", settings FROM home_keys JOIN home_homes ON name = home WHERE hash = ?1");
        self.0.read(sql, cells![hash]).await?.first().map(|row| Ok((home(row), self.parse(row, 9)?))).transpose()
    }

    pub(super) async fn settings(&self, name: &str) -> Result<Option<Settings>, Problem> {
        let rows = self.0.read("SELECT settings FROM home_homes WHERE name = ?1", cells![name]).await?;
        rows.first().map(|row| self.parse(row, 0)).transpose()
    }

    pub(super) async fn catalog(&self, name: &str) -> Result<(Marker, Catalog), Problem> {
        let rows = self.0.read(homes!(", catalog FROM home_homes WHERE name = ?1"), cells![name]).await?;
        rows.first().map_or_else(|| Ok(Default::default()), |row| Ok((home(row).marker, self.parse(row, 9)?)))
    }

    /// Returns false if the name is taken.
    pub(super) async fn add_home(&self, home: &Home) -> Result<bool, Problem> {
        let sql =
            "INSERT INTO home_homes VALUES (?1, ?2, ?3, ?4, 0, '', 0, ?5, '{}') ON CONFLICT DO NOTHING RETURNING name";
        let cells = cells![&home.name, &home.id, &home.region, &home.password_hash, &Settings::default().json()?];
        Ok(!self.0.write(vec![Statement::One(sql, cells)]).await?.is_empty())
    }

    /// Gives a home's token to the first module that uses it. Returns whether that is this one.
    pub(super) async fn claim(&self, home: &Home, module: &str) -> Result<bool, Problem> {
        let name = claim_of(home);
        let holder = match self.secret(&name).await? {
            Some(holder) => holder,
            None => self.save_secret(&name, module, false).await?,
        };
        Ok(holder == module)
    }

    pub(super) async fn set_level(&self, home: &Home) -> Result<(), Problem> {
        self.0.write(vec![note(&level_of(home), &home.level.to_string())]).await.map(drop)
    }

    pub(super) async fn set_suspended(&self, home: &Home, is_suspended: bool) -> Result<(), Problem> {
        // The lock on its row keeps the note from outliving the home.
        let lock = "UPDATE home_homes SET id = ?2 WHERE name = ?1 AND id = ?2 RETURNING name";
        let name = format!("suspended/{}", home.id);
        let resume = || Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![&name]);
        let change = if is_suspended { note(&name, "") } else { resume() };
        self.0.write(vec![Statement::Required(lock, cells![&home.name, &home.id]), change]).await.map(drop)
    }

    /// Commits a change, with the locks and rights that a command needs.
    pub(super) async fn test_write(&self, now: i64) -> Result<(), Problem> {
        let nothing = [
            "SELECT name FROM home_keys JOIN home_homes ON name = home WHERE hash = ''",
            "INSERT INTO home_commands SELECT * FROM home_commands WHERE home = ''",
        ];
        let statements = nothing.into_iter().map(|sql| Statement::One(sql, cells![]));
        self.0.write(statements.chain([note("health/tested", &now.to_string())]).collect()).await.map(drop)
    }

    pub(super) async fn set_password(&self, home: &Home, hash: &str) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET password_hash = ?3 WHERE name = ?1 AND id = ?2 RETURNING name";
        let release = Statement::One("DELETE FROM home_secrets WHERE name = ?1", cells![&claim_of(home)]);
        self.0.write(vec![Statement::Required(sql, cells![&home.name, &home.id, hash]), release]).await.map(drop)
    }

    /// Replaces the settings of a home, unless they have changed since it was read or another home has one of the keys.
    pub(super) async fn save_settings(
        &self,
        home: &Home,
        settings: &Settings,
        json: &str,
        lost: Option<&Replaced>,
    ) -> Result<(), Failure> {
        let update = "UPDATE home_homes SET version = ?4, settings = ?5
            WHERE name = ?1 AND id = ?2 AND version = ?3 RETURNING name";
        let keys = settings.keys.keys().map(|hash| cells![hash, &home.name]).collect();
        let mut statements = vec![
            Statement::Required(update, cells![&home.name, &home.id, home.version, settings.version, json]),
            Statement::One("DELETE FROM home_keys WHERE home = ?1", cells![&home.name]),
            Statement::Many("INSERT INTO home_keys {rows}", keys),
        ];
        if let Some(lost) = lost {
            let earlier = self.replaced(home).await.map_err(|problem| Failure::Other(problem.detail))?;
            let all: Vec<_> = std::iter::once(lost).chain(&earlier).take(REPLACED_MAX).collect();
            statements.push(note(&replaced_of(home), &serde_json::json!(all).to_string()));
        }
        self.0.try_write(statements).await.map(drop)
    }

    /// Returns the entries that the settings of a home's modules have replaced, newest first.
    pub(super) async fn replaced(&self, home: &Home) -> Result<Vec<Replaced>, Problem> {
        let rows = self.0.read("SELECT secret FROM home_secrets WHERE name = ?1", cells![&replaced_of(home)]).await?;
        rows.first().map_or_else(|| Ok(Vec::new()), |row| self.parse(row, 0))
    }

    /// Replaces the catalog that has the marker `old`.
    pub(super) async fn save_catalog(&self, name: &str, old: &Marker, new: &Marker, json: &str) -> Result<(), Problem> {
        let sql = "UPDATE home_homes SET catalog_boot = ?4, catalog_n = ?5, catalog = ?6
            WHERE name = ?1 AND catalog_boot = ?2 AND catalog_n = ?3 RETURNING name";
        let cells = cells![name, &old.boot, old.n, &new.boot, new.n, json];
        self.0.write(vec![Statement::Required(sql, cells)]).await.map(drop)
    }

    fn parse<T: DeserializeOwned>(&self, row: &Row, column: usize) -> Result<T, Problem> {
        let parsed = serde_json::from_str(row.maybe_text(column).unwrap_or_default());
        parsed.map_err(|error| self.0.problem(Failure::Other(format!("it has damaged JSON: {error}"))))
    }
}

/// Returns the name of the secret that has the id of a token's module.
fn claim_of(home: &Home) -> String {
    format!("module/{}", home.password_hash)
}

fn level_of(home: &Home) -> String {
    format!("level/{}", home.id)
}

fn replaced_of(home: &Home) -> String {
    format!("replaced/{}", home.id)
}

/// Returns the statement that saves a text among the secrets.
fn note(name: &str, text: &str) -> Statement {
    let sql = "INSERT INTO home_secrets VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET secret = ?2";
    Statement::One(sql, cells![name, text])
}

fn home(row: &Row) -> Home {
    let (name, id, region, password_hash) = (row.text(0), row.text(1), row.text(2), row.text(3));
    let level = row.maybe_text(7).and_then(|level| level.parse().ok()).unwrap_or_else(first_level);
    let marker = Marker { boot: row.text(5), n: row.int(6) };
    Home {
        name,
        id,
        region,
        password_hash,
        version: row.int(4),
        marker,
        level,
        is_suspended: row.maybe_text(8).is_some(),
    }
}
