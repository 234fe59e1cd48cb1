//! The data types of the control plane, which the API, job files and the database share.
//!
//! - Jobs: `spec` is a job as users write it, `command` has short forms of common jobs, and `select` and `ranges`
//!   choose hosts. A `step` is work that the agent's own program does, and `reason` reads why a task did not succeed.
//!   A `secret` is a value at the server to which a job refers by name.
//! - Updates: a `component` is a named piece of software, and a `release` is one version of it. A `patch` upgrades the
//!   installed packages, and a `report` is what a host says about an update.
//! - Texts: `text` validates names and texts, `field` finds the field of a request that an error blames, and
//!   `event_detail` writes and reads the details of events about health.

pub mod account;
pub mod action;
pub mod batch;
pub mod command;
pub mod component;
pub mod digest;
pub mod duration;
pub mod event;
pub mod event_detail;
pub mod field;
pub mod forecast;
pub mod host;
pub mod job;
pub mod options;
pub mod patch;
mod ranges;
pub(crate) mod reason;
pub mod release;
pub mod report;
pub mod secret;
pub mod select;
pub mod spec;
pub mod step;
pub mod text;
pub mod time;
pub mod update;
pub mod version;
