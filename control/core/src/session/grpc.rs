//! The gRPC form of the messages between the control server and its agents. This module has the generated client and
//! server, and the conversions between the generated types and the plain types of `session`.
//!
//! An agent that enrols or opens a session may get these statuses:
//!
//! | status | meaning | the agent |
//! |---|---|---|
//! | `PERMISSION_DENIED` | its host was removed, or its state is a copy or an old backup | cancels its orders |
//! | `UNAUTHENTICATED` | the server does not know its key or its join token | keeps working, and logs the message |
//! | any other | the status's message explains it | keeps working, and tries again |

use super::{FromHost, Hello, Log, LogSaved, Order, Outcome, TaskResult, ToHost, Welcome};

/// The name of the gRPC metadata entry in which an agent sends its key when it calls `Session`.
pub const KEY: &str = "hearsay-key";

/// The code that `tests/generated.rs` generates from `proto/session.proto`.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "the generator has its own style"
)]
pub mod proto {
    include!("generated.rs");
}

/// The code that `tests/generated.rs` generates from `proto/transfer.proto`. Each call has [`KEY`] in its metadata.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "the generator has its own style"
)]
pub mod transfer {
    include!("generated_transfer.rs");
}

/// The error for a message that has no body, or has content that this version does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unknown;

impl From<FromHost> for proto::FromHost {
    fn from(message: FromHost) -> Self {
        use proto::from_host::Body;
        let body = match message {
            FromHost::Hello(Hello { version, last_order, open_orders, gossip_address }) => {
                Body::Hello(proto::Hello { version, last_order, open_orders, gossip_address })
            }
            FromHost::Facts(json) => Body::Facts(proto::Facts { json }),
            FromHost::Log(Log { order, offset, data }) => Body::Log(proto::Log { order, offset, data }),
            FromHost::Result(TaskResult { order, outcome, exit_code, reason, log_bytes }) => {
                let outcome = match outcome {
                    Outcome::Successful => proto::Outcome::Successful,
                    Outcome::Failed => proto::Outcome::Failed,
                    Outcome::Canceled => proto::Outcome::Canceled,
                    Outcome::Refused => proto::Outcome::Refused,
                };
                Body::Result(proto::Result {
                    order,
                    outcome: outcome.into(),
                    exit_code,
                    reason,
                    log_bytes,
                })
            }
        };
        Self { body: Some(body) }
    }
}

impl TryFrom<proto::FromHost> for FromHost {
    type Error = Unknown;

    fn try_from(message: proto::FromHost) -> Result<Self, Unknown> {
        use proto::from_host::Body;
        Ok(match message.body.ok_or(Unknown)? {
            Body::Hello(proto::Hello { version, last_order, open_orders, gossip_address }) => {
                Self::Hello(Hello { version, last_order, open_orders, gossip_address })
            }
            Body::Facts(proto::Facts { json }) => Self::Facts(json),
            Body::Log(proto::Log { order, offset, data }) => Self::Log(Log { order, offset, data }),
            Body::Result(proto::Result { order, outcome, exit_code, reason, log_bytes }) => {
                let outcome = match proto::Outcome::try_from(outcome) {
                    Ok(proto::Outcome::Successful) => Outcome::Successful,
                    Ok(proto::Outcome::Failed) => Outcome::Failed,
                    Ok(proto::Outcome::Canceled) => Outcome::Canceled,
                    Ok(proto::Outcome::Refused) => Outcome::Refused,
                    Ok(proto::Outcome::Unspecified) | Err(_) => return Err(Unknown),
                };
                Self::Result(TaskResult { order, outcome, exit_code, reason, log_bytes })
            }
        })
    }
}

