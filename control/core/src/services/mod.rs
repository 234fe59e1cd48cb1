//! Stacks and services, with which the control plane installs and operates clustered software such as ZooKeeper or
//! Redis.
//!
//! A request becomes a [`draft`] of the changed service, whose templates the server renders. The [fleet](crate::fleet)
//! runs the result as an [`Operation`]: one exclusive job of [steps](crate::model::step::service). On the host,
//! [`member`] decides what each step does.

pub mod draft;
pub mod lineage;
pub mod member;
mod operation;
pub mod repair;
mod report;
mod script;
mod service;
mod signal;
pub mod stack;
mod unknown_promotion;

pub use crate::model::step::service::{Manner, OldData};
pub(crate) use operation::Switch;
pub use operation::{Debt, Kind, Operation};
pub use report::{Facts, MEMBERS_PER_HOST_MAX, Report, State};
pub use script::Script;
pub use service::{Changes, Deployment, Member, Recipe, Service, Version, Wanted, member_key};
pub use signal::StopSignal;
pub use unknown_promotion::UnknownPromotion;

/// The prefix of the environment variables in which the step that prepares a host gets the service's named secrets. It
/// keeps a secret for a variable such as `PATH` from affecting the step itself.
pub const SECRET_VARIABLE_PREFIX: &str = "HEARSAY_SECRET_";

/// The environment variable with which a command names a service whose named secrets the host masks in its output.
pub const MASKED_SERVICE_VARIABLE: &str = "HEARSAY_MASKED_SERVICE";
