//! The history store of the provider for InfluxDB 1. It holds the readings of homes, their hourly summaries, and each
//! home's cursor.
//!
//! A reading has either the field `text` or the field `number`, and a boolean also has `flag`. Tags and texts are
//! percent-encoded, because the line protocol cannot carry every character. All cursors are written with the time 0, so
//! that each replaces the previous cursor of its home.
//!
//! In the measurement `summaries`, the field `progress` also has the time 0. The field `hours` holds the summaries of
//! one day, and its time is 1 ms after the start of that day.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::{Display, Write as _};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use async_trait::async_trait;
use axum::http::{Request, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::SummaryProgress;
use hearsay_service::address::ServiceAddress;
use hearsay_service::tls;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value as Json;

use super::{HistoryCount, HistoryStore, JournalCursor, SeriesName, SummaryUpdate, TimedRows};
use crate::http::HttpClient;
use crate::limits::LimitCounters;
use crate::problem::Problem;
use crate::provider::report_unavailable;
use crate::trust::Connector;
use crate::uplink::{READING_TIME_MAX, ReadingsBatch};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(50);

/// The settings of InfluxDB that make it refuse new series for all homes, whichever home has reached the limit.
const INDEX_LIMITS: [&str; 2] = ["max-values-per-tag", "max-series-per-database"];

/// The characters that are percent-encoded.
const ENCODED_CHARACTERS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'_').remove(b'-');

/// One chunk of the response to a query.
#[derive(Deserialize)]
struct ResponseChunk {
    results: Vec<StatementResult>,
}

/// The result of one statement within a chunk.
#[derive(Deserialize)]
struct StatementResult {
    error: Option<String>,
    #[serde(default)]
    series: Vec<ResultSeries>,
    /// True if another chunk must follow.
    #[serde(default)]
    partial: bool,
}

#[derive(Deserialize)]
struct ResultSeries {
    #[serde(default)]
    tags: BTreeMap<String, Json>,
    #[serde(default)]
    values: Vec<Vec<Json>>,
    #[serde(default)]
    partial: bool,
}

pub(in crate::provider) struct InfluxStore {
    http: HttpClient,
    /// The scheme, host and port of the server.
    origin: String,
    database: String,
    authorization: Option<String>,
    /// The name of the store in error messages.
    name: String,
    limits: LimitCounters,
}

impl InfluxStore {
    pub(in crate::provider) fn new(url: &str, name: &str, limits: LimitCounters) -> Result<Self> {
        let plain_and_tls_ports = [8086; 2];
        let address = ServiceAddress::parse(url, "http", plain_and_tls_ports, &["ca"])?;
        let database = address.path.trim_start_matches('/').to_owned();
        let is_valid_name = !database.is_empty() && percent_encode(&database).to_string() == database;
        let ([server], true) = (&address.servers[..], is_valid_name) else {
            bail!("use http://HOST:PORT/DATABASE, with a name of letters, digits, _ and -");
        };

        let http = HttpClient::new(tls::client_config(&address)?.map(Connector))?;
        let origin = format!("{}://{server}", if address.is_tls { "https" } else { "http" });
        let login = address
            .login
            .map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
        let authorization = login.map(|login| format!("Basic {login}"));
        Ok(Self {
            http,
            origin,
            database,
            authorization,
            name: format!("{name} (InfluxDB)"),
            limits,
        })
    }

    /// Returns `HOST:PORT/DATABASE`, by which the provider recognises this store.
    pub(in crate::provider) fn location(&self) -> String {
        let server = self.origin.rsplit('/').next().unwrap_or_default().to_lowercase();
        format!("{server}/{}", self.database)
    }

