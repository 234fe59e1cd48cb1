//! Tests how the reflector drops, delays or passes on frames.

use netem::Effect;
use netem::spec::{Delay, Distribution, Loss, Probability, Span};

use super::*;

/// The hardware address of the reflector's own interface.
const OWN_MAC: Mac = [2, 0, 0, 0, 0, 99];

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn addr(host: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host], 7400))
}

/// Returns an Ethernet frame with a UDP datagram between two hosts. Each host's number is the last byte of both its IP
/// address and its hardware address.
fn datagram(from: u8, to: u8) -> Vec<u8> {
    frame::build_udp(
        ([2, 0, 0, 0, 0, from], addr(from)),
        ([2, 0, 0, 0, 0, to], addr(to)),
        b"hello",
    )
    .unwrap()
}

/// Returns a fault with this effect and an arbitrary id.
fn fault(effect: Effect) -> NetworkFault {
    NetworkFault { id: 3, model: netem::Fault::new(effect) }
}

/// Returns a fault that drops outgoing datagrams with this probability.
fn loss(probability: f64) -> NetworkFault {
    fault(Effect::Loss(
        Loss {
            probability: Probability::new(probability).unwrap(),
            direction: Direction::Out,
        },
        None,
    ))
}

/// Returns a fault that delays datagrams by a fixed time.
fn delay(millis: u32, direction: Direction) -> NetworkFault {
    fault(Effect::Delay(Delay {
        mean: Span::from_millis(millis),
        jitter: Span::default(),
        distribution: Distribution::Fixed,
        direction,
    }))
}

#[test]
fn all_ip_packets_suffer_and_frames_for_the_interface_stay() {
    let mut switch = Switch::new(OWN_MAC, 1);
    switch.impair_all(ms(0), loss(1.0));

    // Byte 23 of a frame is the IP protocol (6 is TCP), and bytes 12 and 13 are the EtherType (0x0806 is ARP).
    let mut tcp = datagram(1, 2);
    tcp[23] = 6;
    let mut arp = datagram(1, 2);
    arp[12..14].copy_from_slice(&[8, 6]);
    let from = "[fd00::1]:1".parse().unwrap();
    let to = "[fd00::2]:1".parse().unwrap();
    let ipv6 = frame::build_udp(([2; 6], from), ([4; 6], to), b"hello").unwrap();
    let mut to_reflector = tcp.clone();
    to_reflector[..6].copy_from_slice(&OWN_MAC);

    let verdicts = [datagram(1, 2), ipv6, tcp, arp, to_reflector].map(|frame| switch.judge(ms(1), &frame).0);
    assert_eq!(
        verdicts,
        [
            Verdict::Drop,
            Verdict::Drop,
            Verdict::Drop,
            Verdict::Pass,
            Verdict::Drop
        ]
    );
}

#[test]
fn other_packets_between_nodes_are_counted_or_judged() {
    // Byte 23 of a frame is the IP protocol, and byte 34 is the first byte after the IP header: for ICMP, the type.
    let packet = |to, protocol, first_byte| {
        let mut frame = datagram(1, to);
        frame[23] = protocol;
        frame[34] = first_byte;
        frame
    };
    // The frames are TCP between nodes, TCP to the master (host 9), an ICMP echo request, and an ICMP "port
    // unreachable".
    let frames = [packet(2, 6, 0), packet(9, 6, 0), packet(2, 1, 8), packet(2, 1, 3)];

    // `unjudged` counts the packets between nodes that pass because they are not UDP. The last argument of `reset` says
    // which hosts are nodes.
    for (judge, verdict, unjudged) in [(Judge::Udp, Verdict::Pass, 2), (Judge::Ip, Verdict::Drop, 0)] {
        let mut switch = Switch::new(OWN_MAC, 1);
        switch.reset(1, judge, Some([addr(1).ip(), addr(2).ip()].into()));
        switch.impair_all(ms(0), loss(1.0));

        let verdicts = frames.each_ref().map(|frame| switch.judge(ms(1), frame).0);
        assert_eq!(
            (verdicts, switch.unjudged),
            ([verdict, Verdict::Pass, verdict, Verdict::Pass], unjudged)
        );
    }
}

