//! Target `state`: messages about the state of members.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/state/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wire::check(data);
});
