//! Chooses between the two ways to read an env file (lines `NAME=value` with variables for a command).
//!
//! The parent module reads quotes as sh does. This module has the literal reading of release 0.1.1, which only removes
//! a pair of quotes around a whole value.

use std::collections::HashSet;

use super::{Diagnostic, EnvFile, NO_ASSIGNMENT, decode, is_variable_name, parse_as_sh};

/// The warning for a line whose value differs between the two readings.
const READINGS_DIFFER: &str = "this value is read as sh would, but release 0.1.1 took it literally: to choose, add the line \
                       `# hearsay: sh` or `# hearsay: literal`";
/// The warning for a file that can only be read literally.
const ONLY_LITERAL: &str = "sh could not read this line, so the whole file is read literally, as in release 0.1.1: \
                            correct its quotes, or add the line `# hearsay: literal`";

/// A line number, with the name and value that the line assigns.
type Assignment = (usize, (String, String));

/// Parses a file in the way that its line `# hearsay: sh` or `# hearsay: literal` asks for. Without such a line, the
/// file is read as sh would if that is possible, and otherwise literally.
pub(crate) fn parse(bytes: &[u8]) -> Result<EnvFile, Diagnostic> {
    // Valid UTF-8 bypasses `decode`, which would turn a carriage return within a literal value into a line break.
    let text = str::from_utf8(bytes).map_or_else(|_| decode(bytes), |text| Ok(text.to_owned()))?;
    let text = base::text::strip_bom(&text);
    let literal_file = |literal: Vec<Assignment>, warnings| EnvFile {
        variables: literal.into_iter().map(|(_, variable)| variable).collect(),
        warnings,
    };

    for line in text.split(['\n', '\r']) {
        match line.replace(char::is_whitespace, "").to_ascii_lowercase().as_str() {
            "#hearsay:sh" => return parse_as_sh(bytes),
            "#hearsay:literal" if text.contains('\n') => return Ok(literal_file(read_literally(text)?, Vec::new())),
            // In a file without any line feed, the carriage returns are the line endings.
            "#hearsay:literal" => return Ok(literal_file(read_literally(&text.replace('\r', "\n"))?, Vec::new())),
            _ => {}
        }
    }

    match (parse_as_sh(bytes), read_literally(text)) {
        (as_sh, Err(_)) => as_sh,
        (Err(Diagnostic { line, .. }), Ok(literal)) => {
            Ok(literal_file(literal, vec![Diagnostic { line, text: ONLY_LITERAL }]))
        }
        (Ok(mut as_sh), Ok(literal)) => {
            let sh_variables: HashSet<_> = as_sh.variables.iter().collect();
            let changed = literal.iter().filter(|(_, variable)| !sh_variables.contains(variable));
            as_sh
                .warnings
                .extend(changed.map(|&(line, _)| Diagnostic { line, text: READINGS_DIFFER }));
            as_sh.warnings.sort_by_key(|note| note.line);
            Ok(as_sh)
        }
    }
}

/// Reads one assignment per line. The only change to a value is that a pair of matching quotes around it is removed.
fn read_literally(text: &str) -> Result<Vec<Assignment>, Diagnostic> {
    let read = |(line, text): (usize, &str)| {
        let assignment = text
            .split_once('=')
            .filter(|(name, value)| is_variable_name(name) && !value.contains('\0'));
        let (name, value) = assignment.ok_or(Diagnostic { line, text: NO_ASSIGNMENT })?;
        let unquoted = ['"', '\'']
            .iter()
            .find_map(|&quote| value.strip_prefix(quote)?.strip_suffix(quote));
        Ok((line, (name.to_owned(), unquoted.unwrap_or(value).to_owned())))
    };

    (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(read)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::encodings;
    use super::*;

    /// Returns the values joined with `|` and the first warning, or `None` if the file is refused.
    fn read(bytes: impl AsRef<[u8]>) -> Option<(String, Option<Diagnostic>)> {
        let EnvFile { variables, warnings } = parse(bytes.as_ref()).ok()?;
        let values: Vec<String> = variables.into_iter().map(|(_, value)| value).collect();
        Some((values.join("|"), warnings.first().copied()))
    }

    #[test]
    fn each_file_of_5318529_opens_and_a_changed_value_is_named() {
        // 5318529 is the commit of release 0.1.1. Each case has the file's text, its literal values, and its values for
        // sh if sh can read it.
        for (text, literal, as_sh) in [
            (r#"A="{"user":"ann"}""#, r#"{"user":"ann"}"#, Some("{user:ann}")),
            ("A='k7'x'p2'", "k7'x'p2", Some("k7xp2")),
            (r#"A="q9"zz"#, r#""q9"zz"#, Some("q9zz")),
            (r#"A="\\files\share""#, r"\\files\share", Some(r"\files\share")),
            ("A='x7\nB=9k'", "'x7|9k'", Some("x7\nB=9k")),
            ("A='x7!kq\nB='a'b", "'x7!kq|'a'b", None),
            (r#"A="Ops" <ops@example.org>"#, r#""Ops" <ops@example.org>"#, None),
            ("A=\"", "\"", None),
        ] {
            let warning = Diagnostic {
                line: 2,
                text: if as_sh.is_some() { READINGS_DIFFER } else { ONLY_LITERAL },
            };
            assert_eq!(
                read(format!("# secrets\n{text}\n")),
                Some((as_sh.unwrap_or(literal).to_owned(), Some(warning)))
            );

            assert_eq!(
                read(format!("{text}\n#Hearsay: SH")),
                as_sh.map(|value| (value.to_owned(), None))
            );
            for bytes in encodings(&format!("# hearsay: literal\n{text}\n")) {
                assert_eq!(read(bytes), Some((literal.to_owned(), None)), "{text}");
            }
        }
    }

    #[test]
    fn a_file_with_one_reading_needs_no_choice() {
        assert_eq!(read("A='a b'\nB=\"c\"\nC=$d\n"), Some(("a b|c|$d".to_owned(), None)));
        assert_eq!(read("export A='a'b\n"), Some(("ab".to_owned(), None)));
        assert_eq!(read("export A='a\n"), None);
    }
}
