//! Defines network coordinates (as in the Vivaldi algorithm) and their wire encoding. The distance between the
//! coordinates of two nodes estimates their round-trip time.

use core::time::Duration;

use super::{Reader, Writer, unzigzag, zigzag};

/// Dimensions of the space, without the height.
pub(crate) const DIMENSIONS: usize = 4;

/// A node's position in a space in which distances are round-trip times.
///
/// The distance between two coordinates estimates the round trip between their nodes: see
/// [`Config::coordinates_max`](crate::Config::coordinates_max).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coordinate {
    /// The position in each dimension, in nanoseconds.
    pub position: [i64; DIMENSIONS],
    /// The share of the round trip that the node's access link adds to all its datagrams, in nanoseconds.
    pub height: i64,
    /// A correction for delays that distances in a space cannot model, in nanoseconds.
    pub adjustment: i64,
    /// The relative error of the estimated round trips, in units of 1/65,536.
    pub(crate) error: i64,
}

/// The number 1 in fixed-point units of 1/65,536.
pub(crate) const FIXED_POINT_ONE: i64 = 1 << 16;

/// The maximum error, 1.5. A node without measurements has this error.
pub(crate) const ERROR_MAX: i64 = FIXED_POINT_ONE * 3 / 2;

/// The maximum magnitude of a value in each dimension: 8.6 s in nanoseconds.
pub(crate) const POSITION_MAX: i64 = 1 << 33;

/// The shift that converts nanoseconds to the wire unit of 2^14 ns (16 µs).
const WIRE_UNIT_SHIFT: u32 = 14;
/// `POSITION_MAX` in wire units.
const POSITION_UNITS_MAX: u64 = (POSITION_MAX >> WIRE_UNIT_SHIFT) as u64;
/// The shift that converts the error to its wire unit of 1/64.
const ERROR_SHIFT: u32 = 10;

impl Coordinate {
    /// Returns the estimated round trip between two nodes.
    #[must_use]
    pub fn distance_to(&self, other: &Self) -> Duration {
        Duration::from_nanos(self.distance(other).unsigned_abs())
    }

    /// Returns the relative error of the estimated round trips: 0 is exact, and 1.5 means that nothing is known.
    #[must_use]
    pub fn error(&self) -> f32 {
        self.error as f32 / FIXED_POINT_ONE as f32
    }

    /// Returns the distance including both adjustments, or the raw distance if the adjusted one would not be positive.
    pub(crate) fn distance(&self, other: &Self) -> i64 {
        let raw = self.raw_distance(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0 { adjusted } else { raw }
    }

    /// Returns the Euclidean distance plus both heights: ‖x_i − x_j‖ + h_i + h_j.
    pub(crate) fn raw_distance(&self, other: &Self) -> i64 {
        magnitude(self.vector_from(other)) + self.height + other.height
    }

    /// Returns the vector from `other` to this position.
    pub(crate) fn vector_from(&self, other: &Self) -> [i64; DIMENSIONS] {
        core::array::from_fn(|i| self.position[i] - other.position[i])
    }

    /// Writes the error as one byte, the height as a varint, and the adjustment and the position as zigzag varints.
    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Option<()> {
        let round = |nanos: i64| (nanos + (1 << (WIRE_UNIT_SHIFT - 1))) >> WIRE_UNIT_SHIFT;
        // The error is rounded up, because an error of 0 is not valid on the wire.
        writer.u8(((self.error + (1 << ERROR_SHIFT) - 1) >> ERROR_SHIFT) as u8)?;
        writer.varint(round(self.height) as u64)?;
        writer.varint(zigzag(round(self.adjustment)))?;
        self.position
            .iter()
            .try_for_each(|&component| writer.varint(zigzag(round(component))))
    }

    /// Reads a coordinate. Returns `None` if it is truncated or a value is out of range.
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let error = i64::from(reader.u8()?) << ERROR_SHIFT;
        let height = (reader.varint().filter(|&units| units <= POSITION_UNITS_MAX)? as i64) << WIRE_UNIT_SHIFT;

        let mut read_signed =
            || Some(unzigzag(reader.varint().filter(|&units| units <= 2 * POSITION_UNITS_MAX)?) << WIRE_UNIT_SHIFT);
        let adjustment = read_signed()?;
        let mut position = [0; DIMENSIONS];
        for component in &mut position {
            *component = read_signed()?;
        }

        (1..=ERROR_MAX)
            .contains(&error)
            .then_some(Self { position, height, adjustment, error })
    }
}

/// Returns the length of a vector.
pub(crate) fn magnitude(vector: [i64; DIMENSIONS]) -> i64 {
    let square = |part: i64| u128::from(part.unsigned_abs()) * u128::from(part.unsigned_abs());
    vector.into_iter().map(square).sum::<u128>().isqrt() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coordinate_is_exact_to_16_microseconds_and_values_out_of_range_are_refused() {
        let coordinate = Coordinate {
            position: [POSITION_MAX, -POSITION_MAX, 123_456, -1],
            height: POSITION_MAX,
            adjustment: -POSITION_MAX,
            error: 1,
        };
        let mut buffer = [0; 64];
        let mut writer = Writer::new(&mut buffer);
        coordinate.write(&mut writer).unwrap();
        let len = writer.len();

        let back = Coordinate::read(&mut Reader::new(&buffer[..len])).unwrap();
        for (before, after) in coordinate.position.iter().zip(back.position) {
            assert!((before - after).abs() <= 1 << 13);
        }
        assert_eq!(
            (back.height, back.adjustment, back.error),
            (POSITION_MAX, -POSITION_MAX, 1 << 10)
        );

        let mut again = [0; 64];
        let mut writer = Writer::new(&mut again);
        back.write(&mut writer).unwrap();
        assert_eq!(again, buffer, "the same bytes again");

        for bytes in [
            &[0, 0, 0, 0, 0, 0, 0][..],
            &[97, 0, 0, 0, 0, 0, 0],
            &[1, 0x81, 0x80, 0x20, 0, 0, 0, 0, 0],
        ] {
            assert_eq!(Coordinate::read(&mut Reader::new(bytes)), None, "{bytes:?}");
        }
    }
}
