//! Converts numbers between units that differ only by a factor.

/// The units of one quantity, each with its size in a unit that is common to them.
type Units = &'static [(&'static str, f64)];

/// The units of energy, each with its size in Wh. The calorie is the thermochemical one, as in Home Assistant.
pub(super) const ENERGY_UNITS: Units = &[
    ("mWh", 1e-3),
    ("Wh", 1.0),
    ("kWh", 1e3),
    ("MWh", 1e6),
    ("GWh", 1e9),
    ("TWh", 1e12),
    ("J", 1.0 / 3600.0),
    ("kJ", 1e3 / 3600.0),
    ("MJ", 1e6 / 3600.0),
    ("GJ", 1e9 / 3600.0),
    ("cal", 4.184 / 3600.0),
    ("kcal", 4.184e3 / 3600.0),
    ("Mcal", 4.184e6 / 3600.0),
    ("Gcal", 4.184e9 / 3600.0),
];

/// The units of volume, each with its size in litres. The gallon is that of the United States.
pub(super) const VOLUME_UNITS: Units = &[
    ("mL", 1e-3),
    ("ml", 1e-3),
    ("L", 1.0),
    ("l", 1.0),
    ("m³", 1e3),
    ("m3", 1e3),
    ("gal", 3.785_411_784),
    ("ft³", 28.316_846_592),
    ("CCF", 2_831.684_659_2),
    ("MCF", 28_316.846_592),
];

const ALL_QUANTITIES: [Units; 6] = [
    ENERGY_UNITS,
    VOLUME_UNITS,
    &[("mW", 1e-3), ("W", 1.0), ("kW", 1e3), ("MW", 1e6)],
    &[("mA", 1e-3), ("A", 1.0)],
    &[("mV", 1e-3), ("V", 1.0), ("kV", 1e3)],
    &[("Pa", 1.0), ("hPa", 100.0), ("mbar", 100.0), ("kPa", 1e3), ("bar", 1e5)],
];

/// Returns the factor that turns a number in the unit `from` into one in the unit `to`, or `None` if there is none.
pub(crate) fn conversion_factor(from: &str, to: &str) -> Option<f64> {
    if from == to {
        return Some(1.0);
    }
    factor_within(&ALL_QUANTITIES, from, to)
}

/// Returns the factor between two units if both belong to one of the `quantities`.
pub(super) fn factor_within(quantities: &[Units], from: &str, to: &str) -> Option<f64> {
    quantities.iter().find_map(|units| {
        let size_of = |unit: &str| units.iter().find(|(name, _)| *name == unit).map(|&(_, size)| size);
        Some(size_of(from)? / size_of(to)?)
    })
}