impl From<ToHost> for proto::ToHost {
    fn from(message: ToHost) -> Self {
        use proto::to_host::Body;
        let body = match message {
            ToHost::Welcome(Welcome { log_window, logs }) => Body::Welcome(proto::Welcome {
                log_window,
                logs: logs.into_iter().map(Into::into).collect(),
            }),
            ToHost::Order(Order {
                number,
                action,
                variables,
                timeout_seconds,
                exclusive,
            }) => {
                let variables = variables.into_iter().collect();
                Body::Order(proto::Order {
                    number,
                    action,
                    variables,
                    timeout_seconds,
                    exclusive,
                })
            }
            ToHost::Cancel(order) => Body::Cancel(proto::Cancel { order }),
            ToHost::LogSaved(saved) => Body::LogSaved(saved.into()),
            ToHost::Forget(order) => Body::Forget(proto::Forget { order }),
        };
        Self { body: Some(body) }
    }
}

impl TryFrom<proto::ToHost> for ToHost {
    type Error = Unknown;

    fn try_from(message: proto::ToHost) -> Result<Self, Unknown> {
        use proto::to_host::Body;
        Ok(match message.body.ok_or(Unknown)? {
            Body::Welcome(proto::Welcome { log_window, logs }) => Self::Welcome(Welcome {
                log_window,
                logs: logs.into_iter().map(Into::into).collect(),
            }),
            Body::Order(proto::Order {
                number,
                action,
                variables,
                timeout_seconds,
                exclusive,
            }) => {
                let variables = variables.into_iter().collect();
                Self::Order(Order {
                    number,
                    action,
                    variables,
                    timeout_seconds,
                    exclusive,
                })
            }
            Body::Cancel(proto::Cancel { order }) => Self::Cancel(order),
            Body::LogSaved(saved) => Self::LogSaved(saved.into()),
            Body::Forget(proto::Forget { order }) => Self::Forget(order),
        })
    }
}

impl From<LogSaved> for proto::LogSaved {
    fn from(LogSaved { order, offset }: LogSaved) -> Self {
        Self { order, offset }
    }
}

impl From<proto::LogSaved> for LogSaved {
    fn from(proto::LogSaved { order, offset }: proto::LogSaved) -> Self {
        Self { order, offset }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_the_way() {
        let log = LogSaved { order: 7, offset: 42 };
        for message in [
            ToHost::Welcome(Welcome { log_window: 9, logs: vec![log] }),
            ToHost::Order(Order {
                number: 7,
                action: "{}".to_owned(),
                variables: [("A".to_owned(), "1".to_owned())].into(),
                timeout_seconds: 3,
                exclusive: true,
            }),
            ToHost::Cancel(7),
            ToHost::LogSaved(log),
            ToHost::Forget(7),
        ] {
            assert_eq!(ToHost::try_from(proto::ToHost::from(message.clone())), Ok(message));
        }

        let hello = Hello {
            version: 1,
            last_order: 7,
            open_orders: vec![6, 7],
            gossip_address: "a:1".to_owned(),
        };
        let mut messages = vec![
            FromHost::Hello(hello),
            FromHost::Facts("{}".to_owned()),
            FromHost::Log(Log { order: 7, offset: 3, data: vec![1, 2] }),
        ];
        for outcome in [
            Outcome::Successful,
            Outcome::Failed,
            Outcome::Canceled,
            Outcome::Refused,
        ] {
            let result = TaskResult {
                order: 7,
                outcome,
                exit_code: -1,
                reason: "late".to_owned(),
                log_bytes: 42,
            };
            messages.push(FromHost::Result(result));
        }
        for message in messages {
            assert_eq!(FromHost::try_from(proto::FromHost::from(message.clone())), Ok(message));
        }
    }

    #[test]
    fn unknown_messages_are_recognised() {
        assert_eq!(ToHost::try_from(proto::ToHost { body: None }), Err(Unknown));

        let result = proto::Result { order: 7, outcome: 99, ..proto::Result::default() };
        let body = Some(proto::from_host::Body::Result(result));
        assert_eq!(FromHost::try_from(proto::FromHost { body }), Err(Unknown));
    }
}
