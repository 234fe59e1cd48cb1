//! Puts an item into the command of a batch.
//!
//! The item replaces a placeholder, by default `{}`. On request, GNU parallel's other replacement strings, such as
//! `{.}`, are replaced too.

use super::PLACEHOLDER;

/// A command, and the way in which items are put into it.
#[derive(Debug, Clone, Copy)]
pub struct Template<'a> {
    pub(super) command: &'a [String],
    /// The text that stands for the item. It must not be empty.
    pub(super) placeholder: &'a str,
    /// True if GNU parallel's other replacement strings are replaced too.
    pub(super) expand: bool,
}

/// The meaning of a replacement string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replacement {
    /// `{}`: the whole item.
    Item,
    /// `{.}`: the item without its extension.
    WithoutExtension,
    /// `{/}`: the item's last path component.
    Name,
    /// `{//}`: the folder that contains the item.
    Folder,
    /// `{/.}`: the item's last path component without its extension.
    NameWithoutExtension,
    /// `{#}`: the item's position in the batch, from 1.
    Sequence,
    /// `{%}`: a number from 1 that no other running item of the batch has.
    Slot,
    /// Perl code, or a reference to a further column. An item has only one column.
    Unsupported,
}

/// The endings of replacement strings. Each follows `{` and an optional column number.
const REPLACEMENT_ENDINGS: [(&str, Replacement); 7] = [
    ("}", Replacement::Item),
    (".}", Replacement::WithoutExtension),
    ("/}", Replacement::Name),
    ("//}", Replacement::Folder),
    ("/.}", Replacement::NameWithoutExtension),
    ("#}", Replacement::Sequence),
    ("%}", Replacement::Slot),
];

impl<'a> Template<'a> {
    /// Returns the program and its arguments for an item. `number` counts from 0, and `slot` from 1.
    #[must_use]
    pub fn fill(&self, item: &str, number: u32, slot: u32) -> Vec<String> {
        let sequence = (u64::from(number) + 1).to_string();
        let slot = slot.to_string();
        let name = item.rsplit('/').next().unwrap_or(item);

        let value = |(text, field)| match field {
            None | Some(Replacement::Unsupported) => text,
            Some(Replacement::Item) => item,
            Some(Replacement::WithoutExtension) => without_extension(item),
            Some(Replacement::Name) => name,
            Some(Replacement::Folder) => folder(item),
            Some(Replacement::NameWithoutExtension) => without_extension(name),
            Some(Replacement::Sequence) => &sequence,
            Some(Replacement::Slot) => &slot,
        };

        self.command
            .iter()
            .map(|word| self.split_word(word).into_iter().map(value).collect())
            .collect()
    }

    /// Returns whether some part of the item is put into the command.
    #[must_use]
    pub fn has_item(&self) -> bool {
        self.all_replacements().any(|(_, field)| field.has_item_text())
    }

    /// Returns the strings in the command that GNU parallel would replace but this template does not, each only once.
    #[must_use]
    pub(crate) fn unexpanded(&self) -> Vec<&'a str> {
        let expanding = Self { expand: true, ..*self };
        let texts = expanding.all_replacements().map(|(text, _)| text);
        let mut seen = std::collections::BTreeSet::from([self.placeholder]);
        texts.filter(|text| !self.expand && seen.insert(text)).collect()
    }

    /// Returns whether the command has a `{%}` that is replaced.
    pub(crate) fn has_slot(&self) -> bool {
        self.expand && self.all_replacements().any(|(_, field)| field == Replacement::Slot)
    }

    /// Returns the replacement strings in all words of the command, each with its meaning.
    pub(super) fn all_replacements(self) -> impl Iterator<Item = (&'a str, Replacement)> {
        self.command.iter().flat_map(move |word| self.replacements_in(word))
    }

    /// Returns the replacement strings in one word, each with its meaning.
    pub(super) fn replacements_in(self, word: &'a str) -> impl Iterator<Item = (&'a str, Replacement)> {
        self.split_word(word)
            .into_iter()
            .filter_map(|(text, field)| Some((text, field?)))
    }

    /// Splits a word into pieces. A piece that is replaced comes with its meaning, and plain text with `None`.
    fn split_word(self, word: &'a str) -> Vec<(&'a str, Option<Replacement>)> {
        let mut pieces = Vec::new();
        let mut consumed = 0;
        let code_end = word.rfind("=}");

        for (at, _) in word.char_indices() {
            let rest = &word[at..];
            let found = match rest {
                _ if at < consumed => None,
                _ if rest.starts_with(self.placeholder) => Some((self.placeholder.len(), Replacement::Item)),
                // With a custom placeholder, `{}` and `{1}` stay plain text.
                _ if self.expand => parse_replacement(rest, code_end > Some(at))
                    .filter(|&(_, field)| field != Replacement::Item || self.placeholder == PLACEHOLDER),
                _ => None,
            };
            if let Some((length, field)) = found {
                pieces.extend([(&word[consumed..at], None), (&rest[..length], Some(field))]);
                consumed = at + length;
            }
        }

        pieces.push((&word[consumed..], None));
        pieces
    }
}

