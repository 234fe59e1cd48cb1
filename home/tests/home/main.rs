//! Black-box tests of the smart home's program, `hearsay-home`. Each test runs the program on loopback, and plays its
//! devices and users. The helpers are in `support`.

mod api;
mod automation;
mod backup;
mod broker;
mod cases;
mod client;
mod deletion;
mod durability;
mod health;
mod history;
mod homes;
mod mqtt5;
mod provider;
mod registry;
mod rights;
mod rules;
mod samples;
mod settings;
mod shares;
mod summaries;
mod support;
mod uplink;
mod windows;
