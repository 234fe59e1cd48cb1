//! Defines the notifications of a home, and the channels to which they are sent: webhooks and topics of the ntfy
//! service.

use std::collections::{BTreeMap, BTreeSet};

use http::Uri;
use serde::{Deserialize, Serialize};

use super::place::Calendar;
use super::point::Value;
#[cfg(feature = "schema")]
use super::schema;
use super::settings::Settings;
use super::{DAY, Error, check_readable_name, check_repeated_name, invalid};

pub(super) const CHANNELS_MAX: usize = 10;

/// The maximum length of a channel's URL, and also of its token, in bytes.
const URL_BYTES_MAX: usize = 1024;

/// The shortest time between two reminders of an alarm, in milliseconds.
const REPEAT_MIN: i64 = 60_000;

/// The time between two reminders at a channel that states none, in milliseconds.
const REPEAT_DEFAULT: i64 = 5 * 60_000;

/// The value of `repeat` that turns reminders off.
const REPEAT_NEVER: i64 = 0;

/// The stored form of [`REPEAT_NEVER`], which is a century. Release 0.1.4 would take 0 as a pause of no length.
const STORED_REPEAT_NEVER: i64 = 36_500 * DAY;

/// An address for notifications. It has exactly one of `webhook` and `ntfy`. A home may have 10 channels. Only an owner
/// can read their addresses and tokens, but the database, its backups and a provider hold them unencrypted.
///
/// A notification waits in the channel's queue until the receiver responds with 2xx, so it can arrive twice. 413 and
/// 422 drop it. The pause after a failure doubles from a second to a minute, or follows `Retry-After` for up to 15
/// minutes. No redirect is followed, and no proxy is used. HTTPS trusts the system's authorities, or those in
/// `SSL_CERT_FILE`.
///
/// A channel sends 20 notifications at once, and then one every 10 s. About one subject it sends 10, and then one every
/// 10 minutes, or each minute for an alarm; further ones merge into the latest. The queue holds 100, alarms first, and
/// then drops the oldest of the least urgent kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Channel {
    /// The channel's name: up to 64 letters of any language. In a request it is optional, and must equal the name in
    /// the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    pub(crate) name: Option<String>,
    /// An http or https URL, with optional `USER:PASSWORD@` for basic authentication. It gets a POST of JSON with `id`,
    /// `at`, `kind`, `title`, `text` and `times`, and where they apply `rule`, `device`, `point`, `value` and
    /// `reminder`.
    ///
    /// A repeat has the same `id`. `kind` is the name of an alert, `message`, `test`, `clear`, `offline` or `online`.
    /// `times` counts merged notifications, and `reminder` numbers the reminders of an alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) webhook: Option<String>,
    /// The URL of an ntfy topic, with optional `USER:PASSWORD@`. It gets the title and the text. Alarms have the
    /// highest priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ntfy: Option<String>,
    /// A bearer token for the receiver. By default none is sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The kinds of alert that the channel gets, besides the messages of rules. By default it gets all. Each alert is
    /// sent once until its cause ends, also across restarts. A new channel gets those that are present.
    ///
    /// `alarm`: A sensor of the class `moisture`, `smoke`, `gas`, `carbon_monoxide` or `safety` is on, a lock is
    /// jammed, or a rule or a guard reports a danger. `problem` and `tamper` count too, unless the sensor is a
    /// diagnostic one.
    ///
    /// `battery`: A battery is at 15 % or less, or says that it is low. It can alert again once it has been above 30 %.
    ///
    /// `dead`: The broker or all main points of a device have been unavailable for 2 minutes, a point has exceeded its
    /// longest silence by that, or a measuring sensor with a battery has been silent for 25 hours. A virtual point is
    /// never dead.
    ///
    /// `rule`: A rule fails. It can alert again once a run has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alerts: Option<BTreeSet<Alert>>,
    /// The milliseconds after which an alarm is sent again, until it ends or is acknowledged: from a minute to a day,
    /// or 0 for never. The default is five minutes. At an ntfy server with a quota, reminders come at most hourly after
    /// the first ten.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = REPEAT_NEVER, max = DAY), extend("default" = REPEAT_DEFAULT)))]
    pub repeat: Option<i64>,
    /// If true, the channel is told when an alarm's point is false again, but not if the point just becomes
    /// unavailable. The default is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_clear: bool,
    /// If true, the home's provider tells the channel when the module goes offline and when it returns. That needs
    /// `--offline-notices` there, and a public address. The default is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub offline: bool,
}

