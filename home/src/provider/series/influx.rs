//! Readings in InfluxDB 1.
//!
//! A reading has the field `text`, or `number` and for a bool also `flag`. Tags and texts are percent-encoded, since
//! the line protocol cannot carry every character. Cursors have the time 0, so that each replaces the one before.

use std::collections::{BTreeSet, HashMap};
use std::fmt::{Display, Write as _};
use std::time::Duration;

use async_trait::async_trait;
use axum::body::Body;
use axum::http::{Request, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use gossip_node::http::Problem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value as Json;
use server_base::address::Address;
use server_base::tls;

use super::{Cursor, Store};
use crate::http::Http;
use crate::limits::Limits;
use crate::model::DAY;
use crate::model::history::{History, PAGE_MAX, Period};
use crate::model::point::Value;
use crate::provider::unavailable;
use crate::trust::Connector;
use crate::uplink::{Readings, TIME_MAX};

const TIMEOUT: Duration = Duration::from_secs(50);

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'_').remove(b'-');

#[derive(Deserialize)]
struct Response {
    results: Vec<Outcome>,
}

#[derive(Deserialize)]
struct Outcome {
    error: Option<String>,
    #[serde(default)]
    series: Vec<Series>,
}

#[derive(Deserialize)]
struct Series {
    values: Vec<Vec<Json>>,
}

pub(in crate::provider) struct Influx {
    http: Http,
    origin: String,
    database: String,
    authorization: Option<String>,
    name: String,
    limits: Limits,
}

impl Influx {
    pub(in crate::provider) fn new(url: &str, name: &str, limits: Limits) -> Result<Self, String> {
        let address = Address::parse(url, "http", [8086; 2], &["ca"])?;
        let database = address.path.trim_start_matches('/').to_owned();
        let ([server], false) =
            (&address.servers[..], database.is_empty() || encode(&database).to_string() != database)
        else {
            return Err("use http://HOST:PORT/DATABASE, with a name of letters, digits, _ and -".to_owned());
        };
        let http = Http::new(tls::config(&address)?.map(Connector));
        let origin = format!("{}://{server}", if address.is_tls { "https" } else { "http" });
        let login = address.login.map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
        let authorization = login.map(|login| format!("Basic {login}"));
        Ok(Self { http, origin, database, authorization, name: format!("{name} (InfluxDB)"), limits })
    }

    pub(in crate::provider) fn location(&self) -> String {
        format!("{}/{}", self.origin.rsplit('/').next().unwrap_or_default().to_lowercase(), self.database)
    }

    async fn post(&self, path: &str, body: String) -> Result<bytes::Bytes, String> {
        let mut request = Request::post(format!("{}/{path}&db={}", self.origin, self.database));
        if path.starts_with("query") {
            request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Body::from(body)).map_err(|error| error.to_string())?;
        let response = self.http.fetch(request, TIMEOUT).await.map_err(|failure| failure.reason)?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        // The rest of an error can quote another home's readings.
        let text = String::from_utf8_lossy(response.body());
        let text = text.trim().trim_start_matches("{\"error\":").trim_end_matches('}');
        Err(format!("status {}: {text:.60}", response.status()))
    }

    async fn try_query(&self, query: &str) -> Result<Vec<Vec<Json>>, String> {
        let body = self.post("query?epoch=ms", format!("q={}", encode(query))).await?;
        let response: Response = serde_json::from_slice(&body).map_err(|_| "it is not InfluxDB 1")?;
        let outcome = response.results.into_iter().next().ok_or("it sent no result")?;
        outcome.error.map_or_else(|| Ok(outcome.series.into_iter().flat_map(|series| series.values).collect()), Err)
    }

    /// Returns the rows of a query. A missing database is created.
    async fn query(&self, query: &str) -> Result<Vec<Vec<Json>>, Problem> {
        let rows = match self.try_query(query).await {
            Err(reason) if reason.contains("database not found") => {
                let create = format!("CREATE DATABASE \"{}\"", self.database);
                self.try_query(&create).await.map_err(|reason| self.problem(reason))?;
                self.try_query(query).await
            }
            rows => rows,
        };
        rows.map_err(|reason| self.problem(reason))
    }

    async fn write(&self, lines: String) -> Result<(), Problem> {
        self.post("write?precision=ms", lines).await.map(drop).map_err(|reason| self.problem(reason))
    }

    fn problem(&self, reason: String) -> Problem {
        unavailable(&self.limits, "database", &self.name, reason)
    }
}

fn encode(text: &str) -> impl Display {
    utf8_percent_encode(text, ENCODED)
}

