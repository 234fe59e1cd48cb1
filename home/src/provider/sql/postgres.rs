//! Runs the SQL statements of the provider on a PostgreSQL connection. It translates their placeholders, parameters,
//! rows and errors between the form that is shared with SQLite and PostgreSQL's own.

use std::pin::pin;

use hearsay_service::postgres;
use tokio_postgres::Client;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::types::{ToSql, Type};

use super::{SqlCell, SqlError, SqlRow, Statement};

/// The escape character for NUL, which PostgreSQL cannot store. This character followed by `0` stands for NUL, and the
/// character doubled stands for itself.
const ESCAPE: char = '\u{ffff}';

/// Makes processes that start together create the tables in turn. The number has no meaning.
const SCHEMA_LOCK: &str = "SELECT pg_advisory_xact_lock(7490);";

type TypedParameter = (Box<dyn ToSql + Send + Sync>, Type);

pub(super) async fn execute(client: &Client, statement: &Statement) -> Result<Vec<SqlRow>, SqlError> {
    if statement.is_empty() {
        return Ok(Vec::new());
    }

    // A `Required` statement is like `One`, but fails unless it returns a row.
    let is_required = matches!(statement, Statement::Required(..));
    let (sql, parameters): (_, Vec<TypedParameter>) = match statement {
        Statement::One(sql, cells) | Statement::Required(sql, cells) => {
            (sql.replace('?', "$"), cells.iter().map(scalar_parameter).collect())
        }
        Statement::Many(sql, rows) => {
            // Each column is passed as one array, which `unnest` turns back into rows.
            let columns: Vec<_> = (0..rows.first().map_or(0, Vec::len))
                .map(|column| array_parameter(rows, column))
                .collect();
            let placeholders: Vec<_> = (1..=columns.len()).map(|number| format!("${number}")).collect();
            (
                sql.replace("{rows}", &format!("SELECT * FROM unnest({})", placeholders.join(", "))),
                columns,
            )
        }
        Statement::Append(table, rows) => return copy_rows(client, table, rows).await.map(|()| Vec::new()),
        Statement::Schema(sql) => {
            // `{clustered}` stands for SQLite's `WITHOUT ROWID`, so it is dropped here.
            let sql = sql.replace("{serial}", "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY");
            client
                .batch_execute(&format!("{SCHEMA_LOCK}\n{}", sql.replace("{clustered}", "")))
                .await?;
            return Ok(Vec::new());
        }
    };

    let typed: Vec<_> = parameters
        .iter()
        .map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone()))
        .collect();
    let rows = client.query_typed(&sql, &typed).await?;
    if is_required && rows.is_empty() {
        return Err(SqlError::Conflict);
    }

    let read_cell = |row: &tokio_postgres::Row, column: usize| match *row.columns()[column].type_() {
        Type::INT8 => row.try_get(column).map(SqlCell::Int),
        Type::FLOAT8 => row.try_get(column).map(SqlCell::Float),
        _ => row
            .try_get(column)
            .map(|text: Option<&str>| SqlCell::Text(text.map(unescape))),
    };
    let read_row = |row: &tokio_postgres::Row| {
        (0..row.len())
            .map(|column| read_cell(row, column))
            .collect::<Result<_, _>>()
    };
    Ok(rows
        .iter()
        .map(|row| read_row(row).map(SqlRow))
        .collect::<Result<_, _>>()?)
}

/// Appends rows to a table with a binary `COPY`. The first row determines the types of the columns.
async fn copy_rows(client: &Client, table: &str, rows: &[Vec<SqlCell>]) -> Result<(), SqlError> {
    let kinds: Vec<_> = rows
        .iter()
        .take(1)
        .flatten()
        .map(|cell| scalar_parameter(cell).1)
        .collect();
    let sink = client
        .copy_in(&format!("COPY {table} FROM STDIN (FORMAT binary)"))
        .await?;
    let mut writer = pin!(BinaryCopyInWriter::new(sink, &kinds));

    let mut row = Vec::new();
    for original in rows {
        row.clone_from(original);
        for cell in &mut row {
            if let SqlCell::Text(Some(text)) = cell {
                *text = escape(text);
            }
        }
        writer.as_mut().write_raw(row.iter().map(as_sql)).await?;
    }

    Ok(writer.finish().await.map(drop)?)
}

fn as_sql(cell: &SqlCell) -> &(dyn ToSql + Sync) {
    match cell {
        SqlCell::Int(number) => number,
        SqlCell::Float(number) => number,
        SqlCell::Text(text) => text,
    }
}

fn scalar_parameter(cell: &SqlCell) -> TypedParameter {
    match cell {
        SqlCell::Int(number) => (Box::new(*number), Type::INT8),
        SqlCell::Float(number) => (Box::new(*number), Type::FLOAT8),
        SqlCell::Text(text) => (Box::new(text.as_deref().map(escape)), Type::TEXT),
    }
}

/// Returns one column of the rows as an array parameter. The first row determines its type.
fn array_parameter(rows: &[Vec<SqlCell>], column: usize) -> TypedParameter {
    let cells = rows.iter().map(|row| &row[column]);
    match rows[0][column] {
        SqlCell::Int(_) => (Box::new(cells.map(SqlCell::int).collect::<Vec<_>>()), Type::INT8_ARRAY),
        SqlCell::Float(_) => (
            Box::new(cells.map(SqlCell::float).collect::<Vec<_>>()),
            Type::FLOAT8_ARRAY,
        ),
        SqlCell::Text(_) => (
            Box::new(cells.map(|cell| cell.text().map(escape)).collect::<Vec<_>>()),
            Type::TEXT_ARRAY,
        ),
    }
}

fn escape(text: &str) -> String {
    text.replace(ESCAPE, "\u{ffff}\u{ffff}").replace('\0', "\u{ffff}0")
}

fn unescape(text: &str) -> String {
    let mut characters = text.chars();
    let next = || match characters.next()? {
        ESCAPE => characters
            .next()
            .map(|escaped| if escaped == '0' { '\0' } else { escaped }),
        other => Some(other),
    };
    std::iter::from_fn(next).collect()
}

impl From<tokio_postgres::Error> for SqlError {
    fn from(error: tokio_postgres::Error) -> Self {
        if error.code() == Some(&SqlState::UNIQUE_VIOLATION) {
            return Self::Duplicate;
        }

        let Some(db_error) = error.as_db_error() else {
            return Self::ConnectionLost(postgres::PostgresError::from(error).to_string());
        };

        // Only the message is kept, because the details of an error can quote a row.
        let message = db_error.message().to_owned();
        // Poolers report a lost server as an ordinary error of the SQLSTATE class 08 (connection exception).
        let is_connection_usable =
            db_error.parsed_severity() == Some(Severity::Error) && !db_error.code().code().starts_with("08");
        if is_connection_usable {
            Self::Other(message)
        } else {
            Self::ConnectionLost(message)
        }
    }
}

#[test]
fn any_text_returns_unchanged() {
    for text in ["", "a\0b", "\u{ffff}0", "\u{ffff}\0\u{ffff}"] {
        assert!(!escape(text).contains('\0'));
        assert_eq!(unescape(&escape(text)), text);
    }
}
