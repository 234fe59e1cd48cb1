//! Fuzzes the frames that agents exchange inside a TLS connection.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/tls/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wire::check(data);
});
