//! Fuzzes the parser of the packets with which agents cross address translation: handshake messages, and envelopes,
//! which carry a datagram together with its sender's advertised address.
#![no_main]
#![allow(dead_code, reason = "the agent uses the rest")]

#[path = "../../src/paths/wire.rs"]
mod wire;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // This asserts that the parser accepts only bytes that the writer produces.
    wire::check(data);
});
