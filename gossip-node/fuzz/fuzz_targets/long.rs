//! Fuzzes the frames of long messages.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/long/protocol.rs"]
mod protocol;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    protocol::check(data);
});
