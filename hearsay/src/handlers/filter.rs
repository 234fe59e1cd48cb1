//! Selects the entries of the agent's history for which an event handler runs. A filter may name the kinds of entries
//! in Hearsay's terms, such as `member.dead`, or in Serf's, such as `member-failed`.

use anyhow::{Result, bail};

use crate::event::Event;

/// The kinds of entries that also exist in Serf, as pairs of Hearsay's name and Serf's name.
const SERF_KINDS: [(&str, &str); 8] = [
    ("member.alive", "member-join"),
    ("member.dead", "member-failed"),
    ("member.left", "member-leave"),
    ("member.forgotten", "member-reap"),
    ("member.tags", "member-update"),
    ("member.restarted", "member-update"),
    ("event", "user"),
    ("query", "query"),
];

/// A list of kinds of entries, each optionally with the name that an event or query must have. An empty list matches
/// every entry.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HandlerFilter(Vec<(&'static str, Option<String>)>);

impl HandlerFilter {
    /// Parses a list such as `member-join,user:deploy` or `member,event:deploy`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut patterns = Vec::new();
        for part in text.split(',').map(str::trim_start).filter(|part| !part.is_empty()) {
            let (selector, name) = match part.split_once(':') {
                Some((selector @ ("user" | "event" | "query"), name)) => {
                    (selector, Some(name).filter(|name| !name.is_empty()))
                }
                _ => (part.trim_end(), None),
            };

            let is_selected = |&(kind, serf): &(&str, &str)| {
                ["*", kind, serf].contains(&selector) || kind.split('.').next() == Some(selector)
            };
            let kinds = SERF_KINDS.into_iter().filter(is_selected).map(|(kind, _)| kind);
            let kinds: Vec<_> = kinds
                .chain(["message", "gap"].into_iter().filter(|kind| *kind == selector))
                .collect();
            if kinds.is_empty() {
                bail!(
                    "{part:?} is none of *, member-join, member-leave, member-failed, member-update, member-reap, \
                     user, user:NAME, query, query:NAME, or the kinds of \"hearsay watch\""
                );
            }

            patterns.extend(kinds.into_iter().map(|kind| (kind, name.map(str::to_owned))));
        }
        Ok(Self(patterns))
    }

    pub(super) fn matches(&self, event: &Event) -> bool {
        let fits =
            |(kind, name): &(&str, Option<String>)| *kind == event.what && (name.is_none() || *name == event.name);
        self.0.is_empty() || self.0.iter().any(fits)
    }

    /// Returns true if the filter selects this event or query by its name, and not only by its kind.
    pub(super) fn matches_by_name(&self, event: &Event) -> bool {
        self.0
            .iter()
            .any(|(kind, name)| *kind == event.what && name.is_some() && *name == event.name)
    }

    /// Returns the filter in the syntax of the agent's API. It also selects all changes of membership, which the code
    /// that reads the history and runs the handlers always has to follow.
    pub(crate) fn to_api_filter(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }

        let patterns = self.0.iter().map(|(kind, name)| match name {
            Some(name) => format!(",{kind}:{name}"),
            None => format!(",{kind}"),
        });
        format!("member{}", patterns.collect::<String>())
    }
}

/// Returns Serf's name for a kind, or the kind itself if Serf has none.
pub(super) fn serf_name(kind: &str) -> &str {
    SERF_KINDS
        .iter()
        .find(|(hearsay, _)| *hearsay == kind)
        .map_or(kind, |(_, serf)| serf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_vocabularies_select_the_same() {
        for (serf, own) in [
            ("*", "member,event,query"),
            ("member-join, user:a:b", "member.alive,event:a:b"),
            ("member-update,user:", "member.tags,member.restarted,event"),
        ] {
            assert_eq!(HandlerFilter::parse(serf).unwrap(), HandlerFilter::parse(own).unwrap());
        }

        assert_eq!(
            HandlerFilter::parse("user:a,message").unwrap().to_api_filter(),
            "member,event:a,message"
        );
        assert!(
            ["deploy", "member-join:n1", "*:a"]
                .iter()
                .all(|text| HandlerFilter::parse(text).is_err())
        );
    }
}
