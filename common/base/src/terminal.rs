//! Makes text from other machines safe to print on a terminal.

/// Escapes the characters that could control the reader's terminal or reorder the displayed text.
pub fn escape(text: &str) -> String {
    let escape = |c: char| {
        if is_unsafe(c) {
            c.escape_default().collect()
        } else {
            c.to_string()
        }
    };
    text.chars().map(escape).collect()
}

/// Returns whether a character controls a terminal, or reorders the text around it.
pub fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape("ä\t\u{1b}[2J\u{9b}"), "ä\\t\\u{1b}[2J\\u{9b}");
    }
}
