//! Reads what the model has written, which may be anything. It has no IO.

use control::model::text;
use serde_json::Value;

/// Longest answer, in bytes.
const ANSWER_MAX: usize = 16 << 10;

/// Returns whether a character controls a terminal, reorders the text around it, or cannot be seen.
fn is_unsafe(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(character, '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

pub(super) fn printable(text: &str) -> String {
    text.replace(is_unsafe, "")
}

/// Returns the answer and the proposed job of a chat completion. An error completes "the model …".
pub(super) fn read(response: &[u8]) -> Result<(String, Option<Value>), String> {
    let response: Value = serde_json::from_slice(response).unwrap_or_default();
    let choice = &response["choices"][0];
    let content = choice["message"]["content"].as_str().or(choice["message"]["refusal"].as_str());
    if let (None, Some(message)) = (content, response["error"]["message"].as_str()) {
        return Err(format!("responds with an error: {}", control::model::text::clean(&printable(message), 300)));
    }
    let content = content.ok_or("does not respond with a chat completion: does --llm end with /v1?")?.trim();
    // A server that ignores the schema lets the model write Markdown or plain text.
    let fenced = content.strip_prefix("```").and_then(|it| it.strip_suffix("```"));
    let json = fenced.map_or(content, |it| it.trim_start_matches("json"));
    let (answer, job) = match serde_json::from_str::<Value>(json) {
        Ok(mut advice) if advice["answer"].is_string() => (advice["answer"].take(), advice["job"].take()),
        _ if choice["finish_reason"] == "length" => {
            return Err("was cut off in its answer: give it a larger context, or ask again".to_owned());
        }
        _ => (content.into(), Value::Null),
    };
    let answer = text::clean(printable(answer.as_str().unwrap_or_default()).trim(), ANSWER_MAX);
    if answer.is_empty() {
        return Err("has given an empty answer: ask again".to_owned());
    }
    Ok((answer, Some(job).filter(|job| job.is_object() && is_reviewable(job))))
}

/// Returns whether a person who reads a job sees all of it.
fn is_reviewable(value: &Value) -> bool {
    match value {
        Value::String(text) => !text.contains(is_unsafe),
        Value::Array(values) => values.iter().all(is_reviewable),
        Value::Object(fields) => fields.iter().all(|(name, value)| !name.contains(is_unsafe) && is_reviewable(value)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn reply(content: &str, end: &str) -> Result<(String, Option<Value>), String> {
        read(json!({ "choices": [{ "message": { "content": content }, "finish_reason": end }] }).to_string().as_bytes())
    }

    #[test]
    fn anything_that_a_model_writes_is_safe_to_show() {
        let only = |answer: &str| Ok((answer.to_owned(), None));
        assert_eq!(reply(r#"{"answer":"a\u001b[2J\r\nb\u202e","job":null}"#, "stop"), only("a[2J\nb"));
        assert_eq!(reply(r#"{"answer":"a","job":{"name":"\u001b[8m"}}"#, "stop"), only("a"));
        assert_eq!(reply("Restart it.", "stop"), only("Restart it."));
        assert_eq!(reply("[1]", "stop"), only("[1]"));
        let fenced = reply("```json\n{\"answer\":\"a\",\"job\":{\"name\":\"n\"}}\n```", "stop");
        assert_eq!(fenced, Ok(("a".to_owned(), Some(json!({ "name": "n" })))));
        assert!(reply(r#"{"answer":"a"#, "length").unwrap_err().contains("cut off"));
        assert_eq!(read(br#"{"error":{"message":"quota"}}"#).unwrap_err(), "responds with an error: quota");
        assert!(reply(r#"{"answer":" "}"#, "stop").is_err() && read(b"<html>").is_err() && read(b"[]").is_err());
    }
}
