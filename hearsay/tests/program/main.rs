//! Tests the program `hearsay` as people use it. The tests start agents and servers as processes on this machine, and
//! run the commands that talk to them.

#[cfg(feature = "server")]
mod accounts;
mod agent;
#[cfg(all(feature = "server", feature = "tasks"))]
mod batches;
#[cfg(all(feature = "server", feature = "tasks"))]
mod browser;
#[cfg(all(feature = "server", feature = "tasks"))]
mod clusters;
mod commands;
#[cfg(all(feature = "server", feature = "tasks"))]
mod configurations;
#[cfg(all(feature = "server", feature = "tasks"))]
mod demo_ports;
#[cfg(all(feature = "server", feature = "tasks"))]
mod examples;
#[cfg(all(feature = "server", feature = "tasks"))]
mod first_hour;
#[cfg(all(feature = "server", feature = "tasks"))]
mod following;
#[cfg(all(feature = "server", feature = "tasks"))]
mod history;
#[cfg(all(feature = "server", feature = "tasks"))]
mod integrations;
#[cfg(all(feature = "server", feature = "tasks"))]
mod inventory;
#[cfg(all(feature = "server", feature = "tasks"))]
mod jobs;
#[cfg(all(feature = "server", feature = "tasks"))]
mod network;
mod on;
#[cfg(all(feature = "server", feature = "tasks"))]
mod owners;
#[cfg(all(feature = "server", feature = "tasks"))]
mod packages;
mod page;
#[cfg(all(feature = "server", feature = "tasks"))]
mod released;
#[cfg(all(feature = "server", feature = "tasks"))]
mod released_fleet;
mod requests;
#[cfg(all(feature = "server", feature = "tasks"))]
mod safe_commands;
#[cfg(all(feature = "server", feature = "tasks"))]
mod safe_defaults;
mod schedules;
#[cfg(all(feature = "server", feature = "tasks"))]
mod secrets;
mod serf_config;
#[cfg(all(feature = "server", feature = "tasks"))]
mod services;
mod settings;
#[cfg(all(feature = "server", feature = "ssh"))]
mod ssh;
mod state;
#[cfg(all(feature = "server", feature = "tasks"))]
mod steps;
mod support;
#[cfg(feature = "tasks")]
mod tasks;
#[cfg(all(feature = "server", feature = "tasks"))]
mod transfers;
#[cfg(all(feature = "server", feature = "tasks"))]
mod unreadable;
#[cfg(all(feature = "server", feature = "tasks"))]
mod updates;
