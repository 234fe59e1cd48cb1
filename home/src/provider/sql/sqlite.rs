//! One connection to SQLite that writes, and a few that read.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rusqlite::types::{Assign, ToSql, ValueRef};
use rusqlite::{Connection, Error, ffi, params_from_iter};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::{Cell, Failure, Rewrite, Row, Statement, TIMEOUT};

const READERS: usize = 4;

/// Most bytes in use for [`Rewrite::IfSmall`].
const REWRITE_MAX: i64 = 32 << 20;

type Slot = Arc<Mutex<Option<Connection>>>;

pub(super) struct Pool {
    file: PathBuf,
    writer: Slot,
    readers: [Slot; READERS],
    turn: AtomicUsize,
}

impl Pool {
    pub(super) fn new(file: &Path) -> Self {
        Self { file: file.to_owned(), writer: Slot::default(), readers: Default::default(), turn: AtomicUsize::new(0) }
    }

    pub(super) async fn run(&self, statements: Vec<Statement>, writes: bool) -> Result<Vec<Row>, Failure> {
        let free = || self.readers.iter().find_map(|reader| Arc::clone(reader).try_lock_owned().ok());
        let mut slot = if writes {
            Arc::clone(&self.writer).lock_owned().await
        } else if let Some(reader) = free() {
            reader
        } else {
            Arc::clone(&self.readers[self.turn.fetch_add(1, Ordering::Relaxed) % READERS]).lock_owned().await
        };
        let file = slot.is_none().then(|| self.file.clone());
        let work = spawn_blocking(move || {
            let connection = match slot.take() {
                Some(connection) => connection,
                None => open(&file.unwrap_or_default(), writes)?,
            };
            let connection = slot.insert(connection);
            if !writes {
                return run(connection, &statements);
            }
            let transaction = connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
            let rows = run(&transaction, &statements)?;
            Ok(transaction.commit().map(|()| rows)?)
        });
        work.await.map_err(|error| Failure::Other(error.to_string()))?
    }

    pub(super) async fn scrub(&self, rewrite: Rewrite) -> Result<bool, Failure> {
        let (writer, file) = (Arc::clone(&self.writer).lock_owned().await, self.file.clone());
        let work = spawn_blocking(move || (scrub(&file, rewrite), writer).0);
        work.await.map_err(|error| Failure::Other(error.to_string()))?
    }
}

/// `secure_delete` overwrites a row, but neither its copies in the log nor those that remain when rows change pages.
fn scrub(file: &Path, rewrite: Rewrite) -> Result<bool, Failure> {
    let connection = open(file, true)?;
    connection.busy_timeout(TIMEOUT / 2)?;
    let used = "SELECT (page_count - freelist_count) * page_size
        FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    let is_small = connection.query_row(used, [], |row| row.get::<_, i64>(0))? <= REWRITE_MAX;
    let rewrites = is_small || rewrite == Rewrite::Always;
    if rewrites {
        connection.execute_batch(if is_small { "VACUUM" } else { "PRAGMA temp_store = FILE; VACUUM" })?;
    }
    if connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))? {
        return Err(Failure::Other("a backup or a long query still reads the deleted rows".to_owned()));
    }
    Ok(rewrites)
}

fn open(file: &Path, writes: bool) -> rusqlite::Result<Connection> {
    let connection = Connection::open(file)?;
    connection.busy_timeout(TIMEOUT)?;
    connection.set_prepared_statement_cache_capacity(64);
    if writes {
        connection.execute_batch(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON; PRAGMA cache_size = -32768;
            PRAGMA wal_autocheckpoint = 8192; PRAGMA journal_size_limit = 67108864; PRAGMA temp_store = MEMORY;
            PRAGMA secure_delete = ON;",
        )?;
    }
    Ok(connection)
}

fn run(connection: &Connection, statements: &[Statement]) -> Result<Vec<Row>, Failure> {
    let mut found = Vec::new();
    for statement in statements {
        match statement {
            Statement::One(sql, cells) | Statement::Required(sql, cells) => {
                let before = found.len();
                query(&mut *connection.prepare_cached(sql)?, cells, &mut found)?;
                if matches!(statement, Statement::Required(..)) && found.len() == before {
                    return Err(Failure::Conflict);
                }
            }
            Statement::Many(sql, rows) => insert(connection, sql, rows, &mut found)?,
            Statement::Append(table, rows) => {
                insert(connection, &format!("INSERT INTO {table} {{rows}}"), rows, &mut found)?;
            }
            Statement::Schema(sql) => {
                let sql = sql.replace("{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT");
                connection.execute_batch(&sql.replace("{clustered}", "WITHOUT ROWID"))?;
            }
        }
    }
    Ok(found)
}

fn insert(connection: &Connection, sql: &str, rows: &[Vec<Cell>], found: &mut Vec<Row>) -> rusqlite::Result<()> {
    let marks = vec!["?"; rows.first().map_or(0, Vec::len)].join(", ");
    let mut prepared = connection.prepare_cached(&sql.replace("{rows}", &format!("VALUES ({marks})")))?;
    rows.iter().try_for_each(|cells| query(&mut prepared, cells, found))
}

fn query(statement: &mut rusqlite::Statement<'_>, cells: &[Cell], found: &mut Vec<Row>) -> rusqlite::Result<()> {
    let columns = statement.column_count();
    let mut rows = statement.query(params_from_iter(cells))?;
    while let Some(row) = rows.next()? {
        let cell = |column| {
            Ok(match row.get_ref(column)? {
                ValueRef::Integer(number) => Cell::Int(Some(number)),
                ValueRef::Real(number) => Cell::Float(Some(number)),
                _ => Cell::Text(row.get(column)?),
            })
        };
        found.push(Row((0..columns).map(cell).collect::<rusqlite::Result<_>>()?));
    }
    Ok(())
}

impl ToSql for Cell {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Int(number) => number.to_sql(target),
            Self::Float(number) => number.to_sql(target),
            Self::Text(text) => text.to_sql(target),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error.sqlite_error().map(|error| error.extended_code.get()) {
            Some(ffi::SQLITE_CONSTRAINT_PRIMARYKEY | ffi::SQLITE_CONSTRAINT_UNIQUE) => Self::Taken,
            _ => Self::Other(error.to_string()),
        }
    }
}
