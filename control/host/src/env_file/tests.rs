//! Tests the parser of env files.

use std::process::Command;

use hearsay_base::text::{BAD_UTF_16, HAS_NUL, NOT_UTF_8};

use super::*;

/// Parses a valid file, and returns the values of its variables.
fn values(text: &str) -> Vec<String> {
    parse(text.as_bytes())
        .unwrap()
        .variables
        .into_iter()
        .map(|(_, value)| value)
        .collect()
}

/// Returns a text as other systems save it: with CRLF, with CR, in UTF-16 of both byte orders, and in UTF-8 with a byte
/// order mark and CRLF.
fn encodings(text: &str) -> [Vec<u8>; 5] {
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
}

#[test]
fn quoted_values_follow_sh_and_expand_nothing() {
    let text = "A=\"a\\$b\"\nB=\"abc\" # rotated\nC='it'\\''s'\nD=\"$HOME $(id) `id`\"\nE=\"1\n#2\\\n3\\n\"";
    assert_eq!(values(text), ["a$b", "abc", "it's", "$HOME $(id) `id`", "1\n#23\\n"]);
}

#[test]
fn an_ambiguous_line_is_refused_but_a_saved_copy_keeps_its_value() {
    for (bytes, line, text, saved_value) in [
        (&b"A='1\n2'\nB=x # rotated\n"[..], 3, HASH_IN_VALUE, "x # rotated"),
        (b"A='it's'\nB='it's'", 1, SPANS_LINES, "its\nB=its"),
        (br#"A="{"id":7}""#, 1, QUOTES_IN_QUOTES, "{id:7}"),
        (br#"A="q9"zz"#, 1, QUOTES_IN_QUOTES, "q9zz"),
    ] {
        assert_eq!(parse(bytes), Err(Diagnostic { line, text }));
        assert_eq!(parse_saved_copy(bytes).unwrap().variables.pop().unwrap().1, saved_value);
    }
}

#[test]
fn a_comment_line_chooses_the_literal_reading() {
    // Each case has the file's text, its literal values, and its values for sh if sh can read it.
    for (text, literal, as_sh) in [
        (r#"A="{"user":"ann"}""#, r#"{"user":"ann"}"#, Some("{user:ann}")),
        ("A='k7'x'p2'", "k7'x'p2", Some("k7xp2")),
        (r#"A="q9"zz"#, r#""q9"zz"#, Some("q9zz")),
        (r#"A="\\files\share""#, r"\\files\share", Some(r"\files\share")),
        ("A='x7\nB=9k'", "'x7|9k'", Some("x7\nB=9k")),
        ("A='x7!kq\nB='a'b", "'x7!kq|'a'b", None),
        (r#"A="Ops" <ops@example.org>"#, r#""Ops" <ops@example.org>"#, None),
        ("A=\"", "\"", None),
        ("A='it's'", "it's", None),
        (r#"A="C:\""#, r"C:\", None),
        (r#"A="a "b c" d""#, r#"a "b c" d"#, None),
    ] {
        let join = |file: EnvFile| Vec::from_iter(file.variables.into_iter().map(|(_, value)| value)).join("|");
        let read = |bytes: &[u8]| parse(bytes).ok().map(join);

        let unambiguous = as_sh.filter(|_| !text.contains(['{', 'p', 'z']));
        assert_eq!(read(text.as_bytes()).as_deref(), unambiguous, "{text}");
        let copy = parse_saved_copy(text.as_bytes()).unwrap();
        assert_eq!(join(copy), as_sh.unwrap_or(literal));

        let first_choice_counts = format!("{text}\n#Hearsay: SH\n# hearsay: literal");
        assert_eq!(read(first_choice_counts.as_bytes()).as_deref(), unambiguous, "{text}");
        for bytes in encodings(&format!("# hearsay: literal\n{text}\n")) {
            assert_eq!(read(&bytes).as_deref(), Some(literal), "{text}");
        }
    }
}

#[test]
fn a_saved_copy_keeps_inner_quotes_beside_values_for_sh() {
    let copy = parse_saved_copy(b"export A=\"a\\$b\"\nB='it's'\n").unwrap();
    let expected = [("A", "a$b"), ("B", "it's")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(copy.variables, expected);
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
        (b"A\0=\0e\0", 1, HAS_NUL),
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
    // Some of the random lines are ambiguous, so only a saved copy may have them.
    let file = parse_saved_copy(text.as_bytes()).unwrap();
    let expected: Vec<&str> = str::from_utf8(&output.stdout).unwrap().split_terminator('\0').collect();
    assert_eq!(
        (
            expected.len(),
            Vec::from_iter(file.variables.iter().map(|(_, value)| value.as_str()))
        ),
        (1000, expected)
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

        match parse(&bytes) {
            Ok(file) => assert!(file.variables.iter().all(is_valid), "{}", bytes.escape_ascii()),
            Err(note) => assert!((1..=lines).contains(&note.line), "{}", bytes.escape_ascii()),
        }
    }
}
