//! See `gossip-core/tests/fuzz/node.rs`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gossip_core_fuzz::node::run(data));
