//! Validates and truncates the texts and names that users and agents send to the server.

use anyhow::{Result, anyhow, bail};

/// The maximum length of the name of a host, cluster, label or account, in bytes.
pub const NAME_MAX: usize = 64;

/// Checks a text that somebody sent. `what` names the text in the error.
///
/// # Errors
/// It is longer than `max` bytes, or has the character U+0000, which PostgreSQL does not store.
pub fn check(what: &str, text: &str, max: usize) -> Result<()> {
    if text.len() > max {
        bail!("{what} has {} bytes, and may have {max}", text.len());
    }
    if text.contains('\0') {
        bail!("{what} has the character U+0000: remove it");
    }
    Ok(())
}

/// Checks the name of a host, cluster or label. The rules are strict because these names are also used as file names.
///
/// # Errors
/// The name is empty or too long, has characters other than letters, digits, `-`, `_` and `.`, or does not begin with a
/// letter or digit.
pub fn check_name(what: &str, name: &str) -> Result<()> {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name = name.len() <= NAME_MAX
        && name.bytes().all(is_part)
        && name.starts_with(|first: char| first.is_ascii_alphanumeric());

    if !is_name {
        let shown: String = name.chars().take(NAME_MAX).collect();
        bail!(
            "{what} {shown:?} is not a name: use up to {NAME_MAX} letters, digits, `-`, `_` and `.`, with a letter \
             or digit first"
        );
    }
    Ok(())
}

/// Checks that a name is an identifier, which a template can use after a dot: a letter, followed by letters, digits and
/// `_`.
pub(crate) fn check_identifier(what: &str, name: &str) -> Result<()> {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.len() <= NAME_MAX && name.starts_with(char::is_alphabetic) && name.bytes().all(is_part) {
        return Ok(());
    }

    let shown = clean(name, NAME_MAX);
    Err(anyhow!(
        "{what} is {shown:?}: use up to {NAME_MAX} letters, digits and `_`, with a letter first"
    ))
}

/// Makes a text, such as one from an agent, fit for the database: replaces U+0000, and truncates the text to at most
/// `max` bytes.
#[must_use]
pub fn clean(text: &str, max: usize) -> String {
    let mut text = text.replace('\0', "\u{fffd}");
    text.truncate(text.floor_char_boundary(max));
    text
}

/// Escapes line breaks and other control characters, so that a user's text can stand in a message of one line.
#[must_use]
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

/// Returns a sentence to append to an error in `line`, if the line has a character that only looks like a space or a
/// quote. Web pages and word processors put those in.
#[must_use]
pub fn lookalike_hint(line: &str) -> Option<String> {
    let lookalike = line
        .chars()
        .find(|&character| "\u{a0}\u{200b}“”‘’".contains(character))?;
    let code = u32::from(lookalike);
    Some(format!(". The line has U+{code:04X}, which is no plain space or quote"))
}
