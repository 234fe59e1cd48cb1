//! Replaces secrets in a task's output with `***`, even if a secret is split across several writes.
//!
//! This guards against accidents only. A command that reverses a secret, or wraps its base64 in the middle of other
//! data, still shows it.

mod spellings;

use std::ops::Range;

use aho_corasick::Anchored;
use aho_corasick::automaton::{Automaton as _, StateID};
use aho_corasick::nfa::noncontiguous::NFA;
use hearsay_control::model::secret::PRESUMED_SECRET_BYTES_MIN;

const REPLACEMENT: &[u8] = b"***";

/// A streaming filter that replaces each run of secret bytes with one `***`.
#[derive(Clone)]
pub(super) struct SecretMask {
    /// An Aho-Corasick automaton that matches all spellings of all secrets.
    automaton: NFA,
    start_state: StateID,
    state: StateID,
    /// The output that is held back, because it may be the beginning of a secret.
    held: Vec<u8>,
    /// The ranges of `held` that are secret, in order. Overlapping and adjacent ranges are merged.
    secret_ranges: Vec<Range<usize>>,
    /// True if the last byte before `held` belonged to a secret, so that the `***` for its run has been written.
    is_in_secret: bool,
    /// True once any secret has been replaced.
    pub(super) has_replaced: bool,
}

impl SecretMask {
    /// Creates a filter for these values, or returns `None` if they have nothing to mask.
    pub(super) fn new<'a>(values: impl IntoIterator<Item = &'a String>) -> Option<Self> {
        let patterns = Vec::from_iter(values.into_iter().flat_map(|value| spellings::all(value)));
        if patterns.is_empty() {
            return None;
        }

        let automaton = NFA::builder()
            .prefilter(false)
            .build(patterns)
            .expect("an order is far below the library's limits");
        let start_state = automaton
            .start_state(Anchored::No)
            .expect("this kind of automaton has both starts");
        Some(Self {
            automaton,
            start_state,
            state: start_state,
            held: Vec::new(),
            secret_ranges: Vec::new(),
            is_in_secret: false,
            has_replaced: false,
        })
    }

    /// Takes more output, and returns the masked bytes that can no longer become part of another secret.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        // The number of bytes, counted from the start of `held`, that no unfinished match reaches back into.
        let mut settled = 0;
        for (end, &byte) in (self.held.len() + 1..).zip(bytes) {
            self.state = self.automaton.next_state(Anchored::No, self.state, byte);
            if self.state == self.start_state {
                settled = end;
            } else if self.automaton.is_match(self.state) {
                // Take the longest secret that ends here, and merge it with the earlier ranges that it touches.
                let length = |index| {
                    self.automaton
                        .pattern_len(self.automaton.match_pattern(self.state, index))
                };
                let longest = (0..self.automaton.match_len(self.state)).map(length).max().unwrap_or(0);
                let mut start = end - longest;
                while let Some(earlier) = self.secret_ranges.pop_if(|earlier| earlier.end >= start) {
                    start = start.min(earlier.start);
                }
                self.secret_ranges.push(start..end);
            }
        }

        self.held.extend(bytes);
        let out_of_reach = self.held.len().saturating_sub(self.automaton.max_pattern_len());
        self.release(settled.max(out_of_reach))
    }

    /// Returns all output that is still held back, with its secrets masked.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        self.state = self.start_state;
        self.release(self.held.len())
    }

    /// Removes the first `length` bytes from `held`, and returns them with their secrets replaced.
    fn release(&mut self, length: usize) -> Vec<u8> {
        let mut output = Vec::with_capacity(length);
        let mut position = 0;
        for secret in self.secret_ranges.iter().take_while(|secret| secret.start < length) {
            output.extend(&self.held[position..secret.start]);
            if secret.start > 0 || !self.is_in_secret {
                output.extend(REPLACEMENT);
                self.has_replaced = true;
            }
            position = secret.end.min(length);
        }
        output.extend(&self.held[position..length]);

        if length > 0 {
            self.is_in_secret = position == length;
        }

        self.held.drain(..length);
        self.secret_ranges.retain(|secret| secret.end > length);
        for secret in &mut self.secret_ranges {
            *secret = secret.start.saturating_sub(length)..secret.end - length;
        }
        output
    }
}

/// Returns a whole text with these secret values masked.
pub(super) fn mask_text(text: String, values: &[String]) -> String {
    let Some(mut mask) = SecretMask::new(values) else {
        return text;
    };

    let mut masked = mask.push(text.as_bytes());
    masked.extend(mask.finish());
    String::from_utf8_lossy(&masked).into_owned()
}

/// Returns whether to mask a value that may or may not be a secret, such as one of an env file.
pub(super) fn worth_masking(value: &str) -> bool {
    value.trim().len() >= PRESUMED_SECRET_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Masks a text that arrives in writes of `size` bytes.
    fn mask(secrets: &[&str], text: &str, size: usize) -> String {
        let mut mask = SecretMask::new(&secrets.iter().map(|&secret| secret.to_owned()).collect::<Vec<_>>()).unwrap();
        let mut output: Vec<u8> = text
            .as_bytes()
            .chunks(size)
            .flat_map(|chunk| mask.push(chunk))
            .collect();
        output.extend(mask.finish());
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn each_run_of_secret_bytes_is_replaced_however_it_arrives() {
        let secrets = ["aba", "bb", "abaab"];
        // Try every text of seven characters from `a`, `b` and `-`, and compare the result with a naive search.
        for number in 0..3_usize.pow(7) {
            let text: String = (0..7)
                .map(|place| ['a', 'b', '-'][number / 3_usize.pow(place) % 3])
                .collect();

            let covers = |at: usize, secret: &&str| {
                (at.saturating_sub(secret.len() - 1)..=at).any(|start| text[start..].starts_with(*secret))
            };
            let is_secret = |at| secrets.iter().any(|secret| covers(at, secret));
            let piece = |at| match (is_secret(at), at > 0 && is_secret(at - 1)) {
                (false, _) => &text[at..=at],
                (true, false) => "***",
                (true, true) => "",
            };
            let expected: String = (0..7).map(piece).collect();

            for size in [1, 3, 7] {
                assert_eq!(mask(&secrets, &text, size), expected, "{text} in writes of {size}");
            }
        }
    }

    #[test]
    fn lines_are_secrets_and_complete_lines_are_not_held() {
        assert_eq!(
            mask(&["{\n key-1\n key-2\n}\n"], "{\r\n\tkey-1\r\n\tkey-2\r\n}", 2),
            "{\r\n\t***\r\n\t***\r\n}"
        );
        assert_eq!(
            SecretMask::new(&["pass".to_owned()]).unwrap().push(b"pa pass\npas"),
            b"pa ***\n"
        );
        assert!(SecretMask::new(&[String::new(), " ".to_owned()]).is_none());
    }
}
