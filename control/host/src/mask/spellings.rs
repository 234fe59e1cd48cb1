//! Lists the spellings in which programs commonly print a secret: as it is, quoted for a shell or for SQL, in JSON,
//! percent-encoded, and in base64.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

/// The shortest part of a secret that is masked by itself, in bytes. Masking shorter ones, such as a line `}`, would
/// damage other output.
const PART_BYTES_MIN: usize = 4;

/// The punctuation that each of the common percent-encoders leaves as it is.
const UNENCODED_PUNCTUATION: [&str; 8] = [
    // RFC 3986's unreserved characters, as in curl and jq.
    "-._~",
    // Python's `quote`.
    "-._~/",
    // JavaScript's `encodeURIComponent`.
    "-._~!'()*",
    // Forms in browsers and in Java, and in PHP.
    "-._*",
    "-._",
    // The password in a URL, in Go, by RFC 3986, and in browsers.
    "-._~$&+,;=",
    "-._~!$&'()*+,;=",
    "-._~!$%&'()*+,",
];

/// The widths at which `base64` and OpenSSL wrap their lines.
const BASE64_LINE_WIDTHS: [usize; 2] = [76, 64];

/// Returns all spellings of a secret. Each of its lines is a secret of its own, so that it is also found with other
/// line endings or with indentation.
pub(super) fn all(secret: &str) -> BTreeSet<String> {
    let shortest = if secret.trim().contains('\n') {
        PART_BYTES_MIN
    } else {
        1
    };
    let lines = secret.lines().map(str::trim).filter(|line| line.len() >= shortest);

    let mut spellings = BTreeSet::new();
    for line in lines {
        spellings.insert(line.to_owned());
        spellings.extend(quoted(line));
        spellings.extend(in_json(line));
        spellings.extend(percent_encoded(line));
        spellings.extend(inside_base64(line));
    }
    if !spellings.is_empty() {
        spellings.extend(as_base64(secret));
    }
    spellings
}

/// Returns the text with each character for which `escape` has a spelling replaced by that.
fn escaped(text: &str, escape: impl Fn(char) -> Option<String>) -> String {
    let mut result = String::with_capacity(text.len());
    for character in text.chars() {
        match escape(character) {
            Some(spelling) => result += &spelling,
            None => result.push(character),
        }
    }
    result
}

fn quoted(text: &str) -> [String; 9] {
    let with_backslashes = |specials: &str| escaped(text, |it| specials.contains(it).then(|| format!("\\{it}")));
    [
        text.replace('\'', r"'\''"),
        text.replace('\'', r#"'"'"'"#),
        // SQL.
        text.replace('\'', "''"),
        // Bash's `export -p`, and its `printf %q`.
        with_backslashes("\"$\\`"),
        with_backslashes(" !\"$&'()*,;<>?[\\]^`{|}"),
        // On the right of `==` in `[[ ]]`, Bash escapes each character.
        escaped(text, |it| Some(format!("\\{it}"))),
        // Bash writes $'…' for a value with a character that its locale cannot print.
        in_dollar_quotes(text, char::is_control),
        in_dollar_quotes(text, |it| it.is_control() || !it.is_ascii()),
        // Python's `repr`.
        with_backslashes("\\'"),
    ]
}

fn in_dollar_quotes(text: &str, is_unprintable: fn(char) -> bool) -> String {
    escaped(text, |character| match character {
        '\\' | '\'' => Some(format!("\\{character}")),
        '\x07'..='\r' => Some(format!("\\{}", char::from(b"abtnvfr"[character as usize - 7]))),
        '\x1b' => Some(r"\E".to_owned()),
        _ if is_unprintable(character) => Some(character.to_string().bytes().map(|it| format!("\\{it:03o}")).collect()),
        _ => None,
    })
}

fn in_json(text: &str) -> [String; 4] {
    let string = serde_json::Value::from(text).to_string();
    let minimal = &string[1..string.len() - 1];
    let with_code_units = |needs_escape: fn(char) -> bool| {
        escaped(minimal, |character| {
            let units = || Vec::from(character.encode_utf16(&mut [0; 2]));
            needs_escape(character).then(|| units().iter().map(|unit| format!("\\u{unit:04x}")).collect())
        })
    };

    // These are the habits of Python, PHP and Go.
    let only_ascii = with_code_units(|it| it > '~');
    let without_slashes = only_ascii.replace('/', r"\/");
    let safe_in_html = with_code_units(|it| "<>&\u{2028}\u{2029}".contains(it));
    [minimal.to_owned(), only_ascii, without_slashes, safe_in_html]
}

fn percent_encoded(text: &str) -> impl Iterator<Item = String> {
    let encode = |kept: &str, digits: fn(u8) -> String| {
        escaped(text, |character| {
            let is_kept = character.is_ascii_alphanumeric() || kept.contains(character);
            (!is_kept).then(|| character.to_string().bytes().map(digits).collect())
        })
    };

    UNENCODED_PUNCTUATION
        .into_iter()
        .flat_map(move |kept| {
            [
                encode(kept, |byte| format!("%{byte:02X}")),
                encode(kept, |byte| format!("%{byte:02x}")),
            ]
        })
        .flat_map(|encoded| [encoded.replace("%20", "+"), encoded])
}

/// Returns the characters of base64 that depend only on this text, wherever it stands in what is encoded. A Basic
/// header, for example, has a user's name before the password.
fn inside_base64(text: &str) -> impl Iterator<Item = String> {
    let after = move |offset: usize| {
        let encoded = STANDARD_NO_PAD.encode([&[0; 2][..offset], text.as_bytes()].concat());
        // A character has six bits. Those at the two ends may have bits of the neighbouring bytes too.
        let start = (offset * 8).div_ceil(6);
        let end = (offset + text.len()) * 8 / 6;
        encoded[start..end].to_owned()
    };

    (0..3)
        .filter(|_| text.len() >= PART_BYTES_MIN)
        .map(after)
        .flat_map(|encoded| [encoded.replace('+', "-").replace('/', "_"), encoded])
}

/// Returns the base64 of the secret alone, with and without the line end of `echo`, in the lines that encoders print.
fn as_base64(secret: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for encoded in [STANDARD.encode(secret), STANDARD.encode(format!("{secret}\n"))] {
        for width in BASE64_LINE_WIDTHS {
            lines.extend(
                encoded
                    .as_bytes()
                    .chunks(width)
                    .map(|line| String::from_utf8_lossy(line).into_owned()),
            );
        }
    }
    lines
}
