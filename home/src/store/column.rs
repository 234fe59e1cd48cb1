//! Converts the values of points and the states of commands to and from SQLite's columns.

use hearsay_home_core::model::command::CommandState;
use hearsay_home_core::model::point::Value;
use rusqlite::types::{Assign, FromSql, FromSqlError, FromSqlResult, ValueRef};
use rusqlite::{Result, Row, ToSql};

/// A value of the model in a column. The wrapper is needed because rusqlite's traits and the model's types both belong
/// to other crates.
pub(super) struct Column<T>(pub(super) T);

/// Reads one column of a row.
pub(super) fn get<T>(row: &Row<'_>, index: usize) -> Result<T>
where
    Column<T>: FromSql,
{
    row.get(index).map(|Column(value)| value)
}

/// Reads one column of a row that has a value or NULL.
pub(super) fn get_optional(row: &Row<'_>, index: usize) -> Result<Option<Value>> {
    let column: Option<Column<Value>> = row.get(index)?;
    Ok(column.map(|Column(value)| value))
}

impl ToSql for Column<&Value> {
    fn to_sql(&self, target: Assign<'_>) -> Result<()> {
        match self.0 {
            Value::Bool(value) => value.to_sql(target),
            Value::Number(number) => number.to_sql(target),
            Value::Text(text) => text.to_sql(target),
        }
    }
}

impl FromSql for Column<Value> {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        match value {
            ValueRef::Integer(value) => Ok(Self(Value::Bool(value != 0))),
            ValueRef::Real(number) => Ok(Self(Value::Number(number))),
            ValueRef::Text(_) => String::column_result(value).map(Value::Text).map(Self),
            ValueRef::Null | ValueRef::Blob(_) => Err(FromSqlError::InvalidType),
        }
    }
}

impl FromSql for Column<CommandState> {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        CommandState::parse(value.as_str()?)
            .map(Self)
            .ok_or(FromSqlError::InvalidType)
    }
}
