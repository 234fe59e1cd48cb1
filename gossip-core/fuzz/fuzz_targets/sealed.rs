//! Fuzzes a node with changed, replayed and forged encrypted datagrams. See `gossip-core/tests/fuzz/sealed.rs`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gossip_core_fuzz::sealed::run(data));
