//! Provides device templates with Home Assistant's filters and tests that use regular expressions.
//!
//! Patterns match bytes, and their classes and case folding are limited to ASCII, because compiling Unicode classes can
//! take seconds. Each search consumes fuel.

use minijinja::value::{Rest, ValueOrKwargs};
use minijinja::{Environment, Error, State, Value};
use regex::bytes::{Captures, Match, Regex, RegexBuilder};

use super::filters::{FilterArguments, argument, invalid_operation, require_defined};

/// The maximum length of a pattern's text, in bytes.
const PATTERN_BYTES_MAX: usize = 256;
/// The maximum size of a compiled pattern, in bytes.
const COMPILED_BYTES_MAX: usize = 16 << 10;

pub(super) fn register(environment: &mut Environment<'static>) {
    environment.add_filter("regex_replace", regex_replace);
    environment.add_filter(
        "regex_findall",
        |state: &State<'_, '_>, text: &Value, arguments: FilterArguments| {
            RegexSearch::new(state, text, &arguments, 1)?.find_all(state)
        },
    );
    environment.add_filter(
        "regex_findall_index",
        |state: &State<'_, '_>, text: &Value, arguments: FilterArguments| {
            let found = RegexSearch::new(state, text, &arguments, 2)?.find_all(state)?;
            let index = argument(&arguments, 1, "index").unwrap_or(Value::from(0));
            require_defined(&found.get_item(&index)?).cloned()
        },
    );

    for (filter, test, anchored) in [("regex_match", "match", true), ("regex_search", "search", false)] {
        let search = move |state: &State<'_, '_>, text: &Value, arguments: FilterArguments| {
            let RegexSearch { regex, text } = RegexSearch::new(state, text, &arguments, 1)?;
            Ok::<_, Error>(regex.find(&text).is_some_and(|found| !anchored || found.start() == 0))
        };
        environment.add_filter(filter, search);
        environment.add_test(test, search);
    }
}

/// Compiles a pattern. Returns `None` if it is invalid, or if it could be slow to compile because it is too large or
/// turns on Unicode.
pub(in crate::devices) fn compile(pattern: &str, ignore_case: bool) -> Option<Regex> {
    let enables_unicode = |group: &str| {
        group
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .any(|flag| flag == 'u')
    };
    if pattern.len() > PATTERN_BYTES_MAX || pattern.split("(?").skip(1).any(enables_unicode) {
        return None;
    }

    let mut builder = RegexBuilder::new(pattern);
    builder
        .unicode(false)
        .case_insensitive(ignore_case)
        .size_limit(COMPILED_BYTES_MAX)
        .nest_limit(16)
        .build()
        .ok()
}

/// A compiled pattern and the text to search with it.
struct RegexSearch {
    regex: Regex,
    text: Vec<u8>,
}

impl RegexSearch {
    /// Compiles the pattern in the first argument, and charges fuel for one search. `ignorecase_position` is the
    /// position of the argument `ignorecase`.
    fn new(
        state: &State<'_, '_>,
        text: &Value,
        arguments: &[ValueOrKwargs],
        ignorecase_position: usize,
    ) -> Result<Self, Error> {
        let pattern = argument(arguments, 0, "find").unwrap_or_default();
        let text = text.to_string().into_bytes();
        state.consume_fuel(1000 + 8 * text.len() as u64)?;

        let ignore_case = argument(arguments, ignorecase_position, "ignorecase").is_some_and(|flag| flag.is_true());
        let regex = pattern.as_str().and_then(|pattern| compile(pattern, ignore_case));
        Ok(Self {
            regex: regex.ok_or_else(|| invalid_operation("the pattern is not supported"))?,
            text,
        })
    }

    /// Returns the matches, and charges fuel for each one, because each search may read the rest of the text.
    fn matches<'a>(&'a self, state: &'a State<'_, '_>) -> impl Iterator<Item = Result<Captures<'a>, Error>> {
        let fuel = (self.regex.captures_len() * (1 + self.text.len())) as u64;
        self.regex
            .captures_iter(&self.text)
            .map(move |captures| state.consume_fuel(fuel).map(|()| captures))
    }

    /// Returns a list with one item for each match: the list of its groups, its only group, or the whole match if the
    /// pattern has no groups.
    fn find_all(&self, state: &State<'_, '_>) -> Result<Value, Error> {
        let match_value = |captures: Captures<'_>| {
            let text = |group| Value::from(&*String::from_utf8_lossy(group_bytes(group)));
            let mut groups: Vec<_> = captures.iter().map(text).collect();
            // The first item is the whole match, and the pattern's groups follow it.
            if groups.len() <= 2 {
                groups.pop().unwrap_or_default()
            } else {
                Value::from(groups.split_off(1))
            }
        };
        self.matches(state)
            .map(|captures| captures.map(match_value))
            .collect::<Result<Vec<_>, _>>()
            .map(Value::from)
    }
}

/// Returns the bytes of a group, which are empty if the group did not match.
fn group_bytes(group: Option<Match<'_>>) -> &[u8] {
    group.map_or(&[], |group| group.as_bytes())
}

/// Implements `regex_replace`. In the replacement, `\1` to `\9` stand for the groups of the match.
fn regex_replace(state: &State<'_, '_>, text: &Value, Rest(arguments): FilterArguments) -> Result<String, Error> {
    let search = RegexSearch::new(state, text, &arguments, 2)?;
    let replacement = argument(&arguments, 1, "replace").unwrap_or_default();
    let replacement = replacement.as_str().unwrap_or_default().as_bytes();

    let mut output = Vec::new();
    let mut copied_up_to = 0;
    for captures in search.matches(state) {
        let captures = captures?;
        output.extend(&search.text[copied_up_to..captures.get_match().start()]);
        copied_up_to = captures.get_match().end();

        let mut rest = replacement;
        loop {
            let (part, others) = match rest {
                [] => break,
                [b'\\', digit @ b'1'..=b'9', others @ ..] => {
                    (group_bytes(captures.get(usize::from(digit - b'0'))), others)
                }
                _ => rest.split_at(1),
            };
            state.consume_fuel(1 + part.len() as u64 / 64)?;
            output.extend(part);
            rest = others;
        }
    }

    output.extend(&search.text[copied_up_to..]);
    Ok(String::from_utf8_lossy(&output).into_owned())
}
