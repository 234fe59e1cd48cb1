//! The MQTT 5 properties that the embedded broker keeps with a retained message.
//!
//! All times are Unix times in milliseconds.

use std::num::NonZeroU32;

use rmqtt::codec::v5::PublishProperties;
use serde::{Deserialize, Serialize};

/// The properties of a retained message. The database stores them as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetainedProperties {
    pub(super) expires_at: Option<i64>,
    is_utf8: bool,
    content_type: Option<String>,
    response_topic: Option<String>,
    correlation_data: Option<Vec<u8>>,
    user: Vec<(String, String)>,
}

impl RetainedProperties {
    /// Returns the properties to keep of a message that arrives at `now`, or `None` if it has none.
    pub(super) fn from_publish(sent: &PublishProperties, now: i64) -> Option<Self> {
        let kept = Self {
            expires_at: sent
                .message_expiry_interval
                .map(|seconds| now + i64::from(seconds.get()) * 1000),
            is_utf8: sent.is_utf8_payload,
            content_type: sent.content_type.as_deref().map(str::to_owned),
            response_topic: sent.response_topic.as_deref().map(str::to_owned),
            correlation_data: sent.correlation_data.as_deref().map(<[u8]>::to_vec),
            user: sent
                .user_properties
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
        };
        (kept != Self::default()).then_some(kept)
    }

    /// Returns the properties to send to a subscriber at `now`, with the remaining lifetime as the expiry interval.
    pub(super) fn for_subscriber(&self, now: i64) -> PublishProperties {
        let seconds_left = |end: i64| NonZeroU32::new(u32::try_from((end - now + 999) / 1000).unwrap_or(u32::MAX));
        PublishProperties {
            message_expiry_interval: self.expires_at.and_then(seconds_left),
            is_utf8_payload: self.is_utf8,
            content_type: self.content_type.as_deref().map(Into::into),
            response_topic: self.response_topic.as_deref().map(Into::into),
            correlation_data: self.correlation_data.clone().map(Into::into),
            user_properties: self
                .user
                .iter()
                .map(|(name, value)| (name[..].into(), value[..].into()))
                .collect(),
            ..PublishProperties::default()
        }
    }

    /// Returns the size of the properties' variable-length fields, in bytes.
    pub(super) fn size(&self) -> usize {
        let texts = self.content_type.iter().chain(&self.response_topic).map(String::len);
        let pairs = self
            .user
            .iter()
            .map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len());
        texts
            .chain(pairs)
            .chain(self.correlation_data.as_ref().map(Vec::len))
            .sum()
    }
}
