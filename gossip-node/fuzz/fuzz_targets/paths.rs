//! Fuzzes the parser of the handshake messages and envelopes with which agents cross address translation.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/paths/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wire::check(data);
});
