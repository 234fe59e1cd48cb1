//! The fuzz target for the frames of long messages, which travel to one member over TCP.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/long/protocol.rs"]
mod protocol;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // Feeds the bytes to each state of the protocol. None may accept them, unless they are a hello without a key.
    protocol::check(data);
});
