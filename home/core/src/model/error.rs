//! The reasons for which a request to a home is refused.

use super::channel::CHANNELS_MAX;
use super::command::OPEN_COMMANDS_MAX;
use super::guard::GUARDS_MAX;
use super::settings::SETTINGS_BYTES_MAX;
use super::view::STREAMS_MAX;

/// The cause of a refusal. Its text gives people the problem and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A request is malformed. `field` names the wrong part, if there is a single one.
    #[error("{detail}")]
    Invalid { field: Option<String>, detail: String },
    /// A rule cannot work with the home's other settings or its devices. `remedy` is advice for the rule's author.
    #[error("{reason}: {remedy}")]
    UnworkableRule {
        field: Option<String>,
        reason: String,
        remedy: &'static str,
    },

    #[error("the key is missing, unknown or revoked: send `authorization: Bearer KEY`")]
    UnknownKey,
    #[error("the key has expired: ask the owner for a new one")]
    ExpiredKey,
    #[error("the key comes from a backup: ask the owner to confirm it")]
    RestoredKey,
    /// The caller's role is too low. `needed` names those who may make the request.
    #[error("this needs the key of {needed}")]
    NotAllowed { needed: &'static str },

    /// The device does not exist, or the caller must not know about it.
    #[error("there is no device {0:?}: use an id from the list of devices")]
    NoDevice(String),
    #[error("the device has no point {0:?}: use an id from the list of devices")]
    NoPoint(String),
    #[error("no command of the last 30 days has this id")]
    NoCommand,
    #[error("no rule has this name")]
    NoRule,
    #[error("no guard has this name")]
    NoGuard,
    #[error("no scene has this name")]
    NoScene,
    #[error("no channel has this name")]
    NoChannel,
    #[error("no key has this name")]
    NoKey,
    #[error("no virtual point has this name")]
    NoVirtualPoint,

    #[error("this point has no alarm now: it may have ended")]
    NoAlarm,
    #[error("another command has the id {0}: choose a new one")]
    CommandIdTaken(String),
    #[error("a key has this name: delete it, or use another")]
    KeyNameTaken,
    #[error("to replace this key, delete the file owner-key and restart the module")]
    OwnerKeyStays,
    /// The text names the guard or thermostat that is in the way.
    #[error("the {0} could ask for another value of this point at the same time: change or delete that first")]
    Contradiction(String),
    /// An entry of the settings cannot be changed or deleted. `user` names what needs it, such as a rule.
    #[error("this would break the {user} ({reason}): change or delete that first")]
    InUse { user: String, reason: String },
    #[error("this device is a virtual point: delete it at /api/virtual")]
    DeviceIsVirtual,
    /// The provider has sent an inquiry that only a later release knows.
    #[error("the module runs an older release, which lacks this feature: upgrade the module")]
    UnknownInquiry,
    #[error("the module runs an older release or has never connected, and would ignore this: upgrade the module")]
    ModuleTooOld,
    #[error("this home has a provider: make this change there, with the same key")]
    ManagedByProvider,

    #[error("a home may have {CHANNELS_MAX} channels: delete one")]
    TooManyChannels,
    #[error("a home may have {GUARDS_MAX} guards: delete one")]
    TooManyGuards,
    #[error("a home may have {limit} virtual points: delete one")]
    TooManyVirtualPoints { limit: usize },
    #[error("{OPEN_COMMANDS_MAX} commands await confirmation: try again when some have ended")]
    TooManyCommands,
    #[error("{STREAMS_MAX} streams are open: close one")]
    TooManyStreams,
    #[error("names, rules, scenes, keys and channels may have {SETTINGS_BYTES_MAX} bytes: delete some")]
    SettingsTooLarge,
    #[error("alarms fill the channel's queue: check its address")]
    QueueFull,

    #[error("it missed changes: open it again")]
    StreamTooSlow,
    /// A device cannot be forgotten now.
    #[error("the broker is not connected, and would bring the device back: try again later")]
    NoBroker,
    #[error("{0}")]
    Internal(String),

    /// An error that arose in `field` of a larger request.
    #[error("{error}")]
    Nested { field: String, error: Box<Error> },
}

impl Error {
    /// Returns the field, parameter or header that is wrong.
    pub fn field(&self) -> Option<&str> {
        match self {
            Self::Invalid { field, .. } | Self::UnworkableRule { field, .. } => field.as_deref(),
            Self::UnknownKey | Self::ExpiredKey | Self::RestoredKey => Some("authorization"),
            Self::NoDevice(_) => Some("device"),
            Self::NoPoint(_) => Some("point"),
            Self::CommandIdTaken(_) => Some("id"),
            Self::KeyNameTaken => Some("name"),
            Self::Nested { field, .. } => Some(field),
            _ => None,
        }
    }

    /// Blames `field` in place of the field that the error names.
    pub(super) fn in_field(self, field: &str) -> Self {
        Self::Nested { field: field.to_owned(), error: Box::new(self) }
    }
}
