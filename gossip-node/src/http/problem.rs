//! The HTTP status of each error of the agent.

use hearsay_web::Problem;

use crate::{CommandError, Error};

/// Converts the error of a request whose `field` names a member. That field is named as the wrong one if the member
/// is unknown, not alive or ambiguous.
pub(super) fn member_problem(error: Error, field: &str) -> Problem {
    let is_about_member = matches!(
        error,
        Error::NoMember(_) | Error::NotAlive(_) | Error::SeveralMembers(_) | Error::Refused(CommandError::NotAMember)
    );

    let problem = Problem::from(error);
    if is_about_member { problem.at(field) } else { problem }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::Config { key, reason } => Self::invalid_field(key, reason),
            Error::NoMember(_) | Error::NotAlive(_) => Self::new(404, "no such member", error),
            Error::SeveralMembers(_) => Self::new(409, "several members", error),
            Error::NoAnswer | Error::NotJoined(_) => Self::new(404, "no answer", error).at("seeds"),
            Error::Answered => Self::new(409, "answered before", error),
            Error::Overloaded => Self::new(429, "no room", error),
            // The agent has left, but no member has confirmed some of its events.
            Error::NotHandedOver(_) => Self::new(409, "events not handed over", error),
            Error::StateNotHandedOver | Error::ShardsNotHandedOver { .. } => {
                Self::new(409, "state not handed over", error)
            }
            Error::NotSynced(_) => Self::new(409, "not synced", error),
            Error::NotSeen(_) => Self::new(409, "not seen", error),
            Error::RequestFailed { .. } => Self::new(409, "request failed", error),
            Error::Unanswered(_) => Self::new(409, "not answered", error),
            Error::Unfinished { .. } => Self::new(409, "not finished", error),
            Error::OldMember(_) => Self::new(409, "older release", error),
            Error::NoResponse(_) => Self::new(409, "no response", error),
            Error::StateTooLarge { .. } => Self::new(413, "state too large", error).at("value"),
            Error::StateMissing(_) => Self::new(409, "state missing", error),
            Error::NotDelivered { .. } | Error::KeyNotServed(_) => Self::new(409, "not delivered", error),
            Error::Unconfirmed { .. } => Self::new(504, "not confirmed", error),
            Error::Refused(error) => refusal(error),
            Error::Ended | Error::Bind { .. } => Self::new(503, "the agent has ended", error),
        }
    }
}

pub(super) fn refusal(error: CommandError) -> Problem {
    match error {
        CommandError::PayloadTooLong { len, max } => {
            let detail = format!("{len} bytes are more than the {max} that fit: send a reference");
            Problem::new(413, "payload too long", detail).at("payload")
        }
        // The lifetime of an event, or the deadline of a query, is too short or too long.
        CommandError::Lifetime { max } => Problem::invalid_field("timeout", format!("it must be 1ms to {max:?}")),
        CommandError::TooManySeeds { .. } => Problem::invalid_field("seeds", error),
        CommandError::TooManyQueries { .. } => {
            Problem::new(429, "too many queries", format!("{error}: wait until one of them ends"))
        }
        CommandError::NoRoom | CommandError::Busy => Problem::new(429, "no room", format!("{error}: try again later")),
        CommandError::NoSuchQuery => Problem::new(
            404,
            "no such query",
            "it is unknown or over, or a flood displaced it: answer sooner",
        ),
        CommandError::NotAMember => Problem::new(404, "no such member", error),
        CommandError::NotDead => Problem::new(409, "not dead", error),
        CommandError::Left => Problem::new(503, "the agent is leaving", "start another one"),
        _ => Problem::new(400, "refused", error),
    }
}
