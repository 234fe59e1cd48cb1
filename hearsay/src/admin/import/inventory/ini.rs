//! Parses inventories in Ansible's INI format. It is not true INI: the line of a host is split into words as a shell
//! would split it.

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::inventory::Variables;

use super::{Diagnostic, Inventory, literals, variables};

/// The kind of a section: `[GROUP]`, `[GROUP:children]` or `[GROUP:vars]`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SectionKind {
    Hosts,
    Children,
    Variables,
}

/// Adds the hosts, groups and variables of an INI file to an inventory, and returns the warnings.
pub(super) fn read(text: &str, inventory: &mut Inventory) -> Result<Vec<Diagnostic>, Diagnostic> {
    let mut warnings = Vec::new();
    let mut group = "ungrouped";
    let mut section = SectionKind::Hosts;
    // A group may be mentioned before its own section, so such references are collected and checked at the end.
    let mut children = Vec::new();
    let mut references = Vec::new();

    for (line, number) in text.lines().map(str::trim).zip(1..) {
        let at_line = |error: anyhow::Error| (number, format!("{error:#}"));
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }

        if let Some(heading) = parse_heading(line).map_err(at_line)? {
            (group, section) = heading;
            match section {
                SectionKind::Variables => references.push((number, group)),
                SectionKind::Hosts | SectionKind::Children => inventory.add_group(group).map_err(at_line)?,
            }
            continue;
        }

        match section {
            SectionKind::Hosts => {
                let words = split_words(line).context("a quote is not closed, or a backslash ends the line");
                let words = words.map_err(at_line)?;
                if let Some((pattern, assignments)) = split_host(&words).map_err(at_line)? {
                    let variables = read_variables(assignments, number, &mut warnings);
                    inventory.add_hosts(group, pattern, variables).map_err(at_line)?;
                }
            }
            SectionKind::Variables if let Some((name, value)) = line.split_once('=') => {
                let variables = read_variables(vec![(name.trim(), value.trim())], number, &mut warnings);
                inventory.variables.add_to_group(group, variables).map_err(at_line)?;
            }
            SectionKind::Variables => return Err(at_line(anyhow!("[{group}:vars] needs NAME=VALUE on each line"))),
            SectionKind::Children => {
                let (child, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
                if !is_blank_or_comment(rest) {
                    return Err(at_line(anyhow!(
                        "[{group}:children] needs one group on each line. {COMMENT_HINT}"
                    )));
                }
                references.push((number, child));
                children.push((group, child));
            }
        }
    }

    let undefined = references
        .into_iter()
        .find(|(_, name)| !inventory.groups.contains_key(*name));
    if let Some((number, name)) = undefined {
        return Err((
            number,
            format!("there is no group `{name}`: correct the name, or add the section [{name}]"),
        ));
    }

    for (parent, child) in children {
        inventory.add_child(parent, child);
    }
    Ok(warnings)
}

/// The hint in errors whose likely cause is a comment in the wrong syntax.
const COMMENT_HINT: &str = "A comment within a line begins with `#`";

/// Returns whether the rest of a line is blank or a comment.
fn is_blank_or_comment(rest: &str) -> bool {
    rest.trim_start().chars().next().is_none_or(|first| first == '#')
}

/// Parses a heading `[GROUP]` or `[GROUP:KIND]`. Returns `None` for any other line, including a host's line that begins
/// with `[`.
fn parse_heading(line: &str) -> Result<Option<(&str, SectionKind)>> {
    let Some((inside, rest)) = line.strip_prefix('[').and_then(|line| line.split_once(']')) else {
        return Ok(None);
    };
    if rest.trim_start().starts_with(';') {
        bail!("[{inside}] is followed by `;`. {COMMENT_HINT}");
    }
    if !is_blank_or_comment(rest) {
        return Ok(None);
    }

    let (group, section) = match inside.split_once(':') {
        None => (inside, SectionKind::Hosts),
        Some((group, "hosts")) => (group, SectionKind::Hosts),
        Some((group, "children")) => (group, SectionKind::Children),
        Some((group, "vars")) => (group, SectionKind::Variables),
        Some(_) => {
            bail!("[{inside}] is no section: after `:` write `children` or `vars`, in lower case");
        }
    };

    if group.is_empty() || group.contains(char::is_whitespace) {
        bail!("[{inside}] is no section: write the name of a group, without spaces");
    }
    Ok(Some((group, section)))
}

/// The name of a variable, and the text of its value.
type Assignment<'a> = (&'a str, &'a str);

/// Splits the words of a host's line into its pattern and its variables.
fn split_host(words: &[String]) -> Result<Option<(&str, Vec<Assignment<'_>>)>> {
    let Some((pattern, variables)) = words.split_first() else {
        return Ok(None);
    };
    if pattern == "---" {
        bail!("`---` belongs to YAML, but the lines before it do not");
    }

    let Some(assignments) = variables.iter().map(|variable| variable.split_once('=')).collect() else {
        bail!("only NAME=VALUE may follow the host `{pattern}`. {COMMENT_HINT}");
    };
    Ok(Some((pattern, assignments)))
}

fn read_variables(assignments: Vec<Assignment<'_>>, line: usize, warnings: &mut Vec<Diagnostic>) -> Variables {
    let imported = assignments
        .into_iter()
        .filter(|(name, _)| !variables::is_password(name));
    let mut parse = |text| literals::parse(text).unwrap_or_else(|reason| variables::withhold(reason, line, warnings));
    imported.map(|(name, value)| (name.to_owned(), parse(value))).collect()
}

/// Splits a line into words at spaces and tabs, up to a `#`. Quotes and backslashes make these characters literal.
/// Returns `None` if a quote is not closed or a backslash ends the line.
fn split_words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None, '#') => break,
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '"' | '\'') => {
                quote = Some(character);
                // Even empty quotes begin a word.
                word.get_or_insert_default();
            }
            (Some(open), _) if open == character => quote = None,
            // Within double quotes, a backslash escapes only a quote or a backslash.
            (Some('"'), '\\') if !characters.as_str().starts_with(['"', '\\']) => {
                word.get_or_insert_default().push('\\');
            }
            (None | Some('"'), '\\') => word.get_or_insert_default().push(characters.next()?),
            _ => word.get_or_insert_default().push(character),
        }
    }

    words.extend(word);
    quote.is_none().then_some(words)
}
