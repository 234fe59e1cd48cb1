//! Target `state`: the messages with which members replicate their keys and values.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/state/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wire::check(data);
});
