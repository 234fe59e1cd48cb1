//! The data types of the control plane, which the API, job files and the database share.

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
