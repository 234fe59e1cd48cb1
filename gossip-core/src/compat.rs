//! Deprecated aliases that keep the names and paths of earlier releases working. `docs/compatibility.md` lists the
//! items that have no alias.

#![allow(deprecated, missing_docs, reason = "each deprecation note names the documented item")]

use alloc::sync::Arc;

use crate::{Address, Command, Config, ConfigError, Instant, Member, MemberTable, Node, Setup};

#[deprecated(note = "import from the crate root")]
#[doc(hidden)]
pub mod address {
    pub use crate::Address;
}

#[deprecated(note = "import from the crate root")]
#[doc(hidden)]
pub mod coordinate {
    pub use crate::Coordinate;
    pub const DIMENSIONS: usize = crate::wire::coordinate::DIMENSIONS;
}

#[deprecated(note = "import from the crate root")]
#[doc(hidden)]
pub mod io {
    pub use crate::{Command, CommandError, Event, Input, InputError, Outcome, Transmit, Via};
}

#[deprecated(note = "import from the crate root")]
#[doc(hidden)]
pub mod member {
    pub use crate::{Claim, INCARNATION_MAX, METADATA_MAX, MemberState, Metadata};
}

#[deprecated(note = "renamed to `names`")]
#[doc(hidden)]
pub mod name {
    pub use crate::names::{NAME_LEN_MAX, split_name, with_name};
}

#[deprecated(note = "import from the crate root")]
#[doc(hidden)]
pub mod time {
    pub use crate::Instant;
}

#[deprecated(note = "renamed to `MemberTable`, whose `new` takes tuples: see docs/compatibility.md")]
#[doc(hidden)]
pub type SharedView<A> = MemberTable<A>;

impl<A: Address> Node<A> {
    #[deprecated(note = "renamed to `with_members`")]
    #[doc(hidden)]
    pub fn with_view(
        now: Instant,
        config: impl Into<Arc<Config>>,
        setup: &Setup<'_, A>,
        view: &MemberTable<A>,
    ) -> Result<Self, ConfigError> {
        Self::with_members(now, config, setup, view)
    }

    #[deprecated(note = "use `random_members(random).next()`")]
    #[doc(hidden)]
    #[must_use]
    pub fn random_member(&self, random: u64) -> Option<Member<'_, A>> {
        self.random_members(random).next()
    }
}

impl<A> Setup<'_, A> {
    #[deprecated(note = "use `Node::builder`, which takes a random seed; a simulator uses `Setup::zeroed`")]
    #[doc(hidden)]
    pub const fn new(local: A) -> Self {
        Self::zeroed(local)
    }
}

impl<A> Command<A> {
    #[deprecated(note = "use `Node::broadcast`, whose events agents can read; a simulator uses `Command::raw_event`")]
    #[doc(hidden)]
    #[must_use]
    pub fn event(payload: &[u8]) -> Self {
        Self::raw_event(payload)
    }
}
