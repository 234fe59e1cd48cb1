//! Patterns for the names of files: those that `get` fetches, and those that a transfer leaves out.

use std::ffi::OsStr;
use std::path::{Component, Path};

use glob::{MatchOptions, Pattern};

use crate::model::text;

/// Most exclusions, and the longest one in bytes.
const EXCLUSIONS_MAX: usize = 100;
const EXCLUSION_BYTES_MAX: usize = 256;

/// The entries of a folder that a transfer leaves alone, as with `rsync --exclude`.
#[derive(Debug, Default)]
pub struct Exclusions(Vec<Exclusion>);

#[derive(Debug)]
struct Exclusion {
    pattern: Pattern,
    /// True if it ended with a slash.
    is_for_folders: bool,
}

/// The path of a `get`, split before the first name that its archive has.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The folder at which the paths of the archive begin.
    pub base: &'a Path,
    /// A pattern for each level below it. There is at least one.
    pub levels: Vec<Level>,
}

/// A pattern for one name.
#[derive(Debug)]
pub struct Level(Pattern);

fn pattern(what: &str, text: &str) -> Result<Pattern, String> {
    // The library would take these for plain characters, and so not match what rsync and a shell do.
    if text.contains('\\') || text.split_once("[:").is_some_and(|(_, rest)| rest.contains(":]")) {
        return Err(format!(
            "{what} has `\\` or a class such as `[:digit:]`: write `[*]` for a plain `*`, and `[0-9]`"
        ));
    }
    Pattern::new(&text.replace("[^", "[!"))
        .map_err(|error| format!("{what} has an invalid pattern: {}. For a plain `[`, write `[[]`", error.msg))
}

/// Returns whether a text has a character that means something in a pattern.
#[must_use]
pub fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Returns whether a link stays inside a folder. `depth` is the number of folders between the link and that one.
///
/// `..` is accepted only at the start: after a name, which may be another link, it could lead anywhere.
#[must_use]
pub fn is_link_inside(target: &Path, depth: usize) -> bool {
    let parts = || target.components().filter(|&part| part != Component::CurDir);
    let up = parts().take_while(|&part| part == Component::ParentDir).count();
    up <= depth && parts().skip(up).all(|part| matches!(part, Component::Normal(_)))
}

impl Exclusions {
    /// Reads patterns. One that begins with a slash matches from the top, and any other at each depth.
    ///
    /// # Errors
    /// One is invalid, or there are too many.
    pub fn new(texts: &[String]) -> Result<Self, String> {
        if texts.len() > EXCLUSIONS_MAX {
            return Err(format!("`exclude` has {} patterns, and may have {EXCLUSIONS_MAX}", texts.len()));
        }
        let read = |text: &String| {
            text::check("a pattern of `exclude`", text, EXCLUSION_BYTES_MAX)?;
            let (what, path) = (format!("`exclude` {text:?}"), text.trim_matches('/'));
            // It would match nothing, and so not protect what was meant.
            if path.split('/').any(|name| ["", ".", ".."].contains(&name)) {
                return Err(format!("{what} is no path in the folder: write NAME, or /NAME for only the top"));
            }
            let anywhere = if text.starts_with('/') { "" } else { "**/" };
            Ok(Exclusion {
                pattern: pattern(&what, &format!("{anywhere}{path}"))?,
                is_for_folders: text.ends_with('/'),
            })
        };
        texts.iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether an entry is left out. Its path begins below the top. The caller skips what is in such a folder.
    #[must_use]
    pub fn has(&self, path: &Path, is_folder: bool) -> bool {
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let path = path.to_string_lossy();
        self.0.iter().any(|it| (is_folder || !it.is_for_folders) && it.pattern.matches_with(&path, options))
    }
}

impl<'a> Selection<'a> {
    /// Splits an absolute path that does not end with a slash.
    pub(super) fn new(path: &'a str, is_pattern: bool) -> Result<Self, String> {
        let end = path.find(['*', '?', '[']).filter(|_| is_pattern).unwrap_or(path.len());
        let (base, rest) = path.split_at(path[..end].rfind('/').map_or(0, |slash| slash + 1));
        let level = |name: &str| match name {
            "." | ".." => Err(format!("`path` has `{name}` at its end or after a wildcard: write the folder's name")),
            "**" if is_pattern => Err("`path` has `**`: write `*` for each level, or get the whole folder".to_owned()),
            _ if is_pattern => pattern("`path`", name).map(Level),
            _ => Pattern::new(&Pattern::escape(name)).map(Level).map_err(|error| error.to_string()),
        };
        let levels = rest.split('/').filter(|name| !name.is_empty()).map(level).collect::<Result<_, _>>()?;
        Ok(Self { base: Path::new(base), levels })
    }
}

impl Level {
    /// As in a shell, no wildcard matches a dot at the start.
    #[must_use]
    pub fn matches(&self, name: &OsStr) -> bool {
        let options = MatchOptions { require_literal_leading_dot: true, ..MatchOptions::new() };
        self.0.matches_with(&name.to_string_lossy(), options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusions_match_at_any_depth_unless_they_begin_with_a_slash() {
        for (pattern, path, is_folder, expected) in [
            ("*.bak", "a/b/.c.bak", false, true),
            (".git", ".git", true, true),
            (".git", "a.git", true, false),
            ("/cache", "cache", false, true),
            ("/cache", "a/cache", false, false),
            ("a/*.log", "x/a/b.log", false, true),
            ("a/*.log", "a/b/c.log", false, false),
            ("a/**/*.log", "a/b/c.log", false, true),
            ("logs/", "a/logs", true, true),
            ("logs/", "a/logs", false, false),
            ("log.[^a-z]", "log.1", false, true),
            ("log.[^a-z]", "log.z", false, false),
        ] {
            let exclusions = Exclusions::new(&[pattern.to_owned()]).unwrap();
            assert_eq!(exclusions.has(Path::new(path), is_folder), expected, "{pattern} {path}");
        }
        for pattern in ["", "/", "./a", "a//b", "a[", "a**", "*.[[:digit:]]", "a\\*"] {
            assert!(Exclusions::new(&[pattern.to_owned()]).is_err(), "{pattern}");
        }
    }

    #[test]
    fn an_archive_begins_at_the_first_wildcard_or_the_last_name() {
        let split = |path, is_pattern| Selection::new(path, is_pattern).map(|it| (it.base.to_owned(), it.levels.len()));
        assert_eq!(split("/var/log/*/a.log", true), Ok(("/var/log".into(), 2)));
        assert_eq!(split("/var/log/*/a[", false), Ok(("/var/log/*".into(), 1)));
        assert_eq!(split("/etc", true), Ok(("/".into(), 1)));
        assert!(["/a/*/../b", "/a/..", "/a/**/b", "/a/["].iter().all(|path| split(path, true).is_err()));
    }
}