/// A state that needs attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub enum Alert {
    /// A device signals an alarm, or a rule or a guard reports a danger.
    Alarm,
    /// A device's battery is low.
    Battery,
    /// A device is unavailable, or has been silent for too long.
    Dead,
    /// A rule fails.
    Rule,
}

/// The reason for a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NotificationCause {
    /// A rule's `notify` action.
    Message,
    /// A request to test the channel.
    Test,
    /// An alarm has ended.
    Clear,
    /// The provider has lost the home's module.
    Offline,
    /// The provider hears from the home's module again.
    Online,
    #[serde(untagged)]
    Alert(Alert),
}

/// A notification, as a webhook gets it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Notification {
    /// The id, which stays the same if the notification is delivered again.
    pub id: String,
    pub at: i64,
    pub kind: NotificationCause,
    pub title: String,
    pub text: String,
    /// The number of notifications about the same subject that were merged into this one while it waited, including
    /// itself.
    pub times: u32,
    /// The number of this reminder, counted from 1, if the notification repeats an alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reminder: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) device: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) point: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<Value>,
}

impl Notification {
    /// Creates a notification with an empty id. It gets its id when it is queued.
    pub fn new(kind: NotificationCause, title: String, text: String, at: i64) -> Self {
        Self {
            id: String::new(),
            at,
            kind,
            title,
            text,
            times: 1,
            reminder: None,
            rule: None,
            device: None,
            point: None,
            value: None,
        }
    }
}

impl Channel {
    /// Returns the channel's options alone, as they are stored: it has no address and no choice of alerts.
    pub fn options(&self) -> Self {
        let &Self { repeat, all_clear, offline, .. } = self;
        let repeat = repeat.map(|time| {
            if time == REPEAT_NEVER {
                STORED_REPEAT_NEVER
            } else {
                time
            }
        });
        Self { repeat, all_clear, offline, ..Self::default() }
    }

    /// Takes over the stored options that [`Self::options`] has returned.
    pub(super) fn set_options(&mut self, options: &Self) {
        self.repeat = options.repeat.map(|time| {
            if time == STORED_REPEAT_NEVER {
                REPEAT_NEVER
            } else {
                time
            }
        });
        self.all_clear = options.all_clear;
        self.offline = options.offline;
    }

    /// Returns the milliseconds between the reminders of an alarm, or `None` if the channel gets none.
    pub(crate) fn reminder_interval(&self) -> Option<i64> {
        let interval = self.repeat.unwrap_or(REPEAT_DEFAULT);
        (interval != REPEAT_NEVER && self.wants(Alert::Alarm)).then_some(interval)
    }

    pub(crate) fn wants(&self, alert: Alert) -> bool {
        self.alerts.as_ref().is_none_or(|alerts| alerts.contains(&alert))
    }

    /// Validates and returns the channel's URL. Errors never include the URL, because it is a secret.
    pub fn url(&self) -> Result<Uri, Error> {
        let (field, text) = match (&self.webhook, &self.ntfy) {
            (Some(url), None) => ("webhook", url),
            (None, Some(url)) => ("ntfy", url),
            _ => {
                let detail = "use exactly one of `webhook` and `ntfy`".to_owned();
                return Err(Error::Invalid { field: None, detail });
            }
        };

        let url = parse_secret_url(field, text)?;

        let last_segment = url.path().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        if field == "ntfy" && !is_ntfy_topic(last_segment) {
            let remedy = "end it with a topic of up to 64 letters, digits, _ and -, as in https://ntfy.sh/TOPIC";
            return Err(invalid(field, remedy));
        }
        Ok(url)
    }

