//! Provides device templates with Home Assistant's functions for dates, and with the parts of Python's `datetime` and
//! `timedelta` that such templates use.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use jiff::fmt::strtime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime, civil};
use minijinja::value::{DynObject, Kwargs, Object, ObjectRepr, Rest, from_args, merge_maps};
use minijinja::{Environment, Error, ErrorKind, State, Value, context};

use super::filters::{
    FilterArguments, FilterResult, argument, invalid_operation, or_default, require_defined, to_float,
};

/// The filters for dates that a template may use.
pub(super) const FILTERS: &[&str] = &[
    "as_datetime",
    "as_local",
    "as_timestamp",
    "timestamp_custom",
    "timestamp_local",
    "timestamp_utc",
];
/// The functions for dates that a template may call.
pub(super) const FUNCTIONS: &[&str] = &[
    "as_datetime",
    "as_local",
    "as_timestamp",
    "now",
    "strptime",
    "timedelta",
    "utcnow",
];
/// The methods of dates and time spans that a template may call.
pub(super) const METHODS: &[&str] = &[
    "astimezone",
    "date",
    "isoformat",
    "isoweekday",
    "strftime",
    "time",
    "timestamp",
    "total_seconds",
    "weekday",
];

/// The maximum length of a date text or a format string, in bytes.
const TEXT_BYTES_MAX: usize = 100;
/// One second, in microseconds.
const MICROS_PER_SECOND: i64 = 1_000_000;
/// One day, in microseconds.
const MICROS_PER_DAY: i64 = 86_400 * MICROS_PER_SECOND;

/// The time that templates see.
#[derive(Debug, Clone, Default)]
pub(in crate::devices) struct TemplateClock {
    /// Unix time in milliseconds.
    pub(in crate::devices) wall: i64,
    /// The home's time zone. Without a zone, local time is UTC.
    pub(in crate::devices) zone: Option<TimeZone>,
}

impl TemplateClock {
    /// Adds the current time to a template's variables, as `_now`.
    ///
    /// The time is in whole seconds, so that a start time that a template computes from an uptime rarely changes.
    pub(super) fn add_to(&self, variables: Value) -> Value {
        let now = Timestamp::from_second(self.wall / 1000).unwrap_or_default();
        let now = PyDateTime::from(now.to_zoned_datetime(self.zone.clone().unwrap_or(TimeZone::UTC)));
        merge_maps([variables, context! { _now => Value::from(now) }])
    }
}

/// The equivalent of Python's `datetime`.
#[derive(Debug, Clone)]
struct PyDateTime {
    time: ZonedDateTime,
    /// True if the date was given without a UTC offset. It is then in the home's zone, and is printed without an
    /// offset.
    is_naive: bool,
}

/// The `tzinfo` of a date.
#[derive(Debug)]
struct PyTzInfo(TimeZone);

impl Object for PyTzInfo {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn render(self: &Arc<Self>, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.iana_name().unwrap_or_default())
    }
}

/// The equivalent of Python's `timedelta`: a time span in microseconds.
#[derive(Debug)]
struct PyTimeDelta(i64);

pub(super) fn register(environment: &mut Environment<'static>) {
    environment.add_function("now", |state: &State<'_, '_>| current_time(state).map(Value::from));
    environment.add_function("utcnow", |state: &State<'_, '_>| {
        current_time(state).map(|now| Value::from(now.in_zone(TimeZone::UTC)))
    });
    environment.add_function("strptime", strptime);
    environment.add_function("timedelta", timedelta);

    // The `guard` module rewrites `a + b - c` to `_sum(a, '+', b, '-', c)`, because the engine cannot add dates.
    environment.add_function("_sum", |first: Value, Rest(rest): Rest<Value>| {
        rest.as_chunks().0.iter().try_fold(first, |sum, [operator, operand]| {
            let sign = if operator.as_str() == Some("-") { -1 } else { 1 };
            add_values(&sum, sign, operand)
        })
    });

    environment.add_function("as_datetime", as_datetime);
    environment.add_filter("as_datetime", as_datetime);
    environment.add_function("as_timestamp", as_timestamp);
    environment.add_filter("as_timestamp", as_timestamp);
    environment.add_function("as_local", as_local);
    environment.add_filter("as_local", as_local);

    environment.add_filter("timestamp_custom", timestamp_custom);
    for (name, is_local) in [("timestamp_local", true), ("timestamp_utc", false)] {
        environment.add_filter(
            name,
            move |state: &State<'_, '_>, value: &Value, default: FilterArguments| {
                or_default(
                    value,
                    PyDateTime::from_seconds(state, value, is_local).map(|date| date.to_iso("T").into()),
                    &default,
                )
            },
        );
    }
}

