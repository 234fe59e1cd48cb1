//! Updates among the faults: the real fleet, and the real steps on simulated software.

mod checker;
mod people;
mod site;
mod software;
mod tables;

pub(super) use checker::Checker;
pub(super) use site::Site;
pub(super) use tables::Tables;

/// Name of the one component.
const NAME: &str = "web";