#[test]
fn the_queue_of_a_receiver_sees_a_datagram_when_it_arrives() {
    let mut switch = Switch::new(OWN_MAC, 1);
    // At this rate the 33 bytes of a datagram, with its IP and UDP headers, take 1 ms.
    let bandwidth = serde_json::from_str(r#"{"rate": "264kbit/s", "direction": "in"}"#).unwrap();
    switch.impair(ms(0), addr(1).ip(), &delay(20, Direction::Out));
    switch.impair(ms(0), addr(2).ip(), &fault(Effect::Bandwidth(bandwidth)));

    assert_eq!(switch.judge(ms(0), &datagram(1, 2)).0, Verdict::Forward(ms(20)));
    // The datagram of host 3 is sent later but enters the queue first, so the delayed datagram waits behind it.
    assert!(matches!(switch.judge(ms(20), &datagram(3, 2)).0, Verdict::Queue(wait, _) if wait == ms(1)));
    assert!(matches!(switch.judge_arrival(ms(20), &datagram(1, 2)).0, Verdict::Queue(wait, _) if wait == ms(2)));
}

#[test]
fn a_queued_frame_is_lost_in_an_outage_of_either_host_wherever_that_is_carried_out() {
    let verdict_after = |outage: &dyn Fn(&mut Switch)| {
        let mut switch = Switch::new(OWN_MAC, 1);
        // At this rate a datagram takes 100 ms.
        let bandwidth = serde_json::from_str(r#"{"rate": "2640bit/s"}"#).unwrap();
        switch.impair(ms(0), addr(1).ip(), &fault(Effect::Bandwidth(bandwidth)));
        let Verdict::Queue(wait, passage) = switch.judge(ms(0), &datagram(1, 2)).0 else {
            panic!("the frame waits for the link");
        };

        outage(&mut switch);
        switch.judge_release(wait, &datagram(1, 2), passage).0
    };
    let [sender, receiver] = [1, 2].map(|host| addr(host).ip());
    let partition = NetworkFault { id: 4, ..fault(Effect::Block(None)) };

    assert_eq!(verdict_after(&|_| {}), Verdict::Deliver(ms(0)));
    let verdicts = [
        verdict_after(&|switch| switch.impair(ms(50), sender, &partition)),
        verdict_after(&|switch| switch.impair(ms(50), receiver, &partition)),
        verdict_after(&|switch| switch.interrupt_links(ms(50), sender, &Fault::new(Effect::Sleep))),
        verdict_after(&|switch| switch.end_process(ms(50), sender)),
    ];
    assert_eq!(verdicts, [Verdict::Drop; 4]);
}

#[test]
fn the_delays_of_sender_and_receiver_add_up() {
    let mut switch = Switch::new(OWN_MAC, 1);
    switch.impair(ms(0), addr(1).ip(), &delay(20, Direction::Out));
    switch.impair(ms(0), addr(2).ip(), &delay(5, Direction::In));

    let verdicts = [(1, 2), (1, 3), (3, 2), (2, 1)].map(|(from, to)| switch.judge(ms(1), &datagram(from, to)).0);
    assert_eq!(verdicts[..2], [Verdict::Forward(ms(20)); 2]);
    assert_eq!(verdicts[2..], [5, 0].map(|millis| Verdict::Deliver(ms(millis))));

    let arrivals = [2, 3].map(|to| switch.judge_arrival(ms(21), &datagram(1, to)).0);
    assert_eq!(arrivals, [5, 0].map(|millis| Verdict::Deliver(ms(millis))));
}

#[test]
fn a_partition_cuts_both_directions_until_its_end() {
    let mut switch = Switch::new(OWN_MAC, 1);
    let mut block = fault(Effect::Block(None));
    block.model.peers = Some(vec![addr(2).ip()]);
    block.model.duration = Some(Span::from_millis(50));
    switch.impair(ms(10), addr(1).ip(), &block);

    let verdicts = [(1, 2), (2, 1), (1, 3)].map(|(from, to)| switch.judge(ms(59), &datagram(from, to)).0);
    assert_eq!(verdicts, [Verdict::Drop, Verdict::Drop, Verdict::Deliver(ms(0))]);
    assert_eq!(switch.next_advance_at(), Some(ms(60)));

    switch.advance(ms(60));
    let changes: Vec<_> = switch
        .changes()
        .iter()
        .map(|change| (change.active, change.at_ns))
        .collect();
    assert_eq!(
        (changes, switch.next_advance_at()),
        (vec![(true, 10_000_000), (false, 60_000_000)], None)
    );
    assert_eq!(switch.judge(ms(60), &datagram(1, 2)).0, Verdict::Deliver(ms(0)));
}

/// Returns an IPv4 fragment of the datagram `id`. `offset` counts in units of 8 bytes, and `more` says that further
/// fragments follow.
fn ipv4_fragment(id: u16, offset: u16, more: bool) -> Vec<u8> {
    let mut frame = datagram(1, 2);
    // These bytes are the IP header's identification, flags and fragment offset.
    frame[18..22].copy_from_slice(&[id.to_be_bytes(), (u16::from(more) << 13 | offset).to_be_bytes()].concat());
    frame
}

/// Returns an IPv6 fragment, with the same parameters as `ipv4_fragment`.
fn ipv6_fragment(id: u16, offset: u16, more: bool) -> Vec<u8> {
    let from = "[fd00::1]:1".parse().unwrap();
    let to = "[fd00::2]:1".parse().unwrap();
    let mut frame = frame::build_udp(([2; 6], from), ([4; 6], to), b"hello").unwrap();

    // The payload grows by a fragment header (type 44) of 8 bytes, which follows the IPv6 header and announces UDP
    // (17).
    frame[19] += 8;
    frame[20] = 44;
    frame.splice(
        54..54,
        [
            [17, 0],
            (offset << 3 | u16::from(more)).to_be_bytes(),
            [0, 0],
            id.to_be_bytes(),
        ]
        .concat(),
    );
    frame
}

#[test]
fn all_fragments_of_a_datagram_have_one_fate() {
    assert_one_verdict_per_datagram(ipv4_fragment);
    assert_one_verdict_per_datagram(ipv6_fragment);
}

/// Sends 200 datagrams of three fragments each through 50 % loss, and checks that the loss is drawn once per datagram.
fn assert_one_verdict_per_datagram(fragment: fn(u16, u16, bool) -> Vec<u8>) {
    let mut switch = Switch::new(OWN_MAC, 1);
    switch.impair_all(ms(0), loss(0.5));

    for id in 0..200_u16 {
        let verdicts = [(0, true), (181, true), (362, false)]
            .map(|(offset, more)| switch.judge(ms(1), &fragment(id, offset, more)).0);
        assert_eq!(verdicts, [verdicts[0]; 3]);
    }

    let counts = switch.counts()[0].1;
    assert!(
        counts.loss_trials == 200 && (70..130).contains(&counts.loss_dropped),
        "{counts:?}"
    );
    assert!(switch.fragment_verdicts.is_empty());
}

#[test]
fn an_order_goes_to_the_hardware_address_that_the_host_used_last() {
    let mut switch = Switch::new(OWN_MAC, 1);
    assert!(
        switch
            .build_frame(addr(9).ip(), addr(1), b"x")
            .unwrap_err()
            .contains("10.0.0.1")
    );

    switch.judge(ms(0), &datagram(1, 2));
    // A reset keeps the hardware addresses.
    switch.reset(2, Judge::Udp, None);

    let order = switch.build_frame(addr(9).ip(), addr(1), b"x").unwrap();
    assert_eq!(frame::mac_addresses(&order), Some(([2, 0, 0, 0, 0, 1], OWN_MAC)));
}

#[test]
fn damaged_frames_and_forged_senders_need_bounded_memory() {
    let mut switch = Switch::new(OWN_MAC, 1);
    switch.impair_all(ms(0), loss(0.1));

    for round in 0..60_000 {
        // Each frame gets a random source IP address, one random byte and a random length.
        let random = netem::seed::child(round, "frame").to_be_bytes();
        let mut frame = datagram(1, 2);
        frame[26..30].copy_from_slice(&random[..4]);
        let index = usize::from(random[4]) % frame.len();
        frame[index] = random[5];
        frame.truncate(usize::from(random[6]));
        switch.judge(ms(1), &frame);
    }

    // The additional host is the entry that all hosts beyond the limit share.
    assert_eq!((switch.hosts.len(), switch.macs.len()), (HOSTS_MAX + 1, HOSTS_MAX));
}

#[test]
fn datagrams_whose_last_fragment_never_comes_need_bounded_memory() {
    let mut switch = Switch::new(OWN_MAC, 1);

    for id in 0..u16::try_from(2 * FRAGMENTED_MAX).unwrap() {
        switch.judge(ms(1), &ipv4_fragment(id, 0, true));
    }

    assert_eq!(switch.fragment_verdicts.len(), FRAGMENTED_MAX);
}
