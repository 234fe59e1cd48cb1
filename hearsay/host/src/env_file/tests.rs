//! Tests the parser of env files, whose lines `NAME=value` give a command its secrets. `parse` is here the reading with
//! the quoting rules of sh. `super::parse` also falls back to the literal reading of release 0.1.1 (commit 5318529).

use std::process::Command;

use base::text::{BAD_UTF_16, HAS_NUL, NOT_UTF_8};

use super::{parse_as_sh as parse, *};

/// Parses a valid file, and returns the values of its variables.
fn values(text: &str) -> Vec<String> {
    parse(text.as_bytes())
        .unwrap()
        .variables
        .into_iter()
        .map(|(_, value)| value)
        .collect()
}

/// Parses a valid file, and returns the line number and the text of each warning.
fn warnings(text: &str) -> Vec<(usize, &'static str)> {
    parse(text.as_bytes())
        .unwrap()
        .warnings
        .iter()
        .map(|note| (note.line, note.text))
        .collect()
}

/// Returns a text as other systems save it: with CRLF, with CR, in UTF-16 of both byte orders, and in UTF-8 with a byte
/// order mark and CRLF.
pub(super) fn encodings(text: &str) -> [Vec<u8>; 5] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf_16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
    let with_line_ending = |end| text.replace('\n', end).into_bytes();
    [
        with_line_ending("\r\n"),
        with_line_ending("\r"),
        utf_16(u16::to_le_bytes),
        utf_16(u16::to_be_bytes),
        windows.clone().into_bytes(),
    ]
}

/// A seeded source of random choices. The field is the state of a linear congruential generator.
struct SeededRandom(u64);

impl SeededRandom {
    /// Returns a number from 0 to `bound - 1`.
    fn below(&mut self, bound: usize) -> usize {
        // These are the constants of Knuth's MMIX generator.
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<'a>(&mut self, parts: &[&'a str]) -> &'a str {
        parts[self.below(parts.len())]
    }

    /// Joins up to `most` randomly chosen parts.
    fn text(&mut self, parts: &[&str], most: usize) -> String {
        (0..self.below(most + 1)).map(|_| self.pick(parts)).collect()
    }

    /// Returns a random part of a word in single or double quotes, in which sh expands nothing.
    fn quoted(&mut self) -> String {
        if self.below(2) == 0 {
            return format!(
                "'{}'",
                self.text(&["a", " ", "#", "\"", "\\", "$a", "`", "\n", "é", "=", ";"], 6)
            );
        }

        let parts = [
            "a", " ", " #", "'", "\\\"", "\\\\", "\\$a", "\\`", "\\n", "\\\n", "\n", "é", "\\'", "\t", "~",
        ];
        format!("\"{}\"", self.text(&parts, 6))
    }
}

#[test]
fn unquoted_values_are_literal() {
    let text =
        "# comment\n\nA=\n  B=x=y z  \nexport C=$HOME\\n`id`\nexport=a#b'\nexport\tD= \"x\"\nexport A B # both\n";
    assert_eq!(values(text), ["", "x=y z", "$HOME\\n`id`", "a#b'", " \"x\""]);
    assert_eq!(warnings(text), []);

    let text = "A='1\n2'\nB=x # rotated\n";
    assert_eq!(
        (values(text), warnings(text)),
        (
            vec!["1\n2".to_owned(), "x # rotated".to_owned()],
            vec![(3, HASH_IN_VALUE)]
        )
    );
}

#[test]
fn quoted_values_follow_sh_and_expand_nothing() {
    let text = "A=\"a\\$b\"\nB=\"abc\" # rotated\nC='it'\\''s'\nD=\"$HOME $(id) `id`\"\nE=\"1\n#2\\\n3\\n\"";
    assert_eq!(values(text), ["a$b", "abc", "it's", "$HOME $(id) `id`", "1\n#23\\n"]);
    assert_eq!(warnings(text), []);
}

#[test]
fn enclosed_values_of_5318529_still_open() {
    // sh would not read these as one value, so the text between the outer quotes is taken literally, with a warning.
    for (text, value) in [
        ("A='it's'\nB='x'", "it's"),
        ("A=\"C:\\\"", "C:\\"),
        ("A=\"a \"b c\" d\"", "a \"b c\" d"),
    ] {
        assert_eq!(
            (values(text)[0].as_str(), warnings(text)),
            (value, vec![(1, INNER_QUOTES)])
        );
    }
    assert_eq!(warnings("A='it's'\nB='it's'"), [(1, SPANS_LINES)]);
}

