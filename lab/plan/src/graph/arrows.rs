//! Reads the arrow in a line such as `a -> b 5`, which stands between the nodes of an edge.

use std::borrow::Cow;

use crate::sheet::SEPARATORS;

/// The arrows, longest first because the short ones are parts of the long ones.
const ARROWS: [(&str, Arrow); 15] = [
    ("<-->", Arrow::Both),
    ("<==>", Arrow::Both),
    ("<->", Arrow::Both),
    ("<=>", Arrow::Both),
    ("-->", Arrow::Forward),
    ("==>", Arrow::Forward),
    ("<--", Arrow::Backward),
    ("<==", Arrow::Backward),
    ("->", Arrow::Forward),
    ("=>", Arrow::Forward),
    ("<-", Arrow::Backward),
    ("<=", Arrow::Backward),
    ("↔", Arrow::Both),
    ("→", Arrow::Forward),
    ("←", Arrow::Backward),
];

/// These join two nodes only as the second word of a line, because names have them too.
const DASHES: [&str; 5] = ["-", "--", "---", "–", "—"];

/// The direction of an edge, from the first node of its line to the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrow {
    Forward,
    Backward,
    Both,
}

/// Returns the cells of a line with a separator in place of their arrow, and that arrow. A line without one is an edge
/// in both directions.
pub(super) fn remove_arrow(line: &str) -> (Cow<'_, str>, Arrow) {
    let Some((source, arrow, rest)) = split_at_arrow(line).or_else(|| split_at_dash(line)) else {
        return (line.into(), Arrow::Both);
    };

    // The separator must be that of the further cells.
    let separator = match rest.matches(SEPARATORS).next() {
        Some(separator) if !super::edge_table::is_separated_by_spaces(rest) => separator,
        _ => " ",
    };
    (format!("{source}{separator}{rest}").into(), arrow)
}

/// Returns the first node, the arrow, and what follows it.
fn split_at_arrow(line: &str) -> Option<(&str, Arrow, &str)> {
    let (at, text, arrow) = line.match_indices(['<', '-', '=', '↔', '→', '←']).find_map(|(at, _)| {
        let (text, arrow) = ARROWS.iter().find(|(text, _)| line[at..].starts_with(text))?;
        Some((at, text, *arrow))
    })?;

    let is_padding = |letter: char| letter == ' ' || SEPARATORS.contains(&letter);
    let source = line[..at].trim_matches(is_padding);
    let rest = line[at + text.len()..].trim_start_matches(is_padding);

    // An arrow inside quotes or after the second cell is part of a name or an attribute.
    let unquoted: String = source.split('"').step_by(2).collect();
    let is_quoted = source.matches('"').count() % 2 == 1;
    let is_inside_later_word = unquoted.contains(' ') && !line[..at].ends_with(is_padding);
    let is_between_nodes = !(source.is_empty() || is_quoted || is_inside_later_word || unquoted.contains(SEPARATORS));
    is_between_nodes.then_some((source, arrow, rest))
}

fn split_at_dash(line: &str) -> Option<(&str, Arrow, &str)> {
    let (source, rest) = line.trim_start().split_once([' ', '\t'])?;
    let (dash, rest) = rest.trim_start().split_once([' ', '\t'])?;
    if !DASHES.contains(&dash) || source.contains(SEPARATORS) || source.contains('"') {
        return None;
    }

    // In `Frankfurt - Oder,Berlin`, the dash is part of a name.
    let is_in_name = dash != "--" && !super::edge_table::is_separated_by_spaces(line) && !line.contains('\t');
    (!is_in_name).then_some((source, Arrow::Both, rest.trim_start()))
}

/// Returns true if a cell is nothing but an arrow.
pub(super) fn is_arrow(cell: &str) -> bool {
    ARROWS.iter().any(|(text, _)| cell == *text) || cell == "--"
}
