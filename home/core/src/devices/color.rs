//! Converts between `#rrggbb`, the form in which the smart home shows colours, and the colour spaces that lamps use.

use std::fmt;

use serde_json::Value as Json;

use super::reading::{parse_number, scalar_text};

/// The colour modes of Home Assistant in which a lamp shows a colour rather than white.
pub(super) const COLOR_MODES: [&str; 5] = ["rgb", "rgbw", "rgbww", "hs", "xy"];
/// The colour space of each of the [`COLOR_MODES`]. A lamp that supports several is commanded in the first of them.
pub(super) const COLOR_SPACES: [ColorSpace; 5] = [
    ColorSpace::Rgb,
    ColorSpace::Rgbw,
    ColorSpace::Rgbww,
    ColorSpace::Hs,
    ColorSpace::Xy,
];

/// The matrices that convert between linear RGB and CIE XYZ, for the wide gamut that Philips specifies for Hue lamps.
const TO_XYZ: [[f64; 3]; 3] = [
    [0.664_511, 0.154_324, 0.162_028],
    [0.283_881, 0.668_433, 0.047_685],
    [0.000_088, 0.072_31, 0.986_039],
];
const FROM_XYZ: [[f64; 3]; 3] = [
    [1.656_492, -0.354_851, -0.255_038],
    [-0.707_196, 1.655_397, 0.036_152],
    [0.051_713, -0.121_364, 1.011_53],
];

/// A colour as its red, green and blue channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Color([u8; 3]);

impl Color {
    /// Parses `#rrggbb`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let digits = text
            .strip_prefix('#')
            .filter(|digits| digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
        let [_, channels @ ..] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
        Some(Self(channels))
    }

    /// Returns the largest difference between corresponding channels of two colours.
    pub(super) fn distance(self, other: Self) -> u8 {
        self.0
            .into_iter()
            .zip(other.0)
            .map(|(one, other)| one.abs_diff(other))
            .fold(0, u8::max)
    }
}

impl fmt::Display for Color {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [red, green, blue] = self.0;
        write!(formatter, "#{red:02x}{green:02x}{blue:02x}")
    }
}

/// The way in which a lamp expresses a colour as numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColorSpace {
    Rgb,
    Rgbw,
    /// RGB with a cold and a warm white.
    Rgbww,
    /// Hue in degrees and saturation in percent.
    Hs,
    /// Hue and saturation in whole numbers. Reports add a brightness, which is 0 while only white LEDs shine.
    Hsb,
    /// CIE chromaticity coordinates.
    Xy,
}