fn reading(row: &[Json]) -> Option<(i64, Value)> {
    let [at, flag, number, text] = row else { return None };
    let text = || Some(Value::Text(percent_decode_str(text.as_str()?).decode_utf8_lossy().into_owned()));
    let value = flag.as_bool().map(Value::Bool).or_else(|| number.as_f64().map(Value::Number)).or_else(text);
    at.as_i64().zip(value)
}

#[async_trait]
impl Store for Influx {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<Cursor>>, Problem> {
        let any: Vec<_> = homes.iter().map(|home| format!("home = '{}'", encode(home))).collect();
        let rows =
            self.query(&format!("SELECT home, journal, \"last\" FROM cursors WHERE {}", any.join(" OR "))).await?;
        let found: HashMap<_, _> = rows
            .iter()
            .filter_map(|row| Some((row.get(1)?.as_str()?, (row.get(2)?.as_str()?.to_owned(), row.get(3)?.as_i64()?))))
            .collect();
        Ok(homes.iter().map(|home| found.get(home).cloned()).collect())
    }

    async fn save(&self, batches: &[(&str, Option<Cursor>, &Readings)]) -> Result<(), Problem> {
        let (mut readings, mut cursors) = (String::new(), String::new());
        for (home, _, batch) in batches {
            let home = encode(home);
            for (device, point, at, value) in &batch.readings {
                let _ = write!(readings, "readings,device={},home={home},point={} ", encode(device), encode(point));
                let _ = match value {
                    Value::Bool(flag) => writeln!(readings, "flag={flag},number={} {at}", u8::from(*flag)),
                    Value::Number(number) => writeln!(readings, "number={number:e} {at}"),
                    Value::Text(text) => writeln!(readings, "text=\"{}\" {at}", encode(text)),
                };
            }
            let _ = writeln!(cursors, "cursors,home={home} journal=\"{}\",last={}i 0", batch.journal, batch.last);
        }
        self.write(readings).await?;
        self.write(cursors).await
    }

    async fn history(&self, home: &str, device: &str, point: &str, period: Period) -> Result<Option<History>, Problem> {
        let [home, device, point] = [home, device, point].map(|name| encode(name).to_string());
        let series = format!("FROM readings WHERE home = '{home}' AND device = '{device}' AND point = '{point}'");
        let (from, to) = (period.from.min(TIME_MAX), period.to.min(TIME_MAX));
        let range = format!("{series} AND time >= {from}ms AND time < {to}ms");
        // A longer step has one bucket as well, and would overflow.
        let step = period.step.map(|step| step.min(TIME_MAX / 4));
        let query = match step {
            None => format!("SELECT flag, number, text {range} LIMIT {}", PAGE_MAX + 1),
            Some(step) => format!(
                "SELECT min(number), mean(number), max(number) {range} GROUP BY time({step}ms, {}ms) fill(none)",
                from % step
            ),
        };
        let rows = self.query(&query).await?;
        if rows.is_empty() && self.query(&format!("SELECT number, text {series} LIMIT 1")).await?.is_empty() {
            return Ok(None);
        }
        let bucket = |row: &Vec<Json>| {
            let [start, min, mean, max] = &row[..] else { return None };
            Some((start.as_i64()?, min.as_f64()?, mean.as_f64()?, max.as_f64()?))
        };
        Ok(Some(match step {
            None => History::page(rows.iter().filter_map(|row| reading(row)).collect()),
            Some(_) => History::buckets(rows.iter().filter_map(bucket)),
        }))
    }

    async fn erase(&self, home: &str) -> Result<(), Problem> {
        self.query(&format!("DROP SERIES FROM cursors, readings WHERE home = '{}'", encode(home))).await.map(drop)
    }

    async fn homes(&self) -> Result<BTreeSet<String>, Problem> {
        let rows = self.query("SHOW TAG VALUES FROM cursors, readings WITH KEY = home").await?;
        Ok(rows.iter().filter_map(|row| Some(row.get(1)?.as_str()?.to_owned())).collect())
    }

    /// The day starts after the last deletion, so that a module whose clock is far behind does not hold up its region.
    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem> {
        let ours = spared.iter().map(|home| format!(" AND home != '{}'", encode(home))).collect::<Vec<_>>().concat();
        let earlier = self.query("SELECT until FROM pruned").await?.first().and_then(|row| row.get(1)?.as_i64());
        let (earlier, before) = (earlier.unwrap_or(0), before.max(0));
        let due =
            format!("SELECT number, text FROM readings WHERE time >= {earlier}ms AND time < {before}ms{ours} LIMIT 1");
        let oldest = self.query(&due).await?.first().and_then(|row| row.first()?.as_i64());
        let until = before.min(oldest.map_or(earlier, |oldest| oldest + DAY));
        self.query(&format!("DELETE FROM readings WHERE time < {until}ms{ours}")).await?;
        self.write(format!("pruned until={until}i 0")).await
    }
}
