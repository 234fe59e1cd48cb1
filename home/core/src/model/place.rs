//! Defines the place of a home (its time zone and coordinates), and computes the times of day, sunrises and sunsets
//! that rules use.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};

use jiff::civil::{self, Date};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use serde::{Deserialize, Serialize};
use sunrise::{Coordinates, SolarDay, SolarEvent};

use super::{DAY, Error, invalid};

/// The number of days that a search for the next time covers. It exceeds a year, because at the poles the sun rises
/// only once a year.
const SEARCH_DAYS_MAX: usize = 380;

/// The location of a home. It cannot lose what a rule, a guard or a thermostat needs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// An IANA time zone, such as `Europe/Berlin`. Conditions on time need it. Without it, the days of consumption
    /// follow UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    /// Degrees north, from -90 to 90. Sunrise and sunset need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = -90, max = 90)))]
    latitude: Option<f64>,
    /// Degrees east, from -180 to 180. Sunrise and sunset need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = -180, max = 180)))]
    longitude: Option<f64>,
}

impl Place {
    pub fn zone(&self) -> Option<TimeZone> {
        TimeZone::get(self.zone.as_ref()?).ok()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Validates the place, and returns it with the canonical spelling of its time zone.
    pub(crate) fn checked(mut self) -> Result<Self, Error> {
        if let Some(name) = &mut self.zone {
            let canonical = TimeZone::get(name.trim())
                .ok()
                .and_then(|zone| zone.iana_name().map(str::to_owned));
            *name =
                canonical.ok_or_else(|| invalid("zone", "it is unknown: use an IANA name, such as Europe/Berlin"))?;
        }

        for (field, degrees, limit) in [("latitude", self.latitude, 90.0), ("longitude", self.longitude, 180.0)] {
            if degrees.is_some_and(|degrees| !(-limit..=limit).contains(&degrees)) {
                return Err(invalid(field, format!("use degrees from -{limit} to {limit}")));
            }
        }

        match (self.latitude, self.longitude) {
            (Some(_), None) => Err(invalid("longitude", "give it together with the latitude")),
            (None, Some(_)) => Err(invalid("latitude", "give it together with the longitude")),
            _ => Ok(self),
        }
    }

    /// Returns the calendar for this place, or `None` if it has no known time zone.
    pub(crate) fn calendar(&self) -> Option<Calendar> {
        let position = self
            .latitude
            .zip(self.longitude)
            .and_then(|(north, east)| Coordinates::new(north, east));
        Some(Calendar { zone: self.zone()?, position })
    }
}

/// A time of day: `HH:MM` or `HH:MM:SS` in the home's zone, `sunrise` or `sunset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "schema", schemars(rename = "Time"))]
pub(crate) enum TimeOfDay {
    Clock(civil::Time),
    Sunrise,
    Sunset,
}

impl TryFrom<String> for TimeOfDay {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.trim().to_ascii_lowercase().as_str() {
            "sunrise" => Ok(Self::Sunrise),
            "sunset" => Ok(Self::Sunset),
            text => civil::Time::strptime("%H:%M", text)
                .or_else(|_| civil::Time::strptime("%H:%M:%S", text))
                .map(Self::Clock)
                .map_err(|_| "use a time from 00:00 to 23:59, `sunrise` or `sunset`"),
        }
    }
}

impl From<TimeOfDay> for String {
    fn from(time: TimeOfDay) -> Self {
        time.to_string()
    }
}

impl Display for TimeOfDay {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clock(time) => time
                .strftime(if time.second() == 0 { "%H:%M" } else { "%H:%M:%S" })
                .fmt(f),
            Self::Sunrise => f.write_str("sunrise"),
            Self::Sunset => f.write_str("sunset"),
        }
    }
}

impl TimeOfDay {
    pub(crate) fn is_solar(self) -> bool {
        !matches!(self, Self::Clock(_))
    }
}

/// A day of the week.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) enum Weekday {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

/// A set of weekdays. `None` means every day.
pub(crate) type Weekdays = Option<BTreeSet<Weekday>>;

fn falls_on(date: Date, days: &Weekdays) -> bool {
    days.as_ref().is_none_or(|days| {
        days.iter()
            .any(|&day| day as i8 == date.weekday().to_monday_zero_offset())
    })
}

