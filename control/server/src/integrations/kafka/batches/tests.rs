//! Tests the decoding of Kafka record batches, including compressed, compacted, truncated and invalid ones.

#[path = "../../../../tests/inbox/kafka/batch.rs"]
mod batch;

use std::io::Write as _;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{AbortedTransaction, EntryBody, PAGE_ENTRIES_MAX, RecordPage, read_page};
use batch::{Batch, LOG_APPEND_TIME, seal};

type Compress = fn(&[u8]) -> Vec<u8>;

/// Each compression codec with its number in a batch's attributes. Snappy has two framings.
const CODECS: [(i16, Compress); 6] = [
    (0, <[u8]>::to_vec),
    (1, gzip),
    (2, snappy),
    (2, xerial),
    (3, lz4),
    (4, zstd),
];

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn snappy(bytes: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(bytes).unwrap()
}

/// Compresses with snappy in the framing of the Java library xerial: a header, and then blocks that each begin with
/// their length.
fn xerial(bytes: &[u8]) -> Vec<u8> {
    let blocks = bytes
        .chunks(10)
        .map(snappy)
        .flat_map(|block| [(block.len() as u32).to_be_bytes().to_vec(), block].concat());
    b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01"
        .iter()
        .copied()
        .chain(blocks)
        .collect()
}

fn lz4(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    zstd::encode_all(bytes, 1).unwrap()
}

/// Decodes encoded batches from the offset `from` on, as a fetch response without aborted transactions.
fn decode_page(batches: &[Vec<u8>], from: i64) -> RecordPage {
    read_page(batches.concat().into(), from, Vec::new())
}

/// Returns one line for each message: its offset, followed by its text or, in brackets, the reason why it is
/// unreadable.
fn message_lines(page: &RecordPage) -> Vec<String> {
    let texts = page.entries.iter().filter_map(|entry| match &entry.body {
        EntryBody::Value(value) => Some(format!("{} {}", entry.offset, String::from_utf8_lossy(value))),
        EntryBody::Unreadable(reason) => Some(format!("{} ({reason})", entry.offset)),
        // This is a record of an aborted transaction, the marker that ends a transaction, or a tombstone.
        EntryBody::Hidden => None,
    });
    texts.collect()
}

#[test]
fn no_header_is_wrong() {
    let mut batch = Batch::new(1, ["a", "b", "c"]);
    batch.records[0].headers = vec![(b"trace", None), (b"trace", Some(b"again")), (b"", Some(b""))];

    let decoded = kafka_protocol::records::RecordBatchDecoder::decode(&mut &batch.encode(5)[..]).unwrap();
    assert_eq!(
        (decoded.records.len(), decoded.records[2].offset),
        (3, 7),
        "another decoder agrees"
    );

    // This header's name is not UTF-8.
    batch.records[1].headers = vec![(b"\xff", Some(b"x"))];
    assert_eq!(
        message_lines(&decode_page(&[batch.encode(5)], 5)),
        ["5 a", "6 b", "7 c"]
    );
}

#[test]
fn each_compression_is_read_from_within_a_batch() {
    for (codec, compress) in CODECS {
        let batch = Batch::new(1, ["first", "second", "third"]).encode_with(5, codec, compress);
        assert_eq!(
            message_lines(&decode_page(&[batch], 6)),
            ["6 second", "7 third"],
            "{codec}"
        );
    }
}

#[test]
fn the_time_is_the_brokers_if_the_batch_says_so() {
    let mut batch = Batch {
        max_time: 9000,
        ..Batch::new(1000, ["a", "b", "c"])
    };
    batch.records[1].time_delta = 1 << 40;
    batch.records[2].time_delta = -1001;

    let times = |batch: &Batch| {
        decode_page(&[batch.encode(0)], 0)
            .entries
            .iter()
            .map(|entry| entry.time.0)
            .collect::<Vec<_>>()
    };
    // The third record's time is negative, which is read as 0.
    assert_eq!(times(&batch), [1000, 1000 + (1 << 40), 0]);
    assert_eq!(times(&Batch { attributes: LOG_APPEND_TIME, ..batch }), [9000; 3]);
}

