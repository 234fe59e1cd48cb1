//! Stacks and services, with which the control plane installs and operates clustered software such as ZooKeeper or
//! Redis.
//!
//! A [`stack`] describes software: its settings, roles and scripts. A [`Service`] is an installation of a stack in one
//! cluster. A *member* is one role of a service on one host.
//!
//! A request becomes a [`draft`] of the changed service, whose templates the server renders. The [fleet](crate::fleet),
//! which is the server's state machine, runs the result as an [`Operation`]: one exclusive job of
//! [steps](crate::model::step::service). On the host, [`member`] decides what each step does.
//!
//! [`Manner`] holds an operation's time limits and flags. A [`Debt`] is a member that must be restored if its operation
//! fails, and [`LEVEL`] is the level of support for service steps that an agent of this version reports.

pub mod draft;
#[doc(hidden)]
pub mod lineage;
pub mod member;
mod operation;
mod report;
mod script;
mod service;
pub mod stack;

pub use crate::model::step::service::Manner;
pub(crate) use operation::Switch;
pub use operation::{Debt, Kind, Operation};
pub use report::{Facts, LEVEL, MEMBERS_PER_HOST_MAX, Report, State};
pub use script::Script;
pub use service::{Changes, Deployment, Member, Recipe, Service, Version, Wanted, member_key};
