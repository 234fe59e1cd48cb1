//! Logarithms for the protocol's timeouts and retransmit limit. They use integer arithmetic, so that all machines get
//! the same results.

/// log2 10 in units of 1/65536.
pub(crate) const LOG2_10: u64 = 217_706;

/// Returns log2 of a positive integer in units of 1/65536, by repeated squaring.
pub(crate) fn log2_fixed(value: u32) -> u64 {
    let value = value.max(1);
    let whole = value.ilog2();

    // The mantissa in [1, 2) with 31 fractional bits.
    let mut mantissa = (u64::from(value) << 31) >> whole;
    let mut fraction = 0_u64;
    for _ in 0..16 {
        mantissa = (mantissa * mantissa) >> 31;
        fraction <<= 1;
        if mantissa >= 1 << 32 {
            fraction |= 1;
            mantissa >>= 1;
        }
    }

    (u64::from(whole) << 16) | fraction
}

/// Returns ⌈log10(N + 1)⌉, the number of decimal digits of the member count N. The retransmit limit is a multiple of
/// this value (SWIM §4.1).
pub(crate) fn decimal_digits(members: u32) -> u8 {
    members.max(1).ilog10() as u8 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log2_is_right_to_four_digits() {
        for (value, expected) in [
            (1, 0.0),
            (2, 1.0),
            (3, 1.584_96),
            (11, 3.459_43),
            (1000, 9.965_78),
            (65_535, 15.999_98),
        ] {
            let got = log2_fixed(value) as f64 / 65_536.0;
            assert!((got - expected).abs() < 1e-4, "log2 {value} = {got}");
        }

        assert_eq!(
            [
                decimal_digits(0),
                decimal_digits(1),
                decimal_digits(9),
                decimal_digits(10),
                decimal_digits(99),
                decimal_digits(100)
            ],
            [1, 1, 1, 2, 2, 3]
        );
    }
}
