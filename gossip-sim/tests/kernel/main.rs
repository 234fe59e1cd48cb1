//! Tests of the kernel. They compare its distributions with those of other methods, and print their p-values (see them
//! with `--nocapture`).

#![forbid(unsafe_code)]

mod agreement;
mod asymptotics;
mod brute;
mod chosen;
mod exact;
mod lab;
mod laws;
mod reference;
mod stats;
