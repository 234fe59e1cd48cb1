//! Target `serf`: the bytes of a client of Serf's RPC.
#![no_main]
#![allow(dead_code, reason = "the server uses the rest")]

// Only these two modules: all of gossip-node takes minutes to compile.
#[path = "../../src/serf/messages.rs"]
mod messages;
#[path = "../../src/serf/request.rs"]
mod request;

type Tags = std::collections::BTreeMap<String, String>;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    request::check(data);
});
