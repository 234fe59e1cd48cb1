//! Splits a string of a job into literal text and placeholders. `{{name}}` is a placeholder, `{{{{` stands for a
//! literal `{{`, and braces around anything but a name are kept.

/// A part of a string.
pub(super) enum Piece<'a> {
    /// Text that stays as it is. It is never empty.
    Literal(String),
    /// The name of a parameter.
    Placeholder(&'a str),
}

pub(super) fn split(mut text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut literal = String::new();

    while let Some((before, after)) = text.split_once("{{") {
        literal += before;
        let (inside, rest) = after.split_at(after.find(['{', '}']).unwrap_or(after.len()));
        let name = inside.trim();
        let Some(rest) = rest.strip_prefix("}}").filter(|_| is_parameter_name(name)) else {
            literal += "{{";
            text = after.strip_prefix("{{").unwrap_or(after);
            continue;
        };

        if !literal.is_empty() {
            pieces.push(Piece::Literal(std::mem::take(&mut literal)));
        }
        pieces.push(Piece::Placeholder(name));
        text = rest;
    }

    literal += text;
    if !literal.is_empty() {
        pieces.push(Piece::Literal(literal));
    }
    pieces
}

/// Returns the names of the placeholders in a text.
#[must_use]
pub fn names_in(text: &str) -> Vec<&str> {
    let name = |piece| match piece {
        Piece::Placeholder(name) => Some(name),
        Piece::Literal(_) => None,
    };
    split(text).into_iter().filter_map(name).collect()
}

/// Returns the string of a job with parameters that stands for this literal text.
#[must_use]
pub fn escape(literal: &str) -> String {
    literal.replace("{{", "{{{{")
}

pub(super) fn is_parameter_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}