/// Replaces any error with the template error for an invalid date.
fn invalid_date<E>(_: E) -> Error {
    invalid_operation("not a valid date")
}

/// Returns the text, or fails if it is missing or longer than `TEXT_BYTES_MAX`.
fn check_length(text: Option<&str>) -> Result<&str, Error> {
    text.filter(|text| text.len() <= TEXT_BYTES_MAX)
        .ok_or_else(|| invalid_operation("not a date or a format of at most 100 bytes"))
}

/// Converts seconds to microseconds. Fails for numbers that are too large or not finite.
fn seconds_to_micros(seconds: f64) -> Result<i64, Error> {
    if seconds.abs() < 1e12 {
        Ok((seconds * 1e6).round() as i64)
    } else {
        Err(invalid_date(()))
    }
}

/// Returns the current time, which `TemplateClock::add_to` has put among the template's variables.
fn current_time(state: &State<'_, '_>) -> Result<PyDateTime, Error> {
    state
        .lookup("_now")
        .and_then(|now| now.downcast_object_ref().cloned())
        .ok_or_else(|| invalid_date(()))
}

/// Returns the home's time zone.
fn home_zone(state: &State<'_, '_>) -> Result<TimeZone, Error> {
    Ok(current_time(state)?.time.time_zone().clone())
}

/// Converts a Unix time or an ISO 8601 text to a date. Without a default, a text that is not a date gives `None`.
fn as_datetime(state: &State<'_, '_>, value: &Value, Rest(default): FilterArguments) -> FilterResult {
    let is_local = false;
    let date = PyDateTime::from_seconds(state, value, is_local).or_else(|_| PyDateTime::from_value(state, value));
    or_default(value, date.map(Value::from), &default)
        .or_else(|error| value.as_str().map(|_| Value::from(())).ok_or(error))
}

fn as_timestamp(state: &State<'_, '_>, value: &Value, Rest(default): FilterArguments) -> FilterResult {
    or_default(
        value,
        PyDateTime::from_value(state, value).map(|date| date.unix_seconds()),
        &default,
    )
}

fn as_local(state: &State<'_, '_>, value: &Value) -> FilterResult {
    Ok(PyDateTime::from_value(state, value)?.in_zone(home_zone(state)?).into())
}

fn timestamp_custom(state: &State<'_, '_>, value: &Value, Rest(arguments): FilterArguments) -> FilterResult {
    let format = argument(&arguments, 0, "date_format").unwrap_or_else(|| "%Y-%m-%d %H:%M:%S".into());
    let is_local = argument(&arguments, 1, "local").is_none_or(|local| local.is_true());
    match PyDateTime::from_seconds(state, require_defined(value)?, is_local) {
        Ok(date) => date.format(state, format.as_str()),
        Err(error) => argument(&arguments, 2, "default").ok_or(error),
    }
}