impl Replacement {
    /// Returns whether the replacement contains text from the item, and not just a number.
    pub(super) fn has_item_text(self) -> bool {
        !matches!(self, Self::Sequence | Self::Slot)
    }
}

/// Returns the length and the meaning of the replacement string at the start of `text`, if there is one.
/// `may_have_code` is false if no `=}` follows, which would end Perl code.
fn parse_replacement(text: &str, may_have_code: bool) -> Option<(usize, Replacement)> {
    let inside = text.strip_prefix('{')?;
    let digits = inside.strip_prefix('-').unwrap_or(inside);
    let after_column = digits.trim_start_matches(|character: char| character.is_ascii_digit());
    let column = Some(&digits[..digits.len() - after_column.len()]).filter(|column| !column.is_empty());
    let rest = if column.is_some() {
        after_column.trim_start_matches([' ', '\t'])
    } else {
        inside
    };
    let start = text.len() - rest.len();

    if let Some(code) = rest.strip_prefix('=').filter(|_| may_have_code) {
        return code
            .find("=}")
            .map(|length| (start + length + "==}".len(), Replacement::Unsupported));
    }

    let (end, field) = REPLACEMENT_ENDINGS.into_iter().find(|(end, _)| rest.starts_with(end))?;
    // An item has only one column, to which the numbers 0, 1 and -1 all refer.
    let is_item = |column: &str| matches!(column.trim_start_matches('0'), "" | "1") && field.has_item_text();
    let meaning = if column.is_none_or(is_item) {
        field
    } else {
        Replacement::Unsupported
    };
    Some((start + end.len(), meaning))
}

fn without_extension(path: &str) -> &str {
    path.rsplit_once('.')
        .filter(|(_, extension)| !extension.contains('/'))
        .map_or(path, |(stem, _)| stem)
}

/// Returns the folder part of a path, as `dirname` does.
fn folder(path: &str) -> &str {
    let parent = path
        .trim_end_matches('/')
        .rsplit_once('/')
        .map(|(folder, _)| folder.trim_end_matches('/'));
    match parent {
        Some(folder) if !folder.is_empty() => folder,
        _ if path.starts_with('/') => "/",
        _ => ".",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(word: &str, placeholder: &str, expand: bool, item: &str) -> String {
        Template { command: &[word.to_owned()], placeholder, expand }
            .fill(item, 6, 2)
            .concat()
    }

    #[test]
    fn paths_are_taken_apart_as_gnu_parallel_does() {
        for (item, expected) in [
            ("d/a.tar.gz", "d/a.tar|a.tar.gz|d|a.tar"),
            ("a.b/c", "a.b/c|c|a.b|c"),
            (".bashrc", "|.bashrc|.|"),
            ("a/b/", "a/b/||a|"),
            ("a//", "a//||.|"),
            ("//a", "//a|a|/|a"),
            ("/", "/||/|"),
            ("{/}.x", "{/}|}.x|{|}"),
        ] {
            assert_eq!(fill("{.}|{/}|{//}|{/.}", "{}", true, item), expected);
            assert_eq!(fill("{1.}|{-1/}|{01 //}|{0/.}", "{}", true, item), expected);
        }

        assert_eq!(
            fill("{#} {%} {{}} { } {-} {..} {=", "{}", true, "a"),
            "7 2 {a} { } {-} {..} {="
        );
    }

    #[test]
    fn only_the_placeholder_is_replaced_by_default() {
        assert_eq!(fill("{} {.} {#}", "{}", false, "a.b {}"), "a.b {} {.} {#}");
        assert_eq!(fill("{} @ {1} {.}", "@", true, "a.b"), "{} a.b {1} a");

        let command = ["{} {.} {2} {.}", "{= s/a/b/ =} {a}"].map(str::to_owned);
        let template = Template {
            command: &command,
            placeholder: "{}",
            expand: false,
        };
        assert_eq!(template.unexpanded(), ["{.}", "{2}", "{= s/a/b/ =}"]);
    }

    #[test]
    fn the_pieces_of_any_short_word_give_that_word() {
        let alphabet = ['{', '}', '=', '1', '-', '/', ' ', 'ä'];
        let template = Template { command: &[], placeholder: "{}", expand: true };
        // Each of the six octal digits of `code` chooses one character.
        for code in 0..8_usize.pow(6) {
            let word: String = (0..6).map(|place| alphabet[(code >> (3 * place)) & 7]).collect();
            assert_eq!(
                template
                    .split_word(&word)
                    .into_iter()
                    .map(|(text, _)| text)
                    .collect::<String>(),
                word
            );
        }
    }
}
