//! Benchmarks the encoding and decoding of `gossip-core`'s datagrams.

use std::hint::black_box;
use std::net::SocketAddr;

use benches::{datagram, rumor, update};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use gossip_core::ClusterTag;
use gossip_core::wire::{Message, Sender, decode};

const SENDER: Sender = Sender { incarnation: 3, digest: 0x1234_5678 };

fn bench_wire(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("wire");
    let incarnation_of = |index: u32| index % 3;
    let updates = || (1..1_000).map(|index| update(index, incarnation_of(index)));
    let rumors = || (0..1_000).map(rumor);
    let gossip = Message::Gossip { answer: true };
    let (ping, _) = datagram(SENDER, &Message::Ping { seq: 77 }, []);
    let (full_of_updates, update_count) = datagram(SENDER, &gossip, updates());
    let (full_of_rumors, rumor_count) = datagram(SENDER, &gossip, rumors());

    group.bench_function("decode a ping", |bencher| {
        bencher.iter(|| decode::<SocketAddr>(black_box(&ping), ClusterTag::default()).is_ok());
    });

    group.throughput(Throughput::Elements(update_count as u64));
    group.bench_function("decode a datagram full of updates, per update", |bencher| {
        bencher.iter(|| {
            decode::<SocketAddr>(black_box(&full_of_updates), ClusterTag::default())
                .map(|decoded| decoded.items.count())
        });
    });
    group.bench_function("encode a datagram full of updates, per update", |bencher| {
        bencher.iter(|| {
            let (_bytes, item_count) = datagram(SENDER, &gossip, updates());
            item_count
        });
    });

    group.throughput(Throughput::Elements(rumor_count as u64));
    group.bench_function("decode a datagram full of rumors, per rumor", |bencher| {
        bencher.iter(|| {
            decode::<SocketAddr>(black_box(&full_of_rumors), ClusterTag::default()).map(|decoded| decoded.items.count())
        });
    });

    group.finish();
}

criterion_group!(benches, bench_wire);
criterion_main!(benches);
