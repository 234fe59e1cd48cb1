//! The logic of the smart home, without IO. The crate is internal to `hearsay-home`, and may change in any commit.
//!
//! - [`model`] defines points, commands, rules and settings, which a household's module and a provider share.
//! - [`devices`] translates between MQTT messages and points.
//! - [`house`] decides about the readings, commands, rules and notifications of one home.
//!
//! Each of them imports only those before it.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    reason = "only the program uses this crate, so an item needs a comment only where its name says too little"
)]

pub mod devices;
pub mod house;
pub mod model;
