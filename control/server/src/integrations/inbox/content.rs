//! Parses a message from a job source. A message is either the body of `POST /api/jobs` or `{"cancel":7}`, with an
//! optional idempotency `key`.

use hearsay_control::model::job::JobId;
use hearsay_control::model::job::NewJob;
use hearsay_web::Problem;
use serde_json::{Map, Value};

/// The maximum size of a message, in bytes. It equals the limit for a request to the API.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The maximum length of a key, in bytes. It equals the limit in the job engine.
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageFormat {
    Json,
    Toml,
}

/// The action that a message requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum InboxRequest {
    Submit(NewJob),
    Cancel(JobId),
}

/// A parsed message: its key, and either its request or the reason why it is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MessageContent {
    /// The idempotency key. An invalid message keeps it if it is readable, so that the sender can find the refusal.
    pub(super) key: Option<String>,
    pub(super) request: Result<InboxRequest, Problem>,
}

impl MessageContent {
    pub(crate) fn parse(bytes: &[u8], format: MessageFormat) -> Self {
        let mut fields = match decode_fields(bytes, format) {
            Ok(fields) => fields,
            Err(problem) => return Self { key: None, request: Err(problem) },
        };

        let is_valid_key = |key: &str| {
            (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')
        };
        match fields.remove("key") {
            None | Some(Value::Null) => Self { key: None, request: parse_request(fields) },
            Some(Value::String(key)) if is_valid_key(&key) => Self { key: Some(key), request: parse_request(fields) },
            Some(_) => Self::invalid(format!(
                "`key` must be a text of 1 to {KEY_BYTES_MAX} printable ASCII characters"
            )),
        }
    }

    /// Returns the content for a message that is invalid or unreadable, with the reason for its refusal.
    pub(crate) fn invalid(detail: String) -> Self {
        Self { key: None, request: Err(not_valid(detail)) }
    }
}

fn not_valid(detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", detail)
}

/// Decodes a message into its top-level fields.
fn decode_fields(bytes: &[u8], format: MessageFormat) -> Result<Map<String, Value>, Problem> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        let detail = format!("the message has more than {MESSAGE_BYTES_MAX} bytes: send files as artifacts");
        return Err(Problem::new(413, "too long", detail));
    }

    let text = hearsay_base::text::decode(bytes).map_err(|error| {
        not_valid(format_args!(
            "the message is not UTF-8 at line {}: save it as such",
            error.line
        ))
    })?;
    let value = match format {
        MessageFormat::Json => serde_json::from_str(&text).map_err(|error| format!("the message is not JSON: {error}")),
        // Report only the message and the line number. The full error would quote the line, which may hold a secret.
        MessageFormat::Toml => toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            format!("the message is not TOML: {} at line {line}", error.message())
        }),
    };

    match value.map_err(not_valid)? {
        Value::Object(fields) => Ok(fields),
        _ => Err(not_valid(
            "the message is not a JSON object: send one job, such as {\"stage\":[…]}",
        )),
    }
}

fn parse_request(mut fields: Map<String, Value>) -> Result<InboxRequest, Problem> {
    if let Some(job) = fields.remove("cancel") {
        let invalid = || not_valid("`cancel` takes the number of a job, and no other field than `key`");
        return job
            .as_u64()
            .filter(|_| fields.is_empty())
            .map(InboxRequest::Cancel)
            .ok_or_else(invalid);
    }

    serde_path_to_error::deserialize(Value::Object(fields))
        .map(InboxRequest::Submit)
        .map_err(|error| match error.path().to_string().as_str() {
            "." => not_valid(error.inner()),
            path => not_valid(format_args!("{path}: {}", error.inner())),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_means_the_same_however_it_was_saved() {
        let json = br#"{"key":"k","stage":[{"on":"h1","exec":{"script":"a\nb\n"}}]}"#;
        let expected = MessageContent::parse(json, MessageFormat::Json);
        assert!(matches!(
            (expected.key.as_deref(), &expected.request),
            (Some("k"), Ok(InboxRequest::Submit(_)))
        ));

        let toml = "key = 'k'\n[[stage]]\non = 'h1'\nexec.script = '''\na\nb\n'''\n";
        let windows = format!("\u{feff}{}", toml.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            toml.as_bytes(),
            windows.as_bytes(),
            toml.replace('\n', "\r").as_bytes(),
            &utf16,
        ] {
            assert_eq!(MessageContent::parse(bytes, MessageFormat::Toml), expected);
        }
    }

    #[test]
    fn a_refusal_names_the_place_and_keeps_the_key() {
        for (message, key, detail) in [
            (
                &b"{\"key\":\"k\",\"stage\":[{\"on\":\"h1\",\"exe\":1}]}"[..],
                Some("k"),
                "stage[0].exe: unknown field",
            ),
            (
                b"{\"key\":\"k\",\"cancel\":7,\"on\":\"h1\"}",
                Some("k"),
                "`cancel` takes",
            ),
            (b"{\"key\":7,\"cancel\":7}", None, "`key` must be"),
            (b"{\"key\":", None, "not JSON"),
            (b"", None, "not JSON"),
            (b"[]", None, "not a JSON object"),
            (b"\xe4", None, "not UTF-8"),
            (&vec![b' '; MESSAGE_BYTES_MAX + 1], None, "more than 1048576 bytes"),
        ] {
            let MessageContent { key: found, request } = MessageContent::parse(message, MessageFormat::Json);
            let problem = request.unwrap_err();
            assert!(
                found.as_deref() == key && problem.detail.contains(detail),
                "{found:?}: {problem:?}"
            );
        }

        let problem = MessageContent::parse(b"name = 'a'\nkey = secret", MessageFormat::Toml)
            .request
            .unwrap_err();
        assert!(
            problem.detail.ends_with("at line 2") && !problem.detail.contains("secret"),
            "{problem:?}"
        );
    }
}
