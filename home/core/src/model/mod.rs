//! The data model that module and provider share: points, commands, rules, settings and the rights of keys.
//!
//! This file has the type for the current time, and the errors and checks that the submodules have in common.

pub(crate) mod alert;
pub mod channel;
pub mod command;
pub mod energy;
mod error;
pub mod guard;
pub mod heartbeat;
pub mod history;
pub mod logbook;
pub(crate) mod meaning;
pub(crate) mod naming;
pub mod place;
pub mod point;
pub mod rule;
#[cfg(feature = "schema")]
pub mod schema;
pub mod settings;
pub mod status;
pub mod summary;
pub(crate) mod thermostat;
pub(crate) mod unit;
pub mod view;
pub mod virtual_point;

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Serialize;

pub use error::Error;
use point::TEXT_BYTES_MAX;

/// One day in milliseconds.
pub const DAY: i64 = 86_400_000;

/// A moment on both the wall clock and the monotonic clock, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Unix time. It can step in both directions.
    pub wall: i64,
    /// Time since boot, including suspension. It never steps. Times on this clock are called *ticks*.
    pub ticks: i64,
}

impl Now {
    /// Returns the moment that is some milliseconds later.
    pub(crate) fn after(self, milliseconds: i64) -> Self {
        Self {
            wall: self.wall.saturating_add(milliseconds),
            ticks: self.ticks.saturating_add(milliseconds),
        }
    }

    /// Returns the milliseconds left until a deadline, measured on whichever clock reaches it first.
    pub fn until(self, deadline: Self) -> i64 {
        deadline
            .wall
            .saturating_sub(self.wall)
            .min(deadline.ticks.saturating_sub(self.ticks))
    }
}

/// An entry of the settings with its name.
#[derive(Serialize)]
pub struct Named<T> {
    pub name: String,
    #[serde(flatten)]
    pub entry: T,
}

pub fn named_entries<T: Clone>(entries: &BTreeMap<String, T>) -> Vec<Named<T>> {
    entries
        .clone()
        .into_iter()
        .map(|(name, entry)| Named { name, entry })
        .collect()
}

/// Returns the entries of `present` that `next` lacks or has changed.
fn entries_lost_to<T: Clone + PartialEq>(
    present: &BTreeMap<String, T>,
    next: &BTreeMap<String, T>,
) -> BTreeMap<String, T> {
    let mut lost = present.clone();
    lost.retain(|name, entry| next.get(name) != Some(entry));
    lost
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns the error for an invalid field.
pub fn invalid(field: &str, detail: impl Display) -> Error {
    Error::Invalid {
        field: Some(field.to_owned()),
        detail: format!("{detail:#}"),
    }
}

/// Returns the error for a device that does not exist, or that the caller must not know about.
pub fn no_device(device: &str) -> Error {
    Error::NoDevice(device.chars().take(TEXT_BYTES_MAX).collect())
}

pub fn no_point(point: &str) -> Error {
    Error::NoPoint(point.to_owned())
}

/// Checks an id or a name that the caller chose.
pub fn check_id(field: &str, id: &str) -> Result<(), Error> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    if (1..=64).contains(&id.len()) && id.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(invalid(field, "use 1 to 64 of the characters a-z, 0-9, _ and -"))
}

/// Checks the name of a key or a channel, which people read, and write in their own language.
///
/// It has no character that needs care in a URL's path, and no colon, which marks the other senders of commands.
fn check_readable_name(name: &str) -> Result<(), Error> {
    const CHARACTERS_MAX: usize = 64;
    // This leaves room for a suffix within `TEXT_BYTES_MAX`.
    const BYTES_MAX: usize = 3 * CHARACTERS_MAX;

    let is_allowed = |character: char| match character {
        ' ' | '_' | '-' | '\'' => true,
        ..='\x7f' => character.is_ascii_alphanumeric(),
        // Many scripts need marks and joiners, which are no letters.
        _ => !character.is_control() && !character.is_whitespace(),
    };
    let fits = (1..=CHARACTERS_MAX).contains(&name.chars().count()) && name.len() <= BYTES_MAX;
    if fits && name.trim() == name && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(invalid(
        "name",
        format!("use 1 to {CHARACTERS_MAX} letters of any language, digits, inner spaces, _, - and '"),
    ))
}

/// Checks the name in a request's path. If the body repeats the name, the two must be equal.
fn check_name(name: &str, repeated: Option<&String>) -> Result<(), Error> {
    check_id("name", name)?;
    check_repeated_name(name, repeated)
}

fn check_repeated_name(name: &str, repeated: Option<&String>) -> Result<(), Error> {
    if repeated.is_some_and(|other| other != name) {
        return Err(invalid("name", "it differs from the name in the path: omit it"));
    }
    Ok(())
}

/// Checks that a text is at most `TEXT_BYTES_MAX` bytes long.
pub fn check_text(field: &str, text: &str) -> Result<(), Error> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(invalid(
        field,
        format!("it has {} bytes: use at most {TEXT_BYTES_MAX}", text.len()),
    ))
}
