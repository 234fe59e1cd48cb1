//! Matches the values of a parameter against its regular expression.
//!
//! A class such as `\w` has thousands of characters, and `\w{1,255}` repeats their automaton 255 times, which takes
//! megabytes. So a pattern is compiled for one value, with only that value's characters left in each class.

use anyhow::{Result, anyhow};
use regex_automata::meta::Regex;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Look};

/// The most [places](Pattern::places) in all patterns of a job. It bounds the time that a run takes to check its
/// values.
pub(super) const PLACES_MAX: usize = 50_000;

/// The maximum size of a compiled pattern, in bytes.
const COMPILED_BYTES_MAX: usize = 16 << 20;

/// A regular expression that must match the whole of a value.
pub(super) struct Pattern(Hir);

impl Pattern {
    /// Parses a regular expression. The error is the cause, without the pattern itself.
    pub(super) fn parse(text: &str) -> Result<Self> {
        regex_syntax::parse(text).map(Self).map_err(|error| match error {
            regex_syntax::Error::Parse(error) => anyhow!("{}", error.kind()),
            regex_syntax::Error::Translate(error) => anyhow!("{}", error.kind()),
            other => other.into(),
        })
    }

    /// Returns the number of characters and classes that the pattern has with its repetitions written out.
    pub(super) fn places(&self) -> usize {
        places(&self.0)
    }

    /// Returns whether the whole value matches, or `None` if finding out would take too much memory.
    pub(super) fn matches(&self, value: &str) -> Option<bool> {
        let characters = ClassUnicode::new(value.chars().map(|it| ClassUnicodeRange::new(it, it)));
        let whole = Hir::concat(vec![
            Hir::look(Look::Start),
            narrow(&self.0, &characters),
            Hir::look(Look::End),
        ]);

        let limits = Regex::config().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let compiled = Regex::builder().configure(limits).build_from_hir(&whole).ok()?;
        Some(compiled.is_match(value))
    }
}

fn places(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1);
            places(&repetition.sub).saturating_mul(copies as usize)
        }
        other => other.subs().iter().map(places).fold(0, usize::saturating_add).max(1),
    }
}

/// Returns the pattern with only these characters left in its classes.
fn narrow(pattern: &Hir, characters: &ClassUnicode) -> Hir {
    let narrow_all = |parts: &[Hir]| parts.iter().map(|part| narrow(part, characters)).collect();
    match pattern.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            let mut class = class.clone();
            class.intersect(characters);
            Hir::class(Class::Unicode(class))
        }
        HirKind::Capture(group) => narrow(&group.sub, characters),
        HirKind::Repetition(repetition) => Hir::repetition(repetition.with(narrow(&repetition.sub, characters))),
        HirKind::Concat(parts) => Hir::concat(narrow_all(parts)),
        HirKind::Alternation(parts) => Hir::alternation(narrow_all(parts)),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(Class::Bytes(_)) | HirKind::Look(_) => pattern.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrowed_pattern_matches_what_the_whole_one_does() {
        let patterns = [
            r"\w{1,3}",
            r"[^a]+",
            r"(?i)Я|a.",
            r"a|b-",
            r"(?:a+)?b",
            r"(?:\d{2})?",
            r"(a*)*\b-?",
            r"\S \S",
            r"(?-u:\w)+",
            r"[\d#]{2}|",
            r"(?x) a \  b",
        ];
        let alphabet = ["", "a", "b", "я", "7", "-", " ", "#"];

        for text in patterns {
            let whole = regex::Regex::new(&format!(r"\A(?:{text})\z")).unwrap();
            let pattern = Pattern::parse(text).unwrap();
            for code in 0..8 * 8 * 8 {
                let value = [code % 8, code / 8 % 8, code / 64]
                    .map(|index| alphabet[index])
                    .concat();
                assert_eq!(
                    pattern.matches(&value),
                    Some(whole.is_match(&value)),
                    "{text} on {value:?}"
                );
            }
        }
    }

    #[test]
    fn repetitions_count_as_written_out() {
        let places = |text| Pattern::parse(text).unwrap().places();
        assert_eq!([r"[\w.-]{1,253}", "ab+", r"(\d{3}x){10}"].map(places), [253, 2, 40]);
    }
}