    /// Sends a request, and returns the body of the response or the reason for a failure. `path` must end with a query
    /// string.
    async fn post(&self, path: &str, body: String) -> Result<bytes::Bytes> {
        let mut request = Request::post(format!("{}/{path}&db={}", self.origin, self.database));
        if path.starts_with("query") {
            request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(body.into())?;

        let response = self.http.fetch(request, REQUEST_TIMEOUT).await?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }

        // Only the start of an error is passed on, because the rest can quote another home's readings.
        let text = String::from_utf8_lossy(response.body());
        if let Some(limit) = INDEX_LIMITS.iter().find(|&limit| text.contains(limit)) {
            bail!(
                "it has reached its {limit}, so a module with a new point keeps its readings. The operator must \
                raise that setting or move homes to another region, and can limit homes with --quota-points"
            );
        }
        let text = text.trim().trim_start_matches("{\"error\":").trim_end_matches('}');
        Err(anyhow!("status {}: {text:.60}", response.status()))
    }

    async fn try_query(&self, query: &str) -> Result<Vec<Vec<Json>>> {
        // Without chunks, `max-row-limit` would cut the result short.
        let form = format!("q={}", percent_encode(query));
        let body = self.post("query?epoch=ms&chunked=true", form).await?;
        parse_rows(&body)
    }

    /// Runs a query, and returns its rows, each with the tag values of its group appended. Creates the database if it
    /// is missing.
    async fn query(&self, query: &str) -> Result<Vec<Vec<Json>>, Problem> {
        let rows = match self.try_query(query).await {
            // InfluxDB has no codes for its errors.
            Err(reason) if format!("{reason:#}").contains("database not found") => {
                let create = format!("CREATE DATABASE \"{}\"", self.database);
                self.try_query(&create)
                    .await
                    .map_err(|reason| self.report_failure(reason))?;
                self.try_query(query).await
            }
            rows => rows,
        };
        rows.map_err(|reason| self.report_failure(reason))
    }

    /// Writes rows that are in InfluxDB's line protocol.
    async fn write(&self, lines: String) -> Result<(), Problem> {
        if lines.is_empty() {
            return Ok(());
        }
        self.post("write?precision=ms", lines)
            .await
            .map(drop)
            .map_err(|reason| self.report_failure(reason))
    }

    /// Returns the ids of the homes that have rows in some measurements, whose names are separated by commas.
    async fn homes_in(&self, measurements: &str) -> Result<BTreeSet<String>, Problem> {
        let rows = self
            .query(&format!("SHOW TAG VALUES FROM {measurements} WITH KEY = home"))
            .await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some(row.get(1)?.as_str()?.to_owned()))
            .collect())
    }

    /// Counts a failure, and returns the error that says that this store is unavailable.
    fn report_failure(&self, reason: anyhow::Error) -> Problem {
        report_unavailable(&self.limits, "database", &self.name, reason)
    }
}

fn percent_encode(text: &str) -> impl Display {
    utf8_percent_encode(text, ENCODED_CHARACTERS)
}

fn percent_decode(text: &Json) -> Option<String> {
    Some(percent_decode_str(text.as_str()?).decode_utf8_lossy().into_owned())
}

/// Returns the `WHERE` condition for the rows of one point within a range of time.
fn point_condition(home: &str, (device, point): &SeriesName, range: Range<i64>) -> String {
    format!(
        "{} AND device = '{}' AND point = '{}'",
        home_condition(home, range),
        percent_encode(device),
        percent_encode(point)
    )
}

/// Returns the `WHERE` condition for the rows of one home within a range of time.
fn home_condition(home: &str, range: Range<i64>) -> String {
    let [from, to] = [range.start, range.end].map(|time| time.clamp(0, READING_TIME_MAX));
    format!(
        "home = '{}' AND time >= {from}ms AND time < {to}ms",
        percent_encode(home)
    )
}

/// Parses the chunks of a response into rows. Fails if the response reports an error or is incomplete.
fn parse_rows(body: &[u8]) -> Result<Vec<Vec<Json>>> {
    let chunks: Result<Vec<ResponseChunk>, _> = serde_json::Deserializer::from_slice(body).into_iter().collect();
    let chunks = chunks
        .ok()
        .filter(|chunks| !chunks.is_empty())
        .context("it is not InfluxDB 1")?;

    let mut rows = Vec::new();
    let mut is_partial = false;
    for chunk in chunks {
        let outcome = chunk.results.into_iter().next().context("it sent no result")?;
        if let Some(error) = outcome.error {
            bail!(error);
        }

        is_partial = outcome.partial;
        for ResultSeries { tags, values, partial } in outcome.series {
            is_partial |= partial;
            rows.extend(
                values
                    .into_iter()
                    .map(|row| row.into_iter().chain(tags.values().cloned()).collect()),
            );
        }
    }

    if is_partial {
        Err(anyhow!("it sent only a part of a result: set its max-row-limit to 0"))
    } else {
        Ok(rows)
    }
}

