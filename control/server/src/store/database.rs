//! A common interface to SQLite and PostgreSQL, on which the rest of the control server's store is built.
//!
//! Statements write their parameters as `?1`, `?2` and so on, and all columns have the type TEXT or BIGINT.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};

use super::keys::DatabaseKeys;
#[cfg(feature = "postgres")]
use super::postgres::PostgresConnection;
use super::sqlite;

/// The reason why a database operation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    /// A value is encrypted with a key whose file, at this path, is missing.
    #[error(
        "the secrets of this work are encrypted with the key {}, which is missing. Copy it from the former data folder \
         or from a backup, and restart the server",
        .0.display()
    )]
    MissingKey(PathBuf),
    #[error("{0:#}")]
    Other(anyhow::Error),
}

impl From<anyhow::Error> for StoreError {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl StoreError {
    /// Returns whether the failure is due to a missing encryption key, rather than to a damaged row.
    pub(crate) fn is_missing_key(&self) -> bool {
        matches!(self, Self::MissingKey(_))
    }
}

/// The result of a database operation.
pub(crate) type Result<T> = std::result::Result<T, StoreError>;

/// A connection to a database, with the keys that encrypt its secrets.
pub(super) struct Database {
    connection: Box<dyn Connection>,
    pub(super) keys: DatabaseKeys,
}

/// The operations that SQLite and PostgreSQL each implement in their own way.
pub(super) trait Connection: Send {
    /// Begins a transaction that may write.
    fn begin(&self) -> Result<()>;

    /// Commits the transaction.
    fn commit(&self) -> Result<()> {
        self.execute_script("COMMIT")
    }

    /// Rolls back the transaction. A failure is ignored, because an earlier error may have rolled it back already.
    fn roll_back(&self) {
        let _ = self.execute_script("ROLLBACK");
    }

    /// Executes one or more statements that have no parameters.
    fn execute_script(&self, sql: &str) -> Result<()>;

    /// Executes a statement, and returns its rows.
    fn query(&self, sql: &str, params: &[SqlValue]) -> Result<Vec<SqlRow>>;

    /// Executes a statement within a transaction. The execution may be deferred until the commit.
    fn execute(&self, sql: &str, params: &[SqlValue]) -> Result<()> {
        self.query(sql, params).map(drop)
    }

    /// Fails if the connection is lost. A lost connection is never re-established.
    fn check_connection(&self) -> Result<()> {
        Ok(())
    }

    /// Makes a backup copy of an SQLite file before it is migrated. Does nothing for PostgreSQL, which has its own
    /// tools for that.
    fn save_migration_copy(&self, _version: usize) -> Result<()> {
        Ok(())
    }

    /// Rewrites at least these tables, so that no former value remains in their files.
    fn compact(&self, tables: &[&str]) -> Result<()>;

    /// Removes the remains of deleted values from the files, as far as that is possible without delay.
    fn purge_deleted(&self) {}
}

/// The location of a database and of its encryption keys.
#[derive(Clone)]
pub(crate) struct DatabaseLocation {
    /// The server's data folder, which holds the encryption keys.
    pub(crate) data: PathBuf,
    pub(super) tables: TableLocation,
}

/// The location of a database's tables.
#[derive(Clone)]
pub(super) enum TableLocation {
    /// The path of an SQLite file.
    File(PathBuf),
    /// The URL of a PostgreSQL database.
    #[cfg(feature = "postgres")]
    Url {
        url: String,
        /// The servers and the name of the database, without the login.
        label: String,
    },
}

impl DatabaseLocation {
    /// Returns the location of the SQLite database in a data folder.
    pub(crate) fn sqlite(data: &Path) -> Self {
        Self {
            data: data.to_owned(),
            tables: TableLocation::File(data.join("hearsay.db")),
        }
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        matches!(self.tables, TableLocation::File(_))
    }

    /// Returns the location of the PostgreSQL database at `url`, or with `None` that of the data folder's SQLite
    /// database.
    pub(crate) fn new(url: Option<String>, data: &Path) -> anyhow::Result<Self> {
        let Some(url) = url else { return Ok(Self::sqlite(data)) };
        if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
            bail!("the database needs a URL such as postgres://USER:PASSWORD@HOST/NAME");
        }

