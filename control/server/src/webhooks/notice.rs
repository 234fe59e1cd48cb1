//! The message that a webhook sends, and its form as JSON.

use std::time::{Duration, UNIX_EPOCH};

use hearsay_control::model::time::Time;
use serde_json::{Value, json};

/// The content of a webhook's message.
pub(crate) struct WebhookNotice {
    /// The number of its event, which is 0 for a test.
    pub(crate) event: u64,
    pub(crate) kind: String,
    pub(crate) at: Time,
    /// A sentence for people to read.
    pub(crate) text: String,
    /// The details, for programs.
    pub(crate) data: Value,
}

/// A message that its receiver has refused, and that waits for an admin to send it again or discard it.
pub(crate) struct SetAsideMessage {
    pub(crate) notice: WebhookNotice,
    pub(crate) refused_at: Time,
    /// The description of the receiver's response.
    pub(crate) refusal: String,
}

impl WebhookNotice {
    pub(crate) fn test(at: Time, webhook: &str, who: &str) -> Self {
        let text = format!("{who} is testing the webhook {webhook}");
        Self {
            event: 0,
            kind: "webhook.test".to_owned(),
            at,
            text,
            data: json!({ "webhook": webhook }),
        }
    }

    /// Returns the JSON body of the request. With `text_only`, the body has only the field `text`.
    pub(crate) fn body(&self, text_only: bool) -> String {
        // Escape the text, because chat programs would interpret links and mentions in names that users have chosen.
        let text = hearsay_control::model::text::one_line(&self.text)
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        let text = text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(");

        if text_only {
            return json!({ "text": text }).to_string();
        }
        let Time(unix_millis) = self.at;
        let timestamp = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(unix_millis)).to_string();
        json!({ "type": self.kind, "timestamp": timestamp, "text": text, "data": self.data }).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_mentions_nobody_in_a_chat() {
        let body = WebhookNotice::test(Time(0), "<!channel> & @all", "[a](b)").body(true);
        assert_eq!(
            body,
            "{\"text\":\"[a]\u{200b}(b) is testing the webhook &lt;!channel&gt; &amp; @\u{200b}all\"}"
        );
    }
}