fn strptime(state: &State<'_, '_>, value: &Value, format: &str, Rest(default): FilterArguments) -> FilterResult {
    let parse = || {
        let text = check_length(value.as_str())?;
        let format = check_length(Some(format))?;
        // Python's `%z` accepts an offset with or without a colon, or the letter Z.
        let parts = strtime::parse(format, text)
            .or_else(|_| strtime::parse(format.replace("%z", "%:z"), text.replace('Z', "+00:00")))
            .map_err(invalid_date)?;

        let date_with_defaults = || {
            civil::Date::new(
                parts.year().unwrap_or(1900),
                parts.month().unwrap_or(1),
                parts.day().unwrap_or(1),
            )
        };
        let date = parts
            .to_date()
            .or_else(|_| date_with_defaults())
            .map_err(invalid_date)?;
        let [hour, minute, second] = [parts.hour(), parts.minute(), parts.second()].map(|part| part.unwrap_or(0));
        let time = parts
            .to_time()
            .or_else(|_| civil::Time::new(hour, minute, second, parts.subsec_nanosecond().unwrap_or(0)));
        PyDateTime::new(state, date.to_datetime(time.map_err(invalid_date)?), parts.offset())
    };

    or_default(value, parse().map(Value::from), &default)
}

fn timedelta(Rest(arguments): FilterArguments) -> FilterResult {
    // The parameters in the order of their positions, each with the seconds in its unit.
    let parameters = [
        ("days", 86_400.0),
        ("seconds", 1.0),
        ("microseconds", 1e-6),
        ("milliseconds", 1e-3),
        ("minutes", 60.0),
        ("hours", 3600.0),
        ("weeks", 604_800.0),
    ];

    let mut seconds = 0.0;
    for (position, (name, unit)) in parameters.into_iter().enumerate() {
        seconds += unit * argument(&arguments, position, name).map_or(Ok(0.0), |count| to_float(&count))?;
    }

    // An argument that is undefined, such as a missing field of the message, must fail rather than count as zero.
    for named in arguments.iter().filter(|argument| argument.is_kwargs()) {
        named
            .try_iter()?
            .try_for_each(|name| require_defined(&named.get_item(&name)?).map(drop))?;
    }

    Ok(Value::from_object(PyTimeDelta(seconds_to_micros(seconds)?)))
}

/// Adds (`sign` is 1) or subtracts (`sign` is -1) two values, each of which may be a date, a time span, a number or a
/// text.
///
/// This replaces the operators `+` and `-` in every template that uses dates.
fn add_values(left: &Value, sign: i8, right: &Value) -> FilterResult {
    let delta = |value: &Value| value.downcast_object_ref::<PyTimeDelta>().map(|delta| delta.0);
    let lengths = (delta(left), delta(right).map(|length| length * i64::from(sign)));
    let dates = (
        left.downcast_object_ref::<PyDateTime>(),
        right.downcast_object_ref::<PyDateTime>(),
    );

    match (dates, lengths, sign) {
        ((Some(date), _), (_, Some(length)), _) | ((_, Some(date)), (Some(length), _), 1) => {
            date.with_wall_time(date.time.datetime().checked_add(SignedDuration::from_micros(length)))
        }
        ((Some(end), Some(start)), _, -1) => {
            Ok(Value::from_object(PyTimeDelta(end.unix_micros() - start.unix_micros())))
        }
        (_, (Some(one), Some(other)), _) => Ok(Value::from_object(PyTimeDelta(seconds_to_micros(
            (one + other) as f64 / 1e6,
        )?))),
        _ if left.is_integer() && right.is_integer() => {
            let [left, right] = [left, right].map(|number| i64::try_from(number.clone()).map(i128::from));
            Ok(Value::from(left? + i128::from(sign) * right?))
        }
        _ => match (left.as_str(), right.as_str(), sign) {
            (Some(left), Some(right), 1) => Ok(Value::from([left, right].concat())),
            (None, None, _) => Ok(Value::from(
                to_float(require_defined(left)?)? + f64::from(sign) * to_float(require_defined(right)?)?,
            )),
            _ => Err(invalid_operation("a text can only be added to a text")),
        },
    }
}

