//! Turns the log of a laboratory experiment into curves, tables, fits, plots and a report. This is the library behind
//! the program `gossip-analysis`.
//!
//! This crate only reads logs: it talks neither to the nodes nor to the master that conducts the experiment, and reads
//! no clock. [`load`] turns the lines of a log into a model of what happened, and [`curves`] and [`metrics`] measure
//! that model. [`fit`] and [`theory`] relate the measured times to the number of nodes N. [`plot`] and [`report`] show
//! the results. All random numbers are seeded by the log, so a log always gives the same report. [`answer`]
//! draws the figures of `experiments/FINDINGS.md`.
//!
//! [`compare`] compares two logs, with the statistics in [`twosample`]. [`slower`] and [`unfinished`] turn such a
//! comparison into checks that pass or fail.

#![forbid(unsafe_code)]

pub mod answer;
pub mod cli;
pub mod clock;
mod clusters;
pub mod compare;
pub mod curves;
mod estimate;
pub mod export;
mod fanouts;
pub mod fit;
mod input;
pub mod kernel;
mod label;
pub mod load;
pub mod metrics;
pub mod parts;
pub mod peers;
pub mod plot;
pub mod report;
mod simulated;
pub mod slower;
pub mod stats;
pub mod study;
pub mod theory;
pub mod twosample;
pub mod unfinished;
