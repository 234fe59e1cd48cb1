//! The filters and tests with regular expressions. A pattern is translated from Python's syntax, or refused.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use regex::{Captures, Regex, RegexBuilder};

use super::RunningFilter;
use crate::jinja::arguments::{Arguments, Parameter};
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::python;
use crate::jinja::run::Run;
use crate::jinja::value::{Value, check_size};

/// The number of compiled patterns that are kept, and the largest size of one in bytes.
const CACHED_MAX: usize = 64;
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// The compiled patterns, which the templates of all hosts share.
#[derive(Default)]
pub(in crate::jinja) struct PatternCache(Mutex<HashMap<String, Arc<Regex>>>);

impl PatternCache {
    fn compile(&self, translated: String) -> Result<Arc<Regex>> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(pattern) = cache.get(&translated) {
            return Ok(Arc::clone(pattern));
        }

        // The library's error would quote the pattern.
        let Ok(pattern) = RegexBuilder::new(&translated).size_limit(COMPILED_BYTES_MAX).build() else {
            fail!("the pattern is invalid or too large, or it looks ahead, looks behind or refers to a group");
        };
        if cache.len() == CACHED_MAX {
            cache.clear();
        }
        Ok(Arc::clone(cache.entry(translated).or_insert(Arc::new(pattern))))
    }
}

pub(super) fn find(name: &str) -> Option<RunningFilter> {
    Some(match name {
        "regex_replace" => replace,
        "regex_search" => search,
        "regex_findall" => find_all,
        "regex_escape" => escape,
        _ => return None,
    })
}

/// Compiles a pattern for searching `text`. `anchors` go before and after it.
fn compile(
    run: &Run<'_>,
    text: &str,
    [pattern, ignorecase, multiline]: [&Parameter; 3],
    anchors: [&str; 2],
) -> Result<Arc<Regex>> {
    let pattern = pattern.text()?;
    let is_multiline = multiline.flag_or(false)?;
    let flags = [("(?i)", ignorecase.flag_or(false)?), ("(?m)", is_multiline)];
    let flags: String = flags
        .iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(flag, _)| *flag)
        .collect();

    // Python's `$` also matches before a final line end. If that is the only one, `$` of a line means the same.
    let end = match text.strip_suffix('\n') {
        Some(_) if is_multiline || pattern.starts_with("(?m)") => Some("$"),
        Some(before) => (!before.contains('\n')).then_some("(?m:$)"),
        None => Some("$"),
    };
    run.patterns().compile(format!(
        "{flags}{}(?:{}){}",
        anchors[0],
        translate(pattern, end)?,
        anchors[1]
    ))
}

/// Rewrites what the two syntaxes read differently. `end` stands for `$`, if anything can.
fn translate(pattern: &str, end: Option<&str>) -> Result<String> {
    let mut translated = String::new();
    // The offset at which the items of the open class of characters begin.
    let mut class_start = None;
    let mut characters = pattern.char_indices();
    while let Some((offset, character)) = characters.next() {
        let rest = &pattern[offset + character.len_utf8()..];
        match (character, class_start) {
            ('\\', _) => match characters.next().map(|(_, escaped)| escaped) {
                Some('Z') => translated += r"\z",
                Some(letter) if letter.is_ascii_alphanumeric() => translated.extend(['\\', letter]),
                Some(sign) => translated += &format!(r"\x{{{:x}}}", u32::from(sign)),
                None => fail!("the pattern ends with a backslash"),
            },
            ('[', None) => {
                class_start = Some(offset + 1 + usize::from(rest.starts_with('^')));
                translated.push('[');
            }
            (']', Some(start)) if offset > start => {
                class_start = None;
                translated.push(']');
            }
            ('[' | ']' | '&' | '~', Some(_)) => translated.extend(['\\', character]),
            ('-', Some(_)) if rest.starts_with('-') => return Err(Fault::unsupported("`--` in a class of characters")),
            ('{', None) => translated += opening_brace(rest),
            ('*' | '+' | '?' | '}', None) if rest.starts_with('+') => {
                return Err(Fault::unsupported("a possessive repetition"));
            }
            ('$', None) => {
                let remedy =
                    "`$` in a text of several lines that ends with a line end needs `multiline=true` or `| trim`";
                translated += end.ok_or_else(|| Fault::invalid(remedy))?;
            }
            _ => translated.push(character),
        }
    }
    Ok(translated)
}