    /// Returns `HOST:PORT` of the channel's ntfy server, whose limits all its topics share. The port is 0 if the URL
    /// names none.
    pub fn ntfy_server(&self) -> Option<String> {
        self.ntfy.as_ref()?;
        let url = self.url().ok()?;
        Some(format!(
            "{}:{}",
            url.host()?.to_ascii_lowercase(),
            url.port_u16().unwrap_or_default()
        ))
    }

    /// Validates the channel. `name` comes from the request's path, and a name in the body must equal it.
    pub(crate) fn check(&self, name: &str) -> Result<(), Error> {
        self.check_alarm_options()?;
        check_readable_name(name)?;
        check_repeated_name(name, self.name.as_ref())?;
        let has_login = self
            .url()?
            .authority()
            .is_some_and(|authority| authority.as_str().contains('@'));
        match self.token.as_deref().map(str::trim) {
            Some(_) if has_login => Err(invalid("token", "the URL has a login already: use only one of them")),
            Some(token)
                if !(1..=URL_BYTES_MAX).contains(&token.len())
                    || !token.bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                Err(invalid(
                    "token",
                    format!("use 1 to {URL_BYTES_MAX} ASCII characters, without spaces or `Bearer`"),
                ))
            }
            _ => Ok(()),
        }
    }

    fn check_alarm_options(&self) -> Result<(), Error> {
        let repeat = self.repeat.filter(|&time| time != REPEAT_NEVER);
        if repeat.is_some_and(|time| !(REPEAT_MIN..=DAY).contains(&time)) {
            let remedy = format!("use milliseconds, from {REPEAT_MIN} (a minute) to {DAY} (a day), or 0 for never");
            return Err(invalid("repeat", remedy));
        }

        for (field, is_used) in [("repeat", repeat.is_some()), ("all_clear", self.all_clear)] {
            if is_used && !self.wants(Alert::Alarm) {
                return Err(invalid(
                    field,
                    "the channel gets no alarms: omit it, or add `alarm` to `alerts`",
                ));
            }
        }
        Ok(())
    }
}

impl Settings {
    /// Returns the channels that want to be told when the module goes offline, by name.
    pub fn offline_channels(&self) -> BTreeMap<String, Channel> {
        let wanting = self.channels.clone().into_iter().filter(|(_, channel)| channel.offline);
        // A provider takes settings from modules, which it does not trust to keep the limit.
        wanting.take(CHANNELS_MAX).collect()
    }

    /// Formats a Unix time for a notification, in the home's time zone if it has one.
    pub fn format_time(&self, time: i64) -> String {
        match self.place.calendar() {
            Some(calendar) => calendar.format_time(time),
            None => Calendar::UTC.format_time(time) + " UTC",
        }
    }

    /// Adds or replaces a channel. Returns whether the name is new.
    pub fn put_channel(&mut self, name: &str, channel: Channel) -> Result<bool, Error> {
        channel.check(name)?;
        let former = self.channels.insert(name.to_owned(), Channel { name: None, ..channel });
        if former.is_none() {
            self.check_channel_count()?;
        }
        Ok(former.is_none())
    }

    pub(super) fn check_channel_count(&self) -> Result<(), Error> {
        if self.channels.len() > CHANNELS_MAX {
            return Err(Error::TooManyChannels);
        }
        Ok(())
    }
}

/// Parses the HTTP URL in the field `field`. Errors never include the URL.
pub(super) fn parse_secret_url(field: &str, text: &str) -> Result<Uri, Error> {
    let url = text.trim().parse::<Uri>().ok().filter(|url| {
        let host_and_port = url.authority().map_or("", |authority| {
            authority.as_str().rsplit('@').next().unwrap_or_default()
        });
        let has_valid_port = url.port_u16().is_some_and(|port| port > 0) || Some(host_and_port) == url.host();
        matches!(url.scheme_str(), Some("http" | "https")) && has_valid_port && url.host() != Some("")
    });

    let remedy =
        format!("use a URL of up to {URL_BYTES_MAX} bytes that starts with https:// or http://, without spaces");
    url.filter(|_| text.len() <= URL_BYTES_MAX)
        .ok_or_else(|| invalid(field, remedy))
}

/// Returns whether a text is a valid name for an ntfy topic.
fn is_ntfy_topic(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}
