//! The entry point of the fuzz target `cluster`, which `gossip-core/tests/fuzz/cluster.rs` implements.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| gossip_core_fuzz::cluster::run(data));
