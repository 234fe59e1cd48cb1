//! Fuzzes the machine of requests with the packets of one member. Each packet follows a byte with its length.
#![no_main]
#![allow(dead_code, unused_imports, reason = "the agent uses the rest")]

#[path = "../../src/requests/machine/mod.rs"]
mod machine;

use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;
use machine::{Machine, Output, Verdict};

const PACKET_LEN_MAX: usize = 400;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let [local, member] = [1, 2].map(|number| ([10, 0, 0, number], 7400).into());
    let mut now = Instant::ZERO;
    // With the random number 0, the link has the id 1.
    let mut machine = Machine::new(now, local, 0);
    machine.ensure_link(now, member, || Duration::from_millis(1));
    machine.call(member, 1, vec![7; 1_000].into(), Instant::from_millis(50));

    let mut rest = data;
    while let Some((&len, after)) = rest.split_first() {
        let (packet, after) = after.split_at(after.len().min(len.into()));
        rest = after;
        now += Duration::from_millis(3);
        machine.on_packet(now, member, Bytes::copy_from_slice(packet));

        while let Some(output) = machine.poll_output() {
            if let Output::Arrived { ticket, request, .. } = output {
                machine.reply(ticket, Verdict::Response, request);
            }
        }
        while let Some(sent) = machine.poll_transmit(now, PACKET_LEN_MAX) {
            assert!(sent.bytes.len() <= PACKET_LEN_MAX);
        }
    }
});