        #[cfg(feature = "postgres")]
        {
            // Only a URL that has been parsed can be named without its password.
            let target = hearsay_service::postgres::PostgresTarget::parse(&url);
            let target = target.context("the URL of the database is wrong")?;
            Ok(Self {
                data: data.to_owned(),
                tables: TableLocation::Url { url, label: target.location() },
            })
        }
        #[cfg(not(feature = "postgres"))]
        Err(anyhow!(
            "this program cannot use PostgreSQL: build it with the feature `postgres`"
        ))
    }
}

impl DatabaseLocation {
    /// Returns whether a release up to 0.1.4 may have named this database by `label`: the end of its URL, without the
    /// query. That text may have a part of a password, so it must never be shown.
    pub(crate) fn had_label(&self, label: &str) -> bool {
        match &self.tables {
            TableLocation::File(_) => false,
            #[cfg(feature = "postgres")]
            TableLocation::Url { url, .. } => {
                let after_login = url.rsplit('@').next().and_then(|rest| rest.split('?').next());
                let before_query = url.split('?').next().and_then(|rest| rest.rsplit('@').next());
                [after_login, before_query].contains(&Some(label))
            }
        }
    }
}

impl fmt::Display for DatabaseLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.tables {
            TableLocation::File(path) => path.display().fmt(f),
            #[cfg(feature = "postgres")]
            TableLocation::Url { label, .. } => f.write_str(label),
        }
    }
}

/// The value of a parameter or a column. NULL is `None`, so that it has a type too.
#[derive(Clone)]
pub(super) enum SqlValue {
    Text(Option<String>),
    Number(Option<i64>),
}

/// A row of a query's result.
pub(super) struct SqlRow(pub(super) Vec<SqlValue>);

impl Database {
    /// Opens a database for writing, as the only server that uses it. A missing SQLite file is created.
    pub(super) fn open(place: &DatabaseLocation) -> Result<Self> {
        let keys = DatabaseKeys::read(&place.data)?;
        let connection: Box<dyn Connection> = match &place.tables {
            TableLocation::File(path) => Box::new(sqlite::open(path)?),
            #[cfg(feature = "postgres")]
            TableLocation::Url { url, .. } => Box::new(PostgresConnection::open(url)?),
        };
        Ok(Self { connection, keys })
    }

    /// Opens a database for reading only.
    pub(super) fn open_reader(place: &DatabaseLocation) -> Result<Self> {
        let connection: Box<dyn Connection> = match &place.tables {
            TableLocation::File(path) => Box::new(sqlite::open_reader(path)?),
            #[cfg(feature = "postgres")]
            TableLocation::Url { url, .. } => Box::new(PostgresConnection::open_reader(url)?),
        };
        Ok(Self { connection, keys: DatabaseKeys::read(&place.data)? })
    }

    /// Executes one or more statements that have no parameters.
    pub(super) fn execute_script(&self, sql: &str) -> Result<()> {
        self.connection.execute_script(sql)
    }

    /// Executes a statement within a transaction. The execution may be deferred until the commit.
    pub(super) fn execute(&self, sql: &str, params: &[SqlValue]) -> Result<()> {
        self.connection.execute(sql, params)
    }

    /// Runs a query, and converts each row with `read`.
    pub(super) fn query_all<T>(
        &self,
        sql: &str,
        params: &[SqlValue],
        read: impl Fn(&SqlRow) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.connection.query(sql, params)?.iter().map(read).collect()
    }

    /// Runs a query, and converts its first row with `read`. Returns `None` if there is no row.
    pub(super) fn query_one<T>(
        &self,
        sql: &str,
        params: &[SqlValue],
        read: impl Fn(&SqlRow) -> Result<T>,
    ) -> Result<Option<T>> {
        self.connection.query(sql, params)?.first().map(read).transpose()
    }

    /// Fails if the connection is lost. A lost connection is never re-established.
    pub(super) fn check_connection(&self) -> Result<()> {
        self.connection.check_connection()
    }

    /// Makes a backup copy of an SQLite file before it is migrated from `version`.
    pub(super) fn save_migration_copy(&self, version: usize) -> Result<()> {
        self.connection.save_migration_copy(version)
    }

    /// Rewrites at least these tables, so that no former value remains in their files.
    pub(super) fn compact(&self, tables: &[&str]) -> Result<()> {
        self.connection.compact(tables)
    }

    /// Removes the remains of deleted values from the files, as far as that is possible without delay.
    pub(super) fn purge_deleted(&self) {
        self.connection.purge_deleted();
    }