/// A time of day that recurs on certain weekdays.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "super::rule::schema::moment"))]
pub(crate) struct Moment {
    pub(crate) at: TimeOfDay,
    /// The milliseconds that are added to `at`.
    pub(crate) offset: i64,
    pub(crate) days: Weekdays,
}

/// A period that begins on each of its days, and may end on the next. An absent time is midnight.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "super::rule::schema::window"))]
pub(crate) struct Window {
    pub(crate) after: Option<TimeOfDay>,
    pub(crate) before: Option<TimeOfDay>,
    pub(crate) days: Weekdays,
    /// The months in which the window begins, from 1 for January. `None` means all.
    pub(crate) months: Option<BTreeSet<i8>>,
}

impl Window {
    fn has_month_of(&self, date: Date) -> bool {
        self.months.as_ref().is_none_or(|months| months.contains(&date.month()))
    }

    /// Returns whether the window ends on the day after it begins.
    ///
    /// This does not depend on the season: "from sunset to 22:00" is empty in a northern summer, not 23 hours long.
    fn ends_next_day(&self) -> bool {
        match (self.after, self.before) {
            (_, None) | (Some(TimeOfDay::Sunset), Some(TimeOfDay::Sunrise)) => true,
            (Some(TimeOfDay::Clock(after)), Some(TimeOfDay::Clock(before))) => before <= after,
            (Some(TimeOfDay::Clock(after)), Some(TimeOfDay::Sunrise)) => after.hour() >= 12,
            (Some(TimeOfDay::Sunset), Some(TimeOfDay::Clock(before))) => before.hour() < 12,
            (Some(TimeOfDay::Sunrise), Some(TimeOfDay::Clock(before))) => before.hour() < 3,
            _ => false,
        }
    }
}

/// Turns times of day into Unix milliseconds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Calendar {
    zone: TimeZone,
    position: Option<Coordinates>,
}

impl Calendar {
    pub(crate) const UTC: Self = Self { zone: TimeZone::UTC, position: None };

    /// Returns whether the calendar has the coordinates that sunrise and sunset need.
    pub(crate) fn has_coordinates(&self) -> bool {
        self.position.is_some()
    }

    /// Formats a Unix time as a local date and time.
    pub(crate) fn format_time(&self, time: i64) -> String {
        let local = Timestamp::from_millisecond(time).map(|time| self.zone.to_datetime(time));
        local.map_or_else(
            |_| time.to_string(),
            |local| local.strftime("%Y-%m-%d %H:%M").to_string(),
        )
    }

    /// Returns the first occurrence of a moment after the time `after`.
    pub(crate) fn next_moment(&self, Moment { at, offset, days }: &Moment, after: i64) -> Option<i64> {
        let dates = self.dates_from(after - 2 * DAY).filter(|&date| falls_on(date, days));
        dates
            .filter_map(|date| Some(self.time_on(date, *at)? + offset))
            .find(|&time| time > after)
    }

    /// Returns the first time after `after` at which the window begins.
    pub(crate) fn next_window(&self, window: &Window, after: i64) -> Option<i64> {
        let periods = self
            .dates_from(after - DAY)
            .filter_map(|date| self.period(window, date));
        periods.map(|(start, _)| start).find(|&start| start > after)
    }

    /// Returns the start of the window's period that contains `time`, or `None` if the window is closed then.
    ///
    /// Consecutive whole days form one period. A window that is always open has the start 0.
    pub(crate) fn window_start_at(&self, window: &Window, time: i64) -> Option<i64> {
        let (start, _) = self.period_at(window, time)?;
        // A window without times consists of whole days, so its period may have begun on the day before.
        match (window.after.or(window.before), &window.days) {
            (None, Some(days)) if days.len() < 7 => self.window_start_at(window, start - 1).or(Some(start)),
            (None, _) => Some(self.season_start(window, start).unwrap_or(0)),
            _ => Some(start),
        }
    }