/// Translates a `{` before `rest`. In Python, it is an ordinary character unless it begins a number of repetitions.
fn opening_brace(rest: &str) -> &'static str {
    let is_count =
        |inside: &str| !inside.is_empty() && inside.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
    match rest.split_once('}') {
        Some((inside, _)) if is_count(inside) && inside.starts_with(',') => "{0",
        Some((inside, _)) if is_count(inside) => "{",
        _ => r"\{",
    }
}

/// Calls `visit` with each match. Unlike the library, Python also finds an empty match directly after another match.
fn each_match<'t>(
    run: &mut Run<'_>,
    pattern: &Regex,
    text: &'t str,
    count: usize,
    mut visit: impl FnMut(Captures<'t>) -> Result<()>,
) -> Result<()> {
    let mut start = 0;
    for _ in 0..count {
        run.step()?;
        let Some(found) = (start <= text.len())
            .then(|| pattern.captures_at(text, start))
            .flatten()
        else {
            break;
        };
        let whole = found.get_match();
        // After an empty match, Python tries for a longer one at the same place. Only these patterns can have one.
        let may_prefer_empty = || {
            ["*?", "??", "}?", "|"]
                .iter()
                .any(|sign| pattern.as_str().contains(sign))
        };
        if whole.is_empty() && whole.end() < text.len() && may_prefer_empty() {
            return Err(Fault::unsupported(
                "an empty match of a pattern with `|` or a lazy repetition",
            ));
        }

        let next_character = text[whole.end()..].chars().next().map_or(1, char::len_utf8);
        start = whole.end() + if whole.is_empty() { next_character } else { 0 };
        visit(found)?;
    }
    Ok(())
}

pub(in crate::jinja) fn test(run: &Run<'_>, name: &str, input: &Value, arguments: Arguments) -> Result<bool> {
    let [pattern, ignorecase, multiline, kind] =
        arguments.bind(["pattern", "ignorecase", "multiline", "match_type"])?;
    let anchors = match if name == "regex" { kind.text_or("search")? } else { name } {
        "search" => ["", ""],
        "match" => [r"\A", ""],
        "fullmatch" => [r"\A", r"\z"],
        _ => fail!("`match_type` must be search, match or fullmatch"),
    };
    let text = python::str(input)?;
    Ok(compile(run, &text, [&pattern, &ignorecase, &multiline], anchors)?.is_match(&text))
}

fn replace(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [pattern, replacement, ignorecase, multiline, count] =
        arguments.bind(["pattern", "replacement", "ignorecase", "multiline", "count"])?;
    let text = python::str(input)?;
    let pattern = compile(run, &text, [&pattern, &ignorecase, &multiline], ["", ""])?;
    let pieces = parse_replacement(replacement.text_or("")?, &pattern)?;
    let count = Some(count.limit()?).filter(|count| *count > 0).unwrap_or(usize::MAX);

    let (mut replaced, mut copied) = (String::new(), 0);
    each_match(run, &pattern, &text, count, |found| {
        replaced += &text[copied..found.get_match().start()];
        copied = found.get_match().end();
        pieces.iter().try_for_each(|(literal, group)| {
            replaced.extend([
                literal.as_str(),
                group
                    .and_then(|group| found.get(group))
                    .map_or("", |part| part.as_str()),
            ]);
            check_size(replaced.len())
        })
    })?;
    Ok((replaced + &text[copied..]).into())
}

