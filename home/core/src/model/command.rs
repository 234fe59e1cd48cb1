//! Defines commands and their states. A command is a request to set one point before a deadline.

use serde::{Deserialize, Serialize};

use super::point::Value;
use super::rule::PointTarget;
use super::settings::Key;
use super::{DAY, Error, invalid};
#[cfg(feature = "schema")]
use super::{point::TEXT_BYTES_MAX, schema};

/// Lifetime of a command without `expires_at`, in milliseconds.
pub const DEFAULT_LIFETIME: i64 = 10_000;

/// Longest lifetime of a command, in milliseconds.
pub const LIFETIME_MAX: i64 = 60_000;

/// The maximum number of commands of one home that may await their result.
pub const OPEN_COMMANDS_MAX: usize = 100;

/// Length of the list of recent commands.
pub const RECENT_COMMANDS_MAX: usize = 100;

/// The age at which a command's id may be used again, in milliseconds.
pub const ID_LIFETIME: i64 = 30 * DAY;

/// A sender of commands other than a person, with its name. If two of them want different values, the later variant
/// wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Automation {
    Rule(String),
    Thermostat(String),
    Guard(String),
}

impl Automation {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Rule(_) => "rule",
            Self::Thermostat(_) => "thermostat",
            Self::Guard(_) => "guard",
        }
    }

    pub(crate) fn name(&self) -> &str {
        let (Self::Rule(name) | Self::Thermostat(name) | Self::Guard(name)) = self;
        name
    }

    /// Returns the value of `Command::by`, which is stored and sent to clients. People are named after their key, whose
    /// name has no colon.
    pub(crate) fn sender(&self) -> String {
        format!("{}:{}", self.kind(), self.name())
    }

    /// Parses a value of `Command::by`. Returns `None` for a person.
    pub(crate) fn parse(by: &str) -> Option<Self> {
        let (kind, name) = by.split_once(':')?;
        let candidates = [Self::Rule, Self::Thermostat, Self::Guard].map(|named| named(name.to_owned()));
        candidates.into_iter().find(|candidate| candidate.kind() == kind)
    }
}

/// A request for a command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    pub value: Value,
    /// The deadline, on the server's clock. By default it is 10 s ahead, and at most 60 s.
    pub expires_at: Option<i64>,
}

impl Order {
    /// Checks that a repeated request asks for the same as `known`, the existing command with the same id, and that
    /// the holder of `key` may learn of that command.
    pub fn check_repeat(&self, known: &Command, key: &Key) -> Result<(), Error> {
        let is_same = (&known.device, &known.point, &known.value) == (&self.device, &self.point, &self.value);
        if is_same && key.can_see_command(known) {
            return Ok(());
        }
        Err(Error::CommandIdTaken(known.id.clone()))
    }

    pub fn check_expiry(&self, now: i64) -> Result<(), Error> {
        if self.expires_at.is_none_or(|end| end <= now + LIFETIME_MAX) {
            return Ok(());
        }
        Err(invalid(
            "expires_at",
            format!("it may be at most {LIFETIME_MAX} ms after the server's time, which is {now}"),
        ))
    }

    /// Returns a command that is created at `now`.
    pub fn into_command(self, id: String, state: CommandState, by: String, now: i64) -> Command {
        let Self { device, point, value, expires_at } = self;
        let expires_at = expires_at.unwrap_or(now + DEFAULT_LIFETIME);
        Command {
            id,
            device,
            point,
            value,
            at: now,
            expires_at,
            confirm_by: None,
            state,
            by,
            by_title: None,
            reason: None,
        }
    }
}

/// The state of a command. Only a provider has `accepted` and `unknown`. These two and `sent` can still change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub enum CommandState {
    /// The provider has forwarded the command to the module.
    Accepted,
    /// The command has expired, and the provider has no result yet. The device may have acted.
    Unknown,
    /// The module has issued the command, and awaits the device's report.
    Sent,
    /// The device reported the wanted value.
    Confirmed,
    /// The command may have been published, and the device may have acted.
    Unconfirmed,
    /// The command was never published, because its deadline had passed.
    Expired,
    /// The command was never published for a reason other than its deadline, or its device responded with an error.
    Refused,
}

impl CommandState {
    /// Parses a state's name from the database. `Unknown` is never stored, so it is not recognised.
    pub fn parse(name: &str) -> Option<Self> {
        let stored = [
            Self::Accepted,
            Self::Sent,
            Self::Confirmed,
            Self::Unconfirmed,
            Self::Expired,
            Self::Refused,
        ];
        stored.into_iter().find(|state| state.name() == name)
    }

    /// Returns whether a result is expected before the command expires.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Accepted | Self::Sent)
    }

    /// Returns the name that the API and the database use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Unknown => "unknown",
            Self::Sent => "sent",
            Self::Confirmed => "confirmed",
            Self::Unconfirmed => "unconfirmed",
            Self::Expired => "expired",
            Self::Refused => "refused",
        }
    }
}

/// A command from the provider.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RemoteCommand {
    pub id: String,
    pub device: String,
    pub point: String,
    pub value: Value,
    /// The name of the command's issuer.
    pub by: String,
    /// The boot of the module to which `deadline` and `issued` refer.
    pub boot: String,
    /// The deadline, in the ticks (milliseconds of the monotonic clock) of that boot. With 0, the message only asks for
    /// the command's state.
    pub deadline: i64,
    /// The time at which the provider accepted the command, in the ticks of that boot. It is an estimate, which network
    /// delays make too early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issued: Option<i64>,
    /// The time at which the provider accepted the command, in Unix milliseconds of its own clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<i64>,
}

/// A command and its state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct Command {
    #[cfg_attr(feature = "schema", schemars(with = "schema::Id"))]
    pub id: String,
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    pub value: Value,
    /// The time at which the command was created.
    pub at: i64,
    pub expires_at: i64,
    /// The time until which a slow device may confirm the command. It is only set while the command is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm_by: Option<i64>,
    pub state: CommandState,
    /// The sender of the command: the name of a key, `rule:NAME`, `guard:NAME` or `thermostat:NAME`.
    pub by: String,
    /// The present title of the rule, guard or thermostat in `by`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_title: Option<String>,
    /// Explains a state other than `accepted`, `sent` and `confirmed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Command {
    /// Returns the point and the value that the command sets.
    pub(crate) fn target(&self) -> PointTarget {
        PointTarget {
            device: self.device.clone(),
            point: self.point.clone(),
            value: self.value.clone(),
        }
    }
}
