//! Converts numbers between units that differ only by a factor.

/// The known units. Each row is one quantity, and gives each unit's size in a unit that is common to the row.
const QUANTITIES: [&[(&str, f64)]; 6] = [
    &[("mW", 1e-3), ("W", 1.0), ("kW", 1e3), ("MW", 1e6)],
    &[("mWh", 1e-3), ("Wh", 1.0), ("kWh", 1e3), ("MWh", 1e6), ("GWh", 1e9)],
    &[("mL", 1e-3), ("L", 1.0), ("l", 1.0), ("m³", 1e3), ("m3", 1e3)],
    &[("mA", 1e-3), ("A", 1.0)],
    &[("mV", 1e-3), ("V", 1.0), ("kV", 1e3)],
    &[("Pa", 1.0), ("hPa", 100.0), ("mbar", 100.0), ("kPa", 1e3), ("bar", 1e5)],
];

/// Returns the factor that turns a number in the unit `from` into one in the unit `to`, or `None` if there is none.
pub(crate) fn conversion_factor(from: &str, to: &str) -> Option<f64> {
    if from == to {
        return Some(1.0);
    }

    QUANTITIES.iter().find_map(|units| {
        let size_of = |unit: &str| units.iter().find(|(name, _)| *name == unit).map(|&(_, size)| size);
        Some(size_of(from)? / size_of(to)?)
    })
}
