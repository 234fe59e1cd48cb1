//! Sets the timer with which a relay turns itself off.

use super::Publish;

/// The field of a Shelly's call with the seconds after which it switches back. It comes last among the parameters.
const TOGGLE_AFTER_FIELD: &str = r#","toggle_after":"#;

/// The most seconds that Tasmota's `PulseTime` takes.
const PULSE_SECONDS_MAX: u32 = 64_800;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DeviceTimer {
    /// A Shelly takes the time with its call for on. A call without it ends the timer.
    ToggleAfter,
    /// Tasmota takes the time on this topic. It starts its timer then, and also whenever the relay is turned on.
    PulseTime(String),
}

impl DeviceTimer {
    /// Adds the timer to `messages`, which turn the relay on or are empty. With 0 seconds, the timer is cleared. A
    /// timer that was added before is replaced.
    pub(crate) fn add_to(&self, messages: &mut Vec<Publish>, seconds: u32) {
        match self {
            Self::ToggleAfter => {
                let Some(Publish { payload, .. }) = messages.first_mut() else {
                    return;
                };
                let end = payload.rfind(TOGGLE_AFTER_FIELD).unwrap_or(payload.len() - "}}".len());
                let field = (seconds > 0).then(|| format!("{TOGGLE_AFTER_FIELD}{seconds}"));
                payload.replace_range(end.., &(field.unwrap_or_default() + "}}"));
            }
            Self::PulseTime(topic) => {
                // Up to 111, the number counts tenths of a second. Above that, it is the seconds plus 100.
                let number = match seconds {
                    0..=11 => seconds * 10,
                    12..=PULSE_SECONDS_MAX => seconds + 100,
                    _ => 0,
                };
                messages.retain(|message| message.topic != *topic);
                messages.insert(0, Publish { topic: topic.clone(), payload: number.to_string() });
            }
        }
    }
}
