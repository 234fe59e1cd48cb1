//! Finds the advice, a JSON object with an `answer`, in the text that a language model has written. Unless a schema
//! constrains them, models surround the object with thoughts, sentences and code fences.

use serde_json::{Deserializer, Value};

/// The pairs of tags that models put around their thoughts.
const THOUGHT_TAGS: [(&str, &str); 5] = [
    ("<think>", "</think>"),
    ("<thinking>", "</thinking>"),
    ("<thought>", "</thought>"),
    ("<reasoning>", "</reasoning>"),
    ("[THINK]", "[/THINK]"),
];

/// The maximum number of apparent starts of an object or a thought that turn out to be none. It bounds the work,
/// because each may cost a pass over the whole text.
const FALSE_STARTS_MAX: usize = 200;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Extraction {
    /// The last object outside thoughts whose `answer` is a string. Earlier objects are drafts or quotations.
    pub(super) advice: Option<Value>,
    /// The remaining text, without thoughts and without objects that have an `answer`.
    pub(super) text: String,
}

/// Splits a model's text into the advice and the remaining text. It scans from left to right, so a tag within the
/// advice is ordinary text, and an object within a thought is not advice.
pub(super) fn find_advice(mut rest: &str) -> Extraction {
    let mut found = Extraction::default();
    let mut false_starts = 0;
    while let Some(character) = rest.chars().next().filter(|_| false_starts < FALSE_STARTS_MAX) {
        if let Some((_, end)) = THOUGHT_TAGS.iter().find(|(begin, _)| rest.starts_with(begin)) {
            match rest.split_once(end) {
                Some((_, after)) => {
                    rest = after;
                    continue;
                }
                // An unclosed tag at the start means that the model never finished its thought. After other text, the
                // tag is merely being mentioned.
                None if found.text.trim().is_empty() => return found,
                None => false_starts += 1,
            }
        } else if let Some(after) = THOUGHT_TAGS.iter().find_map(|(_, end)| rest.strip_prefix(end)) {
            // Some servers put the opening tag into the prompt, so everything before a lone closing tag was a thought.
            found = Extraction::default();
            rest = after;
            continue;
        } else if rest
            .strip_prefix('{')
            .is_some_and(|inside| inside.trim_start().starts_with('"'))
        {
            let mut values = Deserializer::from_str(rest).into_iter::<Value>();
            if let Some(Ok(advice)) = values.next()
                && advice["answer"].is_string()
            {
                found.advice = Some(advice);
                rest = &rest[values.byte_offset()..];
                continue;
            }
            false_starts += 1;
        }

        found.text.push(character);
        rest = &rest[character.len_utf8()..];
    }

    found.text.push_str(rest);
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    use super::*;

    /// Generates random text from pieces that matter to the search.
    fn noise(pieces: &'static [&'static str]) -> impl Strategy<Value = String> {
        prop::collection::vec(prop::sample::select(pieces), 0..12).prop_map(|pieces| pieces.concat())
    }

    const PROSE_PIECES: &[&str] = &[
        "Sure. ",
        "ü",
        "\n",
        "```",
        "```json\n",
        "{",
        "}",
        "{x}",
        "{\"a\":1}",
        "[",
        "<",
        "\\",
    ];
    const THOUGHT_PIECES: &[&str] = &["hm ", "{", "\"", "{\"answer\":\"draft\",\"job\":{}}", "```", "ü"];
    const ANY_PIECES: &[&str] = &[
        "<think>",
        "</think>",
        "[THINK]",
        "{",
        "}",
        "\"",
        "\\",
        "{\"answer\":",
        "\"ü\"",
        "```",
        " ",
    ];

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::with_cases(500)
        })]

        #[test]
        fn the_advice_is_found_whatever_surrounds_it(
            thought in noise(THOUGHT_PIECES), tags in prop::sample::select(&THOUGHT_TAGS[..]), is_opened: bool,
            before in noise(PROSE_PIECES), answer in noise(ANY_PIECES), after in noise(PROSE_PIECES),
        ) {
            let advice = json!({ "answer": answer, "job": { "name": answer } });
            let begin = if is_opened { tags.0 } else { "" };
            let found = find_advice(&format!("{begin}{thought}{}{before}{advice:#}{after}", tags.1));
            prop_assert_eq!(found, Extraction { advice: Some(advice), text: before + &after });
        }

        #[test]
        fn any_text_is_read_and_never_grows(text in noise(ANY_PIECES)) {
            prop_assert!(find_advice(&text).text.len() <= text.len());
        }
    }

    #[test]
    fn a_text_of_nothing_but_beginnings_stays_text() {
        for beginning in ["a<think>", "{\"a\":", "{\""] {
            let text = beginning.repeat(10_000);
            assert_eq!(find_advice(&text), Extraction { advice: None, text });
        }
    }
}