    /// Returns a value of the table `meta`.
    pub(super) fn meta_value(&self, name: &str) -> Result<Option<String>> {
        self.query_one("SELECT value FROM meta WHERE name = ?1", params![name], |row| {
            row.get(0)
        })
    }

    /// Runs `work` in a transaction, which is rolled back if `work` or the commit fails.
    pub(super) fn transaction<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.connection.begin()?;
        let result = work().and_then(|value| self.connection.commit().map(|()| value));
        if result.is_err() {
            self.connection.roll_back();
        }
        result
    }
}

impl SqlRow {
    /// Returns the value of a column.
    pub(super) fn get<T: FromValue>(&self, column: usize) -> Result<T> {
        let value = self.0.get(column).and_then(T::from_value);
        value.ok_or_else(|| StoreError::Other(anyhow!("column {column} has a value of another type")))
    }
}

/// Builds the parameters of a statement, in the order `?1`, `?2` and so on.
macro_rules! params {
    ($($value:expr),* $(,)?) => { &[$($crate::store::database::ToValue::to_value(&$value)),*] };
}
pub(super) use params;

/// A type that can be a parameter of a statement.
pub(super) trait ToValue {
    /// The NULL of this type.
    const NULL: SqlValue;
    fn to_value(&self) -> SqlValue;
}

/// A type that can be read from a column.
pub(super) trait FromValue: Sized {
    /// Converts a value. Returns `None` if it does not fit this type.
    fn from_value(value: &SqlValue) -> Option<Self>;
}

impl ToValue for str {
    const NULL: SqlValue = SqlValue::Text(None);

    fn to_value(&self) -> SqlValue {
        // PostgreSQL cannot store NUL characters, and untrusted input must not make a statement fail.
        SqlValue::Text(Some(self.replace('\0', "\u{fffd}")))
    }
}

impl ToValue for String {
    const NULL: SqlValue = SqlValue::Text(None);

    fn to_value(&self) -> SqlValue {
        self.as_str().to_value()
    }
}

impl FromValue for String {
    fn from_value(value: &SqlValue) -> Option<Self> {
        if let SqlValue::Text(text) = value {
            text.clone()
        } else {
            None
        }
    }
}

macro_rules! numbers {
    ($($number:ty)*) => { $(
        impl ToValue for $number {
            const NULL: SqlValue = SqlValue::Number(None);

            fn to_value(&self) -> SqlValue {
                SqlValue::Number(Some(i64::from(*self)))
            }
        }

        impl FromValue for $number {
            fn from_value(value: &SqlValue) -> Option<Self> {
                if let SqlValue::Number(Some(number)) = value { Self::try_from(*number).ok() } else { None }
            }
        }
    )* };
}
numbers!(i32 i64 u32);

impl<T: ToValue + ?Sized> ToValue for &T {
    const NULL: SqlValue = T::NULL;

    fn to_value(&self) -> SqlValue {
        T::to_value(self)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    const NULL: SqlValue = T::NULL;

    fn to_value(&self) -> SqlValue {
        self.as_ref().map_or(T::NULL, T::to_value)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: &SqlValue) -> Option<Self> {
        match value {
            SqlValue::Text(None) | SqlValue::Number(None) => Some(None),
            value => T::from_value(value).map(Some),
        }
    }
}

#[cfg(all(test, feature = "postgres"))]
mod tests {
    use super::*;

    #[test]
    fn a_place_shows_no_part_of_a_password() {
        let show = |url: &str| match DatabaseLocation::new(Some(url.to_owned()), Path::new("data")) {
            Ok(place) => place.to_string(),
            Err(error) => error.to_string(),
        };

        for url in [
            "postgres://db/jobs?password=a@b",
            "postgres://db/jobs?user=olga@corp&password=a?b@c",
            "postgres://olga:a?b=c@db:5432/jobs?sslmode=require",
            "postgres://olga:a?password=b@db/jobs",
        ] {
            assert_eq!(show(url), "db:5432/jobs", "{url}");
        }
        for mistyped in [
            "postgres://hearsay:SECRET127.0.0.1:5432/db",
            "postgres://db/jobs?password=SEC&RET=1",
            "postgres://db/jobs?password=SEC&RET",
            "postgres://olga:SEC@RET@db/jobs",
            "postgres://olga:SEC@RET/x@db/jobs",
        ] {
            let error = show(mistyped);
            assert!(
                error.contains("is wrong") && !error.contains("SEC") && !error.contains("RET"),
                "{error}"
            );
        }
    }
}
