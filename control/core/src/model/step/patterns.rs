//! Patterns for file names in transfers between the server and its hosts. They select the files that `hearsay get`
//! fetches from a host, and the files that a transfer leaves out.

use std::ffi::OsStr;
use std::path::{Component, Path};

use anyhow::{Result, anyhow, bail};
use glob::{MatchOptions, Pattern};

use crate::model::text;

/// The maximum number of patterns in `exclude`.
const EXCLUSIONS_MAX: usize = 100;
/// The maximum length of a pattern in `exclude`, in bytes.
const EXCLUSION_BYTES_MAX: usize = 256;

/// The entries of a folder that a transfer leaves alone, as with `rsync --exclude`.
#[derive(Debug, Default)]
pub struct Exclusions(Vec<Exclusion>);

#[derive(Debug)]
struct Exclusion {
    pattern: Pattern,
    /// True if the pattern ended with a slash, and so matches only folders.
    is_for_folders: bool,
}

/// The path of a `get` that fetches several files as an archive. It is split into a fixed base folder and the names or
/// patterns below it.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The folder to which the paths in the archive are relative.
    pub base: &'a Path,
    /// A pattern for each level below `base`. There is at least one.
    pub levels: Vec<Level>,
}

/// A pattern for one name.
#[derive(Debug)]
pub struct Level(Pattern);

/// Compiles a pattern in the syntax of a shell. `what` names the pattern in errors.
fn compile_pattern(what: &str, text: &str) -> Result<Pattern> {
    // The `glob` crate would read backslashes and named classes as plain characters, and so would not match what rsync
    // and a shell match.
    if text.contains('\\') || text.split_once("[:").is_some_and(|(_, rest)| rest.contains(":]")) {
        bail!("{what} has `\\` or a class such as `[:digit:]`: write `[*]` for a plain `*`, and `[0-9]`");
    }

    Pattern::new(&text.replace("[^", "[!")).map_err(|error| {
        anyhow!(
            "{what} has an invalid pattern: {}. For a plain `[`, write `[[]`",
            error.msg
        )
    })
}

/// Returns whether a text has a character that means something in a pattern.
#[must_use]
pub fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Returns whether a symbolic link to `target` stays inside a top folder. `depth` is the number of folders between the
/// link and that top folder.
///
/// `..` is accepted only at the start of the target. After a name, which may be another link, it could lead anywhere.
#[must_use]
pub fn is_link_inside(target: &Path, depth: usize) -> bool {
    let parts = || target.components().filter(|&part| part != Component::CurDir);
    let levels_up = parts().take_while(|&part| part == Component::ParentDir).count();
    levels_up <= depth && parts().skip(levels_up).all(|part| matches!(part, Component::Normal(_)))
}

impl Exclusions {
    /// Parses patterns. A pattern that begins with a slash matches from the top folder, and any other pattern matches
    /// at every depth.
    ///
    /// # Errors
    /// A pattern is invalid, or there are too many.
    pub fn new(texts: &[String]) -> Result<Self> {
        if texts.len() > EXCLUSIONS_MAX {
            bail!("`exclude` has {} patterns, and may have {EXCLUSIONS_MAX}", texts.len());
        }

        let parse_exclusion = |text: &String| {
            text::check("a pattern of `exclude`", text, EXCLUSION_BYTES_MAX)?;
            let what = format!("`exclude` {text:?}");
            let path = text.trim_matches('/');
            // Such a pattern would match nothing, and so would not protect the files that the user meant.
            if path.split('/').any(|name| ["", ".", ".."].contains(&name)) {
                bail!("{what} is no path in the folder: write NAME, or /NAME for only the top");
            }

            let depth_prefix = if text.starts_with('/') { "" } else { "**/" };
            Ok(Exclusion {
                pattern: compile_pattern(&what, &format!("{depth_prefix}{path}"))?,
                is_for_folders: text.ends_with('/'),
            })
        };

        texts.iter().map(parse_exclusion).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether an entry is excluded. `path` is relative to the top folder. The caller must skip the contents of
    /// an excluded folder itself.
    #[must_use]
    pub fn has(&self, path: &Path, is_folder: bool) -> bool {
        let options = MatchOptions {
            require_literal_separator: true,
            ..MatchOptions::new()
        };
        let path = path.to_string_lossy();
        self.0
            .iter()
            .any(|exclusion| (is_folder || !exclusion.is_for_folders) && exclusion.pattern.matches_with(&path, options))
    }
}

impl<'a> Selection<'a> {
    /// Splits an absolute path before its first name with a wildcard, or else before its last name. Wildcards count
    /// only if `is_pattern` is true. The path must not end with a slash.
    pub(super) fn new(path: &'a str, is_pattern: bool) -> Result<Self> {
        let end = path.find(['*', '?', '[']).filter(|_| is_pattern).unwrap_or(path.len());
        let (base, rest) = path.split_at(path[..end].rfind('/').map_or(0, |slash| slash + 1));

        let parse_level = |name: &str| match name {
            "." | ".." => Err(anyhow!(
                "`path` has `{name}` at its end or after a wildcard: write the folder's name"
            )),
            "**" if is_pattern => Err(anyhow!(
                "`path` has `**`: write `*` for each level, or get the whole folder"
            )),
            _ if is_pattern => compile_pattern("`path`", name).map(Level),
            _ => Pattern::new(&Pattern::escape(name))
                .map(Level)
                .map_err(anyhow::Error::from),
        };
        let levels = rest
            .split('/')
            .filter(|name| !name.is_empty())
            .map(parse_level)
            .collect::<Result<_, _>>()?;
        Ok(Self { base: Path::new(base), levels })
    }
}

impl Level {
    /// Returns whether a file name matches the pattern. As in a shell, no wildcard matches a leading dot.
    #[must_use]
    pub fn matches(&self, name: &OsStr) -> bool {
        let options = MatchOptions {
            require_literal_leading_dot: true,
            ..MatchOptions::new()
        };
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
        assert_eq!(split("/var/log/*/a.log", true).unwrap(), ("/var/log".into(), 2));
        assert_eq!(split("/var/log/*/a[", false).unwrap(), ("/var/log/*".into(), 1));
        assert_eq!(split("/etc", true).unwrap(), ("/".into(), 1));
        assert!(
            ["/a/*/../b", "/a/..", "/a/**/b", "/a/["]
                .iter()
                .all(|path| split(path, true).is_err())
        );
    }
}