/// Returns the device and the point of a row with the columns time, one field, device and point.
fn parse_series_name(row: &[Json]) -> Option<SeriesName> {
    percent_decode(row.get(2)?).zip(percent_decode(row.get(3)?))
}

fn cursor_line(home: &str, journal: &str, last: i64) -> String {
    format!(
        "cursors,home={} journal=\"{journal}\",last={last}i 0\n",
        percent_encode(home)
    )
}

fn write_reading(lines: &mut String, [home, device, point]: [&str; 3], at: i64, value: &Value) {
    let _ = write!(
        lines,
        "readings,device={},home={},point={} ",
        percent_encode(device),
        percent_encode(home),
        percent_encode(point)
    );
    let _ = match value {
        Value::Bool(flag) => writeln!(lines, "flag={flag},number={} {at}", u8::from(*flag)),
        Value::Number(number) => writeln!(lines, "number={number:e} {at}"),
        Value::Text(text) => writeln!(lines, "text=\"{}\" {at}", percent_encode(text)),
    };
}

/// Parses a row with the columns time, `flag`, `number` and `text`.
fn parse_reading(row: &[Json]) -> Option<(i64, Value)> {
    let [at, flag, number, text] = row else { return None };
    let text = || percent_decode(text).map(Value::Text);
    let value = flag
        .as_bool()
        .map(Value::Bool)
        .or_else(|| number.as_f64().map(Value::Number))
        .or_else(text);
    at.as_i64().zip(value)
}

#[async_trait]
impl HistoryStore for InfluxStore {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<JournalCursor>>, Problem> {
        let conditions: Vec<_> = homes
            .iter()
            .map(|home| format!("home = '{}'", percent_encode(home)))
            .collect();
        let rows = self
            .query(&format!(
                "SELECT home, journal, \"last\" FROM cursors WHERE {}",
                conditions.join(" OR ")
            ))
            .await?;
        let found: HashMap<_, _> = rows
            .iter()
            .filter_map(|row| {
                let home = row.get(1)?.as_str()?;
                let journal = row.get(2)?.as_str()?.to_owned();
                let last = row.get(3)?.as_i64()?;
                Some((home, (journal, last)))
            })
            .collect();
        Ok(homes.iter().map(|home| found.get(home).cloned()).collect())
    }

    async fn set_cursor(&self, home: &str, (journal, last): &JournalCursor) -> Result<(), Problem> {
        self.write(cursor_line(home, journal, *last)).await
    }

    async fn save(&self, batches: &[(&str, Option<JournalCursor>, &ReadingsBatch)]) -> Result<(), Problem> {
        let mut readings = String::new();
        let mut cursors = String::new();
        for (home, _, batch) in batches {
            for (device, point, at, value) in &batch.readings {
                write_reading(&mut readings, [home, device, point], *at, value);
            }
            cursors += &cursor_line(home, &batch.journal, batch.last);
        }

        // The cursors are written last, so that they never cover a reading that is not stored.
        self.write(readings).await?;
        self.write(cursors).await
    }

    async fn readings(&self, home: &str, name: &SeriesName, range: Range<i64>, limit: usize) -> TimedRows<Value> {
        let query = format!(
            "SELECT flag, number, text FROM readings WHERE {} LIMIT {limit}",
            point_condition(home, name, range)
        );
        let rows = self.query(&query).await?;
        Ok(rows.iter().filter_map(|row| parse_reading(row)).collect())
    }

