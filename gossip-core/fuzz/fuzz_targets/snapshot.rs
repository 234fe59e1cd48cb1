//! Restores a node from a snapshot with arbitrary contents. The code is in `gossip-core/tests/fuzz/snapshot.rs`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gossip_core_fuzz::snapshot::run(data));
