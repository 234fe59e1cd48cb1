//! Writes and reads the `detail` of the events about the health of components and of members of services.
//!
//! The table of events has no columns for the names in these texts, and has rows of earlier releases. So the texts are
//! a stored format.

/// The component that an event `component.STATE` is about. The detail is `NAME VERSION` or `NAME VERSION: REASON`.
#[derive(Debug)]
pub struct ComponentSubject<'a> {
    /// The name of the component.
    pub name: &'a str,
    /// Its version, which may contain colons.
    pub version: &'a str,
}

impl<'a> ComponentSubject<'a> {
    pub(crate) fn encode(&self, reason: Option<&str>) -> String {
        let Self { name, version } = self;
        match reason {
            Some(reason) => format!("{name} {version}: {reason}"),
            None => format!("{name} {version}"),
        }
    }

    /// Parses the detail of an event. Missing parts are empty.
    #[must_use]
    pub fn decode(detail: &'a str) -> Self {
        let (name, rest) = detail.split_once(' ').unwrap_or_default();
        let version = rest.split_once(": ").map_or(rest, |(version, _)| version);
        Self { name, version }
    }
}

/// The member that an event `service.STATE` is about. The detail is `SERVICE ROLE` or `SERVICE ROLE: REASON`.
#[derive(Debug)]
pub struct MemberSubject<'a> {
    /// The name of the service.
    pub service: &'a str,
    /// The member's role.
    pub role: &'a str,
}

impl<'a> MemberSubject<'a> {
    /// Returns the detail of an event. `reason` may be empty.
    pub(crate) fn encode(&self, reason: &str) -> String {
        let Self { service, role } = self;
        format!("{service} {role}: {reason}")
            .trim_end_matches([':', ' '])
            .to_owned()
    }

    /// Parses the detail of an event. Missing parts are empty.
    #[must_use]
    pub fn decode(detail: &'a str) -> Self {
        let mut words = detail.split([' ', ':']);
        let service = words.next().unwrap_or_default();
        let role = words.next().unwrap_or_default();
        Self { service, role }
    }
}
