//! Computes the due times of a schedule from a cron expression and a time zone, following the rules of Debian's cron.

use anyhow::{Result, anyhow};
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use hearsay_control::model::text;
use hearsay_control::model::time::Time;
use hearsay_control::schedules::Calendar;
use hearsay_web::Problem;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

/// The maximum length of a cron expression, in bytes.
const CRON_BYTES_MAX: usize = 512;

/// The advice that ends an error message about a cron expression.
const CRON_SYNTAX_HINT: &str =
    "write minute, hour, day, month and weekday, such as \"30 2 * * mon-fri\", or a word such as @daily";

pub(crate) struct CronCalendar {
    cron: Cron,
    zone: TimeZone,
}

impl CronCalendar {
    pub(crate) fn new(cron: &str, zone: &str) -> Result<Self, Problem> {
        let invalid = |field, detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at(field);
        let cron = parse_cron(cron).map_err(|detail| invalid("cron", detail))?;
        Ok(Self {
            cron,
            zone: find_zone(zone).map_err(|detail| invalid("zone", detail))?,
        })
    }

    /// Returns the name of the zone in its usual letter case.
    pub(crate) fn zone_name(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    /// Returns a time as the clocks of the zone show it: `Sun 2027-03-28 03:00:00 CEST`.
    pub(crate) fn format_local(&self, time: Time) -> String {
        let Some(local) = self.zoned(time) else {
            return time.to_string();
        };
        let weekday =
            ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"][local.weekday().to_monday_zero_offset() as usize];
        let offset = self.zone.to_offset_info(local.timestamp());
        format!("{weekday} {} {} {}", local.date(), local.time(), offset.abbreviation())
    }

    fn zoned(&self, time: Time) -> Option<ZonedDateTime> {
        let seconds = i64::try_from(time.0 / 1000).ok()?;
        let timestamp = Timestamp::from_second(seconds).ok()?;
        Some(timestamp.to_zoned_datetime(self.zone.clone()))
    }
}

impl Calendar for CronCalendar {
    fn after(&self, time: Time) -> Option<Time> {
        let is_inclusive = false;
        let next = self.cron.find_next_occurrence(&self.zoned(time)?, is_inclusive).ok()?;
        u64::try_from(next.timestamp().as_millisecond()).ok().map(Time)
    }
}

/// Parses a cron expression of five fields, of six with seconds first, or a word such as `@daily`.
fn parse_cron(expression: &str) -> Result<Cron> {
    text::check("`cron`", expression, CRON_BYTES_MAX)?;
    let invalid =
        |reason: &dyn std::fmt::Display| anyhow!("the cron expression {expression:?} {reason}: {CRON_SYNTAX_HINT}");

    let fields = Vec::from_iter(expression.split_whitespace());
    // As in Debian's cron, a time is fixed if neither minute nor hour starts with `*`. A fixed time runs once when the
    // clocks change. Day and weekday must both match if either starts with `*`.
    let (is_fixed, needs_both_days) = match fields[..] {
        [word] if word.starts_with('@') => (false, false),
        [minute, hour, day, _, weekday] | [_, minute, hour, day, _, weekday] => {
            let has_star = |fields: [&str; 2]| fields.iter().any(|field| field.starts_with('*'));
            (!has_star([minute, hour]), has_star([day, weekday]))
        }
        [_] => return Err(invalid(&"has one field")),
        _ => return Err(invalid(&format_args!("has {} fields", fields.len()))),
    };

    // Refuse a step that exceeds its field's range. Cron would read `*/90` as the first value only, not as every 90
    // minutes.
    // The counts are those of weekday, month, day, hour, minute and second.
    for (field, value_count) in fields.iter().rev().zip([7, 12, 31, 24, 60, 60]) {
        let mut steps = field
            .split(',')
            .filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
        if let Some(step) = steps.find(|&step| step > value_count) {
            return Err(invalid(&format_args!(
                "has the step {step} in a field that begins again after {value_count}"
            )));
        }
    }

    let rule = if is_fixed {
        FixedTimeRule::All
    } else {
        FixedTimeRule::NoWildcard
    };
    let parser = CronParser::builder()
        .year(Year::Disallowed)
        .dom_and_dow(needs_both_days)
        .fixed_time_rule(rule)
        .build();
    parser.parse(expression).map_err(|error| match fields[..] {
        [_] => invalid(&"is none of @hourly, @daily, @weekly, @monthly and @yearly"),
        _ => invalid(&format_args!(
            "is not valid ({})",
            error.to_string().trim_end_matches('.')
        )),
    })
}

/// Finds a time zone by name. It must be in the bundled database, so that it still exists if the server moves to
/// another machine. The system's rules for the zone are preferred, because they receive updates.
fn find_zone(name: &str) -> Result<TimeZone> {
    let bundled = TimeZoneDatabase::bundled();
    if let Some(zone) = bundled.get(name).ok().filter(|zone| !zone.is_unknown()) {
        return Ok(TimeZone::get(name).unwrap_or(zone));
    }

    let city = name.rsplit('/').next().unwrap_or(name).trim().replace(' ', "_");
    let similar = bundled.available().find(|zone| {
        let zone_city = zone.as_str().rsplit('/').next();
        zone_city.is_some_and(|zone_city| zone_city.eq_ignore_ascii_case(&city))
    });
    let example = similar.as_ref().map_or("Europe/Berlin or UTC", |it| it.as_str());
    Err(anyhow!(
        "there is no time zone {:?}: write a name such as {example}",
        text::clean(name, text::NAME_MAX)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first `count` due times after noon UTC on `day`, without their year.
    fn next_due_times(cron: &str, zone: &str, day: &str, count: usize) -> String {
        let calendar = CronCalendar::new(cron, zone).unwrap();
        let noon: Timestamp = format!("{day}T12:00:00Z").parse().unwrap();
        let noon = Time(noon.as_millisecond() as u64);
        let times = std::iter::successors(calendar.after(noon), |&time| calendar.after(time)).take(count);
        times
            .map(|time| calendar.format_local(time)[9..].replace(":00 ", " "))
            .collect::<Vec<_>>()
            .join(", ")
    }

    #[test]
    fn days_follow_debian() {
        for (cron, expected) in [
            ("0 0 13 * fri", "01-08 00:00 UTC, 01-13 00:00 UTC, 01-15 00:00 UTC"),
            ("0 0 */2 * FRI", "01-15 00:00 UTC, 01-29 00:00 UTC, 02-05 00:00 UTC"),
            ("0 0 * * 7", "01-03 00:00 UTC, 01-10 00:00 UTC, 01-17 00:00 UTC"),
            ("@Weekly\r\n", "01-03 00:00 UTC, 01-10 00:00 UTC, 01-17 00:00 UTC"),
            (
                " 5\t4 31 jan-may * ",
                "01-31 04:05 UTC, 03-31 04:05 UTC, 05-31 04:05 UTC",
            ),
            (
                "*/20 * * * * *",
                "01-01 12:00:20 UTC, 01-01 12:00:40 UTC, 01-01 12:01 UTC",
            ),
        ] {
            assert_eq!(next_due_times(cron, "utc", "2027-01-01", 3), expected, "{cron}");
        }
    }

    #[test]
    fn a_fixed_time_runs_once_when_the_clocks_change_and_a_wildcard_follows_them() {
        for (cron, day, expected) in [
            (
                "30 2 * * *",
                "2027-03-27",
                "03-28 03:00 CEST, 03-29 02:30 CEST, 03-30 02:30 CEST",
            ),
            (
                "0,30 2,3 * * *",
                "2027-03-27",
                "03-28 03:00 CEST, 03-28 03:30 CEST, 03-29 02:00 CEST",
            ),
            (
                "*/30 2 * * *",
                "2027-03-27",
                "03-29 02:00 CEST, 03-29 02:30 CEST, 03-30 02:00 CEST",
            ),
            (
                "30 2,14 * * *",
                "2027-10-30",
                "10-30 14:30 CEST, 10-31 02:30 CEST, 10-31 14:30 CET",
            ),
            (
                "*/40 2 * * *",
                "2027-10-30",
                "10-31 02:00 CEST, 10-31 02:40 CEST, 10-31 02:00 CET",
            ),
        ] {
            assert_eq!(next_due_times(cron, "Europe/Berlin", day, 3), expected, "{cron}");
        }
    }

    #[test]
    fn mistakes_get_a_remedy() {
        for (cron, zone, expected) in [
            ("", "UTC", "has 0 fields: write minute"),
            ("30 2 * *", "UTC", "has 4 fields"),
            ("0 0 2 * * * 2027", "UTC", "has 7 fields"),
            ("30 2 * * * root", "UTC", "is not valid"),
            ("60 2 * * *", "UTC", "is not valid"),
            ("@reboot", "UTC", "is none of @hourly"),
            (&"1,".repeat(3000), "UTC", "has 6000 bytes"),
            ("@daily", "new york", "such as America/New_York"),
            ("@daily", "CEST", "such as Europe/Berlin"),
            ("@daily", "Etc/Unknown", "no time zone"),
            ("@daily", "../zoneinfo/UTC", "no time zone"),
        ] {
            let detail = CronCalendar::new(cron, zone).err().unwrap().detail;
            assert!(detail.contains(expected), "{cron} {zone}: {detail}");
        }
    }

    #[test]
    fn a_step_beyond_its_field_is_refused() {
        assert!(
            format!("{:#}", parse_cron("*/90 * * * *").unwrap_err()).contains("step 90")
                && parse_cron("0 */36 * * *").is_err()
        );
    }
}
