//! Turns a log into curves, tables, fits, plots and a report.
//!
//! This crate reads logs only; it talks to no node, no master and no clock. [`load`] turns the lines into a model
//! of what happened. [`curves`] and [`metrics`] measure it. [`fit`] and [`theory`] compare the times with N.
//! [`plot`] and [`report`] show the results. All random numbers are seeded by the log, so a log always gives the
//! same report. [`result`] does all this for a result folder, and [`answer`] draws the figures of the findings.
//!
//! [`compare`] compares two logs, with the statistics in [`twosample`]; [`slower`] and [`unfinished`] make checks of
//! that. [`goodness`] compares any number of logs with the model, and [`peers`] this agent's logs with another agent's.
//! [`laws`] reads the runs of the simulator's kernel instead.

#![forbid(unsafe_code)]

pub mod answer;
pub mod clock;
mod clusters;
pub mod compare;
pub mod curves;
pub mod export;
pub mod fit;
pub mod goodness;
mod input;
mod label;
pub mod laws;
pub mod load;
pub mod metrics;
pub mod parts;
pub mod peers;
pub mod plot;
pub mod report;
pub mod result;
mod simulated;
pub mod slower;
pub mod stats;
pub mod study;
pub mod theory;
pub mod twosample;
pub mod unfinished;
