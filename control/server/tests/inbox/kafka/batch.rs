//! Encodes Kafka record batches byte by byte, following the section "Message Format" of Kafka's documentation. The mock
//! broker and the unit tests of the server's decoder both use it.

#![allow(
    dead_code,
    reason = "the tests of the decoder and those of the server each use a part"
)]

/// The attribute bit which says that the broker has set the batch's time.
pub(crate) const LOG_APPEND_TIME: i16 = 0x08;
/// The attribute bit of a batch that belongs to a transaction.
pub(crate) const TRANSACTIONAL: i16 = 0x10;
/// The attribute bit of a batch that holds a transaction marker instead of messages.
pub(crate) const CONTROL: i16 = 0x20;

#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    pub(crate) offset_delta: i64,
    pub(crate) time_delta: i64,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(&'static [u8], Option<&'static [u8]>)>,
}

#[derive(Debug, Clone)]
pub(crate) struct Batch {
    pub(crate) attributes: i16,
    /// The last offset of the batch, relative to its first. It stays the same when compaction removes records.
    pub(crate) last_delta: i32,
    /// The base timestamp in milliseconds, to which each record adds its `time_delta`.
    pub(crate) time: i64,
    /// The latest timestamp in the batch. With `LOG_APPEND_TIME`, it is the broker's time.
    pub(crate) max_time: i64,
    /// The producer's id, or -1 if there is none.
    pub(crate) producer: i64,
    pub(crate) records: Vec<Record>,
}

/// Encodes a number as a zigzag varint.
fn varint(number: i64) -> Vec<u8> {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

/// Prefixes bytes with their length. `None` is encoded as the length -1.
fn sized(bytes: Option<&[u8]>) -> Vec<u8> {
    bytes.map_or_else(|| varint(-1), |bytes| [&varint(bytes.len() as i64), bytes].concat())
}

/// Completes a batch by putting the offset, the length, the leader epoch, the magic byte and the CRC-32C in front of
/// `rest`.
pub(crate) fn seal(offset: i64, rest: &[u8]) -> Vec<u8> {
    // The constant is the reflected polynomial of CRC-32C.
    let mut crc = u32::MAX;
    for &byte in rest {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
        }
    }
    let crc = !crc;

    // The length also covers the leader epoch (4 bytes), the magic byte (1) and the checksum (4).
    let length = rest.len() as i32 + 9;
    [
        &offset.to_be_bytes()[..],
        &length.to_be_bytes(),
        // The leader epoch 0, and the magic byte 2.
        &[0, 0, 0, 0, 2],
        &crc.to_be_bytes(),
        rest,
    ]
    .concat()
}

impl Record {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = [vec![0], varint(self.time_delta), varint(self.offset_delta)].concat();
        bytes.extend([sized(self.key.as_deref()), sized(self.value.as_deref())].concat());
        bytes.extend(varint(self.headers.len() as i64));
        for &(name, value) in &self.headers {
            bytes.extend([sized(Some(name)), sized(value)].concat());
        }
        sized(Some(&bytes))
    }
}

impl Batch {
    /// Returns a batch outside any transaction, with one record for each value.
    pub(crate) fn new(time: i64, values: impl IntoIterator<Item = impl Into<Vec<u8>>>) -> Self {
        let record = |(value, offset_delta)| Record {
            offset_delta,
            value: Some(value),
            ..Record::default()
        };
        let records: Vec<_> = values.into_iter().map(Into::into).zip(0..).map(record).collect();
        Self {
            attributes: 0,
            last_delta: records.len() as i32 - 1,
            time,
            max_time: time,
            producer: -1,
            records,
        }
    }

    pub(crate) fn in_transaction_of(self, producer: i64) -> Self {
        Self {
            attributes: self.attributes | TRANSACTIONAL,
            producer,
            ..self
        }
    }

    /// Returns the control batch that commits or aborts the transaction of `producer`. The key of its record holds a
    /// version and the marker's type, and the value holds a version and the coordinator's epoch.
    pub(crate) fn marker(time: i64, producer: i64, commits: bool) -> Self {
        let mut marker = Self { attributes: CONTROL, ..Self::new(time, [[0; 6]]) };
        marker.records[0].key = Some(vec![0, 0, 0, commits.into()]);
        marker.in_transaction_of(producer)
    }

    /// Encodes the batch without compression, with `offset` as its first offset.
    pub(crate) fn encode(&self, offset: i64) -> Vec<u8> {
        self.encode_with(offset, 0, <[u8]>::to_vec)
    }

    /// Encodes the batch with the codec number `codec`, and passes its records through `compress`. The two need not
    /// match, so that tests can build damaged batches.
    pub(crate) fn encode_with(&self, offset: i64, codec: i16, compress: impl FnOnce(&[u8]) -> Vec<u8>) -> Vec<u8> {
        let rest = [
            &(self.attributes | codec).to_be_bytes()[..],
            &self.last_delta.to_be_bytes(),
            &self.time.to_be_bytes(),
            &self.max_time.to_be_bytes(),
            &self.producer.to_be_bytes(),
            // The producer's epoch and the base sequence.
            &[0; 6],
            &(self.records.len() as i32).to_be_bytes(),
            &compress(&self.records.iter().flat_map(Record::encode).collect::<Vec<_>>()),
        ];
        seal(offset, &rest.concat())
    }
}
