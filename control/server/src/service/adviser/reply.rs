//! Parses the response of the language model behind `hearsay ask` into an answer and a proposed job. The *advice* is
//! the JSON object with `answer` and `job` that the model is asked for. Its actual output is untrusted and may be
//! anything. This module does no IO.

use anyhow::{Result, bail};
use hearsay_control::model::text;
use serde_json::Value;

use super::extract::{self, Extraction};

/// The maximum length of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 10;

/// Returns whether a character controls a terminal, reorders the text around it, or cannot be seen.
fn is_unsafe(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(character, '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the text without control characters and invisible characters. Line breaks and tabs stay.
pub(super) fn printable(text: &str) -> String {
    text.replace(is_unsafe, "")
}

/// The reason for dropping a proposed job, as the response states it.
type DropReason = String;

/// A model's advice.
#[derive(Debug, PartialEq)]
pub(super) struct ModelReply {
    pub(super) answer: String,
    /// The job that the model has proposed, if any, or the reason why the proposal was dropped.
    pub(super) job: Result<Option<Value>, DropReason>,
}

/// Parses a chat completion. The text of an error completes the sentence "the model …".
pub(super) fn parse_completion(response: &[u8]) -> Result<ModelReply> {
    let response: Value = serde_json::from_slice(response).unwrap_or_default();
    let choice = &response["choices"][0];
    let content = message_text(&choice["message"]);

    if let ("", Some(message)) = (content.as_str(), response["error"]["message"].as_str()) {
        bail!("responds with an error: {}", text::clean(&printable(message), 300));
    }
    if !choice["message"].is_object() && !choice["finish_reason"].is_string() {
        bail!("does not respond with a chat completion: does --llm end with /v1?");
    }

    let Extraction { advice, text } = extract::find_advice(&content);
    let (answer, job) = match (&advice, choice["finish_reason"].as_str()) {
        (Some(advice), _) => (
            advice["answer"].as_str().unwrap_or_default(),
            proposed_job(&advice["job"]),
        ),
        (None, Some("length")) => {
            bail!("was cut off in its answer: give it a larger context, or ask again");
        }
        (None, Some("content_filter")) => {
            bail!("was cut off by its content filter: ask in other words, or without --job");
        }
        // The model apparently tried to propose a job, but its JSON is broken.
        (None, _) if text.contains("\"stage\"") => (
            text.as_str(),
            Err("the reply is no valid JSON with `answer` and `job`: ask again".to_owned()),
        ),
        (None, _) => (text.as_str(), Ok(None)),
    };

    let answer = text::clean(printable(answer).trim(), ANSWER_BYTES_MAX);
    if answer.is_empty() {
        bail!("has given an empty answer: ask again");
    }
    Ok(ModelReply { answer, job })
}

/// Returns the text of a message, or its refusal if it has no text. The content may be a list of parts, of which the
/// model's reasoning is skipped.
fn message_text(message: &Value) -> String {
    let parts = message["content"]
        .as_array()
        .map_or(std::slice::from_ref(&message["content"]), Vec::as_slice);
    let texts = parts.iter().filter_map(|part| match part["type"].as_str() {
        None | Some("text" | "output_text") => part.as_str().or(part["text"].as_str()),
        Some("refusal") => part["refusal"].as_str(),
        Some(_) => None,
    });
    let text: String = texts.collect();
    if text.is_empty() {
        message["refusal"].as_str().unwrap_or_default().to_owned()
    } else {
        text
    }
}

/// Checks the `job` field of a reply. Returns `None` if no job is proposed, and the reason if the job must be dropped.
fn proposed_job(job: &Value) -> Result<Option<Value>, DropReason> {
    match job {
        Value::Null => Ok(None),
        Value::Object(fields) if fields.is_empty() => Ok(None),
        Value::Object(_) if is_reviewable(job) => Ok(Some(job.clone())),
        Value::Object(_) => Err("it has control characters or invisible ones, which a review would miss".to_owned()),
        _ => Err("it is no JSON object: ask again".to_owned()),
    }
}

/// Returns whether a job has no control or invisible characters, so that a person who reviews it sees all of it.
fn is_reviewable(value: &Value) -> bool {
    match value {
        Value::String(text) => !text.contains(is_unsafe),
        Value::Array(values) => values.iter().all(is_reviewable),
        Value::Object(fields) => fields
            .iter()
            .all(|(name, value)| !name.contains(is_unsafe) && is_reviewable(value)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ADVICE: &str = r#"{"answer":"a","job":{"name":"n"}}"#;

    fn reply(content: impl Into<Value>, finish_reason: &str) -> Result<ModelReply> {
        let choice = json!({ "message": { "content": content.into() }, "finish_reason": finish_reason });
        parse_completion(json!({ "choices": [choice] }).to_string().as_bytes())
    }

    /// Returns a reply with an answer and no job.
    fn answer_only(answer: &str) -> ModelReply {
        ModelReply { answer: answer.to_owned(), job: Ok(None) }
    }

    /// Returns the reply that `ADVICE` should produce.
    fn expected_advice() -> ModelReply {
        ModelReply {
            answer: "a".to_owned(),
            job: Ok(Some(json!({ "name": "n" }))),
        }
    }

    #[test]
    fn anything_that_a_model_writes_is_safe_to_show() {
        assert_eq!(
            reply(r#"{"answer":"a\u001b[2J\r\nb\u202e","job":null}"#, "stop").unwrap(),
            answer_only("a[2J\nb")
        );
        assert_eq!(reply("Restart it.", "stop").unwrap(), answer_only("Restart it."));
        assert_eq!(reply("[1]", "stop").unwrap(), answer_only("[1]"));
        assert_eq!(
            format!(
                "{:#}",
                parse_completion(br#"{"error":{"message":"quota"}}"#).unwrap_err()
            ),
            "responds with an error: quota"
        );
        assert!(reply(r#"{"answer":" "}"#, "stop").is_err() && parse_completion(b"[]").is_err());
        assert!(format!("{:#}", parse_completion(b"<html>").unwrap_err()).contains("/v1"));
    }

    #[test]
    fn advice_is_found_after_thoughts_and_sentences_and_in_fences() {
        for text in [
            "<think>\nPerhaps {\"answer\":\"draft\",\"job\":null}?\n</think>\n\nADVICE",
            "The opening tag was in the prompt.</think>ADVICE",
            "Here is my advice: ADVICE",
            "```json\nADVICE\n```",
            "<think></think>The log has {\"level\":3} and {braces}.\n```JSON\nADVICE\n```\nGood luck!",
            "You want {\"answer\":\"text\",\"job\":null}, so: ADVICE",
            "ADVICE<think>Or {\"answer\":\"b\"}</think>",
            "[ADVICE]",
            "{\"advice\":ADVICE}",
        ] {
            assert_eq!(
                reply(text.replace("ADVICE", ADVICE), "stop").unwrap(),
                expected_advice(),
                "{text}"
            );
        }

        assert_eq!(
            reply(format!("<think>{ADVICE}</think>\nRestart it."), "stop").unwrap(),
            answer_only("Restart it.")
        );
        assert_eq!(
            reply("The log has <think>.", "stop").unwrap(),
            answer_only("The log has <think>.")
        );
    }

    #[test]
    fn content_may_be_a_list_of_parts() {
        let (begin, end) = ADVICE.split_at(12);
        let parts = json!([
            { "type": "text", "text": begin },
            { "type": "reasoning", "text": "hm" },
            { "type": "thinking", "thinking": [{ "type": "text", "text": "hm" }] },
            { "type": "text", "text": end },
        ]);

        assert_eq!(reply(parts, "stop").unwrap(), expected_advice());
        assert_eq!(
            reply(json!([begin, { "text": end }]), "stop").unwrap(),
            expected_advice()
        );
        assert_eq!(
            reply(json!([{ "type": "refusal", "refusal": "No." }]), "stop").unwrap(),
            answer_only("No.")
        );
        assert_eq!(
            parse_completion(br#"{"choices":[{"message":{"content":null,"refusal":"No."}}]}"#).unwrap(),
            answer_only("No.")
        );
    }

    #[test]
    fn a_response_that_ends_early_says_so() {
        let thinking = format!("<think>{ADVICE}");
        for content in [
            json!(null),
            json!(""),
            json!([]),
            json!(r#"{"answer":"a"#),
            json!(thinking),
        ] {
            assert!(
                format!("{:#}", reply(content.clone(), "length").unwrap_err()).contains("cut off"),
                "{content}"
            );
        }

        assert!(format!("{:#}", reply(Value::Null, "content_filter").unwrap_err()).contains("content filter"));
        for content in [Value::Null, json!(thinking)] {
            assert!(format!("{:#}", reply(content, "stop").unwrap_err()).contains("empty answer"));
        }

        assert_eq!(reply(format!("{ADVICE}\n\n\n"), "length").unwrap(), expected_advice());
    }

    #[test]
    fn a_job_is_dropped_with_a_reason() {
        for (text, reason) in [
            (r#"{"answer":"a","job":{"name":"\u001b[8m"}}"#, "control characters"),
            (r#"{"answer":"a","job":"reboot"}"#, "no JSON object"),
            (r#"{"answer":"a","job":{"stage":[],}}"#, "no valid JSON"),
        ] {
            assert!(reply(text, "stop").unwrap().job.unwrap_err().contains(reason), "{text}");
        }

        assert_eq!(reply(r#"{"answer":"a","job":{}}"#, "stop").unwrap(), answer_only("a"));
    }
}