    /// Returns the start of the consecutive months of the window that contain `time`, or `None` if it has all months.
    fn season_start(&self, window: &Window, time: i64) -> Option<i64> {
        let months = self.dates_from(time).next()?.first_of_month().series(-1.month());
        let before = months.take(12).find(|&month| !window.has_month_of(month))?;
        self.time_on(
            before.last_of_month().tomorrow().ok()?,
            TimeOfDay::Clock(civil::Time::midnight()),
        )
    }

    /// Returns the end of the window's period that contains `time`, or `None` if the window is closed then. Another
    /// period may begin at that very moment.
    pub(crate) fn window_end_at(&self, window: &Window, time: i64) -> Option<i64> {
        self.period_at(window, time).map(|(_, end)| end)
    }

    /// Returns the start and the end of the window's period that contains `time`.
    fn period_at(&self, window: &Window, time: i64) -> Option<(i64, i64)> {
        let mut periods = self
            .dates_from(time - 2 * DAY)
            .take(4)
            .filter_map(|date| self.period(window, date));
        periods.find(|&(start, end)| (start..end).contains(&time))
    }

    /// Returns `SEARCH_DAYS_MAX` consecutive local dates, beginning with the date of `time`.
    fn dates_from(&self, time: i64) -> impl Iterator<Item = Date> + use<> {
        let first = Timestamp::from_millisecond(time).map(|time| self.zone.to_datetime(time).date());
        first
            .into_iter()
            .flat_map(|first| first.series(1.day()))
            .take(SEARCH_DAYS_MAX)
    }

    /// Returns the start and the end of the window's period that begins on `date`, unless there is none or it is empty.
    fn period(&self, window: &Window, date: Date) -> Option<(i64, i64)> {
        if !falls_on(date, &window.days) || !window.has_month_of(date) {
            return None;
        }

        let bound = |date, time: Option<TimeOfDay>| {
            let time = time.unwrap_or(TimeOfDay::Clock(civil::Time::midnight()));
            self.time_on(date, time).or_else(|| self.polar_substitute(date, time))
        };
        let end_date = if window.ends_next_day() {
            date.tomorrow().ok()?
        } else {
            date
        };
        let start = bound(date, window.after)?;
        let end = bound(end_date, window.before)?;
        (start < end).then_some((start, end))
    }

    /// Returns the Unix time of a time of day on `date`, or `None` if the sun does not rise or set then.
    ///
    /// A time that daylight saving skips becomes the moment of the clock change. For a time that it repeats, the first
    /// occurrence is returned.
    fn time_on(&self, date: Date, time: TimeOfDay) -> Option<i64> {
        let event = match time {
            TimeOfDay::Clock(time) => {
                let wanted = date.to_datetime(time);
                let earlier = self.zone.to_ambiguous_timestamp(wanted).earlier().ok()?;
                let exists = self.zone.to_datetime(earlier) == wanted;
                let time = if exists {
                    earlier
                } else {
                    self.zone.following(earlier).next()?.timestamp()
                };
                return Some(time.as_millisecond());
            }
            TimeOfDay::Sunrise => SolarEvent::Sunrise,
            TimeOfDay::Sunset => SolarEvent::Sunset,
        };

        // Near the date line, the solar date can differ from the legal date.
        let position = self.position?;
        let solar_noon = self.noon(date)? + (position.lon() / 360.0 * DAY as f64) as i64;
        let date = chrono::DateTime::from_timestamp_millis(solar_noon)?.date_naive();
        Some(SolarDay::new(position, date).event_time(event)?.timestamp_millis())
    }

    /// Returns a substitute for sunrise or sunset on a polar day or night. In summer, daylight lasts from midnight to
    /// midnight. In winter it has no length, and both times are noon.
    fn polar_substitute(&self, date: Date, time: TimeOfDay) -> Option<i64> {
        // Days 80 and 266 of the year are about the equinoxes.
        let is_summer = (80..266).contains(&date.day_of_year()) == (self.position?.lat() > 0.0);
        match (is_summer, time) {
            (false, _) => self.noon(date),
            (true, TimeOfDay::Sunset) => self.time_on(date.tomorrow().ok()?, TimeOfDay::Clock(civil::Time::midnight())),
            (true, _) => self.time_on(date, TimeOfDay::Clock(civil::Time::midnight())),
        }
    }