#[test]
fn reading_passes_what_compaction_has_removed() {
    let mut thinned = Batch::new(1, ["a", "b", "c", "d", "e"]);
    thinned.records.retain(|record| record.offset_delta % 2 == 1);
    thinned.records[1].value = None;

    // An empty batch may still name a compression codec in its attributes.
    let empty = Batch { records: Vec::new(), ..Batch::new(1, ["x", "y"]) }.encode_with(30, 1, |_| Vec::new());

    let all = decode_page(&[thinned.encode(10), empty], 3);
    assert_eq!((message_lines(&all), all.next_offset), (vec!["11 b".to_owned()], 32));
    assert_eq!(
        decode_page(&[thinned.encode(10)], 14),
        RecordPage { entries: Vec::new(), next_offset: 15 }
    );
}

#[test]
fn a_batch_that_is_cut_off_is_left_for_the_next_fetch() {
    let first = Batch::new(1, ["a"]).encode(0);
    let second = Batch::new(1, ["b"]).encode(1);
    for length in 0..second.len() {
        let page = decode_page(&[first.clone(), second[..length].to_vec()], 0);
        assert_eq!(
            (message_lines(&page), page.next_offset),
            (vec!["0 a".to_owned()], 1),
            "{length}"
        );
    }
}

#[test]
fn a_wrong_batch_costs_only_itself() {
    let good = |offset| Batch::new(1, ["good"]).encode(offset);
    let batch = Batch::new(1, ["a", "b"]);
    let around = |wrong| message_lines(&decode_page(&[good(0), wrong, good(3)], 0)).join(", ");

    let shortened = batch.encode_with(1, 0, |records| records[..records.len() - 1].to_vec());
    assert_eq!(around(shortened), "0 good, 2 (a length in it is wrong), 3 good");
    assert!(around(batch.encode_with(1, 5, gzip)).ends_with("unknown number 5), 3 good"));

    // Byte 30 is covered by the checksum, and byte 16 is the version of the message format.
    let mut damaged = batch.encode(1);
    damaged[30] = 0xff;
    let mut old = batch.encode(1);
    old[16] = 1;
    assert_eq!(around(damaged), "0 good, 1 (its checksum is wrong)");
    assert!(around(old).starts_with("0 good, 1 (it has the message format 1"));
}

#[test]
fn memory_is_bounded() {
    let batch = Batch::new(1, ["a"]);

    // Both inputs expand to 4 GiB. The first has 4096 concatenated zstd frames of 1 MiB each, and the second is a
    // snappy block that claims this length in its first bytes.
    for (codec, bomb) in [
        (4, zstd(&vec![0; 1 << 20]).repeat(4096)),
        (2, vec![0xff, 0xff, 0xff, 0xff, 0x0f, 0]),
    ] {
        let shown = message_lines(&decode_page(&[batch.encode_with(0, codec, |_| bomb)], 0));
        assert!(shown[0].contains("more than 64 MiB"), "{shown:?}");
    }

    let many = [
        Batch::new(1, vec![""; PAGE_ENTRIES_MAX + 2]).encode_with(0, 4, zstd),
        batch.encode(20_000),
    ];
    let first = decode_page(&many, 0);
    assert_eq!(
        (first.entries.len(), first.next_offset),
        (PAGE_ENTRIES_MAX, PAGE_ENTRIES_MAX as i64)
    );
    assert_eq!(
        message_lines(&decode_page(&many, first.next_offset)),
        ["10000 ", "10001 ", "20000 a"]
    );
}

/// The contents of a partition with transactions, and the offsets that a consumer must see.
#[derive(Default)]
struct History {
    /// The last offset and the encoded bytes of each batch.
    batches: Vec<(i64, Vec<u8>)>,
    /// Each aborted transaction, with the offset of its abort marker.
    aborted: Vec<(AbortedTransaction, i64)>,
    /// The offsets of the records that are committed or belong to no transaction, in ascending order.
    committed: Vec<i64>,
}

