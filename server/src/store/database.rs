//! A database, whatever its kind is. Its statements have the values `?1`, `?2` and so on, its columns the types TEXT and BIGINT.

use std::fmt;
use std::path::{Path, PathBuf};

use super::keys::Keys;
#[cfg(feature = "postgres")]
use super::postgres::Postgres;
use super::sqlite;
use crate::Error;

/// Reason why a statement failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Failure(pub(super) String);

/// Result of a statement.
pub(crate) type Result<T> = std::result::Result<T, Failure>;

/// A connection to a database.
pub(super) struct Database {
    connection: Box<dyn Connection>,
    pub(super) keys: Keys,
}

/// The part of a connection that each kind of database has in its own way.
pub(super) trait Connection: Send {
    /// Begins a transaction that may write.
    fn begin(&self) -> Result<()>;

    /// Ends a transaction.
    fn commit(&self) -> Result<()> {
        self.batch("COMMIT")
    }

    /// Undoes a transaction, if an error has not done so.
    fn roll_back(&self) {
        let _ = self.batch("ROLLBACK");
    }

    /// Carries out statements without values.
    fn batch(&self, sql: &str) -> Result<()>;

    /// Carries out a statement, and returns the rows that it finds.
    fn query(&self, sql: &str, params: &[Value]) -> Result<Vec<Row>>;

    /// Carries out a statement of a transaction, at its end at the latest.
    fn execute(&self, sql: &str, params: &[Value]) -> Result<()> {
        self.query(sql, params).map(drop)
    }

    /// Fails if the connection is lost. Then it stays lost.
    fn check(&self) -> Result<()> {
        Ok(())
    }

    /// Copies a file whose tables are about to get another version. PostgreSQL has its own tools for that.
    fn copy(&self, _version: usize) -> Result<()> {
        Ok(())
    }

    /// Writes at least these tables anew, so that their files keep no former value.
    fn compact(&self, tables: &[&str]) -> Result<()>;

    /// Removes deleted values from the files, as far as that is possible without delay.
    fn forget_deleted(&self) {}
}

/// Place of a database.
#[derive(Clone)]
pub(crate) struct Place {
    /// The data folder, which has its keys.
    pub(crate) data: PathBuf,
    pub(super) tables: Tables,
}

#[derive(Clone)]
pub(super) enum Tables {
    /// File of SQLite.
    File(PathBuf),
    /// URL of PostgreSQL.
    #[cfg(feature = "postgres")]
    Url(String),
}

impl Place {
    /// Returns the place of a data folder's own database.
    pub(crate) fn sqlite(data: &Path) -> Self {
        Self { data: data.to_owned(), tables: Tables::File(data.join("hearsay.db")) }
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        matches!(self.tables, Tables::File(_))
    }

    /// Returns the place with this URL, or that in a data folder.
    pub(crate) fn new(url: Option<String>, data: &Path) -> std::result::Result<Self, Error> {
        let Some(url) = url else { return Ok(Self::sqlite(data)) };
        if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
            return Err(Error("the database needs a URL such as postgres://USER:PASSWORD@HOST/NAME".to_owned()));
        }
        #[cfg(feature = "postgres")]
        return Ok(Self { data: data.to_owned(), tables: Tables::Url(url) });
        #[cfg(not(feature = "postgres"))]
        Err(Error("this program cannot use PostgreSQL: build it with the feature `postgres`".to_owned()))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.tables {
            Tables::File(path) => path.display().fmt(f),
            #[cfg(feature = "postgres")]
            Tables::Url(url) => {
                // Without the password, which may be before the last @ or in the parameters.
                let place = url.rsplit_once('@').map_or(&**url, |(_, place)| place);
                f.write_str(place.split('?').next().unwrap_or(place))
            }
        }
    }
}

/// A value in a statement or a row. A missing one has a type too.
#[derive(Clone)]
pub(super) enum Value {
    Text(Option<String>),
    Number(Option<i64>),
}

/// A row of an answer.
pub(super) struct Row(pub(super) Vec<Value>);

impl Database {
    /// Opens a database for its only server, and makes it if it is a missing file.
    pub(super) fn open(place: &Place) -> Result<Self> {
        let keys = Keys::read(&place.data)?;
        let connection: Box<dyn Connection> = match &place.tables {
            Tables::File(path) => Box::new(sqlite::open(path)?),
            #[cfg(feature = "postgres")]
            Tables::Url(url) => Box::new(Postgres::open(url)?),
        };
        Ok(Self { connection, keys })
    }