    async fn series_names(&self, home: &str) -> Result<BTreeSet<SeriesName>, Problem> {
        let rows = self
            .query(&format!(
                "SHOW SERIES FROM readings, summaries WHERE home = '{}'",
                percent_encode(home)
            ))
            .await?;
        let tag = |key: &Json, tag: &str| {
            percent_decode(&key.as_str()?.split(',').find_map(|it| it.strip_prefix(tag))?.into())
        };
        Ok(rows
            .iter()
            .filter_map(|row| tag(row.first()?, "device=").zip(tag(row.first()?, "point=")))
            .collect())
    }

    /// Returns for each point the time just after its newest reading that is not a text.
    async fn series_ends(&self, home: &str) -> Result<BTreeMap<SeriesName, i64>, Problem> {
        let query = format!(
            "SELECT last(number) FROM readings WHERE home = '{}' GROUP BY device, point",
            percent_encode(home)
        );
        let rows = self.query(&query).await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some((parse_series_name(row)?, row[0].as_i64()? + 1)))
            .collect())
    }

    async fn history_end(&self, home: &str, from: i64) -> Result<Option<i64>, Problem> {
        let condition = home_condition(home, from..READING_TIME_MAX);
        let rows = self
            .query(&format!(
                "SELECT number, text FROM readings WHERE {condition} ORDER BY time DESC LIMIT 1"
            ))
            .await?;
        Ok(rows.first().and_then(|row| Some(row.first()?.as_i64()? + 1)))
    }

    async fn count(&self, home: &str, range: Range<i64>) -> Result<HistoryCount, Problem> {
        let condition = home_condition(home, range);
        let readings = self
            .query(&format!(
                "SELECT count(number), count(text) FROM readings WHERE {condition}"
            ))
            .await?;
        let days = self
            .query(&format!(
                "SELECT count(hours) FROM summaries WHERE {condition} AND hours != ''"
            ))
            .await?;
        let sum = |rows: Vec<Vec<Json>>| {
            rows.iter()
                .flat_map(|row| row.iter().skip(1))
                .filter_map(Json::as_i64)
                .sum()
        };
        Ok(HistoryCount {
            readings: sum(readings),
            days: sum(days),
            bytes: None,
        })
    }

    async fn progress(
        &self,
        home: &str,
        only: Option<&SeriesName>,
    ) -> Result<BTreeMap<SeriesName, SummaryProgress>, Problem> {
        let condition = only.map_or_else(
            || format!("home = '{}' AND time = 0", percent_encode(home)),
            |point_name| point_condition(home, point_name, 0..1),
        );
        let rows = self
            .query(&format!(
                "SELECT progress FROM summaries WHERE {condition} GROUP BY device, point"
            ))
            .await?;
        let read = |row: &Vec<Json>| {
            Some((
                parse_series_name(row)?,
                SummaryProgress::parse(&percent_decode(&row[1]).unwrap_or_default()),
            ))
        };
        Ok(rows.iter().filter_map(read).collect())
    }

    async fn summary_days(&self, home: &str, name: &SeriesName, range: Range<i64>, limit: usize) -> TimedRows<String> {
        // The row of a day is stored 1 ms after the day's start.
        let condition = point_condition(home, name, range.start + 1..range.end.saturating_add(1));
        let rows = self
            .query(&format!(
                "SELECT hours FROM summaries WHERE {condition} AND hours != '' LIMIT {limit}"
            ))
            .await?;
        let read = |row: &Vec<Json>| Some((row.first()?.as_i64()? - 1, row.get(1)?.as_str()?.to_owned()));
        Ok(rows.iter().filter_map(read).collect())
    }

    /// The row of a day is in the same InfluxDB shard as the day's readings, so the two are written together. The
    /// progress follows in a second request.
    async fn update_summaries(&self, home: &str, updates: &[SummaryUpdate]) -> Result<(), Problem> {
        let mut lines = String::new();
        let mut progress_lines = String::new();
        for SummaryUpdate {
            name: (device, point), progress, days, readings, ..
        } in updates
        {
            let series = format!(
                "summaries,device={},home={},point={}",
                percent_encode(device),
                percent_encode(home),
                percent_encode(point)
            );
            for (at, value) in readings {
                write_reading(&mut lines, [home, device, point], *at, value);
            }
            for (day, hours) in days {
                // A damaged row that is copied from another store can contain any character.
                let hours = hours.replace(['"', '\\', '\n'], "?");
                let _ = writeln!(lines, "{series} hours=\"{hours}\" {}", day + 1);
            }
            let _ = writeln!(
                progress_lines,
                "{series} progress=\"{}\" 0",
                percent_encode(&progress.to_json())
            );
        }

        self.write(lines).await?;
        self.write(progress_lines).await
    }

    async fn delete_days(&self, home: &str, before: i64) -> Result<(), Problem> {
        // The rows at the time 0 hold the progress, and must stay.
        let delete = format!(
            "DELETE FROM summaries WHERE home = '{}' AND time > 0 AND time < {before}ms",
            percent_encode(home)
        );
        self.query(&delete).await.map(drop)
    }

    async fn delete_readings(&self, home: &str, range: Range<i64>) -> Result<(), Problem> {
        self.query(&format!("DELETE FROM readings WHERE {}", home_condition(home, range)))
            .await
            .map(drop)
    }

    async fn erase_device(&self, home: &str, device: &str) -> Result<(), Problem> {
        let condition = format!(
            "home = '{}' AND device = '{}'",
            percent_encode(home),
            percent_encode(device)
        );
        self.query(&format!("DELETE FROM readings, summaries WHERE {condition}"))
            .await
            .map(drop)
    }

    /// Uses `DELETE`, because InfluxDB 2 has no `DROP SERIES`. A series leaves the index when its last row is deleted.
    async fn erase(&self, home: &str) -> Result<(), Problem> {
        let erase = format!(
            "DELETE FROM cursors, readings, summaries WHERE home = '{}'",
            percent_encode(home)
        );
        self.query(&erase).await.map(drop)
    }

    async fn homes(&self) -> Result<BTreeSet<String>, Problem> {
        self.homes_in("cursors, readings, summaries").await
    }

    /// Deletes the summaries that release 0.1.2 leaves behind when it erases a home.
    async fn delete_orphans(&self) -> Result<(), Problem> {
        for home in &self.homes_in("summaries").await? - &self.homes_in("cursors, readings").await? {
            self.query(&format!(
                "DELETE FROM summaries WHERE home = '{}'",
                percent_encode(&home)
            ))
            .await?;
        }
        Ok(())
    }

    /// Deletes at most one day of the readings before `before`, except those of the `spared` homes.
    ///
    /// The measurement `pruned` records where the previous deletion ended, and the day starts at the oldest reading
    /// after that. A home whose clock is far behind therefore does not delay the deletion for the other homes.
    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem> {
        let exclusions = spared
            .iter()
            .map(|home| format!(" AND home != '{}'", percent_encode(home)))
            .collect::<Vec<_>>()
            .concat();
        let pruned_until = self
            .query("SELECT until FROM pruned")
            .await?
            .first()
            .and_then(|row| row.get(1)?.as_i64())
            .unwrap_or(0);
        let before = before.max(0);

        let select_oldest = format!(
            "SELECT number, text FROM readings WHERE time >= {pruned_until}ms AND time < {before}ms{exclusions} LIMIT 1"
        );
        let oldest = self
            .query(&select_oldest)
            .await?
            .first()
            .and_then(|row| row.first()?.as_i64());
        let until = before.min(oldest.map_or(pruned_until, |oldest| oldest + DAY));

        self.query(&format!("DELETE FROM readings WHERE time < {until}ms{exclusions}"))
            .await?;
        self.write(format!("pruned until={until}i 0")).await
    }
}

#[test]
fn a_result_that_ends_with_a_partial_chunk_is_an_error() {
    let chunk = |partial| serde_json::json!({ "results": [{ "series": [{ "values": [[1]], "partial": partial }] }] });
    assert_eq!(
        parse_rows(format!("{}\n{}", chunk(true), chunk(false)).as_bytes())
            .unwrap()
            .len(),
        2
    );
    assert!(
        parse_rows(chunk(true).to_string().as_bytes())
            .unwrap_err()
            .to_string()
            .contains("max-row-limit")
    );
}
