//! Target `shards`: the messages with which members call keys and move their states.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/shards/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wire::check(data);
});
