//! Lets a debug build of `hearsay` start sooner, because the tests start it thousands of times.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");

    let is = |variable, value| env::var(variable).is_ok_and(|actual| actual == value);
    // At a fixed address, the loader need not apply the 300,000 relocations of unoptimised code.
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
