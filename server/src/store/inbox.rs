//! Positions at which the server reads and writes outside services.

use super::database::{Database, Result};

pub(crate) enum Change {}

pub(super) fn write(_: &Database, change: &Change) -> Result<()> {
    match *change {}
}