impl From<ZonedDateTime> for PyDateTime {
    fn from(time: ZonedDateTime) -> Self {
        Self { time, is_naive: false }
    }
}

impl From<PyDateTime> for Value {
    fn from(date: PyDateTime) -> Self {
        Self::from_object(date)
    }
}

impl PyDateTime {
    fn new(state: &State<'_, '_>, time: civil::DateTime, offset: Option<Offset>) -> Result<Self, Error> {
        let time = time
            .to_zoned_datetime(offset.map_or(home_zone(state)?, TimeZone::fixed))
            .map_err(invalid_date)?;
        Ok(Self { time, is_naive: offset.is_none() })
    }

    /// Converts a value that is either a date already or a text in ISO 8601.
    fn from_value(state: &State<'_, '_>, value: &Value) -> Result<Self, Error> {
        if let Some(date) = value.downcast_object_ref::<Self>() {
            return Ok(date.clone());
        }
        let pieces = Pieces::parse(check_length(value.as_str())?).map_err(invalid_date)?;
        Self::new(
            state,
            pieces.date().to_datetime(pieces.time().unwrap_or_default()),
            pieces.to_numeric_offset(),
        )
    }

    /// Converts a Unix time in seconds to a date in the home's zone if `is_local`, or else in UTC.
    fn from_seconds(state: &State<'_, '_>, seconds: &Value, is_local: bool) -> Result<Self, Error> {
        let time = Timestamp::from_microsecond(seconds_to_micros(to_float(seconds)?)?).map_err(invalid_date)?;
        Ok(time
            .to_zoned_datetime(if is_local { home_zone(state)? } else { TimeZone::UTC })
            .into())
    }

    /// Returns the same instant in another time zone.
    fn in_zone(&self, zone: TimeZone) -> Self {
        self.time.with_time_zone(zone).into()
    }

    /// Returns the date that has the wall-clock time `time` in the zone of this date.
    fn with_wall_time(&self, time: Result<civil::DateTime, jiff::Error>) -> FilterResult {
        let time = time
            .and_then(|time| time.to_zoned_datetime(self.time.time_zone().clone()))
            .map_err(invalid_date)?;
        Ok(Self { time, is_naive: self.is_naive }.into())
    }

    /// Returns the Unix time in microseconds.
    fn unix_micros(&self) -> i64 {
        self.time.timestamp().as_microsecond()
    }

    /// Returns the Unix time in seconds.
    fn unix_seconds(&self) -> Value {
        Value::from(self.unix_micros() as f64 / 1e6)
    }

    fn time_of_day(&self) -> String {
        let has_fraction = self.time.subsec_nanosecond() >= 1000;
        self.time
            .strftime(if has_fraction { "%T%.6f" } else { "%T" })
            .to_string()
    }

    /// Formats the date in ISO 8601, with `separator` between the day and the time.
    fn to_iso(&self, separator: &str) -> String {
        let offset = self.time.strftime(if self.is_naive { "" } else { "%:z" });
        format!("{}{separator}{}{offset}", self.time.date(), self.time_of_day())
    }

    fn format(&self, state: &State<'_, '_>, format: Option<&str>) -> FilterResult {
        let format = check_length(format)?;
        state.consume_fuel(format.len() as u64)?;
        let text = strtime::format(format.replace("%f", "%6f"), &self.time);
        text.map(Value::from)
            .map_err(|_| invalid_operation("the format is not supported"))
    }

    /// Implements Python's `datetime.replace`.
    fn replace(&self, fields: &Kwargs) -> FilterResult {
        let field = |name, present: i8| fields.get::<Option<i8>>(name).map(|given| given.unwrap_or(present));
        let time = &self.time;
        let replaced = civil::DateTime::new(
            fields.get::<Option<i16>>("year")?.unwrap_or(time.year()),
            field("month", time.month())?,
            field("day", time.day())?,
            field("hour", time.hour())?,
            field("minute", time.minute())?,
            field("second", time.second())?,
            fields
                .get::<Option<i32>>("microsecond")?
                .map_or(time.subsec_nanosecond(), |micros| micros.saturating_mul(1000)),
        );

        let zone = fields.get::<Option<&PyTzInfo>>("tzinfo")?;
        fields.assert_all_used()?;

        zone.map_or_else(|| self.clone(), |zone| self.in_zone(zone.0.clone()))
            .with_wall_time(replaced)
    }
}