impl ColorSpace {
    /// Returns two names for each number of this space: its key in JSON, and its variable in templates.
    pub(super) fn component_names(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Rgb => &[("r", "red"), ("g", "green"), ("b", "blue")],
            Self::Rgbw => &[("r", "red"), ("g", "green"), ("b", "blue"), ("w", "white")],
            Self::Rgbww => &[
                ("r", "red"),
                ("g", "green"),
                ("b", "blue"),
                ("c", "cold_white"),
                ("w", "warm_white"),
            ],
            Self::Hs | Self::Hsb => &[("h", "hue"), ("s", "sat")],
            Self::Xy => &[("x", "x"), ("y", "y")],
        }
    }

    /// Returns how far an RGB channel may move when a lamp rounds its numbers. One degree of hue moves a channel by
    /// 4.25.
    pub(super) fn tolerance(self) -> u8 {
        match self {
            Self::Rgb | Self::Rgbww => 1,
            Self::Rgbw | Self::Xy => 3,
            Self::Hs | Self::Hsb => 5,
        }
    }

    /// Converts a colour to the numbers of this space. Returns `None` for black in the spaces that cannot express it,
    /// because black has no hue and no coordinates.
    pub(super) fn encode(self, color: Color) -> Option<Vec<f64>> {
        let rgb @ [red, green, blue] = color.0.map(f64::from);
        let brightest = maximum(&rgb);
        let white = red.min(green).min(blue);
        let rounded = |numbers: [f64; 2], factor: f64| {
            numbers
                .map(|number| (number * factor).round_ties_even() / factor)
                .into()
        };

        Some(match self {
            Self::Rgb => rgb.into(),
            Self::Rgbw => scale_to_max([red - white, green - white, blue - white, white], brightest).into(),
            Self::Rgbww => vec![red, green, blue, 0.0, 0.0],
            _ if brightest == 0.0 => return None,
            Self::Hs | Self::Hsb => {
                // The hue is measured in sixths of the colour circle, on which red, green and blue lie at 0, 2 and 4.
                // The other two channels pull it up to one sixth away from the dominant one.
                let dominant = rgb.iter().position(|&channel| channel == brightest)?;
                let chroma = brightest - white;
                let offset = (rgb[(dominant + 1) % 3] - rgb[(dominant + 2) % 3]) / chroma.max(1.0);
                let sixths = 2.0 * dominant as f64 + offset;

                let hue = 60.0 * sixths.rem_euclid(6.0);
                let saturation = 100.0 * chroma / brightest;
                rounded([hue, saturation], if self == Self::Hs { 1000.0 } else { 1.0 })
            }
            Self::Xy => {
                let [x, y, z] = multiply(TO_XYZ, rgb.map(|channel| srgb_to_linear(channel / 255.0)));
                let sum = x + y + z;
                rounded([x / sum, y / sum], 1000.0)
            }
        })
    }

    /// Converts the numbers of this space to a colour, at full brightness if the space has no brightness. Returns
    /// `None` if the numbers are out of range or do not fit the space.
    pub(super) fn decode(self, numbers: &[f64]) -> Option<Color> {
        let all_at_most = |max: f64| numbers.iter().all(|number| (0.0..=max).contains(number));
        let channels = match (self, numbers) {
            (Self::Rgb | Self::Rgbw | Self::Rgbww, &[red, green, blue, ref whites @ ..]) if all_at_most(255.0) => {
                scale_to_max(
                    [red, green, blue].map(|channel| channel + maximum(whites)),
                    maximum(numbers),
                )
            }
            (Self::Hs | Self::Hsb, &[hue, saturation, ..]) if all_at_most(360.0) && saturation <= 100.0 => {
                // This is the usual conversion from HSV. Each channel follows the same trapezoid over the six sixths of
                // the colour circle, shifted by 5 for red, 3 for green and 1 for blue.
                let sixths = [5.0, 3.0, 1.0].map(|start| (start + hue / 60.0) % 6.0);
                let percents = sixths.map(|sixth| 100.0 - saturation * sixth.min(4.0 - sixth).clamp(0.0, 1.0));
                scale_to_max(percents, 255.0)
            }
            (Self::Xy, &[x, y]) if all_at_most(1.0) => {
                let linear = multiply(FROM_XYZ, [x, y, 1.0 - x - y]).map(|channel| channel.max(0.0));
                scale_to_max(linear.map(|channel| linear_to_srgb(channel / maximum(&linear))), 255.0)
            }
            _ => return None,
        };

        Some(Color(channels.map(|channel| channel as u8)))
    }

    /// Parses comma-separated numbers, or `#rrggbb`. Returns `None` for an invalid text, and `Some(None)` if the lamp
    /// shows no colour at present.
    pub(super) fn parse(self, text: &str) -> Option<Option<Color>> {
        match text
            .splitn(5, ',')
            .map(parse_number)
            .collect::<Option<Vec<_>>>()
            .as_deref()
        {
            Some([_, _, 0.0]) if self == Self::Hsb => Some(None),
            Some(numbers) => self.decode(numbers).map(Some),
            None => Color::parse(text).map(Some),
        }
    }
}

/// Returns the colour in the state of a light with Home Assistant's JSON schema.
///
/// The result is `#rrggbb`, the text `None` while the light is white, or the raw numbers if they are out of range.
/// Returns `None` if the state has no colour.
pub(super) fn from_light_state(state: &Json) -> Option<String> {
    let mode = state["color_mode"].as_str();
    if mode.is_some_and(|mode| !COLOR_MODES.contains(&mode)) {
        return Some("None".to_owned());
    }

    COLOR_MODES
        .into_iter()
        .zip(COLOR_SPACES)
        .filter(|(name, _)| mode.is_none_or(|mode| mode == *name))
        .find_map(|(_, space)| {
            let numbers = space
                .component_names()
                .iter()
                .map(|(key, _)| parse_number(&scalar_text(&state["color"][key])?));
            let numbers = numbers.collect::<Option<Vec<_>>>()?;
            Some(
                space
                    .decode(&numbers)
                    .map_or_else(|| format!("{numbers:?}"), |color| color.to_string()),
            )
        })
}

/// Undoes the gamma curve of sRGB, for a channel from 0 to 1.
fn srgb_to_linear(channel: f64) -> f64 {
    if channel > 0.04045 {
        ((channel + 0.055) / 1.055).powf(2.4)
    } else {
        channel / 12.92
    }
}

/// Applies the gamma curve of sRGB to a channel from 0 to 1.
fn linear_to_srgb(channel: f64) -> f64 {
    if channel > 0.003_130_8 {
        1.055 * channel.powf(1.0 / 2.4) - 0.055
    } else {
        12.92 * channel
    }
}

fn maximum(numbers: &[f64]) -> f64 {
    numbers.iter().copied().fold(0.0, f64::max)
}

/// Scales numbers so that the largest is `top`, and rounds them to whole numbers.
fn scale_to_max<const N: usize>(numbers: [f64; N], top: f64) -> [f64; N] {
    let largest = maximum(&numbers);
    numbers.map(|number| {
        if largest > 0.0 {
            (number * top / largest).round_ties_even()
        } else {
            0.0
        }
    })
}

fn multiply(matrix: [[f64; 3]; 3], vector: [f64; 3]) -> [f64; 3] {
    matrix.map(|row| row.into_iter().zip(vector).map(|(left, right)| left * right).sum())
}
