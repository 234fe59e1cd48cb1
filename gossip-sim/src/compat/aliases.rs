//! Deprecated names of public items that have been renamed. Each alias is re-exported from the module that used to
//! define the name, so that older code still compiles.

#![allow(
    missing_docs,
    non_upper_case_globals,
    reason = "each deprecation note names the documented item"
)]

use std::ops::Range;
use std::time::Duration;

use gossip_core::Config;

use crate::chaos::plan::{ActKind, AfterCrash};
use crate::checkers::bounds::Bounds;
use crate::checkers::world::{HostHistory, ObservedState};
use crate::checkers::{Accuracy, Completeness, Start, Suite, World};
use crate::run::FORMATION_RECORDED_MAX;
use crate::run::rerun::RerunError;
use crate::{Addresses, Cluster, Lifecycle, NodeId, Observer};

#[deprecated(note = "renamed to `ActKind`")]
pub type What = ActKind;
#[deprecated(note = "renamed to `AfterCrash`")]
pub type Back = AfterCrash;
#[deprecated(note = "renamed to `ObservedState`")]
pub type Belief = ObservedState;
#[deprecated(note = "renamed to `HostHistory`")]
pub type Truth = HostHistory;
#[deprecated(note = "renamed to `RerunError`")]
pub type VerifyError = RerunError;
#[deprecated(note = "renamed to `Accuracy`")]
pub type Deaths = Accuracy;
#[deprecated(note = "renamed to `Accuracy`")]
pub const Deaths: Accuracy = Accuracy;
#[deprecated(note = "renamed to `Completeness`")]
pub type Detection = Completeness;
#[deprecated(note = "renamed to `Completeness`")]
pub const Detection: Completeness = Completeness;
#[deprecated(note = "renamed to `FORMATION_RECORDED_MAX`")]
pub const FORMATION_TOLD_MAX: u32 = FORMATION_RECORDED_MAX;

impl Lifecycle {
    #[deprecated(note = "renamed to `Disconnected`")]
    pub const Deafened: Self = Self::Disconnected;
    #[deprecated(note = "renamed to `StarvingEnded`")]
    pub const Fed: Self = Self::StarvingEnded;
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    #[deprecated(note = "renamed to `with_members`")]
    #[must_use]
    pub fn with_view(seed: u64, config: &Config, size: u32, observer: O) -> Self {
        Self::with_members(seed, config, size, observer)
    }

    #[deprecated(note = "renamed to `start_with_members`")]
    pub fn start_with_view(&mut self, config: &Config, ids: Range<NodeId>) {
        self.start_with_members(config, ids);
    }

    #[deprecated(note = "renamed to `disconnect`")]
    pub fn deafen(&mut self, id: NodeId, span: Duration) {
        self.disconnect(id, span);
    }

    #[deprecated(note = "renamed to `stop_starving`")]
    pub fn feed(&mut self, id: NodeId) {
        self.stop_starving(id);
    }
}

impl World {
    #[deprecated(note = "renamed to `healthy_since`")]
    #[must_use]
    pub fn well_since(&self, id: NodeId) -> Option<Duration> {
        self.healthy_since(id)
    }

    #[deprecated(note = "renamed to `observed`")]
    #[must_use]
    pub fn belief(&self, of: NodeId, about: NodeId) -> Option<&ObservedState> {
        self.observed(of, about)
    }
}

impl Bounds<'_> {
    #[deprecated(note = "renamed to `spreading`")]
    #[must_use]
    pub fn telling(&self) -> Duration {
        self.spreading()
    }
}

impl<A: Addresses + 'static> Suite<A> {
    #[deprecated(note = "use `starts_from`")]
    pub fn starts_from_snapshot(&mut self, node: NodeId) {
        self.starts_from(node, Start::FromSnapshot);
    }
}