#[test]
fn an_error_names_its_line_and_its_cause() {
    for (bytes, line, text) in [
        (&b"# comment\n\nA=1\n  B = x\n"[..], 4, NO_ASSIGNMENT),
        (b"A=1\rexport B\r", 2, NO_ASSIGNMENT),
        (b"export # nothing", 1, NO_ASSIGNMENT),
        (b"A='1\n2'\nB=\"x\nC=y\n", 3, UNCLOSED_QUOTE),
        (b"A=\"", 1, UNCLOSED_QUOTE),
        (b"A='x' y", 1, TEXT_AFTER_QUOTE),
        (b"A='x';id", 1, TEXT_AFTER_QUOTE),
        (b"A=1\r\nB=\xe9", 2, NOT_UTF_8),
        (b"A\0=\0\xe9\0", 1, HAS_NUL),
        (b"\xff\xfeA\0=", 1, BAD_UTF_16),
    ] {
        assert_eq!(parse(bytes), Err(Diagnostic { line, text }), "{}", bytes.escape_ascii());
    }
}

#[test]
fn quoted_values_are_those_of_the_real_sh() {
    let mut random = SeededRandom(1);
    let mut text = String::new();
    let mut print_command = "printf '%s\\0'".to_owned();

    for number in 0..1000 {
        text += &format!(
            "{}V{number}={}",
            random.pick(&["", "export ", "  ", "# it's\n", "\n"]),
            random.quoted()
        );
        for _ in 0..random.below(3) {
            text += random.pick(&["", "", "a", "\\'", "\\ ", "#", "\\\n", "\\\\"]);
            text += &random.quoted();
        }
        text += random.pick(&["\n", " \n", " # it's \"\n", "\t#\\\n"]);
        print_command += &format!(" \"$V{number}\"");
    }

    let output = Command::new("sh")
        .arg("-c")
        .arg(format!("{text}{print_command}"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let expected: Vec<&str> = str::from_utf8(&output.stdout).unwrap().split_terminator('\0').collect();
    assert_eq!(
        (expected.len(), values(&text)),
        (1000, expected.iter().map(|&value| value.to_owned()).collect())
    );
}

#[test]
fn any_text_means_the_same_in_every_encoding() {
    let mut random = SeededRandom(2);
    let parts = [
        "\nA=", "\nA=", "export ", "\"", "'", "\\", "\n", " ", "#", "é", "😀", "\u{a0}", "=", "A", ";",
    ];
    let mut accepted = 0;

    for _ in 0..5000 {
        let text = format!("A={}", random.text(&parts, 10));
        let expected = parse(text.as_bytes());
        accepted += usize::from(expected.is_ok());
        for bytes in encodings(&text) {
            assert_eq!(parse(&bytes), expected, "{text:?}");
        }
    }

    // The generator must produce both valid and invalid files, or the comparison would prove little.
    assert!((1000..4900).contains(&accepted), "{accepted}");
}

#[test]
fn any_bytes_give_valid_variables_or_a_line_of_the_file() {
    let mut random = SeededRandom(3);
    let alphabet = b"AA==\"'\\\n\r #\0\xff\xfe\xc3\xa9";

    for _ in 0..50_000 {
        let bytes: Vec<u8> = (0..random.below(12))
            .map(|_| alphabet[random.below(alphabet.len())])
            .collect();
        let lines = 1 + bytes.iter().filter(|byte| b"\r\n".contains(byte)).count();
        let is_valid = |(name, value): &(String, String)| is_variable_name(name) && !value.contains(['\0', '\r']);

        // The reading with the fallback must accept every file that the reading as sh accepts.
        assert!(
            super::parse(&bytes).is_ok() || parse(&bytes).is_err(),
            "{}",
            bytes.escape_ascii()
        );
        match parse(&bytes) {
            Ok(file) => assert!(file.variables.iter().all(is_valid), "{}", bytes.escape_ascii()),
            Err(note) => assert!((1..=lines).contains(&note.line), "{}", bytes.escape_ascii()),
        }
    }
}