impl History {
    /// Builds a partition from steps, each of which is a producer and an action. The action 0 aborts, 1 commits, and
    /// any higher `n` writes `n - 1` records. Producer 0 uses no transactions, and always writes records.
    fn new(steps: Vec<(usize, usize)>) -> Self {
        let mut history = Self::default();
        let mut open = [const { Vec::new() }; 4];
        let mut next_offset = 0;

        // The three extra steps end all open transactions.
        for (index, action) in steps.into_iter().chain([(1, 0), (2, 1), (3, 0)]) {
            let producer = index as i64;
            let records = Batch::new(1, vec!["job"; action.max(2) - 1]);
            let offsets = next_offset..=next_offset + i64::from(records.last_delta);

            let batch = if index == 0 {
                history.committed.extend(offsets);
                records
            } else if action > 1 {
                open[index].extend(offsets);
                records.in_transaction_of(producer)
            } else {
                match (action, std::mem::take(&mut open[index]).as_slice()) {
                    (0, &[first_offset, ..]) => history
                        .aborted
                        .push((AbortedTransaction { producer, first_offset }, next_offset)),
                    (_, offsets) => history.committed.extend(offsets),
                }
                Batch::marker(1, producer, action == 1)
            };

            history
                .batches
                .push((next_offset + i64::from(batch.last_delta), batch.encode(next_offset)));
            next_offset += i64::from(batch.last_delta) + 1;
        }

        history.committed.sort_unstable();
        history
    }

    /// Decodes the response to a fetch at the offset `from`, for which the broker returns at most `batches` batches.
    fn fetch(&self, from: i64, batches: usize) -> RecordPage {
        let data = self
            .batches
            .iter()
            .filter(|(last_offset, _)| *last_offset >= from)
            .take(batches)
            .flat_map(|(_, bytes)| bytes.clone());
        let aborted = self
            .aborted
            .iter()
            .filter(|(_, marker_offset)| *marker_offset >= from)
            .map(|(transaction, _)| *transaction);
        read_page(data.collect(), from, aborted.collect())
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn exactly_the_committed_records_are_read_from_any_offset(
        steps in vec((0..4usize, 0..5usize), 0..40),
        from in 0..40i64,
        batches in 1..20usize,
    ) {
        let history = History::new(steps);
        let mut next = from;
        let mut seen = Vec::new();

        while next <= history.batches.last().unwrap().0 {
            let page = history.fetch(next, batches);
            prop_assert!(page.next_offset > next);
            seen.extend(message_lines(&page));
            next = page.next_offset;
        }

        let expected = history.committed.iter().filter(|&&it| it >= from).map(|it| format!("{it} job"));
        prop_assert_eq!(seen, expected.collect::<Vec<_>>());
    }

    #[test]
    fn a_damaged_batch_never_stops_the_reader(
        codec in 0..CODECS.len(),
        offset in prop_oneof![Just(5), any::<i64>()],
        changes in vec((any::<usize>(), prop_oneof![Just(0xff), Just(0x7f), any::<u8>()]), 1..6),
        noise in vec(any::<u8>(), 0..80),
    ) {
        // The first 21 bytes end with the checksum. `seal` writes them anew, so that the damage passes that check.
        let mut rest = Batch::new(1, ["a", "bb", "ccc"]).encode_with(0, CODECS[codec].0, CODECS[codec].1).split_off(21);

        for (place, byte) in changes {
            let place = place % rest.len();
            rest[place] = byte;
        }

        let page = decode_page(&[seal(offset, &rest), noise], 5);
        // The offsets must rise strictly, from above 4 up to the next position, unless they saturate.
        let offsets = [vec![4], page.entries.iter().map(|it| it.offset).collect(), vec![page.next_offset]].concat();
        prop_assert!(offsets.is_sorted_by(|a, b| a < b || *b == i64::MAX), "{:?}", page);
        prop_assert!(page.next_offset > 5 || offset < 5);
    }
}
