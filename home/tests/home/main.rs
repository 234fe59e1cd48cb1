//! Black-box tests of the smart home's program, `hearsay-home`. Each test runs the program on loopback, and plays its
//! devices and users. The helpers are in `support`.

mod access;
mod api;
mod automation;
mod backup;
mod broker;
mod cases;
mod client;
mod deletion;
mod durability;
mod energy;
mod failsafe;
mod guards;
mod health;
mod history;
mod homes;
mod local_edits;
mod logbook;
mod mqtt5;
mod provider;
mod registry;
mod restore;
mod rights;
mod rooms;
mod rules;
mod safety;
mod samples;
mod settings;
mod shares;
mod summaries;
mod support;
mod uplink;
mod virtual_points;
mod windows;
