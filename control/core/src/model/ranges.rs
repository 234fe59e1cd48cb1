//! Expands ranges in host names, such as `h[1-3]`, `web[01:10]`, `h[1,4-6]` and `db-[a-c]`. Users write them when they
//! choose hosts with `--on`.

use anyhow::{Result, anyhow, bail};

/// The maximum number of names that all ranges in one choice of hosts may produce.
pub(super) const NAMES_MAX: usize = 100_000;

/// The maximum number of names with `*` that one pattern may produce. It is lower because each such name is compared
/// with every host.
const WILDCARDS_MAX: usize = 1000;

/// The maximum length of a pattern with ranges, in bytes.
const PATTERN_BYTES_MAX: usize = 1024;

/// Returns the names that a pattern stands for.
pub(super) fn expand(pattern: &str) -> Result<Vec<String>> {
    if !pattern.contains(['[', ']']) {
        return Ok(vec![pattern.to_owned()]);
    }
    if pattern.len() > PATTERN_BYTES_MAX {
        bail!(
            "a name with ranges has {} bytes, and may have {PATTERN_BYTES_MAX}: split it",
            pattern.len()
        );
    }

    let invalid = || anyhow!("`{pattern}` has an invalid range: write h[1-3], h[01-10], h[1,4-6] or db-[a-c]");
    let max = if pattern.contains('*') {
        WILDCARDS_MAX
    } else {
        NAMES_MAX
    };
    let mut names = vec![String::new()];
    let mut rest = pattern;

    while let Some((before, after)) = rest.split_once('[') {
        let (ranges, after) = after
            .split_once(']')
            .filter(|_| !before.contains(']'))
            .ok_or_else(invalid)?;
        let mut values = Vec::new();
        for range in ranges.split(',') {
            values.extend(range_values(range.trim()).ok_or_else(invalid)?.take(max + 1));
            if names.len().saturating_mul(values.len()) > max {
                bail!("`{pattern}` stands for more than {max} names: use `*` or labels");
            }
        }

        names = names
            .iter()
            .flat_map(|name| values.iter().map(move |value| [name, before, value].concat()))
            .collect();
        rest = after;
    }

    if rest.contains(']') {
        return Err(invalid());
    }
    Ok(names.into_iter().map(|name| name + rest).collect())
}

/// Returns the values of one range of letters or numbers, or `None` if the range is invalid. If the first number has a
/// leading zero, all numbers are padded to its width.
fn range_values(range: &str) -> Option<Box<dyn Iterator<Item = String>>> {
    let (first, last) = range.split_once(['-', ':']).unwrap_or((range, range));
    if let (&[first], &[last]) = (first.as_bytes(), last.as_bytes())
        && first <= last
        && [u8::is_ascii_lowercase, u8::is_ascii_uppercase]
            .iter()
            .any(|has_case| has_case(&first) && has_case(&last))
    {
        return Some(Box::new((first..=last).map(|letter| char::from(letter).to_string())));
    }

    let number = |text: &str| text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let numbers = Some(number(first)?..=number(last)?).filter(|numbers| !numbers.is_empty())?;
    Some(Box::new(numbers.map(move |number| format!("{number:0width$}"))))
}

#[cfg(test)]
mod tests {
    use super::expand;

    #[test]
    fn ranges_are_expanded() {
        for (pattern, expected) in [
            ("h1", "h1"),
            ("h[9-11]", "h9 h10 h11"),
            ("h[08:10].eu", "h08.eu h09.eu h10.eu"),
            ("h[0-1, 7]", "h0 h1 h7"),
            ("r[1-2]-[a-b]", "r1-a r1-b r2-a r2-b"),
        ] {
            assert_eq!(expand(pattern).unwrap().join(" "), expected);
        }
    }

    #[test]
    fn invalid_and_huge_ranges_are_refused() {
        for pattern in [
            "h[3-1]", "h[1-", "h1]", "h[]", "h[1-b]", "h[a-Z]", "h[[1]]", "h[+1]", "h[1-2-3]", "]h[1]",
        ] {
            assert!(
                format!("{:#}", expand(pattern).unwrap_err()).contains("invalid range"),
                "{pattern}"
            );
        }
        for pattern in ["h[1-18446744073709551615]", "h[1-999][1-999]", "*[1-1001]"] {
            assert!(
                format!("{:#}", expand(pattern).unwrap_err()).contains("more than"),
                "{pattern}"
            );
        }
    }

    #[test]
    fn no_short_text_panics() {
        let alphabet = ['[', ']', '-', ',', '0', '2', 'a', 'ä'];
        // Each of the six octal digits of `code` chooses one character.
        for code in 0..8_usize.pow(6) {
            let pattern: String = (0..6).map(|place| alphabet[(code >> (3 * place)) & 7]).collect();
            let has_brackets = |names: Vec<String>| names.is_empty() || names.concat().contains(['[', ']']);
            assert!(!expand(&pattern).is_ok_and(has_brackets), "{pattern}");
        }
    }
}