    fn noon(&self, date: Date) -> Option<i64> {
        self.time_on(date, TimeOfDay::Clock(civil::time(12, 0, 0, 0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calendar(zone: &str, latitude: f64, longitude: f64) -> Calendar {
        let place = Place {
            zone: Some(zone.to_owned()),
            latitude: Some(latitude),
            longitude: Some(longitude),
        };
        place.checked().unwrap().calendar().unwrap()
    }

    fn unix_millis(text: &str) -> i64 {
        text.parse::<Timestamp>().unwrap().as_millisecond()
    }

    fn time(text: &str) -> TimeOfDay {
        TimeOfDay::try_from(text.to_owned()).unwrap()
    }

    fn window(after: &str, before: &str) -> Window {
        Window {
            after: Some(time(after)),
            before: Some(time(before)),
            days: None,
            months: None,
        }
    }

    #[test]
    fn daylight_saving_neither_drops_nor_repeats_a_time() {
        let berlin = calendar("europe/berlin", 52.5, 13.4);
        let moment = Moment { at: time("2:30"), offset: 0, days: None };
        let next = |after| berlin.next_moment(&moment, unix_millis(after)).unwrap();

        assert_eq!(next("2027-03-27T12:00Z"), unix_millis("2027-03-28T03:00+02"));
        assert_eq!(next("2027-10-30T12:00Z"), unix_millis("2027-10-31T02:30+02"));
        assert_eq!(next("2027-10-31T02:30+02"), unix_millis("2027-11-01T02:30+01"));
    }

    #[test]
    fn a_window_belongs_to_the_day_on_which_it_begins() {
        let berlin = calendar("Europe/Berlin", 52.5, 13.4);
        let night = Window {
            days: Some([Weekday::Fri].into()),
            ..window("22:00", "06:00")
        };

        assert_eq!(
            berlin.window_start_at(&night, unix_millis("2027-01-02T05:59+01")),
            Some(unix_millis("2027-01-01T22:00+01"))
        );
        for outside in ["2027-01-01T05:00+01", "2027-01-02T06:00+01", "2027-01-02T23:00+01"] {
            assert_eq!(berlin.window_start_at(&night, unix_millis(outside)), None, "{outside}");
        }
    }

    #[test]
    fn a_window_is_empty_when_the_sun_passes_its_other_end() {
        let oslo = calendar("Europe/Oslo", 59.9, 10.75);

        for (window, winter) in [
            (window("sunset", "22:00"), "20:00"),
            (window("06:30", "sunrise"), "07:00"),
        ] {
            assert!(
                oslo.window_start_at(&window, unix_millis(&format!("2027-01-10T{winter}+01")))
                    .is_some()
            );
            assert!((0..24).all(|hour| {
                oslo.window_start_at(&window, unix_millis(&format!("2027-06-21T{hour:02}:00Z")))
                    .is_none()
            }));
        }
    }

    #[test]
    fn the_polar_night_is_dark_and_has_no_sunset() {
        let north = calendar("Arctic/Longyearbyen", 78.2, 15.6);
        let dark = window("sunset", "sunrise");

        for hour in 0..24 {
            assert!(
                north
                    .window_start_at(&dark, unix_millis(&format!("2027-12-21T{hour:02}:00Z")))
                    .is_some()
            );
            assert!(
                north
                    .window_start_at(&dark, unix_millis(&format!("2027-06-21T{hour:02}:00Z")))
                    .is_none()
            );
        }

        let next = north.next_moment(
            &Moment { at: TimeOfDay::Sunset, offset: 0, days: None },
            unix_millis("2027-12-01T00:00Z"),
        );
        assert!(north.format_time(next.unwrap()).starts_with("2028-02-1"));
    }

    #[test]
    fn the_sun_sets_on_the_legal_date() {
        let apia = calendar("Pacific/Apia", -13.8, -171.8);
        let monday = Moment {
            at: TimeOfDay::Sunset,
            offset: 0,
            days: Some([Weekday::Mon].into()),
        };
        let sunset = apia.next_moment(&monday, unix_millis("2027-01-01T00:00Z")).unwrap();

        assert!(
            (sunset - unix_millis("2027-01-04T19:00+13")).abs() < 120_000,
            "{}",
            apia.format_time(sunset)
        );
    }
}
