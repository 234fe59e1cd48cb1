//! Benchmarks sealed datagrams: a node's work with and without sealing, and the cost of sealing and opening per byte.

use std::hint::black_box;
use std::net::SocketAddr;

use benches::{address, datagram, sealed, settled_node};
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use gossip_core::raw::{Command, Input};
use gossip_core::wire::sealed::{Seal, SenderKey};
use gossip_core::wire::{Message, SEALED_HEADER_LEN, Sender, TAG_LEN};
use gossip_core::{ClusterTag, Key, Keyring};

const KEY: Key = Key::new(1, [7; 32]);

/// Measures how long a node takes to answer a ping, with and without a keyring.
fn bench_ping(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("keyring");
    let keyring = Keyring::new(&[KEY]).expect("one key");

    for (name, keyring) in [("plain", None), ("sealed", Some(&keyring))] {
        let mut node = settled_node(1_000);
        let now = node.poll_timeout().expect("a living node has timers");
        node.handle(now, Input::Command(Command::SetKeyring { keyring: keyring.cloned() }))
            .expect("it has a session");
        let sender = Sender { incarnation: 0, digest: node.digest() };
        let mut buffer = [0; 1400];
        // The sender's counter, which numbers its sealed datagrams.
        let mut counter = 1_000_000;

        group.bench_function(BenchmarkId::new("ping in, ack out, 1,000 members", name), |bencher| {
            bencher.iter_batched_ref(
                || {
                    counter += 1;
                    match keyring {
                        None => {
                            let (bytes, _item_count) = datagram(sender, &Message::Ping { seq: 9 }, []);
                            bytes
                        }
                        Some(_) => sealed(&KEY, address(1), counter, sender, &Message::Ping { seq: 9 }),
                    }
                },
                |bytes| {
                    let handled = node.handle(now, Input::Datagram { from: address(1), bytes: black_box(bytes) });
                    (handled.is_ok(), node.poll_transmit(now, &mut buffer))
                },
                BatchSize::SmallInput,
            );
        });
    }

    group.finish();
}

/// Measures the derivation of a sender's key, and the sealing and opening of payloads of several lengths.
fn bench_sealing(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("seal");
    // A sender's key is derived from the shared key, its address and its session. The session is 1 throughout.
    let v6: SocketAddr = "[2001:db8::1]:7400".parse().expect("an address");
    for (name, from) in [("IPv4", address(1)), ("IPv6", v6)] {
        group.bench_function(BenchmarkId::new("the key of a sender", name), |bencher| {
            bencher.iter(|| SenderKey::new(&KEY, black_box(&from), 1));
        });
    }

    let key_id = 1;
    let session = 1;
    let counter = 5;
    let key = SenderKey::new(&KEY, &address(1), session);
    let seal = Seal::new(key_id, session, counter);
    for len in [12, 64, 1_024] {
        let mut buffer = vec![0; SEALED_HEADER_LEN + len + TAG_LEN];
        let mut opened = buffer.clone();
        group.throughput(Throughput::Bytes(len as u64));

        group.bench_function(BenchmarkId::new("seal", len), |bencher| {
            bencher.iter(|| key.seal(black_box(&mut buffer), len, &seal, ClusterTag::default(), &address(0)));
        });

        buffer[SEALED_HEADER_LEN..].fill(0);
        key.seal(&mut buffer, len, &seal, ClusterTag::default(), &address(0))
            .expect("it fits");
        group.bench_function(BenchmarkId::new("open", len), |bencher| {
            bencher.iter(|| {
                key.open(black_box(&buffer), &seal, &address(0), &mut opened)
                    .expect("unchanged")
            });
        });
    }

    group.finish();
}

criterion_group!(benches, bench_ping, bench_sealing);
criterion_main!(benches);