impl Object for PyDateTime {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        Some(match key.as_str()? {
            "tzinfo" => Value::from_object(PyTzInfo(self.time.time_zone().clone())),
            "year" => self.time.year().into(),
            "month" => self.time.month().into(),
            "day" => self.time.day().into(),
            "hour" => self.time.hour().into(),
            "minute" => self.time.minute().into(),
            "second" => self.time.second().into(),
            "microsecond" => (self.time.subsec_nanosecond() / 1000).into(),
            _ => return None,
        })
    }

    fn call_method(self: &Arc<Self>, state: &mut State<'_, '_>, name: &str, arguments: &[Value]) -> FilterResult {
        Ok(match (name, arguments) {
            ("astimezone", []) => self.in_zone(home_zone(state)?).into(),
            ("date", []) => self.time.date().to_string().into(),
            ("time", []) => self.time_of_day().into(),
            ("isoformat", []) => self.to_iso("T").into(),
            ("isoformat", [named])
                if named.len() == Some(1) && named.get_attr("timespec")?.as_str() == Some("seconds") =>
            {
                self.format(state, Some(if self.is_naive { "%FT%T" } else { "%FT%T%:z" }))?
            }
            ("timestamp", []) => self.unix_seconds(),
            ("weekday", []) => self.time.weekday().to_monday_zero_offset().into(),
            ("isoweekday", []) => self.time.weekday().to_monday_one_offset().into(),
            ("strftime", [format]) => self.format(state, format.as_str())?,
            ("replace", _) => self.replace(&from_args::<(Kwargs,)>(arguments)?.0)?,
            _ => {
                return Err(invalid_operation(
                    "a date does not support this method with these arguments",
                ));
            }
        })
    }

    fn custom_cmp(self: &Arc<Self>, other: &DynObject) -> Option<Ordering> {
        Some(self.time.cmp(&other.downcast_ref::<Self>()?.time))
    }

    fn render(self: &Arc<Self>, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.to_iso(" "))
    }
}

impl Object for PyTimeDelta {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        match key.as_str()? {
            "days" => Some(self.0.div_euclid(MICROS_PER_DAY).into()),
            "seconds" => Some((self.0.rem_euclid(MICROS_PER_DAY) / MICROS_PER_SECOND).into()),
            _ => None,
        }
    }

    fn call_method(self: &Arc<Self>, _: &mut State<'_, '_>, name: &str, _: &[Value]) -> FilterResult {
        if name == "total_seconds" {
            Ok(Value::from(self.0 as f64 / 1e6))
        } else {
            Err(ErrorKind::UnknownMethod.into())
        }
    }

    fn custom_cmp(self: &Arc<Self>, other: &DynObject) -> Option<Ordering> {
        Some(self.0.cmp(&other.downcast_ref::<Self>()?.0))
    }

    fn render(self: &Arc<Self>, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let days = self.0.div_euclid(MICROS_PER_DAY);
        let seconds = self.0.rem_euclid(MICROS_PER_DAY) / MICROS_PER_SECOND;
        let fraction = self.0.rem_euclid(MICROS_PER_SECOND);

        if days != 0 {
            write!(formatter, "{days} day{}, ", if days.abs() == 1 { "" } else { "s" })?;
        }

        write!(
            formatter,
            "{}:{:02}:{:02}",
            seconds / 3600,
            seconds / 60 % 60,
            seconds % 60
        )?;
        if fraction == 0 {
            Ok(())
        } else {
            write!(formatter, ".{fraction:06}")
        }
    }
}
