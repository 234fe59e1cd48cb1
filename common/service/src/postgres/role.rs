//! Ranks the PostgreSQL servers of a URL by their role, such as primary or standby, as the URL's parameter
//! `target_session_attrs` asks.

/// Values of `target_session_attrs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetSessionAttrs {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
    PreferStandby,
}

/// The rank of a server that a URL allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerFit {
    /// The server is used only while no better server is available.
    Fallback,
    /// No other server would be preferred to this one.
    Best,
}

impl TargetSessionAttrs {
    pub(super) const NAMES: [(&str, Self); 6] = [
        ("any", Self::Any),
        ("read-write", Self::ReadWrite),
        ("read-only", Self::ReadOnly),
        ("primary", Self::Primary),
        ("standby", Self::Standby),
        ("prefer-standby", Self::PreferStandby),
    ];

    /// Ranks a server, or returns a description of the state that excludes it.
    ///
    /// Unlike in libpq, `any` prefers a server that accepts writes, because all of Hearsay's programs write.
    pub(super) fn rank(self, is_standby: bool, is_read_only: bool) -> Result<ServerFit, &'static str> {
        match self {
            Self::Primary | Self::ReadWrite if is_standby => Err("a standby"),
            Self::ReadWrite if is_read_only => Err("read-only"),
            Self::ReadOnly if !is_read_only => Err("not read-only"),
            Self::Standby if !is_standby => Err("not a standby"),
            Self::Any | Self::Primary if is_read_only => Ok(ServerFit::Fallback),
            Self::PreferStandby if !is_standby => Ok(ServerFit::Fallback),
            _ => Ok(ServerFit::Best),
        }
    }
}

#[test]
fn each_value_ranks_a_primary_a_read_only_primary_and_a_standby() {
    let best = Some(ServerFit::Best);
    let fallback = Some(ServerFit::Fallback);
    for (wanted, ranks) in [
        (TargetSessionAttrs::Any, [best, fallback, fallback]),
        (TargetSessionAttrs::ReadWrite, [best, None, None]),
        (TargetSessionAttrs::ReadOnly, [None, best, best]),
        (TargetSessionAttrs::Primary, [best, fallback, None]),
        (TargetSessionAttrs::Standby, [None, None, best]),
        (TargetSessionAttrs::PreferStandby, [fallback, fallback, best]),
    ] {
        assert_eq!(
            [(false, false), (false, true), (true, true)]
                .map(|(is_standby, is_read_only)| wanted.rank(is_standby, is_read_only).ok()),
            ranks
        );
    }
}
