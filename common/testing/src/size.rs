//! Chooses between a small and a full size for tests whose statistics or random faults need many runs or large inputs.

/// `HEARSAY_TEST_SIZE=full` selects the full sizes. `.ci/long sizes` runs the tests that way.
const SIZE_VARIABLE: &str = "HEARSAY_TEST_SIZE";

/// Returns `small` in an ordinary run of the tests, and `full` if `HEARSAY_TEST_SIZE` is `full`.
///
/// Both sizes must go through the same assertions. The function can also choose between two tolerances.
///
/// # Panics
///
/// If the variable has another value than `small` or `full`, so that a typing error cannot pass for a full run.
pub fn size<T>(small: T, full: T) -> T {
    let value = std::env::var_os(SIZE_VARIABLE).unwrap_or_default();

    match value.to_str() {
        Some("" | "small") => small,
        Some("full") => full,
        _ => panic!("{SIZE_VARIABLE} is {value:?}: set it to small or full"),
    }
}
