//! Decompresses the records of a Kafka record batch with gzip, snappy, lz4 or zstd, up to a size limit.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};

/// The maximum size of a batch's decompressed records, in bytes. Without a limit, a megabyte could expand to gigabytes.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The magic bytes of snappy's Xerial framing. Java's producer writes them, two version numbers, and then several
/// blocks. librdkafka writes a single block without this framing.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

/// The length of the two version numbers that follow the magic bytes.
const XERIAL_VERSIONS_LEN: usize = 8;

/// Returns the decompressed records of a batch. `codec` is the compression number in the batch's attributes.
pub(super) fn decompress(codec: i16, data: Bytes) -> io::Result<Bytes> {
    let records = match codec {
        0 => return Ok(data),
        1 => read_limited(flate2::bufread::MultiGzDecoder::new(&data[..])),
        2 => decompress_snappy(&data),
        3 => read_limited(lz4_flex::frame::FrameDecoder::new(&data[..])),
        4 => read_limited(zstd::Decoder::with_buffer(&data[..])?),
        _ => Err(io::Error::other(format!(
            "its compression has the unknown number {codec}"
        ))),
    };
    records.map(Bytes::from)
}

fn check_length(length: usize) -> io::Result<()> {
    if length > DECOMPRESSED_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it expands to more than {} MiB: send smaller batches",
            DECOMPRESSED_BYTES_MAX >> 20
        )));
    }
    Ok(())
}

fn read_limited(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut records = Vec::new();
    decoder
        .take(DECOMPRESSED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut records)?;
    check_length(records.len())?;
    Ok(records)
}

fn decompress_snappy(data: &[u8]) -> io::Result<Vec<u8>> {
    let mut records = Vec::new();
    let Some(mut blocks) = data
        .strip_prefix(XERIAL_MAGIC)
        .and_then(|rest| rest.get(XERIAL_VERSIONS_LEN..))
    else {
        append_block(&mut records, data)?;
        return Ok(records);
    };

    while !blocks.is_empty() {
        let length = blocks.try_get_u32()? as usize;
        let block = blocks.split_off(..length).ok_or(io::ErrorKind::UnexpectedEof)?;
        append_block(&mut records, block)?;
    }
    Ok(records)
}

fn append_block(records: &mut Vec<u8>, block: &[u8]) -> io::Result<()> {
    let start = records.len();
    let end = start.saturating_add(snap::raw::decompress_len(block)?);
    check_length(end)?;
    records.resize(end, 0);
    snap::raw::Decoder::new().decompress(block, &mut records[start..])?;
    Ok(())
}