    /// Opens a database for reading only.
    pub(super) fn open_reader(place: &Place) -> Result<Self> {
        let connection: Box<dyn Connection> = match &place.tables {
            Tables::File(path) => Box::new(sqlite::open_reader(path)?),
            #[cfg(feature = "postgres")]
            Tables::Url(url) => Box::new(Postgres::open_reader(url)?),
        };
        Ok(Self { connection, keys: Keys::read(&place.data)? })
    }

    /// Carries out statements without values.
    pub(super) fn batch(&self, sql: &str) -> Result<()> {
        self.connection.batch(sql)
    }

    /// Carries out a statement of a transaction, at its end at the latest.
    pub(super) fn execute(&self, sql: &str, params: &[Value]) -> Result<()> {
        self.connection.execute(sql, params)
    }

    /// Reads all rows that a statement finds.
    pub(super) fn all<T>(&self, sql: &str, params: &[Value], read: impl Fn(&Row) -> Result<T>) -> Result<Vec<T>> {
        self.connection.query(sql, params)?.iter().map(read).collect()
    }

    /// Reads the first row that a statement finds.
    pub(super) fn one<T>(&self, sql: &str, params: &[Value], read: impl Fn(&Row) -> Result<T>) -> Result<Option<T>> {
        self.connection.query(sql, params)?.first().map(read).transpose()
    }

    /// Fails if the connection is lost. Then it stays lost.
    pub(super) fn check(&self) -> Result<()> {
        self.connection.check()
    }

    /// Copies a file whose tables are about to get another version.
    pub(super) fn copy(&self, version: usize) -> Result<()> {
        self.connection.copy(version)
    }

    /// Writes at least these tables anew, so that their files keep no former value.
    pub(super) fn compact(&self, tables: &[&str]) -> Result<()> {
        self.connection.compact(tables)
    }

    /// Removes deleted values from the files, as far as that is possible without delay.
    pub(super) fn forget_deleted(&self) {
        self.connection.forget_deleted();
    }

    /// Returns a value of the table `meta`.
    pub(super) fn meta(&self, name: &str) -> Result<Option<String>> {
        self.one("SELECT value FROM meta WHERE name = ?1", params![name], |row| row.get(0))
    }

    /// Does some work completely or not at all.
    pub(super) fn transaction<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.connection.begin()?;
        let done = work().and_then(|value| self.connection.commit().map(|()| value));
        if done.is_err() {
            self.connection.roll_back();
        }
        done
    }
}

impl Row {
    /// Returns the value of a column.
    pub(super) fn get<T: FromValue>(&self, column: usize) -> Result<T> {
        let value = self.0.get(column).and_then(T::from_value);
        value.ok_or_else(|| Failure(format!("column {column} has a value of another type")))
    }
}

/// Values of a statement, in the order of their numbers.
macro_rules! params {
    ($($value:expr),* $(,)?) => { &[$($crate::store::database::ToValue::to_value(&$value)),*] };
}
pub(super) use params;

/// A type that a statement can have as a value.
pub(super) trait ToValue {
    const MISSING: Value;
    fn to_value(&self) -> Value;
}

/// A type that a row can have as a value.
pub(super) trait FromValue: Sized {
    /// Returns nothing if the value has another type.
    fn from_value(value: &Value) -> Option<Self>;
}

impl ToValue for str {
    const MISSING: Value = Value::Text(None);

    fn to_value(&self) -> Value {
        // PostgreSQL does not store this character, and what strangers ask for must not make a statement fail.
        Value::Text(Some(self.replace('\0', "\u{fffd}")))
    }
}

impl ToValue for String {
    const MISSING: Value = Value::Text(None);

    fn to_value(&self) -> Value {
        self.as_str().to_value()
    }
}

impl FromValue for String {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Text(text) = value { text.clone() } else { None }
    }
}

macro_rules! numbers {
    ($($number:ty)*) => { $(
        impl ToValue for $number {
            const MISSING: Value = Value::Number(None);

            fn to_value(&self) -> Value {
                Value::Number(Some(i64::from(*self)))
            }
        }

        impl FromValue for $number {
            fn from_value(value: &Value) -> Option<Self> {
                if let Value::Number(Some(number)) = value { Self::try_from(*number).ok() } else { None }
            }
        }
    )* };
}
numbers!(i32 i64 u32);

impl<T: ToValue + ?Sized> ToValue for &T {
    const MISSING: Value = T::MISSING;

    fn to_value(&self) -> Value {
        T::to_value(self)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    const MISSING: Value = T::MISSING;

    fn to_value(&self) -> Value {
        self.as_ref().map_or(T::MISSING, T::to_value)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Text(None) | Value::Number(None) => Some(None),
            value => T::from_value(value).map(Some),
        }
    }
}