/// Splits a replacement into pieces, each of which is a literal text and the group that follows it.
fn parse_replacement(mut rest: &str, pattern: &Regex) -> Result<Vec<(String, Option<usize>)>> {
    let mut pieces = Vec::new();
    while let Some((before, after)) = rest.split_once('\\') {
        let escaped = &after[..after.ceil_char_boundary(1)];
        let (literal, group, length) = match escaped {
            _ if let Some((group, length)) = group_reference(after, pattern)? => (String::new(), Some(group), length),
            "a" | "b" | "f" | "n" | "r" | "t" | "v" | "\\" => (python::unescape(&format!("\\{escaped}"))?, None, 1),
            _ if escaped.chars().all(|own| own.is_ascii_alphanumeric()) => {
                fail!("the replacement has an invalid escape")
            }
            _ => ("\\".to_owned(), None, 0),
        };
        pieces.push((before.to_owned() + &literal, group));
        rest = &after[length..];
    }
    pieces.push((rest.to_owned(), None));
    Ok(pieces)
}

/// Reads `1` or `g<name>` at the start of a text after a backslash. Returns the group and the length of the reference.
fn group_reference(text: &str, pattern: &Regex) -> Result<Option<(usize, usize)>> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (name, length) = match text.strip_prefix("g<").and_then(|rest| rest.split_once('>')) {
        Some((name, _)) => (name, name.len() + 3),
        None if (1..=2).contains(&digits) && !text.starts_with('0') => (&text[..digits], digits),
        None => return Ok(None),
    };
    let group = name
        .parse()
        .ok()
        .or_else(|| pattern.capture_names().position(|own| own == Some(name)));
    match group.filter(|group| *group < pattern.captures_len()) {
        Some(group) => Ok(Some((group, length))),
        None => fail!("the pattern has no such group"),
    }
}

fn search(run: &mut Run<'_>, input: &Value, mut arguments: Arguments) -> Result<Value> {
    let references = arguments.positional.split_off(arguments.positional.len().min(1));
    let [pattern, ignorecase, multiline] = arguments.bind(["regex", "ignorecase", "multiline"])?;
    let text = python::str(input)?;
    let pattern = compile(run, &text, [&pattern, &ignorecase, &multiline], ["", ""])?;

    let group = |reference: &Value| {
        let group = group_reference(reference.as_text()?.strip_prefix('\\').unwrap_or_default(), &pattern)?;
        group
            .map(|(group, _)| group)
            .ok_or_else(|| Fault::invalid(r"a group is written as '\\1' or '\\g<name>'"))
    };
    let groups: Vec<usize> = references.iter().map(group).collect::<Result<_>>()?;
    check_size(groups.len().saturating_mul(text.len()))?;
    Ok(match pattern.captures(&text) {
        None => Value::None,
        Some(found) if groups.is_empty() => found[0].into(),
        Some(found) => groups
            .iter()
            .map(|group| found.get(*group).map_or(Value::None, |part| part.as_str().into()))
            .collect(),
    })
}

fn find_all(run: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let [pattern, multiline, ignorecase] = arguments.bind(["regex", "multiline", "ignorecase"])?;
    let text = python::str(input)?;
    let pattern = compile(run, &text, [&pattern, &ignorecase, &multiline], ["", ""])?;

    let (mut results, mut bytes) = (Vec::new(), 0);
    each_match(run, &pattern, &text, usize::MAX, |found| {
        bytes += found.len() * (found[0].len() + size_of::<Value>());
        check_size(bytes)?;
        let group = |group| Value::from(found.get(group).map_or("", |part| part.as_str()));
        results.push(if found.len() > 2 {
            Value::tuple((1..found.len()).map(group).collect())
        } else {
            group(found.len() - 1)
        });
        Ok(())
    })?;
    Ok(Value::list(results))
}

fn escape(_: &mut Run<'_>, input: &Value, arguments: Arguments) -> Result<Value> {
    let special = match arguments.bind(["re_type"])?[0].text_or("python")? {
        "python" => "()[]{}?*+-|^$\\.&~# \t\n\r\x0b\x0c",
        "posix_basic" => r"[].^$*\",
        "posix_extended" => r"[].^$*\+?|(){}",
        _ => fail!("`re_type` must be python, posix_basic or posix_extended"),
    };
    let escaped = |character| {
        special
            .contains(character)
            .then_some('\\')
            .into_iter()
            .chain([character])
    };
    Ok(python::str(input)?.chars().flat_map(escaped).collect::<String>().into())
}
