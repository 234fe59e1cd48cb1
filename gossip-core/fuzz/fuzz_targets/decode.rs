//! See `gossip-core/tests/fuzz/decode.rs`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gossip_core_fuzz::decode::run(data));
