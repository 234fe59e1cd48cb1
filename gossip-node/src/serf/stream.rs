//! Converts the entries of the agent's history into the events of Serf's RPC, and filters them by the kinds that a
//! client has asked for.

use super::messages::{SerfMember, StreamRecord};
use crate::{Change, Event, EventKind, Stamp};

/// The kinds of event that a client can ask for.
const EVENT_KINDS: [&str; 8] = [
    "*",
    "user",
    "query",
    "member-join",
    "member-update",
    "member-failed",
    "member-leave",
    "member-reap",
];

/// The events that a client wants, as pairs of a kind and an optional name of a user event or query.
#[derive(Debug)]
pub(super) struct EventFilter(Vec<(String, Option<String>)>);

impl EventFilter {
    /// Parses a list of kinds such as `member-join,user:deploy`. An empty list selects all events.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let kinds = text.split(',').map(str::trim).filter(|kind| !kind.is_empty());
        let read = |part: &str| {
            let (kind, name) = match part.split_once(':') {
                Some((kind @ ("user" | "query"), name)) => (kind, (!name.is_empty()).then(|| name.to_owned())),
                _ => (part, None),
            };
            if EVENT_KINDS.contains(&kind) {
                Ok((kind.to_owned(), name))
            } else {
                Err(format!(
                    "there is no kind of event {part:?}: use {}, user:NAME or query:NAME",
                    EVENT_KINDS.join(", ")
                ))
            }
        };

        kinds.map(read).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn matches(&self, record: &StreamRecord) -> bool {
        let (event, name) = match record {
            StreamRecord::User { event, name, .. } | StreamRecord::Query { event, name, .. } => (*event, Some(name)),
            StreamRecord::Members { event, .. } => (*event, None),
            StreamRecord::Answer { .. } | StreamRecord::Log { .. } => return false,
        };

        let is_wanted = |(kind, wanted): &(String, Option<String>)| {
            kind == "*" || (kind == event && (wanted.is_none() || wanted.as_ref() == name))
        };
        self.0.is_empty() || self.0.iter().any(is_wanted)
    }
}

/// Converts an entry of the history into Serf's event. A gap becomes a log line about the missing events. Returns
/// `None` for a direct message, because Serf has no such thing.
pub(super) fn to_stream_record(event: Event) -> Option<StreamRecord> {
    let Event { id, who, stamp, what, .. } = event;
    let Stamp { time, coalesce, .. } = stamp;
    Some(match what {
        EventKind::Member { change, address, tags } => {
            let (event, status) = match change {
                Change::Alive => ("member-join", "alive"),
                Change::Dead => ("member-failed", "failed"),
                Change::Left => ("member-leave", "left"),
                Change::Forgotten => ("member-reap", "none"),
                Change::Restarted | Change::Tags => ("member-update", "alive"),
            };
            StreamRecord::Members {
                event,
                members: [SerfMember::new(who, address, tags, status)],
            }
        }
        EventKind::Event { name, payload } => StreamRecord::User { event: "user", time, name, payload, coalesce },
        EventKind::Query { name, payload, .. } => StreamRecord::Query { event: "query", id, time, name, payload },
        EventKind::Gap { missed } => {
            let count = missed.map_or_else(|| "some".to_owned(), |missed| missed.to_string());
            // `who` names the member whose events the agent has missed. It is empty if the client has fallen behind.
            let log = match who.as_str() {
                "" => format!("this client reads too slowly: {count} events are missing"),
                origin => format!("this agent missed {count} events of {}", origin.escape_debug()),
            };
            StreamRecord::Log { log }
        }
        EventKind::Message { .. } => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_the_kinds_and_names_that_it_asked_for() {
        let line = |what| {
            to_stream_record(Event {
                who: "n1".to_owned(),
                ..Event::without_sender(1, 0, what)
            })
            .unwrap()
        };
        let address = "127.0.0.1:7400".parse().unwrap();
        let records = [
            line(EventKind::Event { name: "deploy".to_owned(), payload: "v2".into() }),
            line(EventKind::Query {
                name: "load".to_owned(),
                payload: "".into(),
                ends_at: 0,
            }),
            line(EventKind::Member {
                change: Change::Dead,
                address,
                tags: crate::Tags::new(),
            }),
        ];

        for (kinds, wanted) in [
            ("", [true, true, true]),
            ("*", [true, true, true]),
            ("user", [true, false, false]),
            ("user:deploy, query:other", [true, false, false]),
            ("user:other", [false, false, false]),
            ("query:load,member-failed", [false, true, true]),
            ("member-join", [false, false, false]),
        ] {
            let filter = EventFilter::parse(kinds).unwrap();
            assert_eq!(
                records.each_ref().map(|record| filter.matches(record)),
                wanted,
                "{kinds}"
            );
        }

        for kinds in ["member", "user,deploy", "member-join:n1"] {
            assert!(
                EventFilter::parse(kinds)
                    .unwrap_err()
                    .contains("there is no kind of event"),
                "{kinds}"
            );
        }
    }
}
